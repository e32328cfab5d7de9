/**
 * Draws histories of a Redis Cluster with three primaries. The counters of all clients are on the
 * first primary. In most histories, only that primary fails. In the others, all nodes are down, or
 * up to five failures of nodes and connections overlap. Five clients stay within their limit, and
 * three flood.
 */
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import type { Dice, DrawOptions } from './draw-history.ts';
import { diceOf } from './draw-history.ts';
import { DELAYS, isUnrestricted } from './draw-quota.ts';
import type { Disturbance, History, HistoryEvent, RequestEvent } from './history.ts';
import { addressOfClient } from './play-history.ts';

/** What the requests of all clients depend on. Times are in milliseconds. */
interface Setting {
  readonly instances: number;
  /** The units that the limit allows in `windowMs`. */
  readonly count: number;
  readonly windowMs: number;
  /** Whether requests reserve more units than they use. */
  readonly hasRefunds: boolean;
  readonly failures: readonly Disturbance[];
  /** When the last request is sent. */
  readonly endsAt: number;
}

/** The number of primaries. */
export const NODES = 3;
/** No window of an hour or longer ends during a history that begins at this time. */
export const EPOCH = Date.parse('2024-01-10T12:00Z');
const START_MS = 1_000;
const SHORT_WINDOW_MS = 10_000;
const HOUR_MS = 3_600_000;
/** By then, a steady client has filled a short window. */
const FAILURE_AT = START_MS + SHORT_WINDOW_MS + 1_000;
/** A failover takes about this long with the default node timeout of Redis. */
const DEFAULT_FAILOVER_MS = 20_000;
/** Requests continue for the recovery and one short window after the last failure. */
const AFTERMATH_MS = 3_000 + SHORT_WINDOW_MS;
/** In this time after the last request, all requests end, and their usage reaches Redis. */
const LAST_READS_MS = 4_000;
/** The part of its limit that an honest client uses. */
const HONEST_LOAD = 0.95;
/** The part of its limit that a job sends in one batch. */
const BATCH_LOAD = 0.7;
/** The part of its limit that a job sends between two batches. */
const BACKGROUND_LOAD = 0.15;
/** The part of its limit in each of two bursts, which would exceed the limit in one window. */
const BURST_LOAD = 0.6;
/** What a request reserves if its real units are only known at its end. */
const RESERVED_UNITS = 3;

const LIMITS = [
  { algorithm: 'sliding-window', window: '10s', windowMs: SHORT_WINDOW_MS },
  { algorithm: 'sliding-window', window: '10s', windowMs: SHORT_WINDOW_MS },
  { algorithm: 'sliding-window', window: '1h', windowMs: HOUR_MS },
  { algorithm: 'fixed-window', window: '10s', windowMs: SHORT_WINDOW_MS },
  { algorithm: 'token-bucket', window: '10s', windowMs: SHORT_WINDOW_MS },
  { window: '1mo', windowMs: 31 * 24 * HOUR_MS },
] as const;

/** The clients by their behavior. The counter of each is on the first primary. */
export const CLIENTS = {
  /** Sends evenly at 95% of its limit, to one instance. */
  oneConnection: clientOnFirstNode(0),
  /** Sends evenly at 95% of its limit, each request to a random instance. */
  spread: clientOnFirstNode(1),
  /** Sends 95% of its limit to one instance within a moment, and nothing else. */
  burst: clientOnFirstNode(2),
  /** Floods all instances in turn. */
  spreadFlood: clientOnFirstNode(3),
  /** Floods one instance. */
  oneConnectionFlood: clientOnFirstNode(4),
  /** Sends each wave of its flood to another instance, which does not know its count. */
  movingFlood: clientOnFirstNode(5),
  /** Sends a batch to one instance in each window, and single requests to random instances. */
  job: clientOnFirstNode(6),
  /** Sends a burst that expires just before the first failure, and a burst after the last. */
  twoBursts: clientOnFirstNode(7),
} as const;

/** Draws a history. Returns undefined if the options ask for particular limits or failures. */
export function drawFailover(seed: number, options: DrawOptions = {}): History | undefined {
  if (!isUnrestricted(options)) return undefined;

  const dice = diceOf(seed);
  const { between, chance, pick } = dice;
  const instances = pick([2, 3, 3, 6, between(4, 24), 24]);
  const count = pick([between(10, 60), 100]);
  const { window, windowMs, ...algorithm } = pick(LIMITS);
  const hasRefunds = chance(0.3);
  const failures = drawFailures(dice, instances);
  const endsAt = Math.max(...failures.map(endOf)) + AFTERMATH_MS;

  const setting = { instances, count, windowMs, hasRefunds, failures, endsAt };
  const home = between(0, instances - 1);
  const requests = [
    ...drawSteadyRequests(setting, CLIENTS.oneConnection, () => home),
    ...drawSteadyRequests(setting, CLIENTS.spread, () => between(0, instances - 1)),
    ...drawBurst(dice, setting),
    ...drawFlood(dice, setting, CLIENTS.spreadFlood, (_wave, request) => request % instances),
    ...drawFlood(dice, setting, CLIENTS.oneConnectionFlood, () => home),
    ...drawFlood(dice, setting, CLIENTS.movingFlood, (wave) => wave % instances),
    ...drawJob(dice, setting),
    ...drawTwoBursts(dice, setting),
  ];

  const lastRead = { at: endsAt + LAST_READS_MS, on: 0, limit: 'a' };
  const reads: HistoryEvent[] = [
    ...Object.values(CLIENTS).map((client) => ({ ...lastRead, do: 'read', client }) as const),
    { ...lastRead, do: 'read usage' },
  ];

  const rate = `${count}/${window}`;
  // The clients are IP addresses, which have usage only if an override matches them.
  const overrides = window === '1mo' ? { overrides: [{ key: '0.0.0.0/0', rate }] } : {};
  return {
    seed,
    instances,
    nodes: NODES,
    delays: DELAYS,
    epoch: EPOCH,
    limits: { a: { ...algorithm, rate, ...overrides, cost: 'header:x-cost' } },
    events: [...failures, ...requests, ...reads].sort((a, b) => a.at - b.at),
    restMs: 100,
  };
}

/** Returns the time at which a failure ends. */
export function endOf(failure: Disturbance): number {
  return failure.at + ('ms' in failure ? failure.ms : 0);
}

/** Returns the number of a client whose counter is on the first node, after skipping some. */
function clientOnFirstNode(skipped: number): number {
  let left = skipped;
  for (let client = 0; ; client++) {
    const isOnFirstNode = hashSlot(addressOfClient(client)) % NODES === 0;
    if (isOnFirstNode && left-- === 0) return client;
  }
}

function drawFailures(dice: Dice, instances: number): readonly Disturbance[] {
  if (dice.chance(0.55)) return [drawFailureOfPrimary(dice)];
  return dice.chance(0.3) ? drawTotalOutage(dice) : drawOverlappingFailures(dice, instances);
}

/** Draws a failure of the first primary, for all instances or for one. */
function drawFailureOfPrimary({ between, chance, pick }: Dice): Disturbance {
  const ms = chance(0.25) ? DEFAULT_FAILOVER_MS : between(1_000, 8_000);
  const failure = { at: FAILURE_AT, node: 0, ms };
  return pick<Disturbance>([
    { ...failure, do: 'takeover', after: 'crash', lag: 0 },
    { ...failure, do: 'takeover', after: 'crash', lag: pick([0, 10, 300]) },
    { ...failure, do: 'takeover', after: 'hang', lag: 0 },
    { ...failure, do: 'takeover', after: 'hang', lag: pick([0, 10, 300]) },
    { ...failure, do: 'redis crashes', losesData: false },
    { ...failure, do: 'redis crashes', losesData: true },
    { ...failure, do: 'redis hangs' },
    { ...failure, do: 'partition', on: 0 },
  ]);
}

function drawTotalOutage({ between }: Dice): readonly Disturbance[] {
  const ms = between(1_000, 8_000);
  return Array.from({ length: NODES }, (_, node) => {
    return { at: FAILURE_AT, do: 'redis crashes', node, ms, losesData: false };
  });
}

/** No node fails twice, because one end would end both failures. */
function drawOverlappingFailures(
  { between, chance, pick }: Dice,
  instances: number,
): readonly Disturbance[] {
  const drawTime = (): { at: number; ms: number } => {
    return { at: FAILURE_AT + between(0, 4_000), ms: between(500, 6_000) };
  };
  const drawFailureOf = (node: number): Disturbance => {
    const failure = { ...drawTime(), node };
    return pick<Disturbance>([
      { ...failure, do: 'takeover', after: 'crash', lag: 0 },
      { ...failure, do: 'takeover', after: 'hang', lag: 0 },
      { ...failure, do: 'redis hangs' },
      { ...failure, do: 'redis crashes', losesData: chance(0.5) },
    ]);
  };

  const failedNodes = pick([[0], [0, 1], [0, 2], [0, 1, 2], [0, 1, 2]]);
  const failures = failedNodes.map(drawFailureOf);
  if (chance(0.5)) {
    failures.push({ ...drawTime(), do: 'partition', on: 0, node: 0 });
  }
  if (chance(0.4)) {
    const all = Array.from({ length: between(1, instances - 1) }, (_, i) => instances - 1 - i);
    failures.push({ ...drawTime(), do: 'isolate', all });
  }
  return failures;
}

/** If a window outlasts the history, the client uses its part of the whole quota within it. */
function drawSteadyRequests(
  { count, windowMs, endsAt }: Setting,
  client: number,
  nextInstance: () => number,
  load = HONEST_LOAD,
): readonly RequestEvent[] {
  const durationMs = endsAt - START_MS;
  const gapMs = Math.min(windowMs, durationMs) / Math.floor(load * count);
  return Array.from({ length: Math.floor(durationMs / gapMs) }, (_, i) => {
    return { at: Math.round(START_MS + i * gapMs), do: 'request', on: nextInstance(), client };
  });
}

/** With refunds, each reservation of the burst ends before the next request. */
function drawBurst({ between, pick }: Dice, setting: Setting): readonly RequestEvent[] {
  const { instances, count, hasRefunds, failures } = setting;
  const failure = pick(failures);
  const from = between(failure.at - 500, endOf(failure) + 2_000);
  const on = between(0, instances - 1);
  const length = Math.floor(HONEST_LOAD * count) - (hasRefunds ? 3 * RESERVED_UNITS : 0);
  const refund = hasRefunds ? { cost: RESERVED_UNITS, units: 1 } : {};
  const gapMs = hasRefunds ? 60 : pick([1, 10]);

  return Array.from({ length }, (_, i) => {
    return { at: from + i * gapMs, do: 'request', on, client: CLIENTS.burst, ...refund };
  });
}

/** If a window outlasts the history, the job sends only one batch. */
function drawJob({ between }: Dice, setting: Setting): readonly RequestEvent[] {
  const { instances, count, windowMs, endsAt } = setting;
  const anyInstance = (): number => between(0, instances - 1);
  const requests = [...drawSteadyRequests(setting, CLIENTS.job, anyInstance, BACKGROUND_LOAD)];

  const on = anyInstance();
  // A batch has left the window before the next batch begins.
  const periodMs = 1.05 * windowMs;
  for (let at = START_MS + between(0, SHORT_WINDOW_MS); at < endsAt; at += periodMs) {
    requests.push(...batchOf({ at, do: 'request', on, client: CLIENTS.job }, BATCH_LOAD * count));
  }
  return requests;
}

/**
 * Two other instances each get a request just before the first burst expires. They learn of its
 * units only then, and would keep them for another window if they restored the counter.
 */
function drawTwoBursts({ between }: Dice, setting: Setting): readonly RequestEvent[] {
  const { instances, count, windowMs, failures } = setting;
  if (windowMs > SHORT_WINDOW_MS) return [];

  const failsAt = Math.min(...failures.map(({ at }) => at));
  const secondAt = Math.max(...failures.map(endOf)) + between(0, 4_000);
  const on = between(0, instances - 1);
  const request = { do: 'request', on, client: CLIENTS.twoBursts } as const;
  return [
    ...batchOf({ ...request, at: failsAt - windowMs - 250 }, BURST_LOAD * count),
    { ...request, at: failsAt - 300, on: (on + 1) % instances },
    { ...request, at: failsAt - 100, on: (on + 2) % instances },
    ...batchOf({ ...request, at: secondAt }, BURST_LOAD * count),
  ];
}

/** Repeats a request once per millisecond. */
function batchOf(first: RequestEvent, count: number): readonly RequestEvent[] {
  return Array.from({ length: Math.floor(count) }, (_, i) => ({ ...first, at: first.at + i }));
}

/** Draws waves of requests before, in and after each failure. Most waves exceed the limit. */
function drawFlood(
  { between, chance, pick }: Dice,
  { count, hasRefunds, failures, endsAt }: Setting,
  client: number,
  instanceOf: (wave: number, request: number) => number,
): readonly RequestEvent[] {
  // Failures that begin together get the waves of one failure.
  const byStart = new Map(failures.map((failure) => [failure.at, failure]));
  const moments = [
    FAILURE_AT - between(1_000, 9_000),
    ...byStart
      .values()
      .flatMap((failure) => [
        failure.at,
        between(failure.at, endOf(failure)),
        endOf(failure) + between(0, 2_000),
      ]),
    Math.max(...failures.map(endOf)) + 3_000,
    endsAt - between(2_000, 8_000),
  ];

  const waves = moments.filter(() => chance(0.6)).sort((a, b) => a - b);
  return waves.flatMap((from, wave) => {
    const length = chance(0.7) ? count + 5 : between(1, count);
    const gapMs = pick([0.5, 5, 15]);
    return Array.from({ length }, (_, i): RequestEvent => {
      const refund = hasRefunds && chance(0.5);
      return {
        at: from + i * gapMs,
        do: 'request',
        on: instanceOf(wave, i),
        client,
        ...(refund && { cost: RESERVED_UNITS, units: between(0, 2), ms: pick([10, 300, 2_000]) }),
      };
    });
  });
}
