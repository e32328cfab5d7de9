/**
 * Keeps a higher rate from making a token bucket smaller.
 *
 * An override without `burst` has the count of its rate as its burst. Raising `5/1h` with
 * `burst: 20` to `10/1h` would therefore cut the burst to 10. The admin API writes the earlier
 * burst into such a record, where the operator can see it. A lower rate is meant to slow a client
 * down, so it does not keep the burst.
 */

import type { TokenBucketPolicy } from '../../algorithms/token-bucket.ts';
import { tokenBucket } from '../../algorithms/token-bucket.ts';
import { customersOf } from '../../config/config.ts';
import type { OverrideId, OverrideRecord } from '../../customers/records/record.ts';
import type { Plan } from '../../limiter/compiling/plan.ts';
import type { AccountState } from '../account-state.ts';
import { ratesOfRecord } from './override-warnings.ts';

/** An override as it is stored, with a warning if it cannot keep the burst of its key. */
export interface CompletedOverride {
  readonly value: OverrideRecord;
  readonly warnings: readonly string[];
}

/**
 * Adds the burst that a key has now to an override that would cut it by raising the rate.
 *
 * @param text the key as the operator has written it, which may be a credential
 */
export function withKeptBurst(
  { limit: name }: OverrideId,
  text: string,
  value: OverrideRecord,
  { config, keys }: AccountState,
): CompletedOverride {
  const unchanged = { value, warnings: [] };
  const limit = config().limits.get(name);
  if (limit?.algorithm !== 'token-bucket' || value.burst !== undefined) return unchanged;

  const rates = ratesOfRecord(value, limit);
  const buckets = rates
    .filter(({ calendar }) => calendar === undefined)
    .map(({ count, windowMs }) => bucketOf(count, windowMs));
  const [bucket] = buckets;
  const lookup = keys().lookUp(name, text, customersOf(config()) ?? []);
  if (bucket === undefined || lookup === undefined) return unchanged;

  // A record with `unlessInFile` applies only to requests that match no pattern in the file.
  const replaced = lookup.candidates.filter(
    ({ origin }) => !value.unlessInFile || origin.kind !== 'override',
  );
  const earlierBursts = [...replaced, ...lookup.withoutRecord]
    .map(bucketsOf)
    .filter((earlier) => earlier.length > 0 && refillOf(earlier) <= refillOf(buckets))
    .map(burstOf);
  const burst = Math.max(0, ...earlierBursts);
  if (burst <= burstOf(buckets)) return unchanged;

  const canKeep = rates.length === 1 && tokenBucket.problem?.({ ...bucket, burst }) === undefined;
  if (canKeep) return { value: { ...value, burst }, warnings: [] };

  const reason =
    rates.length === 1
      ? 'a larger burst cannot be counted exactly with this window'
      : 'with several rates, the count of each rate is its burst';
  const warning = `the burst falls from ${burst} to ${burstOf(buckets)}`;
  return { value, warnings: [`${warning}, because ${reason}`] };
}

function bucketOf(count: number, windowMs: number): TokenBucketPolicy {
  return { algorithm: 'token-bucket', limit: count, windowMs, burst: count };
}

function bucketsOf({ rates = [] }: Plan): TokenBucketPolicy[] {
  return rates.map(({ policy }) => policy).filter((each) => each.algorithm === 'token-bucket');
}

/** Returns the units per millisecond that all buckets together allow in the long run. */
function refillOf(buckets: readonly TokenBucketPolicy[]): number {
  return Math.min(...buckets.map(({ limit, windowMs }) => limit / windowMs));
}

/** Returns the units that all buckets together allow at the same time. */
function burstOf(buckets: readonly TokenBucketPolicy[]): number {
  return Math.min(...buckets.map(({ burst }) => burst));
}
