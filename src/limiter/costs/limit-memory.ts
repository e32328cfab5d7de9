/** What this process remembers about the requests of a metered limit, also across reloads. */
import { resetsAtOnce } from '../../algorithms/registry.ts';
import type { Limit } from '../compiling/limit.ts';
import type { Assumptions } from './estimates.ts';
import { Estimates } from './estimates.ts';

/** Output tokens. Most answers of a chat are shorter than the first guess. */
const ASSUMED_TOKENS: Assumptions = { first: 1_000, least: 200 };
/** The bytes of a response body. */
const ASSUMED_BYTES: Assumptions = { first: 16_384, least: 1 };
/** Units that an application reports, such as credits. */
const ASSUMED_UNITS: Assumptions = { first: 10, least: 1 };

/**
 * The share of responses that a guess should cover. Sliding windows always contain reservations, so
 * their guesses must be closer to the real costs than those of limits that reset at once.
 */
const COVERED_SHARE_RESETTING = 0.96;
const COVERED_SHARE_SLIDING = 0.86;

/** The learned sizes of a limit's responses, and the units that its running requests hold. */
export class LimitMemory {
  /** By the kind of cost, because routes and reloads can change the cost of a limit. */
  readonly #estimates = new Map<Assumptions, Estimates>();
  /** By key ID. */
  readonly #held = new Map<string, number>();

  /** Returns the estimates for the kind of cost that the limit has on a route. */
  estimatesOf(limit: Limit): Estimates {
    const assumptions = assumptionsOf(limit);
    let estimates = this.#estimates.get(assumptions);
    if (estimates === undefined) {
      estimates = new Estimates(assumptions, coveredShareOf(limit));
      this.#estimates.set(assumptions, estimates);
    }
    return estimates;
  }

  /** Returns the units that the running requests of a key have reserved, and may refund. */
  heldBy(keyId: string): number {
    return this.#held.get(keyId) ?? 0;
  }

  /** Notes that the running requests of a key hold more units, or fewer if `units` is negative. */
  addHeld(keyId: string, units: number): void {
    const sum = this.heldBy(keyId) + units;
    if (sum > 0) this.#held.set(keyId, sum);
    else this.#held.delete(keyId);
  }
}

function assumptionsOf({ cost }: Limit): Assumptions {
  if (cost.llmTokens !== undefined) return ASSUMED_TOKENS;
  return cost.response === 'bytes' ? ASSUMED_BYTES : ASSUMED_UNITS;
}

function coveredShareOf({ plans }: Limit): number {
  const firstRate = plans.own().rates?.[0];
  const isResetting = firstRate !== undefined && resetsAtOnce(firstRate.policy);
  return isResetting ? COVERED_SHARE_RESETTING : COVERED_SHARE_SLIDING;
}
