/** The delays that a replay reports for limits with `wait`. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { loadConfigFile } from '../../../src/config/load-config.ts';
import type { NamedConfig, ReplayOptions } from '../../../src/extensions/replay/replay.ts';
import { replay } from '../../../src/extensions/replay/replay.ts';
import { replayText } from '../../../src/extensions/replay/replay-text.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

const FROM = Date.UTC(2026, 6, 1);
const ONE_AT_A_TIME = { key: 'ip', algorithm: 'concurrency', max: 1 };

const dir = temporaryFolder('replay');

let files = 0;
function file(content: string): string {
  files += 1;
  const path = join(dir, String(files));
  writeFileSync(path, content);
  return path;
}

function configOf(limit: object, otherRoutes: object[] = [], otherLimits = {}): NamedConfig {
  const upstreams = { site: { servers: ['http://127.0.0.1:1'] } };
  const routes = [...otherRoutes, { upstream: 'site', limits: ['app'] }];
  const path = file(JSON.stringify({ upstreams, routes, limits: { app: limit, ...otherLimits } }));
  const result = loadConfigFile(path, {});
  assert.ok('config' in result, JSON.stringify(result));
  return { name: 'sluice.yaml', config: result.config };
}

/** Returns the lines of requests that all start `atMs` after the start of the log. */
function burst(count: number, atMs: number, fields: object = {}): string[] {
  const start = { start_time: new Date(FROM + atMs).toISOString(), durationMs: 200 };
  const request = { client_ip: '192.0.2.1', method: 'GET', path: '/', ...start, ...fields };
  return new Array(count).fill(JSON.stringify(request));
}

function replayed(limit: object, lines: string[], more: Partial<ReplayOptions> = {}) {
  const logs = [file(lines.join('\n'))];
  return replay({ config: configOf(limit), logs, seed: 1, progress: () => {}, ...more });
}

describe('a replay of a limit with wait', () => {
  it('holds permits from the admission on, and runs on after the end of the log', async () => {
    const report = await replayed({ ...ONE_AT_A_TIME, wait: '500ms' }, burst(5, 0));

    const [limit] = report.result.limits;
    assert.deepEqual(limit?.delays, { requests: 4, denied: 2, p50Ms: 400, p99Ms: 500, maxMs: 500 });
    assert.deepEqual([limit.requests, limit.denied, report.result.denied], [5, 2, 2]);
    assert.deepEqual(limit.topRequested, [{ key: '192.0.2.1', count: 5, error: 0 }]);
    assert.deepEqual(limit.topDenied, [{ key: '192.0.2.1', count: 2, error: 0 }]);

    const text = replayText(report);
    assert.match(text, /^ {4}4 requests waited \(80 %\), 2 of them were then throttled$/m);
    assert.match(text, /^ {4}delay: p50 400 ms, p99 500 ms, maximum 500 ms$/m);
  });

  it('delays a burst by the windows that it needs, and no other key', async () => {
    const limit = { key: 'ip', algorithm: 'fixed-window', rate: '10/1s', wait: '5s' };
    const lines = [...burst(30, 0), ...burst(1, 1_500, { client_ip: '192.0.2.2' })];
    const { result } = await replayed(limit, [...lines, ...burst(1, 86_400_000)]);

    const { delays, topRequested } = result.limits[0] ?? assert.fail();
    assert.deepEqual(delays, { requests: 20, denied: 0, p50Ms: 1_000, p99Ms: 2_000, maxMs: 2_000 });
    assert.deepEqual(
      topRequested.map(({ count }) => count),
      [31, 1],
    );
  });

  it('does not count a late admission for the request that was decided before it', async () => {
    const limit = { key: 'ip', rate: '1/2s', wait: '30s' };
    const route = { match: { path: '/other' }, upstream: 'site', limits: ['other'] };
    const config = configOf(limit, [route], { other: { key: 'ip', rate: '100/1s' } });
    const visit = (atMs: number) => [...burst(3, atMs), ...burst(1, atMs, { path: '/other' })];
    const { result } = await replayed(limit, [...visit(0), ...visit(10_000)], { config });

    assert.deepEqual(
      result.limits.map(({ requests }) => requests),
      [6, 2],
    );
  });

  it('compares the final decisions of configurations and of a fleet', async () => {
    const { difference, against, fleet } = await replayed(
      { ...ONE_AT_A_TIME, wait: '500ms' },
      burst(5, 0),
      { against: configOf(ONE_AT_A_TIME), fleet: { instances: 2, spread: 'clients' } },
    );

    assert.deepEqual([difference?.bothAllow, difference?.bothDeny], [1, 2]);
    assert.equal(difference?.onlySecond.denied, 2);
    assert.equal(against?.limits[0]?.delays, undefined);
    assert.deepEqual(fleet?.none, { denied: 2, wronglyAllowed: 0, wronglyDenied: 0 });
  });

  it('does not hold a permit for the time that Sluice has logged as waited', async () => {
    const lines = burst(2, 0, { durationMs: 3_100, waitedMs: 3_000 });
    const { result } = await replayed({ ...ONE_AT_A_TIME, wait: '5s' }, lines);
    assert.equal(result.limits[0]?.delays?.maxMs, 100);
  });

  it('says so if no request has waited', async () => {
    const report = await replayed({ ...ONE_AT_A_TIME, wait: '5s' }, burst(1, 0));
    assert.match(replayText(report), /^ {4}no request waited$/m);
  });
});
