import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import type { Policy } from '../../algorithms/algorithm.ts';
import type { Check, Reservation } from '../../sharing/strategy.ts';
import type { Counted, Hits } from './hit-counters.ts';
import { HitCounters } from './hit-counters.ts';

const DAY_MS = 86_400_000;
/** The number of buckets into which a sliding window is divided. */
const BUCKETS = 36;
/** Requests can bring their own rates, so the configuration does not bound their number. */
const MAX_POLICIES = 10_000;

/**
 * Counts in sliding windows, and charges only requests that no limit denies. Longer windows than a
 * day keep the counters of envoyproxy/ratelimit, because new ones would give each client another
 * quota.
 */
export class ExactCounters extends HitCounters {
  /** One policy per rate, as strategies compare policies by identity. The last used comes last. */
  readonly #policies = new Map<string, Policy>();

  override async add(hits: readonly Hits[], timeoutMs?: number): Promise<readonly Counted[]> {
    const { strategy } = this.options;
    const sliding = hits.filter(isSliding);
    const fixed = hits.filter((hit) => !isSliding(hit));
    const checks = sliding.map((hit) => this.#checkOf(hit));
    const [counted, reservation] = await Promise.all([
      super.add(fixed, timeoutMs),
      checks.length > 0 ? strategy.reserve(checks, this.deadline(timeoutMs)) : undefined,
    ]);

    const results = inOrderOf(hits, reservation?.decisions ?? [], counted);
    const isDenied = hits.some(
      (hit, i) => !hit.shadow && !hit.isRefund && (results[i]?.count ?? 0) > hit.limit,
    );
    if (reservation !== undefined) this.#settle(sliding, checks, reservation, isDenied);
    const refunds = isDenied
      ? fixed.filter(({ isForced, isRefund }) => !isForced && !isRefund)
      : [];
    void super.add(refunds.map((hit) => ({ ...hit, isRefund: true })));
    return results;
  }

  /**
   * Applies the refunds and own costs of descriptors, and refunds the units of a denied request.
   */
  #settle(
    sliding: readonly Hits[],
    checks: readonly Check[],
    reservation: Reservation,
    isDenied: boolean,
  ): void {
    const { strategy, clock } = this.options;
    for (const [i, { isRefund, isForced, units }] of sliding.entries()) {
      const check = checks[i];
      const decision = reservation.decisions[i];
      if (check === undefined || decision === undefined) continue;

      // Own costs are charged even if no unit is left.
      const own = { ...decision, allowed: true, at: decision.at || clock.now() };
      if (isRefund) strategy.settle({ ...check, cost: units }, own, 0);
      else if (isForced) strategy.settle(check, own, units);
      else if (isDenied && reservation.allowed) strategy.settle(check, decision, 0);
    }
  }

  #checkOf({ counter, limit, windowMs, units, isForced, isRefund, shadow }: Hits): Check {
    const { keyPrefix = '', onFailure } = this.settings;
    const isOwn = isForced || isRefund;
    return {
      limit: '',
      // Without credentials that the name may contain.
      counter: `envoy:${windowMs}:${hash('sha256', keyPrefix + counter, 'base64url')}`,
      policy: this.#policyOf(limit, windowMs),
      cost: isOwn ? 0 : units,
      shadow: shadow || isOwn,
      onFailure,
      lease: false,
    };
  }

  #policyOf(limit: number, windowMs: number): Policy {
    const rate = `${limit}/${windowMs}`;
    const known = this.#policies.get(rate);
    const policy = known ?? { algorithm: 'sliding-window', limit, windowMs, buckets: BUCKETS };
    this.#policies.delete(rate);
    this.#policies.set(rate, policy);
    if (this.#policies.size > MAX_POLICIES) {
      const [leastRecent = rate] = this.#policies.keys();
      this.#policies.delete(leastRecent);
    }
    return policy;
  }
}

/** Sliding windows need a limit of at least 1. */
function isSliding({ windowMs, limit }: Hits): boolean {
  return windowMs <= DAY_MS && limit > 0;
}

/** Merges the results for sliding and for fixed windows into one result for each descriptor. */
function inOrderOf(
  hits: readonly Hits[],
  decisions: Reservation['decisions'],
  counted: readonly Counted[],
): readonly Counted[] {
  const ofSliding = decisions.values();
  const ofFixed = counted.values();
  return hits.map((hit) => {
    if (!isSliding(hit)) return ofFixed.next().value ?? assert.fail('a descriptor has no count');

    const { limit, units, isForced } = hit;
    const decision = ofSliding.next().value;
    // Another descriptor has denied the request first.
    if (decision === undefined) return { count: 0, resetMs: 0 };

    const used = Math.max(0, limit - decision.remaining) + (isForced ? units : 0);
    const count = decision.allowed ? used : limit + Math.max(1, units);
    return { count, resetMs: decision.resetMs };
  });
}
