/** A request under several limits is charged to all of them or to none. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bench, facts, field, limit } from '../support/instances/limiter.ts';
import { problemOf, sync } from './decisions.ts';

describe('a request under several limits', () => {
  it('is charged to all of them or to none, even with different sharing strategies', async () => {
    const { set, local, redis } = bench([
      limit({ name: 'shared', sharing: 'redis', rates: [{ count: 2, windowMs: 60_000 }] }),
      limit({ name: 'own', sharing: 'local', rates: [{ count: 5, windowMs: 60_000 }] }),
    ]);
    for (let i = 0; i < 2; i++) assert.equal((await set.decide(facts())).response, undefined);
    const denial = await set.decide(facts());
    assert.deepEqual(denial.denied, ['shared']);
    assert.equal(local.total, 2);
    assert.equal(redis.total, 2);
    assert.equal(local.refunds, 1);
    // In the order of the route, with the units that remain after the refund.
    assert.equal(field(denial.headers, 'RateLimit'), '"shared";a=0;w=13, "own";a=3;w=36');
  });

  it('is checked in memory first, so a denial there saves the round trip', async () => {
    const { set, redis } = bench([
      limit({ name: 'shared', sharing: 'redis' }),
      limit({ name: 'own', sharing: 'local', rates: [{ count: 1, windowMs: 60_000 }] }),
    ]);
    await set.decide(facts());
    const trips = redis.groups.length;
    const denial = sync(set.decide(facts()));
    assert.deepEqual(denial.denied, ['own']);
    assert.equal(redis.groups.length, trips);
    assert.equal(field(denial.headers, 'RateLimit-Policy'), '"shared";q=3;w=60, "own";q=1;w=60');
    assert.equal(field(denial.headers, 'RateLimit'), '"own";a=0;w=13');
  });

  it('gets the longest retry time', () => {
    const { set, local } = bench([
      limit({ name: 'a', rates: [{ count: 1, windowMs: 60_000 }] }),
      limit({ name: 'b', rates: [{ count: 1, windowMs: 60_000 }] }),
    ]);
    sync(set.decide(facts()));
    const reserve = local.reserve.bind(local);
    local.reserve = (checks) => {
      const answer = reserve(checks);
      assert.ok(!(answer instanceof Promise));
      return {
        ...answer,
        decisions: answer.decisions.map(
          (v, i) => v && { ...v, retryAfterMs: i === 0 ? 59_001 : 100 },
        ),
      };
    };
    const denial = sync(set.decide(facts()));
    assert.deepEqual(problemOf(denial)['violated-policies'], ['a', 'b']);
    assert.equal(field(denial.headers, 'Retry-After'), '60');
  });

  it('is charged once if a route names a limit twice', () => {
    const { compiled, local } = bench([limit()]);
    const set = compiled.set([{ name: 'per-client' }, { name: 'per-client' }]);
    sync(set.decide(facts()));
    assert.deepEqual(set.names, ['per-client']);
    assert.equal(local.total, 1);
  });

  it('unknown limits and sharing strategies cause an error', () => {
    const { compiled } = bench([limit()]);
    assert.throws(() => compiled.set([{ name: 'per-cleint' }]), /no limit is called per-cleint/);
    assert.throws(
      () => bench([limit({ sharing: 'redis' })], { strategies: new Map() }),
      /sharing redis is not running/,
    );
  });
});
