/** Which changes of a limit keep its counters, and what a reload does to its headers. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bench, facts, field, limit } from '../support/instances/limiter.ts';
import { sync } from './decisions.ts';

describe('a reload', () => {
  it('keeps counters if only the numbers change, but not if window or algorithm do', () => {
    const base = limit({ rates: [{ count: 3, windowMs: 60_000 }] });
    const { limiter, local } = bench([base]);
    const used = (changed: Partial<typeof base>): number => {
      local.used.clear();
      const before = limiter.compile([base]).set([{ name: 'per-client' }]);
      sync(before.decide(facts()));
      sync(
        limiter
          .compile([{ ...base, ...changed }])
          .set([{ name: 'per-client' }])
          .decide(facts()),
      );
      return Math.max(...local.used.values());
    };
    assert.equal(used({}), 2);
    assert.equal(used({ rates: [{ count: 50, windowMs: 60_000 }] }), 2);
    assert.equal(used({ rates: [{ count: 3, windowMs: 61_000 }] }), 1);
    assert.equal(used({ algorithm: 'fixed-window' }), 1);
  });

  it('can change the header style', () => {
    const { limiter } = bench([]);
    const set = limiter.compile([limit()], 'legacy').set([{ name: 'per-client' }]);
    assert.equal(field(sync(set.decide(facts())).headers, 'X-RateLimit-Limit'), '3');
  });
});
