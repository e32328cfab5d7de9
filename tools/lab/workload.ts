/** What a run of the lab plays: one rate, its requests, and the network. */
import { seededRandom } from '../../src/base/random.ts';
import { formatDuration } from '../../src/base/units.ts';
import type { SharingName } from '../../src/base/vocabulary/sharings.ts';
import { isReplicated } from '../../src/base/vocabulary/sharings.ts';
import { MAX_COST } from '../../src/limiter/demands/request-cost.ts';
import type { History, HistoryEvent } from '../../test/support/simulator/history.ts';
import { earlierCharges } from './earlier-usage.ts';
import type { LabPolicy, LoggedTraffic, Timeouts } from './logged-traffic.ts';

/** Times are in milliseconds since the measurement began. */
export interface Workload {
  readonly policy: LabPolicy;
  /** Further settings of the limit, as in the configuration file. */
  readonly settings: object;
  /** Requests at negative times fill the counters, and are not measured. */
  readonly events: readonly HistoryEvent[];
  readonly durationMs: number;
  /** The Unix time at which the measurement begins, if windows have to be aligned with a log. */
  readonly startsAt?: number;
  readonly timeouts?: Timeouts;
  readonly delays: History['delays'];
  /** The part of the packets between instances that are lost. */
  readonly loss: number;
}

/** What a workload depends on besides its traffic. */
export interface WorkloadOptions {
  readonly sharing: SharingName;
  readonly instances: number;
  readonly seed: number;
  /** Replaces the duration of a scenario. */
  readonly durationMs?: number | undefined;
  /** Replaces the round trip of a scenario, which then has the default timeouts of Sluice. */
  readonly roundTripMs?: number | undefined;
  /** Replaces the rate of the limit of a scenario, such as `100/1m`. */
  readonly rate?: string | undefined;
  /** Replaces the request rate of a scenario, which is that of all its clients together. */
  readonly perSecond?: number | undefined;
  /** The clients of a scenario send requests for this long before the measurement. Default: 0. */
  readonly precedingMs?: number | undefined;
}

/** A packet takes this part more or less than half of the round trip. */
const JITTER = 0.1;

/** Returns the shortest and the longest time that a packet usually takes. */
export function oneWayOf(roundTripMs: number): { minMs: number; maxMs: number } {
  const oneWayMs = roundTripMs / 2;
  return { minMs: oneWayMs * (1 - JITTER), maxMs: oneWayMs * (1 + JITTER) };
}

/** Spreads logged requests over the instances at random, after requests that fill the counters. */
export function loggedWorkload(traffic: LoggedTraffic, options: WorkloadOptions): Workload {
  const { policy, startsAt, durationMs, roundTripMs, timeouts, states, requests } = traffic;
  const random = seededRandom(options.seed);
  const arrival = () => ({ do: 'request', on: random.below(options.instances) }) as const;

  // A replica may deny a large cost, but it never denies the correction at the end of a request.
  const maxCost = isReplicated(options.sharing) ? 1 : MAX_COST;
  const fills = states.flatMap((state, client) =>
    earlierCharges(state, traffic).map(({ at, units }) => ({
      ...arrival(),
      at,
      client,
      cost: Math.min(units, maxCost),
      units,
    })),
  );
  return {
    policy,
    settings: { cost: 'header:x-cost' },
    events: [...fills, ...requests.map((request) => ({ ...arrival(), ...request }))],
    durationMs,
    startsAt,
    timeouts,
    delays: { ...oneWayOf(roundTripMs), slowShare: 0, slowMs: 0 },
    loss: 0,
  };
}

/** Returns the settings of a limit with this policy, as in the configuration file. */
export function settingsOf(policy: LabPolicy) {
  const { algorithm, limit, windowMs } = policy;
  return {
    rate: `${limit}/${formatDuration(windowMs)}`,
    algorithm,
    ...('burst' in policy && { burst: policy.burst }),
  };
}
