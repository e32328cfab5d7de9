/** Calculates how long a count may take to reach all instances. */
import type { SharingName } from '../../../src/base/vocabulary/sharings.ts';

export interface Spread {
  readonly sharing: SharingName;
  readonly instances: number;
  readonly intervalMs: number;
  /** Maximum one-way delay between two instances. */
  readonly delayMs: number;
}

/** Peers that get a message per round of gossip. */
const FANOUT = 3;
/**
 * Rounds above the average after which all instances have a count with a probability of 99.99 %.
 */
const GOSSIP_TAIL = 4;

/**
 * The time in milliseconds until all instances know a count if no message is lost, as in
 * src/extensions/peers/protocols.md. The rounds of gossip are
 * log(N) / log(fanout + 1) + ln(N) / fanout + 1
 * (B. Pittel, On Spreading a Rumor, 1987, for several peers).
 */
export function staleness({ sharing, instances, intervalMs, delayMs }: Spread): number {
  const roundMs = intervalMs + delayMs;
  switch (sharing) {
    case 'redis':
    case 'leader':
    case 'random-leaders':
      return 0;
    case 'mesh':
      return roundMs;
    case 'gossip': {
      if (instances <= FANOUT + 1) return roundMs;
      const rounds = Math.log(instances) / Math.log(FANOUT + 1) + Math.log(instances) / FANOUT + 1;
      return (Math.ceil(rounds) + GOSSIP_TAIL) * roundMs;
    }
    default:
      // Counts of `local` are never shared, and no bound is known for any other strategy.
      return Number.POSITIVE_INFINITY;
  }
}
