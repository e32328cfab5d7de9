/**
 * When permits are renewed, and how many a fallback grants. The clock is virtual, because a busy
 * machine can pause a process for longer than a short `leaseTime`, and then its permits expire.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { MIN_PERMIT_TTL_MS } from '../../../src/algorithms/concurrency.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { Permits } from '../../../src/sharing/remote/permits.ts';
import { check } from '../../support/conformance/strategy.ts';

/** Holds one permit, and records when it was granted and renewed. */
function holdPermit(permitTtlMs: number) {
  const clock = new VirtualClock();
  const renewedAt = [clock.monotonic()];
  const queue = {
    register: () => undefined,
    renew: () => void renewedAt.push(clock.monotonic()),
    release: () => undefined,
  };
  const permits = new Permits({ clock, queue, prefix: 'test.', liveProcesses: () => 1 });

  const held = check({ algorithm: 'concurrency', limit: 1, permitTtlMs });
  permits.keep(held, 'permit');
  return {
    clock,
    renewedAt,
    release: () => permits.release(held, 'permit'),
    holdAnother: () => permits.keep(held, 'another permit'),
  };
}

for (const permitTtlMs of [MIN_PERMIT_TTL_MS, 30_000]) {
  describe(`a permit with a lease time of ${permitTtlMs} ms`, () => {
    it('always has half of that time left while its request runs', () => {
      const { clock, renewedAt } = holdPermit(permitTtlMs);
      clock.advance(10 * permitTtlMs);

      for (const [index, at] of renewedAt.entries()) {
        const gapMs = (renewedAt[index + 1] ?? clock.monotonic()) - at;
        assert.ok(gapMs <= permitTtlMs / 2, `not renewed for ${gapMs} ms`);
      }
    });

    it('is renewed if the instance has held no permits for a while', () => {
      const { clock, renewedAt, release, holdAnother } = holdPermit(permitTtlMs);
      release();
      clock.advance(permitTtlMs);
      const countBefore = renewedAt.length;

      holdAnother();
      clock.advance(permitTtlMs / 2);
      assert.equal(renewedAt.length, countBefore + 1);
    });

    it('is not renewed after its request has ended', () => {
      const { clock, renewedAt, release } = holdPermit(permitTtlMs);
      clock.advance(permitTtlMs);
      const before = [...renewedAt];

      release();
      clock.advance(10 * permitTtlMs);
      assert.deepEqual(renewedAt, before);
    });
  });
}

describe('the share of one of three instances in an outage', () => {
  function countAllowed(max: number): number {
    const clock = new VirtualClock();
    const queue = { register: () => undefined, renew: () => undefined, release: () => undefined };
    const permits = new Permits({ clock, queue, prefix: 'test.', liveProcesses: () => 3 });
    const policy = { algorithm: 'concurrency', limit: max, permitTtlMs: 30_000 } as const;
    const request = check(policy, { onFailure: 'local' });

    const decisions = Array.from({ length: max }, () => permits.decideFallback(request));
    return decisions.filter(({ allowed }) => allowed).length;
  }

  it('is rounded down, so that all instances together stay within max', () => {
    assert.deepEqual([9, 10, 11, 12].map(countAllowed), [3, 3, 3, 4]);
  });

  it('is at least one permit', () => {
    assert.equal(countAllowed(2), 1);
  });
});
