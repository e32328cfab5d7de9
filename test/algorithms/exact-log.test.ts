/** The sliding window in memory keeps both of its bounds, compared with an exact log. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { drawnHistory } from '../support/algorithms/drawn-histories.ts';
import { brokenPromise } from '../support/algorithms/exact-log.ts';
import type { Step } from '../support/algorithms/history.ts';
import { replay } from '../support/algorithms/history.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';

describe('a sliding window, compared with an exact log', () => {
  it('keeps its promise with drawn costs, refunds, raises and jobs on a schedule', () => {
    const seen = { denials: 0, refunds: 0, raises: 0, mostEntries: 0 };
    for (let seed = 0; seed < randomRuns(1_000); seed++) {
      const steps = drawnHistory(seed);
      const results = replay(steps);
      assert.equal(brokenPromise(steps, results), undefined, `seed ${seed}`);

      seen.refunds += steps.filter(({ op }) => op === 'refund').length;
      seen.raises += steps.filter(({ op }) => op === 'force').length;
      seen.denials += results.filter((line) => line.startsWith('no')).length;
      const entries = results.map((line) => line.split(',').length);
      seen.mostEntries = Math.max(seen.mostEntries, ...entries);
    }

    const { mostEntries, ...counts } = seen;
    assert.ok(Math.min(...Object.values(counts)) > randomRuns(1_000), JSON.stringify(counts));
    // The histories fill a log, which is then compacted.
    assert.equal(mostEntries, 108);
  });

  it('would be caught if it allowed too much, denied too early or asked to wait too long', () => {
    const policy = { algorithm: 'sliding-window', limit: 100, windowMs: 1_000 } as const;
    const violationOf = (cost: number, result: string): string | undefined => {
      const steps: Step[] = [
        { op: 'check', policy, now: 0, cost: 90 },
        { op: 'check', policy, now: 999, cost },
      ];
      return brokenPromise(steps, ['yes 10 0', result])?.split(':')[0];
    };
    assert.equal(violationOf(11, 'yes 0 0'), 'allowed above the limit');
    assert.equal(violationOf(7, 'no 7 1'), 'denied below the promise');
    assert.equal(violationOf(8, 'no 7 1001'), 'the time to retry exceeds the window');
    assert.equal(violationOf(8, 'no 7 1'), undefined);
  });
});
