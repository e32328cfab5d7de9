/** When each client sends its requests, and when Redis fails. */
import type { Redis } from '../../../test/support/servers/redis.ts';
import { BURST, INSTANCES, LIMIT } from './fleets.ts';

export const MINUTE_MS = 60_000;
export const WARM_UP_REQUESTS = 150;
/**
 * Each fleet runs this much later than the previous fleet. The seconds keep their bursts apart, and
 * the milliseconds keep the single requests of their floods apart.
 */
export const FLEET_OFFSET_MS = 2_003;
/** The time of an outage within its phase. */
export const OUTAGE = { startMs: 10_000, endMs: 20_000 };
/** The healthy flood uses up every initial burst, and then continues for a whole minute. */
export const HEALTHY_FLOOD_MS = 75_000;
/** The requests per minute of the client that is near its limit. */
const NEAR_LIMIT = 0.95 * LIMIT;
/** The job sends two batches of this size. The second batch follows the restart of Redis. */
const JOB_BATCH = BURST;
/** The requests that the returning flood sends to each instance before Redis crashes. */
const RETURNING_FLOOD_PER_INSTANCE = 30;

/** The clients of one kind are counted together. */
export type ClientKind =
  'flood' | 'newFlood' | 'steady' | 'nearLimit' | 'burst' | 'batch' | 'job' | 'returningFlood';

/** A client, which has an API key of its own. */
export interface Client {
  readonly kind: ClientKind;
  /** The time of each request within the phase, in ascending order. It can be negative. */
  readonly timesMs: readonly number[];
  /** The only instance that the client uses. By default, it uses all instances in rotation. */
  readonly instance?: number;
  /** Returns the instance for the request with this index, instead of the rotation. */
  readonly instanceOf?: (request: number) => number;
  /** The client keeps one connection open. By default, each request has a new connection. */
  readonly hasOneConnection?: boolean;
}

/** A part of a run, with new clients and at most one outage. */
export interface Phase {
  /** The time since the start of the first minute. */
  readonly startMs: number;
  readonly clients: readonly Client[];
  /** In a Redis Cluster, the outage affects the primary that has the clients' counters. */
  readonly outage?: {
    begin(redis: Redis): Promise<void> | void;
    end(redis: Redis): Promise<void> | void;
  };
}

// The odd start times keep the requests of different clients apart, and keep each request clearly
// before or after the start and the end of an outage.
const HEALTHY_CLIENTS: readonly Client[] = [
  {
    kind: 'flood',
    timesMs: times({ startMs: 25, requests: (HEALTHY_FLOOD_MS / 1_000) * 20, perSecond: 20 }),
  },
  { kind: 'burst', timesMs: burstAt(3_200, BURST), instance: 0 },
  { kind: 'batch', timesMs: [...burstAt(8_100, LIMIT), ...burstAt(8_100 + MINUTE_MS, LIMIT)] },
];

const OUTAGE_CLIENTS: readonly Client[] = [
  { kind: 'flood', timesMs: times({ startMs: 25, requests: 700, perSecond: 20 }) },
  {
    kind: 'newFlood',
    timesMs: times({ startMs: OUTAGE.startMs + 12, requests: 800, perSecond: 40 }),
  },
  // The burst ends before a replica can have taken over.
  { kind: 'burst', timesMs: burstAt(OUTAGE.startMs + 1_000, BURST), instance: 0 },
  {
    // This client fills its window before the outage, and then continues for another window.
    kind: 'nearLimit',
    timesMs: times({
      startMs: OUTAGE.startMs - MINUTE_MS + 160,
      requests: 2 * NEAR_LIMIT,
      perSecond: NEAR_LIMIT / 60,
    }),
    instance: 1,
    hasOneConnection: true,
  },
  ...[100, 300, 500, 700, 900].map(
    (startMs): Client => ({
      kind: 'steady',
      timesMs: times({ startMs, requests: 35, perSecond: 1 }),
    }),
  ),
];

/**
 * These clients show both sides of restoring counters after an empty restart. They send nothing
 * during the outage, and return after every product has reconnected to Redis.
 */
const RESTART_CLIENTS: readonly Client[] = [
  {
    // The batches are 64 s apart, and use two instances, so that they fit a divided limit too. The
    // third instance gets one request just before the crash. It sees the count of the first batch
    // only then, and cannot know that this batch expires before the second batch.
    kind: 'job',
    timesMs: [...burstAt(-37_800, JOB_BATCH), 9_400, ...burstAt(26_200, JOB_BATCH)],
    instanceOf: (request) => (request === JOB_BATCH ? 2 : request % 2),
  },
  {
    // This client uses 90% of its limit before the crash, on one instance after the other. It gets
    // more than the limit if the restored count is too low.
    kind: 'returningFlood',
    timesMs: [
      ...times({ startMs: 60, requests: INSTANCES * RETURNING_FLOOD_PER_INSTANCE, perSecond: 10 }),
      ...times({ startMs: 25_040, requests: 200, perSecond: 20 }),
    ],
    instanceOf: (request) => Math.floor(request / RETURNING_FLOOD_PER_INSTANCE) % INSTANCES,
  },
];

const CRASH: Phase['outage'] = { begin: (redis) => redis.kill9(), end: (redis) => redis.restart() };

/**
 * For every fleet, the healthy flood crosses the end of a minute, and the other floods do not. The
 * failover has its own instances and its own Redis Cluster, so it can overlap the healthy phase.
 */
export const PHASES = {
  healthy: { startMs: 37_000, clients: HEALTHY_CLIENTS },
  failover: { startMs: MINUTE_MS + 2_000, clients: OUTAGE_CLIENTS, outage: CRASH },
  crash: {
    startMs: 2 * MINUTE_MS + 2_000,
    clients: [...OUTAGE_CLIENTS, ...RESTART_CLIENTS],
    outage: CRASH,
  },
  hang: {
    startMs: 3 * MINUTE_MS + 2_000,
    clients: OUTAGE_CLIENTS,
    outage: { begin: (redis) => redis.freeze(), end: (redis) => redis.thaw() },
  },
} satisfies Record<string, Phase>;

export type PhaseName = keyof typeof PHASES;
export type OutageName = Exclude<PhaseName, 'healthy'>;

/** A burst is paced, so that its requests do not time out while they wait for a core. */
function burstAt(startMs: number, requests: number): number[] {
  return times({ startMs, requests, perSecond: 100 });
}

function times(series: { startMs: number; requests: number; perSecond: number }): number[] {
  const { startMs, requests, perSecond } = series;
  return Array.from({ length: requests }, (_, i) => startMs + (i * 1_000) / perSecond);
}
