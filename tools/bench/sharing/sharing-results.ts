/** The runs of the benchmark of sharing strategies, and their results. */
import assert from 'node:assert/strict';
import type { Run } from '../../lab/simulate.ts';

export const SHARINGS = ['redis', 'random-leaders', 'leader', 'mesh', 'gossip'] as const;
export type Sharing = (typeof SHARINGS)[number];

/** Ordinary traffic on this fleet leaves about half of two cores idle, even with `leader`. */
export const INSTANCES = 8;

/** Each flood has one client, and the limit `100/1m`. */
export const FLOODS = {
  fast: { perSecond: 2_000, timesPerRound: 10 },
  slow: { perSecond: 500, timesPerRound: 5 },
} as const;
export type FloodName = keyof typeof FLOODS;

/** What ordinary traffic costs. CPU time is that of all instances, Redis and etcd. */
export interface TrafficCost {
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly messagesPerSecond: number;
  readonly bytesPerSecond: number;
  readonly idleCores: number;
  /** The CPU time in addition to that of the idle fleet. */
  readonly microsPerRequest: number;
}

/** The result of one flood. */
export interface FloodResult {
  /** The requests that were allowed above the limit, as a fraction of the limit. */
  readonly excess: number;
  /** The request rate that the load generator reached. */
  readonly sentPerSecond: number;
  /** The longest time by which the load generator sent a request too late. */
  readonly maxLagMs: number;
}

/** What the simulator predicts for the requests of one round. */
export interface Prediction {
  readonly messagesPerSecond: number;
  /** The simulator does not count the bytes of Redis. */
  readonly bytesPerSecond: number | null;
  /** The mean excess of the floods of the round. */
  readonly excess: Readonly<Record<FloodName, number>>;
}

/** What one fleet did in one round. */
export interface SharingSample {
  readonly sharing: Sharing;
  readonly round: number;
  readonly traffic: TrafficCost;
  readonly floods: Readonly<Record<FloodName, readonly FloodResult[]>>;
  /** The number of requests that `onFailure` has decided after the warm-up. */
  readonly fallbacks: number;
  /** The prediction is added when a run is published. */
  readonly simulated?: Prediction;
}

/** A run of the lab that plays a scenario, which a real fleet can play too. */
export type ScenarioRun = Run & { readonly scenario: string };

const FLEET = { instances: INSTANCES, interval: '100ms' };

/** Returns the ordinary traffic of a round: 10,000 clients that stay within their limit. */
export function trafficRunOf(sharing: Sharing, round: number): ScenarioRun {
  // This is the time between two full syncs, which carry a large part of the bytes.
  const durationMs = 10_000;
  const load = { perSecond: 500, durationMs, precedingMs: 5_000 };
  return { scenario: 'many', sharing, seed: round, ...FLEET, ...load };
}

/** Returns the floods of a round. There are many, because their excess varies widely. */
export function floodRunsOf(name: FloodName, sharing: Sharing, round: number): ScenarioRun[] {
  const { perSecond, timesPerRound } = FLOODS[name];
  // Within a second, all instances know that the client has used its limit.
  const load = { perSecond, durationMs: 1_000 };
  return Array.from({ length: timesPerRound }, (_, index) => {
    const seed = round * timesPerRound + index;
    return { scenario: 'flood', sharing, seed, ...FLEET, ...load };
  });
}

/** Returns the rounds of one strategy. */
export function roundsOf(samples: readonly SharingSample[], sharing: Sharing): SharingSample[] {
  const rounds = samples.filter((sample) => sample.sharing === sharing);
  assert(rounds.length > 0, `the run lacks ${sharing}; measure it again`);
  return rounds;
}

/** Returns the median decision time of each round, in milliseconds. */
export function decisionTimesOf(rounds: readonly SharingSample[]): number[] {
  return rounds.map(({ traffic }) => traffic.p50Ms);
}

/** Returns the excess of each flood of these rounds, in percent of the limit. */
export function excessesOf(rounds: readonly SharingSample[], name: FloodName): number[] {
  return rounds.flatMap(({ floods }) => floods[name].map(({ excess }) => 100 * excess));
}

/** Returns the arithmetic mean. */
export function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}
