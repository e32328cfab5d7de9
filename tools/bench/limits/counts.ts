/** Counts what the clients of a fleet have got, and compares the counts of two runs. */
import assert from 'node:assert/strict';
import type { ClientKind, PhaseName } from './schedule.ts';
import { HEALTHY_FLOOD_MS, MINUTE_MS, OUTAGE } from './schedule.ts';

/** Two counts agree if they differ by at most this many requests, or this part of the smaller. */
const TOLERANCE = { requests: 5, fraction: 0.1 };

/** How one request ended. Times count from the start of its phase. */
export interface Outcome {
  readonly client: ClientKind;
  readonly plannedMs: number;
  readonly sentMs: number;
  readonly answeredMs: number;
  readonly status: number;
  /** False after an error, and if the proxy has failed open. */
  readonly isDecided: boolean;
}

/** The counts of one fleet in one run. */
export type FleetResult = ReturnType<typeof countOutcomes>;

/** One run, as it is written to a JSON file. */
export interface LimitsRun {
  readonly machine: string;
  readonly versions: readonly string[];
  /** The results by the title of the fleet. */
  readonly fleets: Readonly<Record<string, FleetResult>>;
  /** For each Redis Cluster, the time from the crash of the primary until its replica took over. */
  readonly takeoversMs: readonly number[];
}

/** Counts the outcomes of the four phases. */
export function countOutcomes(phases: Record<PhaseName, readonly Outcome[]>) {
  const { healthy, failover, crash, hang } = phases;
  const withOutages = [...failover, ...crash, ...hang];
  // A request that precedes its phase can meet the outage of the previous phase.
  const beforeOutages = withOutages.filter(
    ({ plannedMs, answeredMs }) => plannedMs >= 0 && answeredMs < OUTAGE.startMs,
  );
  const lagsMs = [...healthy, ...withOutages].map((each) => each.sentMs - each.plannedMs);
  return {
    healthy: countHealthy(healthy),
    failover: countOutage(failover),
    crash: countOutage(crash),
    restart: countRestart(crash),
    hang: countOutage(hang),
    longestWaitMs: {
      failover: longestSteadyWait(failover),
      crash: longestSteadyWait(crash),
      hang: longestSteadyWait(hang),
    },
    undecidedWhileHealthy: [...healthy, ...beforeOutages].filter((each) => !each.isDecided).length,
    longestClientLagMs: Math.max(0, ...lagsMs),
  };
}

function countHealthy(outcomes: readonly Outcome[]) {
  const timesMs = allowed(outcomes, 'flood').map(({ sentMs }) => sentMs);
  const inMinuteFrom = (startMs: number): number =>
    timesMs.filter((ms) => ms >= startMs && ms < startMs + MINUTE_MS).length;
  return {
    floodBusiestMinute: Math.max(0, ...timesMs.map(inMinuteFrom)),
    floodLastMinute: inMinuteFrom(HEALTHY_FLOOD_MS - MINUTE_MS),
    burstFailed: failed(outcomes, 'burst').length,
    batchFailed: failed(outcomes, 'batch').length,
  };
}

function countOutage(outcomes: readonly Outcome[]) {
  const newFlood = allowed(outcomes, 'newFlood');
  const steady = failed(outcomes, 'steady');
  const burst = failed(outcomes, 'burst');
  const sinceOutage = outcomes.filter(({ plannedMs }) => plannedMs >= OUTAGE.startMs);
  const nearLimit = failed(sinceOutage, 'nearLimit');
  return {
    floodAllowed: allowed(outcomes, 'flood').length,
    newFloodAllowed: newFlood.length,
    newFloodAllowedInOutage: newFlood.filter(({ plannedMs }) => plannedMs < OUTAGE.endMs).length,
    steadyFailed: steady.length,
    steadyErrors: steady.filter(({ status }) => status !== 429).length,
    burstFailed: burst.length,
    burstErrors: burst.filter(({ status }) => status !== 429).length,
    nearLimitFailed: nearLimit.length,
    nearLimitErrors: nearLimit.filter(({ status }) => status !== 429).length,
  };
}

/** Counts the additional clients of the crash, after which Redis restarts empty. */
function countRestart(outcomes: readonly Outcome[]) {
  const job = failed(outcomes, 'job').filter(({ plannedMs }) => plannedMs >= OUTAGE.endMs);
  return {
    floodAllowed: allowed(outcomes, 'returningFlood').length,
    jobFailed: job.length,
    jobErrors: job.filter(({ status }) => status !== 429).length,
  };
}

function allowed(outcomes: readonly Outcome[], kind: ClientKind): Outcome[] {
  return outcomes.filter(({ client, status }) => client === kind && status === 200);
}

function failed(outcomes: readonly Outcome[], kind: ClientKind): Outcome[] {
  return outcomes.filter(({ client, status }) => client === kind && status !== 200);
}

function longestSteadyWait(outcomes: readonly Outcome[]): number {
  const steady = outcomes.filter(({ client }) => client === 'steady');
  return Math.max(0, ...steady.map(({ sentMs, answeredMs }) => answeredMs - sentMs));
}

/** Returns the result of a fleet, and throws if the run lacks that fleet. */
export function resultOf(run: LimitsRun, title: string): FleetResult {
  return run.fleets[title] ?? assert.fail(`a run lacks the fleet "${title}"; measure it again`);
}

/**
 * Returns a line for each count that differs by more than five requests and more than a tenth.
 * Failovers are not compared, because Redis chooses the time of each takeover partly at random.
 */
export function findDisagreements(first: LimitsRun, second: LimitsRun): string[] {
  const lines: string[] = [];
  for (const [title, result] of Object.entries(first.fleets)) {
    for (const phase of ['healthy', 'crash', 'restart', 'hang'] as const) {
      const others: Record<string, number> = resultOf(second, title)[phase];
      for (const [name, count] of Object.entries(result[phase])) {
        const other = others[name] ?? assert.fail(`a run lacks ${name}; measure it again`);
        const tolerance = Math.max(TOLERANCE.requests, TOLERANCE.fraction * Math.min(count, other));
        if (Math.abs(count - other) <= tolerance) continue;
        lines.push(`${title}: ${phase}.${name} is ${count} and ${other}`);
      }
    }
  }
  return lines;
}
