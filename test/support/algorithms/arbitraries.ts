/** Random policies, and random histories of one counter. */
import fc from 'fast-check';
import type { WindowedPolicy, WindowedState } from '../../../src/algorithms/policy.ts';
import { ALGORITHM_NAMES, ALGORITHMS, algorithmOf } from '../../../src/algorithms/registry.ts';
import type { Rate } from '../../../src/base/vocabulary/rates.ts';
import type { Step } from './history.ts';
import { stateOf, textOfState } from './history.ts';

const MAX = Number.MAX_SAFE_INTEGER;
/** A sliding window stores units in four bytes and times in six. */
const MAX_SLIDING = 2 ** 32 - 1;
const SLIDING_TIMES = 2 ** 48;
/** A window and a charge at its start overlap this many buckets of a sliding window. */
const BUCKETS = 36;

const windows = fc.oneof(
  fc.integer({ min: 1, max: 60 }),
  fc.constantFrom(1_000, 10_000, 60_000, 3_600_000, 86_400_000),
  fc.integer({ min: 61, max: 100_000 }),
);

/** Small enough for exact sums over a complete history. */
function fewUnits(): fc.Arbitrary<number> {
  return fc.oneof(
    { weight: 3, arbitrary: fc.integer({ min: 1, max: 20 }) },
    { weight: 1, arbitrary: fc.integer({ min: 1, max: 100_000 }) },
  );
}

/** Mostly small, sometimes the maximum that the arithmetic supports. */
function anyUnits(windowMs: number): fc.Arbitrary<number> {
  return fc.oneof(
    { weight: 8, arbitrary: fewUnits() },
    { weight: 1, arbitrary: fc.integer({ min: 1, max: Math.floor(MAX / windowMs) }) },
    { weight: 1, arbitrary: fc.constant(Math.floor(MAX / windowMs)) },
  );
}

/** Algorithms with a counter. */
export const WINDOWED = ALGORITHM_NAMES.filter((name) => name !== 'concurrency');

export function policyOf(
  algorithm: (typeof WINDOWED)[number],
  rate: Rate,
  burst?: number,
): WindowedPolicy {
  const [policy] = ALGORITHMS[algorithm].policies({
    rates: [rate],
    burst,
    max: 1,
    permitTtlMs: 1,
  });
  if (policy === undefined) throw new RangeError('no policy for a rate');
  return policy;
}

function policiesWith(
  unitsFor: (windowMs: number) => fc.Arbitrary<number>,
): fc.Arbitrary<WindowedPolicy> {
  return windows.chain((windowMs) =>
    fc
      .record({
        algorithm: fc.constantFrom(...WINDOWED),
        count: unitsFor(windowMs),
        burst: unitsFor(windowMs),
      })
      .map(({ algorithm, count, burst }) =>
        countable(policyOf(algorithm, { count, windowMs }, burst)),
      ),
  );
}

function countable(policy: WindowedPolicy): WindowedPolicy {
  const most =
    policy.algorithm === 'sliding-window' ? MAX_SLIDING : Math.floor(MAX / policy.windowMs);
  return scaled(policy, (units) => Math.min(units, most));
}

function scaled(policy: WindowedPolicy, change: (units: number) => number): WindowedPolicy {
  return algorithmOf(policy).scale(policy, change);
}

/** The bucket length of a sliding window, or the window of another policy. */
export function bucketMsOf(policy: WindowedPolicy): number {
  return policy.algorithm === 'sliding-window'
    ? Math.ceil(policy.windowMs / (BUCKETS - 1))
    : policy.windowMs;
}

/** The next event, relative to the previous ones. `fraction` refers to a bucket or the capacity. */
interface Event {
  readonly kind: 'check' | 'force' | 'refund' | 'reload' | 'set';
  readonly move: 'stay' | 'within' | 'edge' | 'windows' | 'retry' | 'back' | 'far' | 'past';
  readonly fraction: number;
  readonly whole: number;
  readonly amount: 'one' | 'some' | 'all' | 'over' | 'none';
  readonly nudge: number;
}

function eventOf(
  kinds: readonly Event['kind'][],
  moves: readonly Event['move'][],
): fc.Arbitrary<Event> {
  return fc.record({
    kind: fc.constantFrom(...kinds),
    move: fc.constantFrom(...moves),
    fraction: fc.double({ min: 0, max: 1, noNaN: true }),
    whole: fc.integer({ min: 0, max: 130 }),
    amount: fc.constantFrom('one', 'one', 'some', 'some', 'all', 'over', 'none'),
    nudge: fc.integer({ min: -1, max: 1 }),
  });
}

const starts = fc.oneof(
  { weight: 6, arbitrary: fc.integer({ min: 1_700_000_000_000, max: 1_800_000_000_000 }) },
  { weight: 1, arbitrary: fc.integer({ min: 0, max: 100_000 }) },
  { weight: 1, arbitrary: fc.integer({ min: 4_000_000_000_000_000, max: 8_000_000_000_000_000 }) },
);

/** Histories with clock changes, refunds, reloads and arbitrary states. */
export const anyHistory: fc.Arbitrary<readonly Step[]> = historiesOf(
  policiesWith(anyUnits),
  ['check', 'check', 'check', 'check', 'check', 'force', 'refund', 'refund', 'reload', 'set'],
  ['stay', 'stay', 'within', 'within', 'edge', 'windows', 'retry', 'retry', 'back', 'far', 'past'],
);

/**
 * Histories with one policy and a clock that never goes back, with refunds if `kinds` contains
 * them.
 */
export function orderlyHistory(
  kinds: readonly ('check' | 'refund')[],
): fc.Arbitrary<readonly Step[]> {
  return historiesOf(policiesWith(fewUnits), kinds, [
    'stay',
    'stay',
    'within',
    'within',
    'edge',
    'edge',
    'windows',
    'retry',
    'retry',
  ]);
}

function historiesOf(
  policies: fc.Arbitrary<WindowedPolicy>,
  kinds: readonly Event['kind'][],
  moves: readonly Event['move'][],
): fc.Arbitrary<readonly Step[]> {
  return fc
    .tuple(
      policies,
      starts,
      fc.array(eventOf(kinds, moves), { minLength: 1, maxLength: 60, size: 'max' }),
    )
    .map(([policy, start, events]) => stepsOf(policy, start, events));
}

/** Converts events into steps by running them. */
function stepsOf(first: WindowedPolicy, start: number, events: readonly Event[]): readonly Step[] {
  const steps: Step[] = [];
  const charges: { now: number; cost: number }[] = [];
  let policy = first;
  let state: WindowedState | undefined;
  let now = Math.min(start, latestOf(first));
  let retryAfterMs = 0;
  for (const event of events) {
    now = moved(event, now, retryAfterMs, policy);
    const algorithm = algorithmOf(policy);
    if (event.kind === 'reload') {
      policy = reloaded(policy, event);
    } else if (event.kind === 'set') {
      state = arbitraryState(policy, event, now);
      steps.push({ op: 'set', policy, now, text: textOfState(policy, state) });
      continue;
    } else if (event.kind === 'refund') {
      const one = charges[Math.floor(event.fraction * charges.length)];
      if (one === undefined || state === undefined) continue;
      charges.splice(charges.indexOf(one), 1);
      steps.push({ op: 'refund', policy, now, cost: one.cost, chargedAt: one.now });
      state = algorithm.refund(policy, state, one.cost, one.now);
      continue;
    }
    const cost = amountOf(event, algorithmOf(policy).capacity(policy));
    // Requests are never charged 0 additional units.
    const chargedAt =
      event.kind === 'force' && cost > 0 ? (charges[event.whole]?.now ?? now) : undefined;
    const decision = algorithmOf(policy).decide(policy, state, cost, now, chargedAt);
    steps.push(chargeStep(policy, now, cost, chargedAt));
    retryAfterMs = decision.retryAfterMs;
    if (!decision.allowed) continue;
    state = decision.next;
    if (cost > 0) charges.push({ now: chargedAt ?? decision.at, cost });
  }
  return steps;
}

/** Returns a check, or a forced charge for a request that was counted at `chargedAt`. */
function chargeStep(
  policy: WindowedPolicy,
  now: number,
  cost: number,
  chargedAt: number | undefined,
): Step {
  if (chargedAt === undefined) return { op: 'check', policy, now, cost };
  return { op: 'force', policy, now, cost, chargedAt };
}

function latestOf(policy: WindowedPolicy): number {
  const latest = 8_500_000_000_000_000;
  return policy.algorithm === 'sliding-window'
    ? Math.min(latest, SLIDING_TIMES - 200 * bucketMsOf(policy))
    : latest;
}

function moved(
  { move, fraction, whole, nudge }: Event,
  now: number,
  retryAfterMs: number,
  policy: WindowedPolicy,
): number {
  const bucketMs = bucketMsOf(policy);
  const to = (time: number): number => Math.min(Math.max(0, Math.floor(time)), latestOf(policy));
  switch (move) {
    case 'stay':
      return now;
    case 'within':
      return to(now + fraction * bucketMs);
    case 'edge':
      return to(Math.max(now, (Math.floor(now / bucketMs) + 1 + (whole % 3)) * bucketMs + nudge));
    case 'windows':
      return to(now + fraction * bucketMs * (whole % 64));
    case 'retry':
      return to(now + Math.max(0, retryAfterMs + nudge));
    case 'back':
      return to(now - fraction * 2 * bucketMs);
    case 'past':
      return to(now - whole * bucketMs - nudge);
    case 'far':
      return to(now + 2 ** (whole / 3));
  }
}

function amountOf({ amount, fraction, whole }: Event, capacity: number): number {
  switch (amount) {
    case 'none':
      return 0;
    case 'one':
      return 1;
    case 'some':
      return Math.max(1, Math.floor(fraction * capacity));
    case 'all':
      return capacity;
    case 'over':
      return whole % 2 === 0 ? capacity + 1 : MAX;
  }
}

/** Changes the numbers of a policy, like a reload. Algorithm and window stay the same. */
function reloaded(policy: WindowedPolicy, { fraction }: Event): WindowedPolicy {
  return countable(scaled(policy, (units) => Math.max(1, Math.floor(units * fraction * 2))));
}

/** A valid state with random contents, from a random time. */
function arbitraryState(
  policy: WindowedPolicy,
  { fraction, whole, nudge }: Event,
  now: number,
): WindowedState {
  const bucketMs = bucketMsOf(policy);
  const most = Math.floor(MAX / policy.windowMs);
  const index = Math.max(0, Math.floor(now / bucketMs) + (whole - 65) + nudge);
  switch (policy.algorithm) {
    case 'fixed-window':
      return stateOf(policy, `f:${index}:${Math.floor(fraction * most)}`);
    case 'sliding-window': {
      // The sum is below 2^32, as in real states, but sometimes far above the limit.
      const unit = Math.min(
        Math.floor((fraction * policy.limit) / 3),
        Math.floor(MAX_SLIDING / 300),
      );
      const newest = Math.min(index, Math.floor(latestOf(policy) / bucketMs));
      const counts = Array.from({ length: BUCKETS }, (_, age) => [
        (newest - age) * bucketMs + (whole % bucketMs),
        ((age * 7 + whole) % 5) * unit,
      ]);
      const used = counts.filter(
        ([time = 0, units = 0], age) => age === 0 || (time >= 0 && units > 0),
      );
      return stateOf(
        policy,
        `s:${used
          .reverse()
          .map((pair) => pair.join('='))
          .join(',')}`,
      );
    }
    case 'token-bucket':
      return stateOf(
        policy,
        `t:${Math.floor(fraction * most * policy.windowMs)}:` +
          `${Math.max(0, Math.floor(now + (fraction * 4 - 2) * policy.windowMs))}`,
      );
    default:
      return algorithmOf(policy).decide(policy, undefined, 1, now + nudge * bucketMs).next;
  }
}
