/** An instance keeps what is in its `data` directory, or says that it does not. */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, it } from 'node:test';
import { blockCommand } from '../../src/cli/block/block.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { logLines, startInProcess } from '../support/instances/app.ts';
import { freePort } from '../support/machine/free-port.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import { MID_MONTH } from '../support/time/endless-window.ts';
import { PATIENCE } from '../support/time/patience.ts';

const NEWER_RECORDS = '["sluice records 2",1]\n';
const NEWER_COUNTERS = '["sluice counters 2",1]\n';

async function block({ adminUrl }: RunningApp): Promise<string> {
  const response = await fetch(`${adminUrl}/v1/blocked/header:x-api-key=stolen`, {
    method: 'PUT',
    headers: { 'content-type': 'application/json' },
    body: '{"reason":"leak"}',
  });
  assert.equal(response.status, 200);
  return response.text();
}

async function statusOf({ url }: RunningApp, key: string): Promise<number> {
  const response = await fetch(url, { headers: { 'x-api-key': key } });
  await response.arrayBuffer();
  return response.status;
}

function dataWarnings(app: RunningApp) {
  return logLines(app).filter(({ msg }) => String(msg).startsWith('data:'));
}

async function peersOfOne(): Promise<{ port: number; peers: object }> {
  const port = await freePort();
  const listen = `127.0.0.1:${port}`;
  return { port, peers: { listen, discovery: { hosts: [listen] } } };
}

describe('the data directory', () => {
  let data: string;
  beforeEach(() => {
    data = temporaryFolder('data');
  });

  const start = (settings: object = {}): Promise<RunningApp> =>
    startInProcess({
      data,
      routes: [{ respond: {}, limits: ['monthly'] }],
      limits: { monthly: { key: 'header:x-api-key', rate: '1/1mo', calendar: MID_MONTH } },
      ...settings,
    });

  it('has a block when the admin API responds', async () => {
    await using app = await start();
    assert.equal(await block(app), '{"reason":"leak"}');
    assert.match(readFileSync(join(data, 'records-0'), 'utf8'), /leak/);
  });

  it('reports a block that applies, but was not saved', async (t) => {
    await using app = await start();
    mkdirSync(join(data, 'records-0.new'));
    assert.match(await block(app), /"warning":"the change applies, but will not survive a restart/);
    assert.equal(await statusOf(app, 'stolen'), 403);

    const read = async (path: string) => (await fetch(app.adminUrl + path)).text();
    assert.match(await read('/metrics'), /^sluice_data_save_failures_total [1-9]/m);
    assert.match(await read('/v1/snapshot'), /"unsavedFiles":\[\{"file":"[^"]*records-0"/);

    const stderr = t.mock.method(process.stderr, 'write', () => true);
    const admin = `127.0.0.1:${app.adminPort}`;
    assert.equal(await blockCommand('DELETE', ['header:x-api-key=stolen'], { admin }), 0);
    assert.match(String(stderr.mock.calls[0]?.arguments[0]), /warning: .* not survive a restart/);
  });

  it('ends the start if the only copy of records or counters cannot be read', async () => {
    const { port, peers } = await peersOfOne();
    for (const [name, text, settings] of [
      ['records-0', NEWER_RECORDS, {}],
      ['local-0', NEWER_COUNTERS, {}],
      [`random-leaders-${port}`, NEWER_COUNTERS, { peers }],
    ] as const) {
      writeFileSync(join(data, name), text);
      await assert.rejects(start(settings), { code: 'SLUICE_DATA_UNREADABLE' });
      assert.equal(readFileSync(join(data, name), 'utf8'), text);
      rmSync(join(data, name));
    }
  });

  it('is left alone if it cannot be read and Redis has the data', async () => {
    await using redis = await startRedis();
    writeFileSync(join(data, 'records-0'), NEWER_RECORDS);
    writeFileSync(join(data, 'local-0'), NEWER_COUNTERS);

    await using app = await start({ redis: { url: redis.url, timeout: PATIENCE } });
    assert.equal(await block(app), '{"reason":"leak"}');
    await app.stop();
    assert.equal(dataWarnings(app).length, 2);
    assert.equal(readFileSync(join(data, 'records-0'), 'utf8'), NEWER_RECORDS);
    assert.equal(readFileSync(join(data, 'local-0'), 'utf8'), NEWER_COUNTERS);
  });

  it('keeps records and counters if the port of `listen` changes, as for HTTPS', async () => {
    const admin = { listen: `127.0.0.1:${await freePort()}` };
    await using first = await start({ admin });
    await block(first);
    await statusOf(first, 'free');
    await first.stop();

    await using moved = await start({ admin, listen: `127.0.0.1:${await freePort()}` });
    assert.deepEqual(dataWarnings(moved), []);
    assert.equal(await statusOf(moved, 'stolen'), 403);
    assert.equal(await statusOf(moved, 'free'), 429);
  });

  it('has separate files for instances without a fixed admin port', async () => {
    await using first = await start({ listen: `127.0.0.1:${await freePort()}` });
    await block(first);

    await using second = await start({ listen: `127.0.0.1:${await freePort()}` });
    assert.equal(await statusOf(second, 'stolen'), 200);
  });

  it('warns at each start of the files of another admin port, which can be renamed', async () => {
    await using first = await start();
    await block(first);
    await statusOf(first, 'free');
    await first.stop();

    const port = await freePort();
    const admin = { listen: `127.0.0.1:${port}` };
    const oldFiles = new Set([join(data, 'local-0'), join(data, 'records-0')]);
    for (const time of ['first start', 'second start']) {
      await using moved = await start({ admin });
      await moved.stop();
      const files = dataWarnings(moved).map(({ file }) => file);
      assert.deepEqual(new Set(files), oldFiles, time);
    }

    for (const name of ['local', 'records']) {
      renameSync(join(data, `${name}-0`), join(data, `${name}-${port}`));
    }
    await using renamed = await start({ admin });
    assert.deepEqual(dataWarnings(renamed), []);
    assert.equal(await statusOf(renamed, 'stolen'), 403);
    assert.equal(await statusOf(renamed, 'free'), 429);
  });

  it('keeps records and counters if peers or Redis are added', async () => {
    await using first = await start();
    await block(first);
    await statusOf(first, 'free');
    await first.stop();

    await using redis = await startRedis();
    const { peers } = await peersOfOne();
    const withRedis = { peers, redis: { url: redis.url, timeout: PATIENCE } };
    for (const settings of [{ peers }, withRedis]) {
      await using app = await start(settings);
      assert.deepEqual(dataWarnings(app), []);
      assert.equal(await statusOf(app, 'stolen'), 403);
      assert.equal(await statusOf(app, 'free'), 429);
    }
  });
});
