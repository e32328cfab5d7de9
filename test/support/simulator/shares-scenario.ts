/**
 * Draws and checks histories in which a new client begins slowly while Redis is unavailable, and
 * then sends more than its limit. Its first requests are too few to open the circuit breakers, so
 * the instances still take Redis for healthy. Each instance must allow exactly its share.
 */
import assert from 'node:assert/strict';
import { isAllowed } from './check-quota.ts';
import type { DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, isUnrestricted } from './draw-quota.ts';
import type { Disturbance, History, HistoryEvent } from './history.ts';
import type { PlayedHistory } from './play-history.ts';

/** No fixed window ends during a history that begins at this time. */
const EPOCH = Date.parse('2024-01-10T12:00Z');
const OUTAGE_AT = 3_000;
/** The outage outlasts all requests. */
const OUTAGE_MS = 10_000;
/** The longer pauses include a moment at which an instance looks for finished fallbacks. */
const PAUSES_MS = [100, 700, 1_500] as const;
const BURST_AT = OUTAGE_AT + 6_000;
const BURST_GAP_MS = 100;
/** The units of the second limit. Its shares have room for all ordinary requests. */
const BUDGET = 1_000;

/** Draws a history. Returns undefined if the options ask for particular limits or failures. */
export function drawShares(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const { between, pick } = diceOf(seed);
  const instances = between(2, 4);
  const share = between(2, 6);
  const outage = { at: OUTAGE_AT, ms: OUTAGE_MS };
  const events: HistoryEvent[] = [
    pick<Disturbance>([
      { ...outage, do: 'redis crashes', node: 0, losesData: false },
      { ...outage, do: 'redis hangs', node: 0 },
      { ...outage, do: 'isolate', all: Array.from({ length: instances }, (_, on) => on) },
    ]),
  ];

  for (let on = 0; on < instances; on++) {
    let at = OUTAGE_AT;
    for (let left = between(1, 3); left > 0; left--) {
      at += pick(PAUSES_MS);
      events.push({ at, do: 'request', on, client: 0 });
    }
    for (let i = 0; i <= share; i++) {
      events.push({ at: BURST_AT + i * BURST_GAP_MS, do: 'request', on, client: 0 });
    }
  }

  const algorithm = pick(['sliding-window', 'sliding-window', 'fixed-window']);
  const rate = `${share * instances}/${pick(['30s', '1m', '1h'])}`;
  return {
    seed,
    instances,
    nodes: 1,
    delays: DELAYS,
    epoch: EPOCH,
    limits: { a: { algorithm, rate } },
    events: events.sort((a, b) => a.at - b.at),
    restMs: 100,
  };
}

/**
 * Draws the same history with a second limit, which denies one costly request on each instance. A
 * request is charged to all limits or to none, so this request must not reduce the share. The
 * second limit hides bugs of idle instances, so the history with one limit is played, too.
 */
export function drawSharesWithDenials(seed: number, options: DrawOptions): History | undefined {
  const history = drawShares(seed, options);
  if (history === undefined) return undefined;

  // The first requests have used a part of the budget, so the whole budget is always denied.
  const denied = Array.from({ length: history.instances }, (_, on): HistoryEvent => {
    return { at: BURST_AT - BURST_GAP_MS, do: 'request', on, client: 0, cost: BUDGET };
  });
  return {
    ...history,
    limits: { ...history.limits, b: { rate: `${BUDGET}/1h`, cost: 'header:x-cost' } },
    events: [...history.events, ...denied].sort((a, b) => a.at - b.at),
  };
}

/** Returns the violated guarantees, one sentence for each. */
export function checkShares({ instances }: History, played: PlayedHistory): readonly string[] {
  const rate = played.configs[0]?.config.limits.get('a')?.rates[0];
  assert(rate !== undefined, 'the limit has a rate');
  const share = rate.count / instances;

  const violations = [...played.problems];
  for (const [{ name }, requests] of Map.groupBy(played.requests, ({ instance }) => instance)) {
    const allowed = requests.filter(isAllowed).length;
    if (allowed !== share) {
      violations.push(`${name} allows ${allowed} requests in an outage, and its share is ${share}`);
    }
  }
  return violations;
}
