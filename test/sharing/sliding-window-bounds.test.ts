/** A sliding window keeps both of its bounds while its counter moves between processes. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import type { Clock } from '../../src/base/clock.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import { Ledger, partitionOf } from '../../src/extensions/peers/leaders/ledger.ts';
import type { SavedCounter } from '../../src/sharing/counters-file.ts';
import { LocalStrategy } from '../../src/sharing/local/local-strategy.ts';
import type { Check, Decision } from '../../src/sharing/strategy.ts';
import { check } from '../support/conformance/strategy.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';

/** No request is denied that fits into this part of the limit. */
const PROMISED_SHARE = 0.97;
const MAX_EXACT_LIMIT = 36;
const OPTIONS = { maxKeys: 10, memory: undefined, telemetry: silentTelemetry };

interface Process {
  decide(c: Check): Decision | undefined;
  save(c: Check): Iterable<SavedCounter>;
}

/** Starts a process with the counters that its predecessor has saved. */
type Start = (clock: Clock, saved: readonly SavedCounter[]) => Process;

const startLocal: Start = (clock, saved) => {
  const strategy = new LocalStrategy({ ...OPTIONS, clock });
  strategy.restore(saved);
  return { decide: (c) => strategy.reserve([c]).decisions[0], save: () => strategy.read() };
};

const startLeader: Start = (clock, saved) => {
  const ledger = new Ledger({ ...OPTIONS, clock, sharing: 'leader' });
  ledger.close();
  for (const counter of saved) ledger.merge(partitionOf(counter[0]), [counter], true);
  return {
    decide: (c) =>
      ledger.check([{ checks: [c], permits: undefined, leases: undefined }])[0]?.decisions[0],
    save: (c) => ledger.read(partitionOf(c.counter)),
  };
};

const policies = fc.record({
  algorithm: fc.constant('sliding-window' as const),
  limit: fc.constantFrom(1, 10, MAX_EXACT_LIMIT, 37, 200),
  windowMs: fc.constantFrom(50, 1_000, 86_400_000),
});

const requests = fc.array(
  fc.record({
    pauseInWindows: fc.constantFrom(0, 0, 0.001, 0.02, 0.1, 0.5, 1),
    costInLimits: fc.constantFrom(0.001, 0.02, 0.1, 0.5),
    isAfterMove: fc.boolean(),
  }),
  { minLength: 30, maxLength: 100 },
);

for (const [name, start] of [
  ['a restart with `local`', startLocal],
  ['a change of the leader', startLeader],
] as const) {
  it(`a sliding window agrees with an exact log across ${name}`, () => {
    const history = fc.property(policies, requests, (policy, steps) => {
      const { limit, windowMs } = policy;
      const promised = limit <= MAX_EXACT_LIMIT ? limit : PROMISED_SHARE * limit;
      const clock = new VirtualClock(Date.UTC(2027, 0, 1));
      const c = check(policy);
      let process = start(clock, []);
      let log: { readonly at: number; readonly cost: number }[] = [];

      for (const { pauseInWindows, costInLimits, isAfterMove } of steps) {
        clock.advance(Math.floor(pauseInWindows * windowMs));
        if (isAfterMove) process = start(clock, JSON.parse(JSON.stringify([...process.save(c)])));
        const cost = Math.ceil(costInLimits * limit);
        log = log.filter(({ at }) => at > clock.now() - windowMs);
        const total = log.reduce((sum, charge) => sum + charge.cost, cost);

        const decision = process.decide({ ...c, cost });
        assert.ok(decision);
        if (decision.allowed) {
          assert.ok(total <= limit, `${total} units are allowed`);
          log.push({ at: clock.now(), cost });
        } else {
          assert.ok(total > promised, `${total} units are denied`);
          assert.ok(decision.retryAfterMs <= windowMs);
        }
      }
    });
    fc.assert(history, { numRuns: randomRuns(200) });
  });
}
