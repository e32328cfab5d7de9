/** A concurrency limit holds a permit for each request in progress. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bench, concurrency, facts, field, limit } from '../support/instances/limiter.ts';
import { sync } from './decisions.ts';

describe('concurrency', () => {
  it('holds a permit until the exchange has ended, and releases it once', () => {
    const { set, local } = bench([concurrency({ max: 1 })]);
    const first = sync(set.decide(facts()));
    assert.equal(first.response, undefined);
    assert.equal(
      field(first.headers, 'RateLimit-Policy'),
      '"in-flight";q=1;qu="concurrent-requests"',
    );
    assert.equal(field(first.headers, 'RateLimit'), '"in-flight";a=0');
    const denial = sync(set.decide(facts()));
    assert.equal(denial.response?.status, 429);
    assert.equal(field(denial.headers, 'RateLimit'), '"in-flight";a=0;w=1');
    assert.equal(field(denial.headers, 'Retry-After'), '1');
    assert.equal(denial.charges, undefined);
    first.charges?.settle();
    first.charges?.settle();
    assert.equal(local.releases, 1);
    assert.equal(sync(set.decide(facts())).response, undefined);
  });

  it('holds no permit for a request that another limit denies', async () => {
    const { set, local } = bench([
      concurrency({ max: 1 }),
      limit({ sharing: 'redis', rates: [{ count: 1, windowMs: 60_000 }] }),
    ]);
    (await set.decide(facts())).charges?.settle();
    const denial = await set.decide(facts());
    assert.deepEqual(denial.denied, ['per-client']);
    assert.equal(denial.charges, undefined);
    assert.equal(local.permits.size, 0);
  });

  it('in shadow mode releases only acquired permits', () => {
    const { set, local } = bench([concurrency({ max: 1, mode: 'shadow' })]);
    const held = sync(set.decide(facts()));
    const over = sync(set.decide(facts()));
    assert.deepEqual(over.shadowDenied, ['in-flight']);
    over.charges?.settle();
    held.charges?.settle();
    assert.equal(local.permits.size, 0);
  });
});
