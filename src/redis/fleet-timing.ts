/** The times that grow with a fleet, so that the load of an idle fleet on Redis is bounded. */
import type { Random } from '../base/random.ts';

const SHORTEST_INTERVAL_MS = 1_000;
/** Fleets of up to this many processes have the shortest interval. */
const SMALL_FLEET = 500;
/** With this step, a fleet of any size sends fewer than 1,000 heartbeats per second. */
const MS_PER_FURTHER_PROCESS = 1;
/** In larger fleets, each wait is shortened at random by up to this part. */
const JITTER = 0.2;
/** A process counts as live until it has missed this many heartbeats. */
const INTERVALS_PER_TTL = 5;

/**
 * Returns the time between two heartbeats of a process, in milliseconds: 1 s for up to 500
 * processes, 1.5 s for 1,000, and 10.5 s for 10,000.
 */
export function heartbeatIntervalMs(processes: number): number {
  return SHORTEST_INTERVAL_MS + Math.max(0, processes - SMALL_FLEET) * MS_PER_FURTHER_PROCESS;
}

/** Returns the milliseconds until the next heartbeat. Jitter spreads those of a large fleet. */
export function heartbeatWaitMs(processes: number, random: Pick<Random, 'next'>): number {
  const intervalMs = heartbeatIntervalMs(processes);
  if (intervalMs === SHORTEST_INTERVAL_MS) return intervalMs;
  return Math.max(SHORTEST_INTERVAL_MS, Math.round(intervalMs * (1 - JITTER * random.next())));
}

/** Returns for how many milliseconds after its last heartbeat a process counts as live. */
export function registrationTtlMs(processes: number): number {
  return INTERVALS_PER_TTL * heartbeatIntervalMs(processes);
}
