/**
 * Draws and checks histories in which requests wait. They are the histories of the scenario
 * `rates`, with `wait` on their limits, and with clients that disconnect.
 */
import { checkBounds } from './check-history.ts';
import type { Dice, DrawOptions } from './draw-history.ts';
import { diceOf, drawHistory } from './draw-history.ts';
import type { History, HistoryEvent, Limits } from './history.ts';
import { longestCheckMs, TIMEOUT_MS } from './history.ts';
import type { PlayedHistory, PlayedRequest } from './play-history.ts';

/** The shortest wait ends before a check times out, and the longest spans several polls. */
const WAITS_MS = [30, 300, 1_000, 3_000];
/** The shortest times end while the first check of a request is on its way. */
const PATIENCES_MS = [0, 0.3, 2, 10, 60, 400, 1_500];
/** Separates the random numbers of this scenario from those of `drawHistory`. */
const SEED_OFFSET = 0x5a17_0000;
/** In this time after the end of a request, the release of its permit has reached the store. */
const RELEASE_MS = 1_000;
const NEVER = Number.POSITIVE_INFINITY;

/** Draws a history. It ends with a read of each counter, and one more request of each client. */
export function drawWaiting(seed: number, options: DrawOptions = {}): History {
  const dice = diceOf(seed + SEED_OFFSET);
  const history = drawHistory(seed, options);
  const limits = withWaits(dice, history.limits);

  const leavingShare = dice.pick([0, 0.1, 0.5]);
  const events = history.events.flatMap((event): HistoryEvent | [] => {
    if (event.do === 'read') return [];
    if (event.do === 'reload') return { ...event, limits: withWaits(dice, event.limits) };
    if (event.do !== 'request') return event;

    const request = { ...event, retries: false };
    if (!dice.chance(leavingShare)) return request;
    return { ...request, leavesAfterMs: dice.pick(PATIENCES_MS) };
  });

  const longestWaitMs = Math.max(...WAITS_MS);
  const ends = events.map((event) => event.at + ('ms' in event ? (event.ms ?? 0) : 0));
  const idleAt = Math.max(...ends) + longestWaitMs + RELEASE_MS;
  return {
    ...history,
    limits,
    events: [...events, ...probesOf(history, idleAt)],
    restMs: longestWaitMs + RELEASE_MS,
  };
}

/** Gives most limits a `wait`, so that a reload can also add, change or remove one. */
function withWaits({ chance, pick }: Dice, limits: Limits): Limits {
  const entries = Object.entries(limits).map(([name, limit]) => {
    const isShadow = 'mode' in limit;
    if (isShadow || chance(0.15)) return [name, limit];

    // The requests of one key differ only in their cost, which therefore stands for their client.
    const fair = pick(['none', 'header:x-cost']);
    return [name, { ...limit, wait: `${pick(WAITS_MS)}ms`, fair }];
  });
  return Object.fromEntries(entries);
}

/** Returns the events that show whether the store or an instance still counts a permit. */
function probesOf({ instances, limits, events }: History, at: number): readonly HistoryEvent[] {
  const clients = new Set(events.flatMap((event) => (event.do === 'request' ? event.client : [])));
  const reads: HistoryEvent[] = [];
  const requests: HistoryEvent[] = [];

  for (const client of clients) {
    for (const limit of Object.keys(limits)) reads.push({ at, do: 'read', on: 0, limit, client });
    for (let on = 0; on < instances; on++) {
      requests.push({ at: at + (on + 1) * RELEASE_MS, do: 'request', on, client });
    }
  }
  return [...reads, ...requests.sort((a, b) => a.at - b.at)];
}

/** Returns the violated guarantees, one sentence for each. */
export function checkWaiting(history: History, played: PlayedHistory): readonly string[] {
  const checkMs = longestCheckMs(history) + delayByPausesOf(history);
  // Only the last check of a request charges it, however long the request has waited before.
  const lastChecks = played.requests.map((request) => {
    if (request.decidedAt === NEVER) return request;
    return { ...request, sentAt: Math.max(request.sentAt, request.decidedAt - checkMs) };
  });

  const limits = played.configs.flatMap(({ config }) => [...config.limits.values()]);
  const waitMs = Math.max(...limits.map((limit) => limit.waitMs));
  const violations = new Set([
    ...played.problems,
    ...checkBounds(history, { ...played, requests: lastChecks }),
    ...played.requests.flatMap((request) => wrongEndOf(request, waitMs, checkMs) ?? []),
    ...leakedPermitsOf(played),
  ]);
  return [...violations];
}

/**
 * Returns the longest time by which pauses can delay a decision. After each pause, a process may
 * wait for one more timeout, as docs/concepts/guarantees.md states.
 */
function delayByPausesOf({ events }: History): number {
  return events.reduce((sum, event) => sum + (event.do === 'pause' ? event.ms + TIMEOUT_MS : 0), 0);
}

/** Finds a request that has ended too late, not at all, or with more than one report. */
function wrongEndOf(request: PlayedRequest, waitMs: number, checkMs: number): string | undefined {
  const { sentAt, decidedAt, leftAt, lostAt, reports } = request;
  const what = `the request at ${sentAt.toFixed(1)}`;
  if (new Set(reports).size < reports.length) return `${what} was counted more than once`;

  const endedAt = Math.min(decidedAt, lostAt);
  if (endedAt === NEVER) return `${what} was never decided`;
  if (endedAt > sentAt + waitMs + checkMs) {
    return `${what} has waited ${(endedAt - sentAt).toFixed(0)} ms, with a wait of ${waitMs} ms`;
  }
  if (endedAt > leftAt + checkMs) return `${what} has stayed in the queue without its client`;
  return undefined;
}

/** Finds permits that are still counted when all requests have ended, from the first read on. */
function* leakedPermitsOf({ reads, requests, configs }: PlayedHistory): Generator<string> {
  const isPermit = (name: string): boolean =>
    configs[0]?.config.limits.get(name)?.algorithm === 'concurrency';

  for (const { limit, client, counters = [] } of reads) {
    const [counter] = counters;
    if (!isPermit(limit) || counter === undefined || counter.remaining === counter.limit) continue;
    yield `${limit}, client ${client}: ${counter.limit - counter.remaining} permits have leaked`;
  }

  const idleAt = reads[0]?.from ?? NEVER;
  for (const { sentAt, client, instance, decision } of requests) {
    if (sentAt > idleAt && decision?.denied.some(isPermit) === true) {
      yield `${instance.name} has no permit for client ${client}, although none is in use`;
    }
  }
}
