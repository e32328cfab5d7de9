/** A long usage list has each key once, or visibly fails. The last tests use real servers. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { StoreError } from '../../../src/base/errors.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { RedisUsage } from '../../../src/extensions/usage/redis-usage.ts';
import { request } from '../../support/clients/http.ts';
import { ANY_PORTS, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { usageOptions } from '../../support/stand-ins/stored-usage.ts';
import { KEYS, runnerOf } from '../../support/stand-ins/watermarked-redis.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';
import { startShop } from './usage-shop.ts';

const FILL = "for i = ARGV[1], ARGV[2] do redis.call('ZADD', KEYS[1], 1, 'key-' .. i) end";

/** Returns what has arrived of a response that is aborted. */
async function textBeforeAbort(response: Response): Promise<string> {
  let text = '';
  await assert.rejects(async () => {
    for await (const chunk of response.body ?? []) text += Buffer.from(chunk).toString();
  }, /terminated/);
  return text;
}

describe('a failure while a list is read', () => {
  type Shop = Awaited<ReturnType<typeof startShop>>;
  const failures: Record<string, (shop: Shop) => void> = {
    'an outage': () => {
      throw new StoreError('SLUICE_STORE_TIMEOUT', 'no reply');
    },
    'a failover': (shop) => shop.data.failOver(),
    'an eviction': (shop) => shop.data.delete(':usage:'),
  };

  for (const [name, fail] of Object.entries(failures)) {
    it(`never leaves a list that looks whole: ${name}`, async () => {
      await using shop = await startShop();
      await shop.use(Array.from({ length: 25_000 }, (_, i) => ({ key: `key-${i + 10_000}` })));
      const failAfter = (pages: number): void => {
        let reads = 0;
        shop.hooks.beforeCall = (script) => {
          if (script === 'usage_read') reads += 1;
          if (reads > pages) fail(shop);
        };
      };

      failAfter(24);
      const response = await fetch(shop.url, { headers: { accept: 'text/csv' } });
      assert.equal(response.status, 200);
      assert.doesNotMatch(await textBeforeAbort(response), /\r\n$/);

      if (name === 'an eviction') return;
      failAfter(3);
      assert.equal((await shop.call()).status, 503);
    });
  }
});

it('more keys than memory holds are listed once, while their sets grow', async (t) => {
  await using server = await startRedis();
  const client = new Redis(server.url);
  t.after(() => client.disconnect());
  const [former, running] = ['quota:1-2', 'quota:2-3'];
  await client.eval(FILL, 1, KEYS.usage(former), 1, 130_000);
  await client.eval(FILL, 1, KEYS.usage(running), 100_001, 210_000);

  let calls = 0;
  const runner = runnerOf(async (script, keys, args) => {
    calls += 1;
    // Each table doubles its size at 131,072 members.
    const first = 1_000_000 + calls * 120;
    for (const name of [former, running]) {
      await client.eval(FILL, 1, KEYS.usage(name), first, first + 119);
    }
    return client.eval(script.source, keys.length, ...keys, ...args);
  });
  const { tables } = new RedisUsage(usageOptions({ clock: new VirtualClock(), runner }));

  const seen = new Set<string>();
  let units = 0;
  for await (const page of tables.read([[former, running]], 'key')) {
    for (const { key, parts } of page) {
      assert.ok(!seen.has(key), key);
      seen.add(key);
      if (Number(key.slice('key-'.length)) < 1_000_000) units += parts[0]?.units ?? 0;
    }
  }
  assert.equal(units, 130_000 + 110_000);
});

it('two workers on a Cluster keep and list usage across a new time zone', async () => {
  await using cluster = await startRedisCluster({ replicas: 0 });
  const cli = async (...args: string[]) => String(await cluster.nodes[0]?.cli('-c', ...args));
  const expired = 'removed:86400-172800';
  await cli('ZADD', KEYS.usage(expired), '1', 'key');
  await cli('ZADD', KEYS.usagePeriods, '1', expired);

  let used = 0;
  for (const timeZone of ['UTC', 'Europe/Berlin']) {
    const calendar = { ...MID_MONTH, timeZone };
    await using gateway = await startAsChildProcess({
      config: {
        ...ANY_PORTS,
        workers: 2,
        redis: {
          cluster: cluster.nodes.map(({ url }) => url),
          keyPrefix: 'team',
          timeout: PATIENCE,
        },
        routes: [{ respond: {}, limits: ['quota'] }],
        limits: { quota: { key: 'header:x-api-key', rate: '100/1mo', calendar } },
      },
    });
    for (let i = 0; i < 4; i++) {
      await request({ port: gateway.port, headers: { 'x-api-key': 'abc' } });
      used += 1;
    }
    await eventually('one row has all units', async () => {
      const response = await fetch(`${gateway.adminUrl}/v1/limits/quota/usage`);
      const { usage } = (await response.json()) as { usage: { units: number }[] };
      return usage.length === 1 && usage[0]?.units === used;
    });
    await eventually('the old set is gone', async () => {
      return (await cli('EXISTS', KEYS.usage(expired))) === '0';
    });
  }
});
