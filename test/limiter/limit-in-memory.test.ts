/** The limiter together with the real local strategy. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import type { LimitConfig } from '../../src/config/config.ts';
import { ANONYMOUS } from '../../src/customers/callers.ts';
import type { LimitSet } from '../../src/limiter/limit-set.ts';
import { LocalStrategy } from '../../src/sharing/local/local-strategy.ts';
import { bench, concurrency, facts, field, limit } from '../support/instances/limiter.ts';

function real(limits: readonly LimitConfig[]): { set: LimitSet; clock: VirtualClock } {
  // A full minute, so that windows start now.
  const clock = new VirtualClock(1_700_000_040_000);
  const local = new LocalStrategy({ clock, maxKeys: 1_000, telemetry: silentTelemetry });
  const { set } = bench(limits, { clock, strategies: new Map([['local', local]]) });
  return { set, clock };
}

describe('with the local strategy', () => {
  it('a client is allowed again after Retry-After, and not a second earlier', async () => {
    for (const algorithm of ['sliding-window', 'fixed-window', 'token-bucket'] as const) {
      const { set, clock } = real([limit({ algorithm, rates: [{ count: 3, windowMs: 10_000 }] })]);
      for (let i = 0; i < 3; i++) assert.equal((await set.decide(facts())).response, undefined);
      clock.advance(1);
      const denial = await set.decide(facts());
      assert.equal(denial.response?.status, 429);
      const seconds = Number(field(denial.headers, 'Retry-After'));
      clock.advance((seconds - 1) * 1_000);
      assert.equal((await set.decide(facts())).response?.status, 429, algorithm);
      clock.advance(1_000);
      assert.equal((await set.decide(facts())).response, undefined, algorithm);
    }
  });

  it('a denied request is not charged to other limits', async () => {
    const { set } = real([
      limit({ name: 'wide', rates: [{ count: 100, windowMs: 60_000 }] }),
      limit({ name: 'narrow', rates: [{ count: 2, windowMs: 60_000 }] }),
    ]);
    for (let i = 0; i < 10; i++) await set.decide(facts());
    assert.match(field((await set.decide(facts())).headers, 'RateLimit') ?? '', /^"wide";a=98;/);
  });

  it('an upload is charged once if quota becomes free during its early check', async () => {
    const { set, clock } = real([limit({ rates: [{ count: 3, windowMs: 60_000 }] })]);
    for (let i = 0; i < 3; i++) await set.decide(facts());
    assert.equal((await set.deniesWithoutBody(facts(), ANONYMOUS))?.response?.status, 429);

    // The estimate finds a full counter, which expires before the real check.
    const early = set.deniesWithoutBody(facts(), ANONYMOUS);
    clock.advance(120_000);
    assert.equal(await early, undefined);

    assert.match(field((await set.decide(facts())).headers, 'RateLimit') ?? '', /;a=2;/);
  });

  it('requests in progress hold permits, and release them', async () => {
    const { set } = real([concurrency({ max: 2 })]);
    const held = [await set.decide(facts()), await set.decide(facts())];
    assert.equal((await set.decide(facts())).response?.status, 429);
    for (const outcome of held) outcome.charges?.settle();
    assert.equal((await set.decide(facts())).response, undefined);
  });
});
