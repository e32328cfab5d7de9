/**
 * Turns the counters of another sharing strategy into counts that a replica can merge.
 *
 * Several instances may have copies of the same counter. If each charged the units as its own, the
 * copies would add up. The units therefore belong to one made-up peer, whose counts all replicas
 * merge by maximum, and to the epoch before the first reset.
 */
import { algorithmOf } from '../../../algorithms/registry.ts';
import type { TokenBucketState } from '../../../algorithms/token-bucket.ts';
import type { CounterWithState } from '../../../sharing/strategy.ts';
import type { BucketCounts, CounterMessage, CountOrigin } from './counter-message.ts';

/** No instance has the port 0. All versions must use the same name. */
const ORIGIN: CountOrigin = { address: 'moved:0', incarnation: 0, ageMs: 0 };

/**
 * Returns the units that these counters have at `now`, by bucket.
 *
 * @param intervalMs the interval between broadcasts, on which the length of the buckets depends
 */
export function movedCounts(
  counters: readonly CounterWithState[],
  intervalMs: number,
  now: number,
): CounterMessage {
  const records: BucketCounts[] = [];
  for (const moved of counters) {
    const { counter, policy } = moved;
    const { bucketMs, bucketCount } = algorithmOf(policy).replicaBuckets(policy, intervalMs);
    const newest = Math.floor(now / bucketMs);
    for (let index = Math.max(0, newest - bucketCount + 1); index <= newest; index++) {
      const charged = unitsBetween(moved, index * bucketMs, (index + 1) * bucketMs, now);
      if (charged <= 0) continue;

      // The units are not a current demand, which would lower the shares of the real instances.
      const counts = [{ origin: 0, charged, refunded: 0, requested: 0 }];
      records.push({ counter, bucketMs, bucketCount, epoch: 0, index, depth: 0, counts });
    }
  }
  return { origins: [ORIGIN], records };
}

/** Returns the whole units that were charged from `start` until before `end`. */
function unitsBetween(
  { policy, state }: CounterWithState,
  start: number,
  end: number,
  now: number,
): number {
  const usedAt = (time: number): number => algorithmOf(policy).used(policy, state, time);
  if (policy.algorithm === 'token-bucket') {
    // All copies of the state must choose the same bucket, whenever they are moved.
    const chargedAt = Math.min(now, (state as TokenBucketState).at);
    return start <= chargedAt && chargedAt < end ? Math.ceil(usedAt(now)) : 0;
  }
  if (policy.algorithm !== 'sliding-window') return usedAt(now);

  // Only the units from `time` on still count just under one window later.
  const unitsSince = (time: number): number => usedAt(Math.max(now, time + policy.windowMs - 1));
  return unitsSince(start) - (end > now ? 0 : unitsSince(end));
}
