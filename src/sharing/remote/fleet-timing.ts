/** The times that grow with a fleet, so that the load of an idle fleet on Redis is bounded. */

const SHORTEST_INTERVAL_MS = 1_000;
/** Fleets of up to this many instances have the shortest interval. */
const SMALL_FLEET = 500;
/** With this step, a fleet of any size sends fewer than 1,000 heartbeats per second. */
const MS_PER_FURTHER_INSTANCE = 1;
/** An instance counts as live until it has missed this many heartbeats. */
const INTERVALS_PER_LEASE = 5;

/**
 * Returns the time between two heartbeats of an instance, in milliseconds: 1 s for up to 500
 * instances, 1.5 s for 1,000, and 10.5 s for 10,000.
 */
export function heartbeatIntervalMs(instances: number): number {
  return SHORTEST_INTERVAL_MS + Math.max(0, instances - SMALL_FLEET) * MS_PER_FURTHER_INSTANCE;
}

/** Returns for how many milliseconds after its last heartbeat an instance counts as live. */
export function registrationLeaseMs(instances: number): number {
  return INTERVALS_PER_LEASE * heartbeatIntervalMs(instances);
}
