/**
 * `check.lua` and `check_single.lua` have short paths for common checks. They decide like the
 * complete algorithms.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { encodeBatch } from '../../../src/sharing/redis/check-batch.ts';
import { loadScript } from '../../../src/sharing/redis/lua-script.ts';
import { RedisData } from '../../../tools/lab/simulation/redis-data.ts';
import { orderlyHistory } from '../../algorithms/support/arbitraries.ts';
import type { Step } from '../../algorithms/support/history.ts';
import { replay } from '../../algorithms/support/history.ts';
import { checkOf } from '../../integration/redis-gateways.ts';
import { randomRuns } from '../../support/random-runs.ts';

const SCRIPTS = { check: loadScript('check'), checkSingle: loadScript('check_single') };

/** The decisions of a history. Each check is made in one call for all of `counters`. */
function decisionsOf(steps: readonly Step[], counters: readonly string[]): string[] {
  let now = 0;
  const data = new RedisData(() => now);
  return steps.flatMap((step) => {
    assert.ok('cost' in step);
    now = step.now;
    const groups = counters.map((counter) => ({
      checks: [{ ...checkOf(counter, step.policy), cost: step.cost }],
      permits: undefined,
      leases: undefined,
      deadline: undefined,
    }));
    const { script, keys, args, decode } = encodeBatch(groups, 'c:');
    return decode(data.run(SCRIPTS[script], keys, args)).map(({ decisions: [decision] }) => {
      assert.ok(decision !== undefined);
      const { allowed, remaining, retryAfterMs, resetMs } = decision;
      return `${allowed ? 'yes' : 'no'} ${remaining} ${retryAfterMs} ${resetMs}`;
    });
  });
}

describe('the scripts of checks', () => {
  it('decide like the algorithms', () => {
    const counters = fc.constantFrom(['a'], ['a', 'b'], ['a', 'a', 'a']);
    fc.assert(
      fc.property(orderlyHistory(['check']), counters, (checks, each) => {
        const isOne = each[1] === 'a';
        const steps = isOne ? checks.flatMap((check) => each.map(() => check)) : checks;
        const decisions = replay(steps).map((line) => line.split(' ').slice(0, 4).join(' '));
        const expected = isOne ? decisions : decisions.flatMap((line) => each.map(() => line));
        assert.deepEqual(decisionsOf(checks, each), expected);
      }),
      { numRuns: randomRuns(2_000) },
    );
  });
});
