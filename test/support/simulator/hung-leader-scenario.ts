/**
 * Draws and checks histories in which a leader hangs, while two other instances allow requests of a
 * monthly quota without it. Afterwards, each client uses up its quota. In total, it must get
 * exactly the quota: less means that a request was counted twice, and more that one was forgotten.
 * A request may be forgotten only if a process ends or an answer is lost, and only if its instance
 * has reported uncertain charges. A second hang may also lose what the leader has just charged.
 */
import { isAllowed } from './check-quota.ts';
import { HEALING_MS } from './draw-fleet.ts';
import type { Dice, DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, isUnrestricted } from './draw-quota.ts';
import type { Disturbance, History, HistoryEvent } from './history.ts';
import type { PlayedHistory, PlayedRequest } from './play-history.ts';

/** A disturbance that lasts for some time. */
type Failure = Extract<Disturbance, { readonly ms: number }>;

/** The instances of a history. */
interface Roles {
  readonly hung: number;
  /** The two instances that get requests during the hang. */
  readonly callers: readonly [number, number];
}

/** No period of a quota ends during a history that begins at this time. */
const EPOCH = Date.parse('2024-01-10T12:00Z');
const QUOTA = 20;
/** With this many clients, the hung instance usually leads several new and several known ones. */
const CLIENTS = 24;
/** All instances serve by this time. */
const READY_MS = 3_000;
const HANG_AT = 5_000;
/** No request arrives in this time before the hang, so that the leader has copied all counts. */
const QUIET_MS = 500;
/** A peer that wakes up after this time drops the waiting messages, because they are too old. */
const LONG_HANG_MS = 13_000;
const HANGS_MS = [500, 3_000, LONG_HANG_MS, 40_000];
/** A caller gets at most this many requests of a client during the hang, which its share covers. */
const MAX_REQUESTS = 4;
/** The last requests of a client are this far apart, so that none overlap. */
const PAUSE_MS = 20;
/** The published 100 ms until a leader copies a charge, and the wait of a call for a claim. */
const UNCOPIED_MS = 130;

/** Draws a history. Returns undefined if the options ask for particular limits or failures. */
export function drawHungLeader(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const dice = diceOf(seed);
  const { between, pick } = dice;
  const sharing = pick(['leader', 'random-leaders']);
  const instances = between(3, 4);
  const hung = between(0, instances - 1);
  const roles: Roles = { hung, callers: [(hung + 1) % instances, (hung + 2) % instances] };
  const hangMs = pick(HANGS_MS);

  const failures: readonly Failure[] = [
    { at: HANG_AT, do: 'pause', on: hung, ms: hangMs },
    ...drawComplication(dice, roles, HANG_AT + hangMs),
  ];
  const calmAt = calmTimeAfter(failures);

  const events: HistoryEvent[] = [...failures];
  const requestsEndAt = HANG_AT + pick([300, hangMs - 200]);
  for (let client = 0; client < CLIENTS; client++) {
    const request = (at: number, on = between(0, instances - 1)): void => {
      events.push({ at, do: 'request', on, client });
    };
    // The other half of the clients are new: no instance has their counters when the hang begins.
    if (client % 2 === 0) request(between(READY_MS, HANG_AT - QUIET_MS));
    for (const caller of roles.callers) {
      for (const at of drawTimes(dice, requestsEndAt)) request(at, caller);
    }
    for (let i = 0; i <= QUOTA; i++) request(calmAt + i * PAUSE_MS);
  }

  return {
    seed,
    instances,
    nodes: 0,
    delays: DELAYS,
    epoch: EPOCH,
    peers: { settings: {}, loss: 0 },
    limits: { a: { sharing, rate: `${QUOTA}/1mo` } },
    events: events.sort((a, b) => a.at - b.at),
    restMs: 200,
  };
}

/** Draws the times of the requests during the hang. In a burst, all checks time out together. */
function drawTimes({ between, chance }: Dice, until: number): readonly number[] {
  const burstAt = chance(0.5) ? HANG_AT + between(1, 40) : undefined;
  return Array.from(
    { length: between(0, MAX_REQUESTS) },
    () => burstAt ?? between(HANG_AT + 1, until),
  );
}

/** Draws what else goes wrong around the end of the hang, which is often nothing. */
function drawComplication(
  { between, pick }: Dice,
  { hung, callers: [caller] }: Roles,
  wakesAt: number,
): readonly Failure[] {
  return pick<readonly Failure[]>([
    [],
    [],
    // The leader hangs again, perhaps while it receives the units of the first hang.
    [{ at: wakesAt + between(1, 2_000), do: 'pause', on: hung, ms: LONG_HANG_MS }],
    // The leader runs the calls that have waited, but its answers are too old when they are read.
    [{ at: wakesAt - 1, do: 'pause', on: caller, ms: LONG_HANG_MS }],
    [{ at: wakesAt - 1, do: 'crash', on: hung, ms: 2_000 }],
    [{ at: wakesAt - 100, do: 'stop', on: caller, ms: 0 }],
  ]);
}

/** Returns the violated guarantees, one sentence for each. */
export function checkHungLeader({ events }: History, played: PlayedHistory): readonly string[] {
  const violations = [...played.problems];
  const failures = events.filter((event) => event.do !== 'request' && 'ms' in event);
  const calmAt = calmTimeAfter(failures);
  const late = played.requests.find((request) => request.sentAt >= calmAt && isFallback(request));
  if (late !== undefined) violations.push(`onFailure still decides at ${late.sentAt}`);

  // If only the leader hangs, its callers always find out later what it has charged.
  const paused = failures.flatMap((failure) => (failure.do === 'pause' ? [failure.on] : []));
  const mayLoseAnswers = paused.length < failures.length || new Set(paused).size > 1;
  const mayLoseCopies = failures.some((failure) => followsCall(failure, played));
  const mayBeForgotten = (request: PlayedRequest): boolean => {
    const isReported = mayLoseAnswers && request.instance.uncertainCharges > 0;
    return isFallback(request) && (isReported || mayLoseCopies);
  };

  for (const [client, requests] of Map.groupBy(played.requests, (request) => request.client)) {
    const allowed = requests.filter(isAllowed);
    const isDenied = requests.some((request) => !isAllowed(request) && !isFallback(request));
    if (isDenied && allowed.length < QUOTA) {
      violations.push(`client ${client} is denied after ${allowed.length} of ${QUOTA} requests`);
    }
    if (allowed.filter((request) => !mayBeForgotten(request)).length > QUOTA) {
      violations.push(`client ${client} gets ${allowed.length} of ${QUOTA} requests`);
    }
  }
  return violations;
}

/** Returns the time from which leaders decide all requests again, and know all counts. */
function calmTimeAfter(failures: readonly Failure[]): number {
  return Math.max(HANG_AT, ...failures.map(({ at, ms }) => at + ms)) + HEALING_MS;
}

/** Returns whether a second hang begins so soon after a call that the backup may lack it. */
function followsCall(failure: Failure, { network }: PlayedHistory): boolean {
  if (failure.do !== 'pause' || failure.at === HANG_AT) return false;

  const callTimes = network?.callTimesOf[failure.on] ?? [];
  return callTimes.some((at) => at <= failure.at && at > failure.at - UNCOPIED_MS);
}

function isFallback({ fallbacks }: PlayedRequest): boolean {
  return fallbacks.size > 0;
}
