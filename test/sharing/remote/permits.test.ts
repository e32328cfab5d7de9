/**
 * When permits are renewed, and how many a fallback grants. The clock is virtual, because a busy
 * machine can pause a process for longer than a short `leaseTime`, and then its permits expire.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { MIN_PERMIT_TTL_MS } from '../../../src/algorithms/concurrency.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { Permits } from '../../../src/sharing/remote/permits.ts';
import type { Reservation } from '../../../src/sharing/strategy.ts';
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

describe('the list of running permits', () => {
  const permitTtlMs = 30_000;
  const request = check({ algorithm: 'concurrency', limit: 10, permitTtlMs });

  /** Returns permits of which the first has ended, and the second is running. */
  function afterOneRelease() {
    const clock = new VirtualClock();
    const queue = { register: () => undefined, renew: () => undefined, release: () => undefined };
    const permits = new Permits({ clock, queue, prefix: 'test.', liveProcesses: () => 1 });
    const ended = permits.decideFallback(request).permit;
    permits.decideFallback(request);
    assert.ok(ended !== undefined);
    assert.equal(permits.running(), undefined);
    permits.release(request, ended);
    return { clock, permits };
  }

  it('exists only until the released permits have expired', () => {
    const { clock, permits } = afterOneRelease();
    assert.deepEqual(permits.running(), { prefix: 'test.', lastSerial: 2, serials: [2] });
    clock.advance(permitTtlMs);
    assert.equal(permits.running(), undefined);
  });

  it('has a permit whose check is on its way, because the leader may have granted it', async () => {
    const { permits } = afterOneRelease();
    const reply = Promise.withResolvers<Reservation>();
    permits.expect(permits.namesFor([request]) ?? [], reply.promise);
    assert.deepEqual(permits.running(), { prefix: 'test.', lastSerial: 3, serials: [2, 3] });

    reply.resolve({ allowed: false, decisions: [] });
    await reply.promise;
    assert.deepEqual(permits.running(), { prefix: 'test.', lastSerial: 3, serials: [2] });
  });

  it('says nothing about the permits that do not fit into it', () => {
    const { permits } = afterOneRelease();
    for (let i = 0; i < 21_000; i++) permits.decideFallback({ ...request, onFailure: 'allow' });
    const running = permits.running();
    assert.equal(running?.serials.length, 20_000);
    assert.equal(running.lastSerial, running.serials.at(-1));
  });
});
