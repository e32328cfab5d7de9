/** Which answer of DNS serves which attempt. The tests decide when the resolver answers. */
import assert from 'node:assert/strict';
import type { LookupAddress } from 'node:dns';
import dns from 'node:dns/promises';
import type { TestContext } from 'node:test';
import { it } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { StoreLookups } from '../../../src/base/network/store-lookups.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';

const OLD = '127.0.0.1';
const NEW = '127.0.0.2';

function setUp(t: TestContext) {
  const clock = new VirtualClock();
  const lookups = new StoreLookups(clock);
  const queries: PromiseWithResolvers<LookupAddress[]>[] = [];
  t.mock.method(dns, 'lookup', () => {
    const query = Promise.withResolvers<LookupAddress[]>();
    queries.push(query);
    return query.promise;
  });

  const attempt = async (state: 'waits' | 'times out'): Promise<unknown[]> => {
    const results: unknown[] = [];
    const lookup = lookups.forAttempt('redis.test:6379', () => state === 'waits');
    lookup('redis.test', {}, (error, address) => results.push(error ?? address));
    await setImmediate();
    return results;
  };
  const answer = async (index: number, address: string): Promise<void> => {
    queries[index]?.resolve([{ address, family: 4 }]);
    await setImmediate();
  };
  return { clock, queries, attempt, answer };
}

it('a late answer serves the next attempt, but no later reconnect', async (t) => {
  const { clock, attempt, answer } = setUp(t);
  await attempt('times out');
  await answer(0, OLD);
  await clock.advance(5_000);
  assert.deepEqual(await attempt('waits'), [OLD]);
  assert.deepEqual(await attempt('waits'), [OLD], 'a second socket of the attempt');
  await clock.advance(500);
  assert.deepEqual(await attempt('waits'), []);
});

it('an unused late answer expires', async (t) => {
  const { clock, attempt, answer } = setUp(t);
  await attempt('times out');
  await answer(0, OLD);
  await clock.advance(10_000);
  assert.deepEqual(await attempt('waits'), []);
});

it('a reconnect waits for a slow answer instead of returning to the old primary', async (t) => {
  const { clock, attempt, answer } = setUp(t);
  await attempt('waits');
  await answer(0, OLD);
  const results = await attempt('waits');
  await clock.advance(1_900);
  await answer(1, NEW);
  assert.deepEqual(results, [NEW]);
});

it('attempts share two lookups, and an overtaken answer is dropped', async (t) => {
  const { clock, queries, attempt, answer } = setUp(t);
  for (let i = 0; i < 5; i++) await attempt('times out');
  const results = await attempt('waits');
  assert.equal(queries.length, 2);
  await answer(1, NEW);
  await clock.advance(500);
  await answer(0, OLD);
  assert.deepEqual(results, [NEW]);
  assert.deepEqual(await attempt('waits'), []);
});

it('an error reaches the attempt, and is not kept', async (t) => {
  const { queries, attempt } = setUp(t);
  const results = await attempt('waits');
  const error = new Error('ENOTFOUND');
  queries[0]?.reject(error);
  await setImmediate();
  assert.deepEqual(results, [error]);
  assert.deepEqual(await attempt('waits'), []);
  assert.equal(queries.length, 2);
});
