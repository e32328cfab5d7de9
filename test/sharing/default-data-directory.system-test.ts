/** Without the setting `data`, an instance keeps what must last, and otherwise leaves no trace. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, it } from 'node:test';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { freePort } from '../support/machine/free-port.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import { MID_MONTH } from '../support/time/endless-window.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

const MONTHLY = { key: 'header:x-api-key', rate: '1/1mo', calendar: MID_MONTH };
const HOURLY = { key: 'header:x-api-key', rate: '1/1h' };
const NOT_LASTING = /"warning":"the change applies, but will not survive a restart/;

async function block({ adminUrl }: Gateway, key: string, method = 'PUT'): Promise<string> {
  const body = method === 'PUT' && { headers: { 'content-type': 'application/json' }, body: '{}' };
  const url = `${adminUrl}/v1/blocked/header:x-api-key=${key}`;
  const response = await fetch(url, { method, ...body });
  assert.ok(response.ok);
  return response.text();
}

async function statusOf({ url }: Gateway, key: string): Promise<number> {
  const response = await fetch(url, { headers: { 'x-api-key': key } });
  await response.arrayBuffer();
  return response.status;
}

async function read({ adminUrl }: Gateway, path: string): Promise<string> {
  return (await fetch(adminUrl + path)).text();
}

async function newAddress(): Promise<string> {
  return `127.0.0.1:${await freePort()}`;
}

describe('the default data directory', () => {
  let home: string;
  let data: string;
  beforeEach(() => {
    home = temporaryFolder('home');
    data = join(home, 'sluice-data');
  });

  async function write(quota: object, settings: object = {}): Promise<void> {
    const config = {
      listen: await newAddress(),
      admin: { listen: await newAddress() },
      routes: [{ respond: {}, limits: ['quota'] }],
      limits: { quota },
      ...settings,
    };
    writeFileSync(join(home, 'sluice.yaml'), JSON.stringify(config));
  }

  const start = (env = {}, ...flags: readonly string[]): Promise<Gateway> =>
    startAsChildProcess({
      args: [join(home, 'sluice.yaml'), ...flags],
      env: { STATE_DIRECTORY: '', ...env },
    });

  for (const workers of [1, 2]) {
    it(`keeps blocks and quotas with ${workers} worker(s), also with new ports`, async () => {
      await write(MONTHLY, { workers });
      await using first = await start();
      assert.equal(await block(first, 'stolen'), '{}');
      assert.equal(await statusOf(first, 'free'), 200);
      await first.stop();

      await write(MONTHLY, { workers });
      await using second = await start();
      assert.equal(await statusOf(second, 'stolen'), 403);
      assert.equal(await statusOf(second, 'free'), 429);
      await second.stop();

      const port = second.adminPort;
      assert.deepEqual(readdirSync(data).sort(), [`local-${port}`, `records-${port}`]);
      assert.doesNotMatch(first.stdout() + second.stdout(), /"data: |resets the quota/);
    });
  }

  it('is not created for short limits, or for a long limit that is unused', async () => {
    await write(HOURLY, {
      routes: [
        { match: { path: '/other' }, respond: {}, limits: ['unused'] },
        { respond: {}, limits: ['quota'] },
      ],
      limits: { quota: HOURLY, unused: MONTHLY },
    });
    await using gateway = await start();
    await statusOf(gateway, 'free');
    await gateway.stop();
    assert.equal(existsSync(data), false);
  });

  it('keeps a long quota that a reload has added', async () => {
    await write(HOURLY);
    await using first = await start();
    await write(MONTHLY);
    await fetch(`${first.adminUrl}/v1/reload`, { method: 'POST' });
    assert.equal(await statusOf(first, 'free'), 200);
    await first.stop();

    await using second = await start();
    assert.equal(await statusOf(second, 'free'), 429);
  });

  it('is the first state directory of systemd, also after a crash', async () => {
    const state = temporaryFolder('state');
    const env = { STATE_DIRECTORY: `${state}:${temporaryFolder('other')}` };
    await write(HOURLY);
    await using first = await start(env);
    await block(first, 'stolen');
    first.signal('SIGKILL');
    await eventually('the instance has ended', () => first.exit() !== undefined);

    await write(HOURLY);
    await using second = await start(env);
    assert.equal(await statusOf(second, 'stolen'), 403);
    await second.stop();
    assert.deepEqual(readdirSync(state), [`records-${second.adminPort}`]);
    assert.equal(existsSync(data), false);
  });

  it('has separate files for instances whose addresses come from flags or variables', async () => {
    await write(HOURLY);
    const flags = ['--listen', await newAddress(), '--admin', await newAddress()];
    await using first = await start({}, ...flags);
    await block(first, 'stolen');
    await first.stop();

    await write(HOURLY, { listen: '$'.concat('{LISTEN}') });
    await using neighbor = await start({ LISTEN: await newAddress() });
    await block(neighbor, 'other');
    assert.equal(await statusOf(neighbor, 'stolen'), 200);
    await neighbor.stop();

    await using second = await start({ LISTEN: await newAddress() }, ...flags);
    assert.equal(await statusOf(second, 'stolen'), 403);
    assert.equal(await statusOf(second, 'other'), 200);
  });

  it('may be unusable, which is only reported when there is something to keep', async () => {
    writeFileSync(data, 'not a directory');
    await write(HOURLY);
    await using gateway = await start();
    assert.doesNotMatch(await read(gateway, '/v1/snapshot'), /noDataDirectory/);

    assert.match(await block(gateway, 'stolen'), NOT_LASTING);
    assert.equal(await statusOf(gateway, 'stolen'), 403);
    assert.match(await read(gateway, '/v1/snapshot'), /There is no data directory/);
    assert.match(await read(gateway, '/metrics'), /^sluice_data_save_failures_total 0/m);

    rmSync(data);
    mkdirSync(data);
    assert.equal(await block(gateway, 'other'), '{}');
    assert.doesNotMatch(await read(gateway, '/v1/snapshot'), /There is no data directory/);
  });

  it('does not exist without a configuration file, which a block reports', async () => {
    const flags = ['--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0'];
    const env = { STATE_DIRECTORY: '' };
    await using demo = await startAsChildProcess({ args: flags, cwd: home, env });
    assert.doesNotMatch(await read(demo, '/v1/snapshot'), /There is no data directory/);

    assert.match(await block(demo, 'stolen'), NOT_LASTING);
    assert.match(await read(demo, '/v1/snapshot'), /There is no data directory/);
    await demo.stop();
    assert.deepEqual(readdirSync(home), []);
  });

  it('is not created beside Redis', async () => {
    await using redis = await startRedis();
    await write(MONTHLY, { redis: { url: redis.url, timeout: PATIENCE } });
    await using gateway = await start();
    await block(gateway, 'stolen');
    await statusOf(gateway, 'free');
    await gateway.stop();
    assert.equal(existsSync(data), false);
  });

  it('is read after Redis has been added, and follows the changes in Redis', async () => {
    await write(HOURLY);
    await using first = await start();
    await block(first, 'stolen');
    await first.stop();

    await using redis = await startRedis();
    await write(HOURLY, { redis: { url: redis.url, timeout: PATIENCE } });
    await using second = await start();
    assert.equal(await statusOf(second, 'stolen'), 403);
    await block(second, 'stolen', 'DELETE');
    await second.stop();

    const [, page = ''] = readFileSync(join(data, `records-${second.adminPort}`), 'utf8').split(
      '\n',
    );
    const [[, , value]] = JSON.parse(page);
    assert.equal(value, null);
  });
});
