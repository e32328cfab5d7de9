/**
 * Draws and checks histories in which Redis fails again and again, while a client sends more than
 * its limit. All failures are one outage, so the client must stay within the bound that
 * docs/concepts/guarantees.md publishes under "Excess of an outage".
 */
import assert from 'node:assert/strict';
import { isAllowed } from './check-quota.ts';
import type { DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, isUnrestricted } from './draw-quota.ts';
import type { Disturbance, History, HistoryEvent } from './history.ts';
import type { PlayedHistory } from './play-history.ts';

/** No window ends during a history that begins at this time. */
const EPOCH = Date.parse('2024-01-10T12:00Z');
const FIRST_FAILURE_AT = 3_000;
const FAILURE_MS = 2_000;
/** Redis works for this long between two failures. The shortest pause interrupts the recovery. */
const PAUSES_MS = [1_000, 5_000, 5_000, 8_000, 40_000] as const;
/** The published time until all instances treat clients as before a failure. */
const RECOVERY_MS = 3_000;
const REQUEST_GAP_MS = 60;
/** The requests between two failures begin this long before the second failure. */
const LEAD_MS = 800;
/** A reservation is refunded before the next failure, or during it. */
const RESERVATIONS_MS = [10, LEAD_MS + 200] as const;

/** Draws a history. Returns undefined if the options ask for particular limits or failures. */
export function drawRelapses(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const { between, pick } = diceOf(seed);
  const instances = between(1, 4);
  const all = Array.from({ length: instances }, (_, on) => on);
  const share = between(6, 12);
  const hasRefunds = pick([false, true]);
  const events: HistoryEvent[] = [];
  const sendToAll = (from: number, count: number): void => {
    for (let i = 0; i < count; i++) {
      const at = from + i * REQUEST_GAP_MS;
      for (const on of all) events.push({ at, do: 'request', on, client: 0 });
    }
  };

  let at = FIRST_FAILURE_AT;
  for (let left = between(3, 6); left > 0; left--) {
    const failure = { at, ms: FAILURE_MS };
    events.push(
      pick<Disturbance>([
        { ...failure, do: 'redis crashes', node: 0, losesData: false },
        { ...failure, do: 'redis hangs', node: 0 },
        { ...failure, do: 'isolate', all },
      ]),
    );
    sendToAll(at + REQUEST_GAP_MS, between(share - 2, 2 * share));

    at += FAILURE_MS + pick(PAUSES_MS);
    sendToAll(at - LEAD_MS, between(0, 1));
    if (!hasRefunds) continue;

    for (const on of all) {
      const unused = { cost: between(2, share), units: 0, ms: pick(RESERVATIONS_MS) };
      events.push({ at: at - LEAD_MS, do: 'request', on, client: 0, ...unused });
    }
  }
  // In the end, the client takes all that Redis still allows.
  sendToAll(at + RECOVERY_MS, share);

  const algorithm = pick(['sliding-window', 'sliding-window', 'fixed-window']);
  const rate = `${share * instances}/${pick(['10m', '10m', '1h'])}`;
  return {
    seed,
    instances,
    nodes: 1,
    delays: DELAYS,
    epoch: EPOCH,
    limits: { a: { algorithm, rate, cost: 'header:x-cost' } },
    events: events.sort((a, b) => a.at - b.at),
    restMs: 100,
  };
}

/** Returns the violated guarantees, one sentence for each. */
export function checkRelapses({ instances }: History, played: PlayedHistory): readonly string[] {
  const limit = played.configs[0]?.config.limits.get('a');
  const rate = limit?.rates[0];
  assert(limit !== undefined && rate !== undefined, 'the limit has a rate');

  const bound = rate.count + (instances - 1) * (rate.count / instances) + 1;
  const used = played.requests.filter(isAllowed).reduce((total, { units }) => total + units, 0);

  const violations = [...played.problems];
  if (used > bound) {
    violations.push(`a client uses ${used} units, and the bound of one outage is ${bound}`);
  }
  return violations;
}
