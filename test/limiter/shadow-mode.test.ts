/** A limit in shadow mode counts and reports, but lets all requests pass. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { UNLIMITED } from '../../src/limiter/deciding/request-decision.ts';
import { API_KEY, bench, facts, field, limit } from '../support/instances/limiter.ts';
import { sync } from './decisions.ts';

describe('a limit in shadow mode', () => {
  const shadow = limit({ name: 'trial', mode: 'shadow', rates: [{ count: 1, windowMs: 60_000 }] });

  it('does not deny requests, reports denials, and adds no headers', () => {
    const { set, events, local } = bench([shadow, limit()]);
    assert.deepEqual(sync(set.decide(facts())).shadowDenied, []);
    const second = sync(set.decide(facts()));
    assert.equal(second.response, undefined);
    assert.deepEqual(second.shadowDenied, ['trial']);
    assert.deepEqual(second.denied, []);
    assert.equal(field(second.headers, 'RateLimit-Policy'), '"per-client";q=3;w=60');
    assert.ok(events.includes('decision trial local shadow_denied'));
    assert.equal(local.total, 3);
  });

  it('is charged only if the request passes', () => {
    const { set, local } = bench([
      limit({ rates: [{ count: 1, windowMs: 60_000 }] }),
      { ...shadow, rates: [{ count: 9, windowMs: 60_000 }] },
    ]);
    for (let i = 0; i < 3; i++) sync(set.decide(facts()));
    assert.equal(local.total, 2);
  });

  it('is charged on all of its rates or on none, as in enforce mode', () => {
    const rates = [
      { count: 1, windowMs: 1_000 },
      { count: 9, windowMs: 60_000 },
    ];
    const { set, local } = bench([{ ...shadow, rates }]);
    for (let i = 0; i < 3; i++) assert.equal(sync(set.decide(facts())).response, undefined);
    assert.deepEqual([...local.used.values()], [1, 1]);
  });

  it('denies no request by a cached denial', async () => {
    const { set, redis } = bench([limit(), { ...shadow, sharing: 'redis' }]);
    const denial = { allowed: false, remaining: 0, retryAfterMs: 1_000, resetMs: 1_000, at: 0 };
    redis.knownDenial = () => ({ ...denial, by: 'memory' });
    assert.equal((await set.decide(facts())).kind, 'pass');
  });

  it('does not supply the response to the denial of another limit', () => {
    const response = { status: 418, body: undefined, contentType: 'text/plain', headers: {} };
    const { set } = bench([{ ...shadow, response }, limit({ rates: shadow.rates })]);
    sync(set.decide(facts()));
    assert.equal(sync(set.decide(facts())).response?.status, 429);
  });

  it('ignores missing keys and invalid costs', () => {
    const missing = bench([{ ...shadow, key: [[API_KEY]], whenMissing: 'deny' }]);
    assert.deepEqual(sync(missing.set.decide(facts())).shadowDenied, ['trial']);
    assert.deepEqual(missing.events, ['decision trial local shadow_denied']);
    const cost = bench([{ ...shadow, cost: { request: { header: 'x-cost' } } }]);
    assert.equal(cost.set.decide(facts({ headers: { 'x-cost': 'x' } })), UNLIMITED);
  });
});
