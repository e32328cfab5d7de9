/** A model of the permits that Redis stores for `concurrency`. */
import type { ConcurrencyPolicy } from '../../src/algorithms/concurrency.ts';

export interface PermitStep {
  /** `peek`: decides without acquiring. `corrupt`: another program overwrites the key. */
  readonly op: 'acquire' | 'peek' | 'renew' | 'release' | 'corrupt' | 'count';
  readonly policy: ConcurrencyPolicy;
  readonly permit: string;
  readonly now: number;
}

/** A lease that ends this much later than a new one was granted by a wrong clock. */
const BOGUS_MS = 3_600_000;

/** The end of each permit’s lease. */
type LeaseEnds = Map<string, number>;

/** Returns the decision, or `-` if there is none, and the number of permits after each step. */
export function replayPermits(steps: readonly PermitStep[]): string[] {
  const ends: LeaseEnds = new Map();
  return steps.map((step) => {
    if (step.op === 'corrupt') ends.clear();
    drop(ends, (end) => end <= step.now);

    const result = apply(ends, step);
    return `${result} ${ends.size}`;
  });
}

function apply(ends: LeaseEnds, step: PermitStep): string {
  const { op, policy, permit, now } = step;
  if (op === 'acquire' || op === 'peek') return decide(ends, step);
  if (op !== 'renew' && op !== 'release') return '-';

  const wasHeld = ends.has(permit);
  if (op === 'renew') ends.set(permit, now + policy.permitTtlMs);
  else ends.delete(permit);
  return wasHeld ? 'yes' : 'no';
}

function decide(ends: LeaseEnds, { op, policy, permit, now }: PermitStep): string {
  const { limit, permitTtlMs } = policy;
  const isHeld = op === 'acquire' && ends.has(permit);
  if (!isHeld && ends.size >= limit) drop(ends, (end) => end > now + permitTtlMs + BOGUS_MS);

  if (!isHeld && ends.size >= limit) {
    // The time at which enough leases have expired for one more permit.
    const freeAt = [...ends.values()].sort((a, b) => a - b)[ends.size - limit] ?? now + permitTtlMs;
    return `no 0 ${freeAt - now} ${permitTtlMs}`;
  }

  const remaining = Math.max(0, limit - ends.size - (isHeld ? 0 : 1));
  if (op === 'acquire') ends.set(permit, now + permitTtlMs);
  return `yes ${remaining} 0 ${permitTtlMs}`;
}

function drop(ends: LeaseEnds, isOver: (end: number) => boolean): void {
  for (const [permit, end] of ends) if (isOver(end)) ends.delete(permit);
}
