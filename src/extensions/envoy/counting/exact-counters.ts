/** The counters of Envoy's service with `counting: exact`. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import type { Policy } from '../../../algorithms/policy.ts';
import { BoundedCache } from '../../../base/bounded-cache.ts';
import { DAY_MS } from '../../../base/units.ts';
import type { Check, Reservation } from '../../../sharing/strategy.ts';
import type { Counted, Hits } from './hit-counters.ts';
import { HitCounters } from './hit-counters.ts';

/** Requests can bring their own rates, so the configuration does not bound their number. */
const MAX_POLICIES = 20_000;

/**
 * Counts in sliding windows, and charges only requests that no limit denies. Longer windows than a
 * day keep the counters of envoyproxy/ratelimit, because new ones would give each client another
 * quota.
 */
export class ExactCounters extends HitCounters {
  /** One policy per rate, because strategies compare policies by identity. */
  readonly #policies = new BoundedCache<string, Policy>(MAX_POLICIES);

  /** Returns one count for each descriptor, in the order of `hits`. */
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
    const isDenied = hits.some((hit, i) => {
      const { count } = results[i] ?? assert.fail('a descriptor has no count');
      return !hit.shadow && !hit.isRefund && count > hit.limit;
    });

    if (reservation !== undefined) this.#settle(sliding, checks, reservation, isDenied);
    const refundable = isDenied ? fixed.filter((hit) => !hasOwnCost(hit)) : [];
    void super.add(refundable.map((hit) => ({ ...hit, isRefund: true })));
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

  #checkOf(hit: Hits): Check {
    const { counter, limit, windowMs, units, shadow } = hit;
    const { keyPrefix = '', onFailure } = this.settings;
    // An own cost is not reserved, because it must not be denied. `#settle` applies it.
    const isOwn = hasOwnCost(hit);
    return {
      limit: '',
      // The name is hashed, because it may contain credentials. `l` stands for the format of the
      // value: instances with different formats would overwrite each other's counts.
      counter: `envoy:l.${windowMs}:${hash('sha256', keyPrefix + counter, 'base64url')}`,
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
    if (known !== undefined) return known;

    const policy: Policy = { algorithm: 'sliding-window', limit, windowMs };
    this.#policies.set(rate, policy);
    return policy;
  }
}

/** Returns whether the units of a descriptor apply whether or not the request is allowed. */
function hasOwnCost({ isForced, isRefund }: Hits): boolean {
  return isForced || isRefund;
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
