/** Usage for invoices, in virtual time, with the shipped scripts. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLogger } from '../../../src/core/logger.ts';
import { seededRandom } from '../../../src/core/random.ts';
import { VirtualClock } from '../../../src/core/virtual-clock.ts';
import { RedisUsage } from '../../../src/customers/usage/redis-usage.ts';
import type { ScriptRunner } from '../../../src/sharing/redis/lua-script.ts';
import { loadScript } from '../../../src/sharing/redis/lua-script.ts';
import { redisKeys } from '../../../src/sharing/redis/redis-keys.ts';
import { RedisData } from '../../../tools/lab/simulation/redis-data.ts';
import { randomSeeds } from '../../support/random-runs.ts';

const TOTAL = 'monthly:1699000000-1701600000';

function redis() {
  const clock = new VirtualClock();
  const data = new RedisData(() => clock.now());
  /** Of each call: whether it arrives, and whether its reply does. */
  let fate: () => 'lost' | 'no reply' | undefined = () => undefined;
  const runner: Pick<ScriptRunner, 'run'> = {
    async run(script, keys, args) {
      const outcome = fate();
      if (outcome === 'lost') throw new Error('lost');
      const reply = data.run(script, keys, args);
      if (outcome === 'no reply') throw new Error('no reply');
      return reply;
    },
  };
  return {
    data,
    clock,
    fail: (next: typeof fate) => {
      fate = next;
    },
    start: (instance: string) =>
      new RedisUsage({
        logger: silentLogger,
        clock,
        runner: runner as ScriptRunner,
        keys: redisKeys('team'),
        instance,
      }),
    async pass(seconds: number) {
      for (let i = 0; i < seconds; i++) {
        clock.advance(1_000);
        await new Promise(setImmediate);
      }
    },
  };
}

test('each unit counts once, whatever happens to calls, processes and data', async () => {
  for (const seed of randomSeeds(100)) {
    const [random, network] = [seededRandom(seed), seededRandom(seed)];
    const pick = (count: number): number => random.below(count);
    const { data, fail, start, pass } = redis();
    const processes = [0, 1, 2].map((i) => start(`p${i}`));
    const expected = new Map<string, number>();
    for (let step = 0; step < 40; step++) {
      const key = `key-${pick(4)}`;
      const units = 1 + pick(9);
      processes[pick(3)]?.add(TOTAL, key, units);
      expected.set(key, (expected.get(key) ?? 0) + units);
      const event = pick(12);
      if (event < 4) await pass(pick(4));
      else if (event === 4)
        fail(
          () =>
            (['lost', 'no reply', undefined, undefined, undefined, undefined] as const)[
              network.below(6)
            ],
        );
      else if (event === 5) {
        const i = pick(3);
        fail(() => undefined);
        await processes[i]?.stop();
        processes[i] = start(`p${i}.${step}`);
      } else if (event === 6) {
        // All have copied what others have added, and no call is in doubt.
        fail(() => undefined);
        await pass(70);
        data.delete();
        // A process that stops before the others have restored their copies could lose its last
        // units.
        await pass(2);
      }
    }
    fail(() => undefined);
    await pass(10);
    assert.deepEqual(
      new Map([...(await start('reader').read(TOTAL))].sort()),
      new Map([...expected].sort()),
      `seed ${seed}`,
    );
  }
});

test('no key is missing if some are used while all are read', async () => {
  const { data, fail, start, pass } = redis();
  const [usage, ids] = [start('a'), Array.from({ length: 2_500 }, (_, i) => `key-${i}`)];
  for (const [i, id] of ids.entries()) usage.add(TOTAL, id, i + 1);
  await pass(5);
  let calls = 0;
  fail(() => {
    calls++;
    if (calls === 2)
      data.run(loadScript('usage_add'), [redisKeys('team').usage(TOTAL)], ['b', 0, 'key-0', 9_000]);
    return undefined;
  });
  assert.deepEqual([...(await start('reader').read(TOTAL)).keys()].sort(), ids.sort());
});

test('an instance restores the usage of ended instances, also of the last period', async () => {
  const { data, start, pass } = redis();
  const last = 'monthly:1697000000-1699000000';
  const first = start('first');
  for (let i = 0; i < 1_200; i++) first.add(last, `key-${i}`, 1 + (i % 7));
  await pass(5);
  await first.stop();
  const second = start('second');
  second.add(TOTAL, 'key', 1);
  await pass(5);
  data.delete();
  await pass(5);
  const found = await second.read(last);
  assert.equal(found.size, 1_200);
  assert.equal(found.get('key-6'), 7);
  assert.ok([...found.values()].slice(-200).every((units) => units < 3));
});

test('a million invented keys neither fill the memory nor hide the usage of others', async () => {
  const runner = {
    run: async (_script: unknown, _keys: unknown, [rank, count]: readonly [number, number]) => [
      1_000_000,
      Array.from({ length: count }, (_, i) => [`key-${rank + i}`, '1']).flat(),
    ],
  };
  const usage = new RedisUsage({
    logger: silentLogger,
    clock: new VirtualClock(),
    runner: runner as unknown as ScriptRunner,
    keys: redisKeys('team'),
    instance: 'reader',
  });
  assert.equal((await usage.read(TOTAL)).size, 200_000);
});
