/** What the lab knows about a fleet without simulating it: sizes, and messages by formula. */
import assert from 'node:assert/strict';
import { FLEET_SIZES, warningIfOutgrown } from '../../src/base/vocabulary/fleet-sizes.ts';
import type { SharingName } from '../../src/base/vocabulary/sharings.ts';
import { showWhole } from '../../src/extensions/replay/numbers.ts';

/** A larger fleet takes too much time and memory to simulate. */
export const MAX_SIMULATED_INSTANCES = 500;
/** The default of `peers.fanout`. */
const GOSSIP_FANOUT = 3;
/** The largest fleet that has run against a real Redis, in `npm run bench -- fleet`. */
const MAX_TESTED_WITH_REDIS = 1_000;
const PAGE = 'docs/guides/size-a-fleet.md#maximum-fleet-size';

/** Whether the lab can simulate a fleet of this size. One instance has nothing to share. */
export function canSimulate(instances: number): boolean {
  return instances > 1 && instances <= MAX_SIMULATED_INSTANCES;
}

/** Whether a fleet is larger than is recommended for a strategy. */
export function isOutgrown(fleet: { sharing: SharingName; instances: number }): boolean {
  return warningIfOutgrown(fleet.sharing, fleet.instances) !== undefined;
}

/** Formats the largest recommended number of instances. */
export function showMaxInstances(sharing: SharingName): string {
  const size = FLEET_SIZES[sharing];
  return size === undefined ? 'any' : showWhole(size.maxInstances);
}

/** Whether the largest recommended fleet is larger than any fleet that has been tested. */
export function isSizeExtrapolated(sharing: SharingName): boolean {
  return sharing === 'redis';
}

/** Says how far a strategy grows, and whether that size is extrapolated. */
export function describeGrowth(sharing: SharingName): string {
  const growth = `grows to ${showMaxInstances(sharing)} instances`;
  if (!isSizeExtrapolated(sharing)) return growth;
  return `${growth} (extrapolated from a test with ${showWhole(MAX_TESTED_WITH_REDIS)})`;
}

/**
 * Returns the messages per second of all instances while counts keep changing, or null for a
 * strategy whose messages follow the requests instead of `peers.interval`.
 */
export function calculateMessages(
  sharing: SharingName,
  instances: number,
  intervalMs: number,
): number | null {
  const peers = instances - 1;
  const broadcastsPerSecond = (instances * 1_000) / intervalMs;
  if (sharing === 'local' || peers === 0) return 0;
  if (sharing === 'mesh') return broadcastsPerSecond * peers;
  if (sharing === 'gossip') return broadcastsPerSecond * Math.min(GOSSIP_FANOUT, peers);
  return null;
}

/** Returns the advice that follows from the size of a fleet alone. */
export function verdictBySize(instances: number): string {
  if (instances === 1) return 'Choose local, the default: one instance has nothing to share.';

  const { redis } = FLEET_SIZES;
  assert(redis !== undefined);
  if (instances <= redis.maxInstances) {
    return `Choose redis: exact, and ${describeGrowth('redis')}. See ${PAGE}.`;
  }

  const size = `${showWhole(redis.maxInstances)} instances`;
  return `Above ${size}, ${redis.nextStep}, and choose redis for those (${PAGE}).`;
}
