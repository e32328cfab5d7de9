/**
 * Draws and checks histories in which instances with `data` files stop or crash, and return.
 * Afterwards, each client asks for more than its quota, which shows what the counters have kept.
 * The bounds are those of docs/concepts/guarantees.md, and of "Restarts" in
 * docs/concepts/sharing.md.
 */
import assert from 'node:assert/strict';
import { isAllowed, isUnanswered } from './check-quota.ts';
import type { DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, isUnrestricted } from './draw-quota.ts';
import type { History, HistoryEvent } from './history.ts';
import type { PlayedHistory, PlayedRequest } from './play-history.ts';

/** The time in which instances are away, and how many of them have crashed. */
interface Outage {
  readonly from: number;
  /** When all instances have returned, and have loaded their files. */
  readonly to: number;
  readonly crashes: number;
}

/** No period of a quota ends during a history that begins at this time. */
const EPOCH = Date.parse('2024-01-10T12:00Z');
const INSTANCES = 3;
/** With this many clients, each pair of a leader and its copy usually has one of them. */
const CLIENTS = 12;
const START_MS = 3_000;
/** An instance returns before its peers have declared it dead, or afterwards. */
const DOWNTIMES_MS = [100, 2_000, 12_000];
/** In this time, an instance that returns has joined its peers and offered its counters. */
const RECOVERY_MS = 8_000;
/** The requests of a client after the recovery are this far apart, so that none overlap. */
const PAUSE_MS = 20;
/** The published 5 seconds between two saves, and the duration of the saves. */
const UNSAVED_MS = 5_100;
/** The published 100 ms until a leader copies a charge, and the time in the network. */
const UNCOPIED_MS = 105;

/** Draws a history. Returns undefined if the options ask for particular limits or failures. */
export function drawData(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const { between, chance, pick } = diceOf(seed);
  const sharing = pick(['local', 'random-leaders', 'leader']);
  const instances = sharing === 'local' ? 1 : INSTANCES;
  const quota = between(8, 16);
  const rate = `${quota}/${pick(['1h', '1d', '1mo'])}`;

  const at = between(9_000, 16_000);
  const ending = pick(['crash', 'crash', 'stop'] as const);
  const first = between(0, instances - 1);
  const endings = Array.from({ length: between(1, instances) }, (_, i) => {
    return { at, do: ending, on: (first + i) % instances, ms: pick(DOWNTIMES_MS) };
  });
  const returnedAt = at + Math.max(...endings.map(({ ms }) => ms));

  const isFleetRestart = ending === 'stop' && endings.length === INSTANCES;
  const events: HistoryEvent[] = isFleetRestart
    ? restartAfterRefunds(at, returnedAt - at)
    : [...endings];
  const hasRequestsMeanwhile = chance(0.5);
  for (let client = 0; client < CLIENTS; client++) {
    const request = (sentAt: number): void => {
      events.push({ at: sentAt, do: 'request', on: between(0, instances - 1), client });
    };
    for (let left = between(1, quota); left > 0; left--) request(between(START_MS, at));
    if (hasRequestsMeanwhile) {
      for (let left = between(0, Math.floor(quota / 2)); left > 0; left--)
        request(between(at, returnedAt));
    }
    for (let i = 0; i <= quota; i++) request(returnedAt + RECOVERY_MS + i * PAUSE_MS);
  }

  return {
    seed,
    instances,
    nodes: 0,
    delays: DELAYS,
    epoch: EPOCH,
    hasData: true,
    ...(sharing !== 'local' && { peers: { settings: {}, loss: 0 } }),
    limits: { a: { sharing, rate, cost: 'header:x-cost' } },
    events: events.sort((a, b) => a.at - b.at),
    restMs: 200,
  };
}

/**
 * Restarts one instance while requests have reserved units, which leaves old copies on its peers.
 * After the refunds, all instances stop together. Each request ends up costing one unit.
 */
function restartAfterRefunds(at: number, ms: number): HistoryEvent[] {
  const events: HistoryEvent[] = [{ at: at - 4_000, do: 'stop', on: 0, ms: 0 }];
  for (let client = 0; client < CLIENTS; client++) {
    events.push({ at: at - 5_000, do: 'request', on: 1, client, cost: 5, units: 1, ms: 4_500 });
  }
  for (let on = 0; on < INSTANCES; on++) events.push({ at, do: 'stop', on, ms });
  return events;
}

/** Returns the violated guarantees, one sentence for each. */
export function checkData(history: History, played: PlayedHistory): readonly string[] {
  const quota = played.configs[0]?.config.limits.get('a')?.rates[0]?.count;
  assert(quota !== undefined, 'the history has the limit a');
  const outage = outageOf(history);

  const violations = [...played.problems];
  const sent = history.events.filter((event) => event.do === 'request' && event.at >= outage.to);
  if (played.requests.filter(({ sentAt }) => sentAt >= outage.to).length < sent.length) {
    violations.push('an instance has not returned');
  }

  for (const [client, requests] of Map.groupBy(played.requests, (request) => request.client)) {
    for (const [index, request] of requests.entries()) {
      if (request.sentAt < outage.to) continue;

      const earlier = requests.slice(0, index);
      const least = keptOf(earlier, outage, history);
      const most = earlier.filter(isAllowed).length + earlier.filter(isUnanswered).length;
      const violation = violationOf(request, least, most, quota);
      if (violation === undefined) continue;

      violations.push(`quota of client ${client} after a restart: ${violation}`);
      break;
    }
  }
  return violations;
}

/** Checks a request whose counter has from `least` to `most` units. */
function violationOf(
  request: PlayedRequest,
  least: number,
  most: number,
  quota: number,
): string | undefined {
  if (request.fallbacks.size > 0) return 'onFailure has decided';
  if (isAllowed(request) && least >= quota) return `allowed after ${least} of ${quota} units`;
  if (!isAllowed(request) && most < quota) return `false denial after ${most} of ${quota} units`;
  return undefined;
}

/** Returns the outage of a history. In a shortened history, it may be empty. */
function outageOf({ events }: History): Outage {
  const endings = events.flatMap((event) => {
    return event.do === 'crash' || event.do === 'stop' ? [event] : [];
  });
  return {
    from: endings[0]?.at ?? 0,
    to: Math.max(0, ...endings.map(({ at, ms }) => at + ms + RECOVERY_MS)),
    crashes: endings.filter((event) => event.do === 'crash').length,
  };
}

/** Returns how many of the requests of a client its counter must have after the outage. */
function keptOf(requests: readonly PlayedRequest[], outage: Outage, { peers }: History): number {
  // What an instance has allowed alone is lost if the instance ends before it can report that.
  const charged = requests.filter((request) => isAllowed(request) && request.fallbacks.size === 0);
  const countBetween = (from: number, to: number): number =>
    charged.filter(({ sentAt }) => from <= sentAt && sentAt < to).length;

  const { from, to, crashes } = outage;
  if (crashes === 0) return charged.length;

  const meanwhile = countBetween(from, to);
  const afterwards = countBetween(to, Number.POSITIVE_INFINITY);
  const saved = countBetween(0, from - UNSAVED_MS);
  if (peers === undefined) return saved + meanwhile + afterwards;
  if (crashes === 1) return countBetween(0, from - UNCOPIED_MS) + meanwhile + afterwards;

  // The leader and its copy may both have crashed. The higher count then applies, not the sum.
  return Math.max(saved, meanwhile) + afterwards;
}
