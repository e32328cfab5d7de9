/** An override that an operator makes at run time, and its end. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { facts, OVERRIDE } from '../../support/instances/limiter.ts';
import { overrideId, plans } from './limit-with-plans.ts';

describe('an override made at run time', () => {
  it('ends', async () => {
    const { quota, records, clock, compiled } = plans();
    const expires = new Date(clock.now() + 60_000).toISOString();
    await records.put([{ ...overrideId(compiled, 'a'), value: { deny: true, expires } }]);
    assert.equal(await quota('a'), -403);
    clock.advance(60_000);
    assert.equal(await quota('a'), 10);
  });

  it('tells a client that it blocks when it ends', async () => {
    const { records, clock, compiled } = plans();
    const expires = new Date(clock.now() + 60_000).toISOString();
    await records.put([{ ...overrideId(compiled, 'a'), value: { deny: true, expires } }]);

    const set = compiled.set([{ name: 'per-client', cost: undefined }]);
    const { response, headers } = await set.decide(facts({ headers: { 'x-api-key': 'a' } }));
    assert.equal(response?.detail, `This client is blocked until ${expires}.`);
    assert.deepEqual(headers, ['Retry-After', '60']);
  });

  for (const value of [{ rate: '5/1m' }, { unlimited: true }]) {
    it(`with ${Object.keys(value)} does not lift a denial in the file`, async () => {
      const overrides = [{ ...OVERRIDE, key: 'revoked-*', deny: true }];
      const { quota, records, compiled } = plans({ overrides });
      await records.put([{ ...overrideId(compiled, 'revoked-1'), value }]);
      assert.equal(await quota('revoked-1'), -403);
    });
  }

  it('admits a key if a final * denies all keys that are not listed', async () => {
    const overrides = ['revoked-*', '*'].map((key) => ({ ...OVERRIDE, key, deny: true }));
    const { quota, records, compiled } = plans({ overrides });
    await records.put([{ ...overrideId(compiled, 'a'), value: { rate: '5/1m' } }]);
    assert.deepEqual([await quota('a'), await quota('b')], [5, -403]);
  });

  it('promises no end of a block if the file denies the key, too', async () => {
    const overrides = [{ ...OVERRIDE, key: 'a', deny: true }];
    const { records, clock, compiled } = plans({ overrides });
    const expires = new Date(clock.now() + 60_000).toISOString();
    await records.put([{ ...overrideId(compiled, 'a'), value: { deny: true, expires } }]);

    const set = compiled.set([{ name: 'per-client', cost: undefined }]);
    const { headers } = await set.decide(facts({ headers: { 'x-api-key': 'a' } }));
    assert.deepEqual(headers, []);
  });

  it('has counters that a reset finds', async () => {
    const { quota, records, compiled, redis, local } = plans();
    await records.put([{ ...overrideId(compiled, 'a'), value: { rate: ['5/1s', '50/1h'] } }]);
    assert.equal(await quota('a'), 5);
    assert.equal([...local.used.values()].length, 2);
    assert.equal(await compiled.keys.reset('per-client', 'a'), true);
    assert.equal([...local.used.values(), ...redis.used.values()].length, 0);
  });
});
