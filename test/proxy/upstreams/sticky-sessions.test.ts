/** With `sticky`, the requests of a key go to the same server. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { UpstreamConfig } from '../../../src/config/config.ts';
import { StreamLimits } from '../../../src/proxy/upstreams/stream-limits.ts';
import { Upstream } from '../../../src/proxy/upstreams/upstream.ts';
import { SERVER, UPSTREAM } from '../../support/instances/proxy.ts';
import { failOnBug } from '../../support/stand-ins/error-log.ts';
import { HEADER, startNamed } from './named-servers.ts';

describe('sticky', { concurrency: true }, () => {
  const KEYS = Array.from({ length: 40 }, (_, i) => `user-${i}`);

  test('a key keeps its server, and only the keys of a removed server move', async (t) => {
    const { gateway, snapshot, origins, send } = await startNamed(t, 'abc', { sticky: HEADER });
    const assigned = async (): Promise<string[]> => {
      const names: string[] = [];
      for (const key of KEYS) names.push(await send(`X-User: ${key}\r\n`));
      return names;
    };
    const before = await assigned();
    assert.deepEqual(await assigned(), before);
    assert.deepEqual([...new Set(before)].sort(), ['a', 'b', 'c']);
    gateway.apply(snapshot({ servers: origins.slice(0, 2), upstream: { sticky: HEADER } }));
    const after = await assigned();
    for (const [i, name] of before.entries()) if (name !== 'c') assert.equal(after[i], name);
    assert.ok(!after.includes('c'));
  });

  test('requests with a missing or ambiguous key are distributed round-robin', async (t) => {
    const { send } = await startNamed(t, 'ab', { sticky: HEADER });
    for (const fields of ['', 'X-User: 1\r\nX-User: 2\r\n']) {
      assert.deepEqual([await send(fields), await send(fields)].sort(), ['a', 'b']);
    }
  });

  test('a failed request is retried on another server', async (t) => {
    const { gateway, snapshot, origins, send } = await startNamed(t, 'a', {});
    gateway.apply(
      snapshot({ servers: ['http://127.0.0.1:9', ...origins], upstream: { sticky: HEADER } }),
    );
    for (const key of KEYS) assert.equal(await send(`X-User: ${key}\r\n`), 'a');
  });

  test('with weights, servers get their share of the keys', () => {
    const servers = ['http://127.0.0.1:1', 'http://127.0.0.1:2'];
    const options = { ...UPSTREAM, name: 'main', servers, weights: [3, 1], sticky: HEADER };
    const streams = new StreamLimits(SERVER);
    const deps = {
      clock: systemClock,
      random: seededRandom(1),
      logger: silentLogger,
      errors: failOnBug,
      streams,
    };
    const upstream = new Upstream(options, 56, deps, undefined);
    const picked = Array.from(
      { length: 4_000 },
      (_, i) => upstream.pick(0, undefined, `user-${i}`, '192.0.2.1', false)?.entry.origin,
    );
    const share = picked.filter((origin) => origin === servers[0]).length / picked.length;
    assert.ok(share > 0.72 && share < 0.78, String(share));
  });

  test('addresses of one IPv6 block count as one client', async (t) => {
    const { gateway, snapshot, origins, send } = await startNamed(t, 'abc', {});
    const upstream: Partial<UpstreamConfig> = { sticky: [{ kind: 'ip' }] };
    gateway.apply(snapshot({ servers: origins, upstream, trustedProxies: ['127.0.0.1/32'] }));
    const names = new Set<string>();
    for (let i = 0; i < 16; i++) names.add(await send(`X-Forwarded-For: 2001:db8:0:${i}::1\r\n`));
    assert.equal(names.size, 1);
    // The hash includes the random ports of the servers. 16 blocks would miss one in 0.5% of runs.
    for (let i = 0; i < 64; i++) names.add(await send(`X-Forwarded-For: 2001:db8:${i}::1\r\n`));
    assert.equal(names.size, 3);
  });
});
