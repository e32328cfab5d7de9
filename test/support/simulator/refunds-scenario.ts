/**
 * Draws and checks histories in which requests with large reservations end while Redis is down.
 * Redis returns with its data, and each counter must then have exactly the units that were used.
 */
import { isAllowed } from './check-quota.ts';
import type { DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, isUnrestricted } from './draw-quota.ts';
import type { History, HistoryEvent } from './history.ts';
import type { PlayedHistory } from './play-history.ts';

/** No period of a quota ends during a history that begins at this time. */
const EPOCH = Date.parse('2024-01-10T12:00Z');
const CLIENTS = 3;
/** The quota is so large that no request is denied. */
const QUOTA = 10_000;
const RESERVED_UNITS = 100;
const START_MS = 1_000;
/** A restart may raise the counters that were used just before it, so none is used after this. */
const LAST_START_MS = 3_000;
const OUTAGE_AT = 6_000;
const OUTAGES_MS = [500, 3_000, 10_000, 70_000];
/** By then, the instances know that the connection is closed. No earlier refund is on its way. */
const NOTICED_MS = 5;
/** The published time until all instances treat clients as before a failure. */
const RECOVERY_MS = 3_000;

/** Draws a history. Returns undefined if the options ask for particular limits or failures. */
export function drawRefunds(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const { between, pick } = diceOf(seed);
  const instances = between(1, 3);
  const anyInstance = (): number => between(0, instances - 1);
  const ms = pick(OUTAGES_MS);
  const outageEnd = OUTAGE_AT + ms;

  const events: HistoryEvent[] = [
    { at: OUTAGE_AT, do: 'redis crashes', node: 0, ms, losesData: false },
  ];
  for (let client = 0; client < CLIENTS; client++) {
    for (let left = between(1, 10); left > 0; left--) {
      const at = between(START_MS, LAST_START_MS);
      const endsAt = between(OUTAGE_AT + NOTICED_MS, outageEnd);
      const units = between(0, RESERVED_UNITS + 20);
      const correction = { cost: RESERVED_UNITS, units, ms: endsAt - at };
      events.push({ at, do: 'request', on: anyInstance(), client, ...correction });
    }
    events.push({ at: outageEnd + RECOVERY_MS, do: 'read', on: anyInstance(), limit: 'a', client });
  }

  // The checks of a further client open the circuit breakers, after which no refund is attempted.
  for (let left = pick([0, 20]); left > 0; left--) {
    const at = between(OUTAGE_AT, outageEnd);
    events.push({ at, do: 'request', on: anyInstance(), client: CLIENTS });
  }

  const rate = `${QUOTA}/${pick(['1h', '1d', '1mo'])}`;
  return {
    seed,
    instances,
    nodes: 1,
    delays: DELAYS,
    epoch: EPOCH,
    limits: { a: { rate, cost: 'header:x-cost' } },
    events: events.sort((a, b) => a.at - b.at),
    restMs: 100,
  };
}

/** Returns the violated guarantees, one sentence for each. */
export function checkRefunds(_history: History, played: PlayedHistory): readonly string[] {
  const violations = [...played.problems];
  for (const { client, counters } of played.reads) {
    const [counter] = counters ?? [];
    if (counter === undefined) {
      violations.push(`the counter of client ${client} cannot be read after the outage`);
      continue;
    }

    const requests = played.requests.filter((request) => request.client === client);
    const used = requests.filter(isAllowed).reduce((total, { units }) => total + units, 0);
    const charged = counter.limit - counter.remaining;
    if (charged !== used) {
      violations.push(`client ${client} has used ${used} units, and is charged ${charged}`);
    }
  }
  return violations;
}
