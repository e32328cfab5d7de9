/** The candidates of `sluice suggest` throttle what real limits would, with far less work. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { slidingWindow } from '../../../src/algorithms/sliding-window.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { Config } from '../../../src/config/config.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { replay } from '../../../src/extensions/replay/replay.ts';
import { survey } from '../../../src/extensions/replay/survey.ts';
import { CounterMap } from '../../../src/sharing/counter-map.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

const dir = temporaryFolder('survey');
const progress = (): void => {};

interface Logged {
  readonly atMs: number;
  readonly client?: number;
  readonly method?: string;
  readonly path?: string;
  readonly headers?: object;
}

function save(requests: readonly Logged[]): string[] {
  const lines = requests
    .toSorted((a, b) => a.atMs - b.atMs)
    .map(({ atMs, client = 1, method = 'GET', path = '/', headers = {} }) => {
      const time = new Date(Date.UTC(2026, 6, 1) + atMs).toISOString();
      return JSON.stringify({ time, ip: `192.0.2.${client}`, method, path, headers });
    });
  const file = join(dir, 'access.log');
  writeFileSync(file, lines.join('\n'));
  return [file];
}

function configWith(key: string, counts: readonly number[]): Config {
  const limits = Object.fromEntries(
    counts.map((count) => [`at-${count}`, { key, rate: `${count}/1m`, mode: 'shadow' }]),
  );
  const upstreams = { site: { servers: ['http://127.0.0.1:1'] } };
  const routes = [{ name: 'all', upstream: 'site', limits: Object.keys(limits) }];
  // Only a trusted proxy can name a second path in X-Original-URL.
  const settings = { trustedProxies: ['192.0.2.0/24'], upstreams, routes, limits };
  const loaded = loadConfig(JSON.stringify(settings), 'sluice.yaml', {});
  assert.ok('config' in loaded, JSON.stringify(loaded));
  return loaded.config;
}

/** Compares the lowest candidates with real limits, of which each must throttle something. */
async function assertLikeReplay(requests: readonly Logged[], key: string, counts: number[]) {
  const logs = save(requests);
  const { all } = await survey({ config: configWith(key, [1]), logs, progress });
  const config = { name: 'candidates', config: configWith(key, counts) };
  const { result } = await replay({ config, logs, seed: 0, progress });

  const numbers = ({ keys, denied, deniedKeys }: (typeof all)[number]) => [
    keys,
    denied,
    deniedKeys,
  ];
  assert.deepEqual(all.slice(0, counts.length).map(numbers), result.limits.map(numbers));
  assert.ok(result.limits.every(({ denied }) => denied > 0));
}

function steady(perMinute: number, minutes: number, rest: Omit<Logged, 'atMs'> = {}): Logged[] {
  const length = Math.floor(perMinute * minutes);
  return Array.from({ length }, (_, i) => ({ ...rest, atMs: (i * 60_000) / perMinute }));
}

describe('the candidates of a survey', () => {
  it('throttle like real limits if clients stay just below or above them', async () => {
    const rates = [10, 11, 49, 50, 99, 100, 101, 196, 198, 199, 201, 494, 498];
    const requests = rates.flatMap((rate, client) => steady(rate, 2.2, { client }));
    await assertLikeReplay(requests, 'ip', [10, 20, 50, 100, 200, 500]);
  });

  it('throttle like real limits if clients pause for about a window', async () => {
    const random = seededRandom(1);
    const requests = Array.from({ length: 8 }, (_, client) => {
      let atMs = 0;
      return Array.from({ length: 400 }, () => {
        atMs += random.below(60) === 0 ? 40_000 + random.below(30_000) : random.below(400);
        return { atMs, client };
      });
    });
    await assertLikeReplay(requests.flat(), 'ip', [10, 20, 50, 100]);
  });

  it('give preflights their higher limit', async () => {
    const headers = { origin: 'https://a.example', 'access-control-request-method': 'PUT' };
    await assertLikeReplay(steady(250, 2, { method: 'OPTIONS', headers }), 'ip', [10, 20]);
  });

  it('charge all keys of a request or none', async () => {
    const random = seededRandom(1);
    const requests = steady(300, 4).map(({ atMs }) => ({
      atMs,
      path: `/${random.below(3)}`,
      headers: { 'x-original-url': `/${random.below(30)}` },
    }));
    await assertLikeReplay(requests, 'path', [10, 20, 50, 100]);
  });

  it('make no decisions for clients that are below all of them', async (t) => {
    const requests = Array.from({ length: 20 }, (_, client) => steady(5, 10, { client })).flat();
    const decide = t.mock.method(slidingWindow, 'decide');

    await survey({ config: configWith('ip', [1]), logs: save(requests), progress });

    assert.equal(decide.mock.callCount(), 0);
  });

  it('count a client without static files only if it has another request', async () => {
    const logs = save([
      ...steady(15, 1, { client: 1, path: '/logo.png' }),
      { atMs: 0, client: 2, path: '/logo.png' },
      ...steady(12, 1, { client: 2 }),
      ...steady(12, 1, { client: 3 }),
      { atMs: 200_000, client: 3, path: '/logo.png' },
    ]);

    const { all, withoutStatic } = await survey({ config: configWith('ip', [1]), logs, progress });

    assert.deepEqual(all[0], { limit: '10/1m', keys: 3, denied: 10, deniedKeys: 3 });
    assert.deepEqual(withoutStatic[0], { limit: '10/1m', keys: 2, denied: 4, deniedKeys: 2 });
  });
});

describe('the sweeps for expired counters', () => {
  it('follow the number of requests, and not the time that a log covers', async (t) => {
    const sweep = t.mock.method(CounterMap.prototype, 'dropExpired');
    const config = { name: 'sluice.yaml', config: configWith('ip', [10]) };

    await replay({ config, logs: save(steady(100, 45)), seed: 0, progress });

    assert.equal(sweep.mock.callCount(), 2);
  });
});
