/**
 * The responses to requests on which failure policies have decided, because counters are
 * unavailable.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Evaluation } from '../../src/limiter/evaluation.ts';
import type { Decision } from '../../src/sharing/strategy.ts';
import { bench, concurrency, facts, field, limit } from '../support/instances/limiter.ts';

const per = (count: number): { count: number; windowMs: number }[] => [{ count, windowMs: 60_000 }];
const down = limit({ name: 'down', sharing: 'redis', rates: per(8) });
const up = limit({ name: 'up', sharing: 'redis', rates: per(2) });
const isDown = (counter: string): boolean => counter.startsWith('down');

describe('while the counters of a limit are unavailable', () => {
  it('allow: requests pass without its headers, and other limits still apply', async () => {
    const { set, redis, events, logged } = bench([{ ...down, onFailure: 'allow' }, up]);
    redis.lost = isDown;
    const passed = await set.decide(facts());
    assert.equal(passed.response, undefined);
    assert.equal(field(passed.headers, 'RateLimit'), '"up";a=1;w=30');
    assert.deepEqual(events, [
      'time redis 0',
      'fallback down allow',
      'decision down redis allowed',
      'decision up redis allowed',
    ]);
    await set.decide(facts());
    assert.deepEqual((await set.decide(facts())).denied, ['up']);
    assert.deepEqual(logged, []);
  });

  it('deny: responds with 503 and a wait of one second, and refunds other limits', async () => {
    const own = limit({ name: 'own' });
    const { set, redis, local, events, topKeys } = bench([own, { ...down, onFailure: 'deny' }]);
    redis.lost = isDown;
    const denial = await set.decide(facts());
    assert.equal(denial.response?.status, 503);
    const body = JSON.parse(denial.response?.body ?? '');
    assert.equal(
      body.type,
      'https://iana.org/assignments/http-problem-types#temporary-reduced-capacity',
    );
    assert.deepEqual(body['violated-policies'], ['down']);
    assert.equal(field(denial.headers, 'Retry-After'), '1');
    assert.deepEqual(events.slice(-2), ['fallback down deny', 'decision down redis denied']);
    assert.equal(local.total, 0);
    assert.deepEqual(topKeys.summaryOf('down').denied.keys, [], 'the client is not throttled');
  });

  it('a denial by a counter is a 429, whatever the policies of other limits are', async () => {
    for (const onFailure of ['allow', 'local', 'deny'] as const) {
      const { set, redis } = bench([{ ...down, onFailure }, up]);
      for (let i = 0; i < 2; i++) assert.equal((await set.decide(facts())).response, undefined);
      redis.lost = isDown;
      const denial = await set.decide(facts());
      assert.equal(denial.response?.status, 429);
      assert.equal(field(denial.headers, 'Retry-After'), '13');
    }
  });

  it('a limit that lacks one of its counters reports no numbers, and a short wait', async () => {
    const rates = [...per(1), { count: 8, windowMs: 1_000 }];
    for (const onFailure of ['allow', 'local', 'deny'] as const) {
      const { set, redis } = bench([{ ...down, onFailure, rates }]);
      assert.equal((await set.decide(facts())).response, undefined);
      redis.lost = (counter) => counter.includes('1s');

      // The rate per minute denies by its counter, which alone would ask for 13 seconds.
      const denial = await set.decide(facts());
      assert.equal(denial.response?.status, 429);
      assert.deepEqual(denial.denied, ['down']);
      assert.deepEqual(denial.headers, ['Retry-After', '1']);
    }
  });

  it('deny in shadow mode does not deny requests', async () => {
    const rates = [...per(8), { count: 8, windowMs: 1_000 }];
    const { set, redis, events } = bench([
      { ...down, onFailure: 'deny', mode: 'shadow', rates },
      up,
    ]);
    redis.lost = (counter) => isDown(counter) && counter.includes('1s');
    const outcome = await set.decide(facts());
    assert.equal(outcome.response, undefined);
    assert.deepEqual(outcome.shadowDenied, ['down']);
    assert.ok(events.includes('decision down redis shadow_denied'));
    assert.equal(redis.total, 1, 'its other rate is refunded');
  });

  it('after a bug in a strategy, counts locally or denies, and logs once a minute', async () => {
    const { set, local, logged, clock } = bench([limit()]);
    local.failing = new TypeError('an error\nwith a second line');
    for (let i = 0; i < 3; i++) assert.equal((await set.decide(facts())).response, undefined);
    assert.deepEqual((await set.decide(facts())).denied, ['per-client']);
    assert.equal((await set.decide(facts({ ip: '192.0.2.2' }))).response, undefined);
    assert.equal(logged.length, 1);
    assert.match(logged[0] ?? '', /an error"/);
    clock.advance(60_001);
    await set.decide(facts());
    assert.equal(logged.length, 2);
    const denying = bench([limit({ onFailure: 'deny' })]);
    denying.local.failing = new TypeError('an error');
    assert.equal((await denying.set.decide(facts())).response?.status, 503);
  });

  it('after an exception in a strategy, permits are released and refunds count', async () => {
    const { set, local } = bench([concurrency({ max: 1 }), limit()]);
    local.failing = new TypeError('an error');
    for (let i = 0; i < 5; i++) {
      const { response, charges } = await set.decide(facts());
      assert.equal(response, undefined);
      assert.deepEqual((await set.decide(facts())).denied, ['in-flight']);
      assert(charges instanceof Evaluation);
      charges.refund();
    }
  });
});

describe('the report of a limit with two rates', () => {
  const byCounter: Decision = { allowed: true, remaining: 1, retryAfterMs: 0, resetMs: 1, at: 1 };
  const byShare: Decision = { ...byCounter, by: 'local' };
  const bySubstitute: Decision = { ...byShare, substitute: { counter: 'other', at: 1 } };

  /** Returns the events about fallbacks for one request that gets these decisions. */
  async function reported(...decisions: readonly Decision[]): Promise<string[]> {
    const rates = [...per(8), { count: 8, windowMs: 1_000 }];
    const { set, redis, events } = bench([{ ...down, onFailure: 'local', rates }]);
    redis.reserve = async () => ({ allowed: decisions.every(({ allowed }) => allowed), decisions });
    await set.decide(facts());
    return events.filter((event) => /^(fallback|substitute) /.test(event));
  }

  it('counts a decision of substitutes once, and also as a fallback', async () => {
    const denial = { ...bySubstitute, allowed: false, remaining: 0, retryAfterMs: 1_000 };
    for (const other of [bySubstitute, denial, byCounter]) {
      const events = await reported(other, bySubstitute);
      assert.deepEqual(events, ['fallback down local', 'substitute down']);
    }
  });

  it('counts only a fallback if a share has decided on any rate', async () => {
    assert.deepEqual(await reported(byShare, byShare), ['fallback down local']);
    assert.deepEqual(await reported(bySubstitute, byShare), ['fallback down local']);
  });
});
