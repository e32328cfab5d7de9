/**
 * A replay applies conditions, bans, `otherwise`, `block` and `exempt`, and reports what the log
 * lacks for them.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { loadConfig } from '../../../src/config/load-config.ts';
import type { ReplayResult } from '../../../src/extensions/replay/replay.ts';
import { replay } from '../../../src/extensions/replay/replay.ts';
import { replayText } from '../../../src/extensions/replay/replay-text.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

const dir = temporaryFolder('replay');

/** Returns equal lines of the combined format, at a minute after the start of the log. */
function lines(count: number, { minute = 0, client = '192.0.2.1', agent = 'Firefox' } = {}) {
  const time = `01/Jul/2026:00:${String(minute).padStart(2, '0')}:00 +0000`;
  const line = `${client} - - [${time}] "GET / HTTP/1.1" 200 1 "-" "${agent}"`;
  return new Array<string>(count).fill(line);
}

function replayed(limits: object, log: string[], used: unknown[] = Object.keys(limits)) {
  const upstreams = { site: { servers: ['http://127.0.0.1:1'] } };
  const routes = [{ name: 'all', upstream: 'site', limits: used }];
  return replayedWith({ upstreams, routes, limits }, log);
}

function replayedWith(settings: object, log: string[]) {
  const loaded = loadConfig(JSON.stringify(settings), 'sluice.yaml', {});
  assert.ok('config' in loaded, JSON.stringify(loaded));

  const file = join(dir, 'access.log');
  writeFileSync(file, log.join('\n'));
  const config = { name: 'sluice.yaml', config: loaded.config };
  return replay({ config, logs: [file], seed: 1, progress: () => {} });
}

/** Returns the name, the requests and the denials of each limit. */
function countsOf({ result }: ReplayResult): unknown[] {
  return result.limits.map(({ limit, requests, denied }) => [limit, requests, denied]);
}

describe('a replay of rules', () => {
  it('applies a limit only where its condition holds', async () => {
    const condition = { match: { 'header:user-agent': '*bot*' }, except: { ip: '66.249.64.0/19' } };
    const report = await replayed({ bots: { ...condition, key: 'ip', rate: '2/1m' } }, [
      ...lines(5),
      ...lines(5, { agent: 'GPTBot' }),
      ...lines(5, { agent: 'Googlebot', client: '66.249.66.1' }),
    ]);

    assert.deepEqual(countsOf(report), [['bots', 5, 3]]);
    assert.deepEqual(report.result.gaps, []);
  });

  it('skips and reports a limit whose condition reads what the log lacks', async () => {
    const limit = { key: 'ip', rate: '1/1m' };
    const report = await replayed(
      {
        models: { ...limit, match: { 'body:model': 'gpt-5*' } },
        anonymous: { ...limit, except: { 'header:x-api-key': 'a-secret' } },
        all: { key: 'ip', rate: '2/1m' },
      },
      lines(3),
    );

    assert.deepEqual(countsOf(report), [
      ['models', 0, 0],
      ['anonymous', 0, 0],
      ['all', 3, 1],
    ]);
    const text = replayText(report);
    assert.match(text, /models was skipped for 3 requests: .* request bodies$/m);
    assert.match(text, /anonymous was skipped for 3 requests: .* header x-api-key$/m);
  });

  it('denies a banned client until its ban ends', async () => {
    const limits = { app: { key: 'ip', rate: '2/1m', ban: { for: '10m', after: 2 } } };
    const other = '192.0.2.2';
    const report = await replayed(limits, [
      ...lines(4),
      ...lines(3, { client: other }),
      ...lines(1, { minute: 9 }),
      ...lines(1, { minute: 9, client: other }),
      ...lines(1, { minute: 12 }),
    ]);

    assert.deepEqual(countsOf(report), [['app', 10, 4]]);
    assert.match(replayText(report), /^ {4}1 ban started$/m);
    assert.deepEqual(report.result.limits[0]?.topDenied, [
      { key: '192.0.2.1', count: 3, error: 0 },
      { key: other, count: 1, error: 0 },
    ]);
  });

  it('counts a request without a key by its address, unless the log hides the key', async () => {
    const limits = {
      logged: { key: 'query:api_key', rate: '2/1m' },
      hidden: { key: 'header:x-api-key', rate: '1/1m' },
    };
    const report = await replayed(limits, [...lines(3), ...lines(1, { client: '192.0.2.2' })]);
    assert.deepEqual(countsOf(report), [
      ['logged', 4, 1],
      ['hidden', 0, 0],
    ]);
  });

  for (const wait of [undefined, '1s']) {
    it(`decides again on the route of otherwise, ${wait ? 'after' : 'without'} a wait`, async () => {
      const limits = {
        client: { key: 'ip', rate: '100/1m' },
        calm: { key: 'global', algorithm: 'fixed-window', rate: '2/1m', wait },
        challenged: { key: 'global', rate: '3/1m' },
        keyed: { key: 'header:x-api-key', whenMissing: 'deny', rate: '1/1m' },
      };
      const otherwise = { upstream: 'site', limits: ['challenged', 'keyed'] };
      const report = await replayed(limits, lines(6), ['client', { limit: 'calm', otherwise }]);

      assert.deepEqual(report.result.routes, [
        { route: 'all', requests: 2, denied: 0 },
        { route: 'all/calm', requests: 4, denied: 1 },
      ]);
      assert.deepEqual(countsOf(report), [
        ['client', 6, 0],
        ['calm', 6, 0],
        ['challenged', 4, 1],
        ['keyed', 0, 0],
      ]);
      assert.match(replayText(report), /keyed was skipped for 4 requests/);
    });
  }
});

describe('a replay of blocked and exempt clients', () => {
  const routes = [{ respond: { status: 200 }, limits: ['app'] }];
  const app = { key: 'ip', rate: '2/1m' };

  for (const wait of [undefined, '1s']) {
    it(`counts neither of them under a limit ${wait ? 'with' : 'without'} wait`, async () => {
      const lists = { exempt: ['192.0.2.2'], block: ['198.51.100.0/24'] };
      const report = await replayedWith({ ...lists, routes, limits: { app: { ...app, wait } } }, [
        ...lines(3),
        ...lines(10, { client: '192.0.2.2' }),
        ...lines(4, { client: '198.51.100.7' }),
      ]);

      assert.deepEqual(countsOf(report), [['app', 3, 1]]);
      const text = replayText(report);
      assert.match(text, /^ {2}4 would get a 403: the client is blocked$/m);
      assert.doesNotMatch(text, /note:/);
    });
  }

  it('reports the entries that the log cannot show', async () => {
    const lists = { exempt: ['header:x-api-key=monitor'], block: ['header:user-agent=BadBot/1.0'] };
    const log = [...lines(3), ...lines(1, { agent: 'BadBot/1.0' })];
    const report = await replayedWith({ ...lists, routes, limits: { app } }, log);

    assert.equal(report.result.blocked, 1);
    assert.match(
      replayText(report),
      /^note: some block or exempt entries were skipped: the log does not contain header x-api-key$/m,
    );
  });
});
