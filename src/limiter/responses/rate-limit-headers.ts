/**
 * The response fields that report quotas to clients: draft-ietf-httpapi-ratelimit-headers-12, as
 * RFC 9651 structured fields. This is the only file that depends on the version of the draft.
 *
 *     RateLimit-Policy: "per-client";q=100;w=60
 *     RateLimit: "per-client";a=80;w=45
 *
 * - Both fields are Lists of Strings. The policy of a limit with one rate has the name of the
 *   limit. With several rates, policies are named `name/window` (`"per-client/1s"`), which is not a
 *   valid name of a limit.
 * - `w` of a policy is its window in seconds (2.1.3), rounded up so that clients that follow it
 *   stay below the actual rate. A `concurrency` policy has the quota unit `concurrent-requests`
 *   instead of a window.
 * - `w` in `RateLimit` is the effective window (3.1.2): a client should use at most `a` units
 *   within `w` seconds. If the policy denies the request, `w` is the time until it would allow it,
 *   and never exceeds Retry-After. Otherwise, for a fixed window, `w` is the time until the window
 *   ends. The other algorithms restore quota continuously: `w` is the time in which they restore
 *   `a` units, at least one, so that `a` per `w` never exceeds the rate of the policy (section 5).
 *   `concurrency` policies have no `w` while permits are available.
 * - `c` is the cost of the request, if it is known and not 1. `RateLimit-Partition` is not sent.
 * - `q` and `a` must be Integers, so a budget has them in the quota unit `microdollars`. Its items
 *   repeat the number as money, in a parameter with a vendor prefix: `sluice-amount="$49.99"`.
 */
import type { Policy } from '../../algorithms/policy.ts';
import { algorithmOf } from '../../algorithms/registry.ts';
import type { Clock } from '../../base/clock.ts';
import { formatMoney } from '../../base/money.ts';
import { formatDuration } from '../../base/units.ts';
import { calendarUnitOf } from '../../base/vocabulary/rates.ts';
import type { HeaderStyle } from '../../config/config.ts';
import { escapeValue } from '../../request/keys/key-text.ts';

/**
 * Problem types that the draft defines. Their member `violated-policies` names policies as in
 * RateLimit-Policy.
 */
export const PROBLEMS = {
  quotaExceeded: {
    type: 'https://iana.org/assignments/http-problem-types#quota-exceeded',
    title: 'Request cannot be satisfied as assigned quota has been exceeded',
  },
  reducedCapacity: {
    type: 'https://iana.org/assignments/http-problem-types#temporary-reduced-capacity',
    title: 'Request cannot be satisfied due to temporary server capacity constraints',
  },
} as const;

/** The largest Integer of RFC 9651 (3.3.1). */
const MAX_INTEGER = 999_999_999_999_999;

/** The precomputed parts of the fields for one rate of a limit. */
export interface PolicyItem {
  /** The name in `violated-policies`. */
  readonly name: string;
  /** The name as a String of RFC 9651, such as `"per-client"`. */
  readonly quotedName: string;
  /** The item of RateLimit-Policy, such as `"per-client";q=100;w=60`. */
  readonly policy: string;
  /** The item of RateLimit up to the number of available units, such as `"per-client";a=`. */
  readonly available: string;
  /** The units per window. */
  readonly quota: number;
  /** The most units that can be available: the burst of a token bucket, and otherwise `quota`. */
  readonly capacity: number;
  /** It is false for `concurrency`, because it is unknown when requests in flight end. */
  readonly timed: boolean;
  /** The milliseconds in which `quota` units are restored, or 0 if that is not continuous. */
  readonly refillMs: number;
  /** Whether the units are millionths of a US dollar. */
  readonly isMoney: boolean;
}

/** Prepares the fields for a rate. If its limit has several rates, the name includes the window. */
export function policyItem(limit: string, policy: Policy, hasSeveralRates: boolean): PolicyItem {
  const timed = policy.algorithm !== 'concurrency';
  let name = limit;
  if (timed && hasSeveralRates) {
    const { windowMs } = policy;
    const window = 'end' in policy ? `1${calendarUnitOf(windowMs)}` : formatDuration(windowMs);
    name = `${limit}/${window}`;
  }

  const quotedName = sfString(name);
  const span = timed ? `;w=${Math.ceil(policy.windowMs / 1_000)}` : ';qu="concurrent-requests"';
  return {
    name,
    quotedName,
    policy: `${quotedName};q=${sfInteger(policy.limit)}${span}`,
    available: `${quotedName};a=`,
    quota: policy.limit,
    capacity: algorithmOf(policy).capacity(policy),
    timed,
    refillMs: timed && !algorithmOf(policy).resetsAtOnce ? policy.windowMs : 0,
    isMoney: false,
  };
}

/** Returns the item for a rate that counts money. */
export function asMoneyItem(item: PolicyItem): PolicyItem {
  const policy = `${item.policy};qu="microdollars"${amountParameter(item.quota)}`;
  return { ...item, policy, isMoney: true };
}

function amountParameter(units: number): string {
  return `;sluice-amount="${formatMoney(sfInteger(units))}"`;
}

/** Returns the item for a request with this cost. */
export function withCostField(item: PolicyItem, cost: number): PolicyItem {
  return { ...item, available: `${item.quotedName};c=${cost};a=` };
}

function sfString(text: string): string {
  const ascii = /[^ -~]/.test(text) ? escapeValue(text) : text;
  return `"${ascii.replace(/["\\]/g, '\\$&')}"`;
}

function sfInteger(value: number): number {
  return value >= MAX_INTEGER ? MAX_INTEGER : Math.max(0, Math.floor(value));
}

/** Returns whole seconds, rounded up, so that clients never retry too early. */
export function wholeSeconds(ms: number): number {
  return ms > 0 ? Math.min(Math.ceil(ms / 1_000), MAX_INTEGER) : 0;
}

/** Returns the seconds of Retry-After for a wait. They are at least 1. */
export function retrySeconds(waitMs: number): number {
  return Math.max(1, wholeSeconds(waitMs));
}

/** Collects the fields of one response. */
export class RateLimitFields {
  /** The names of the policies that deny, as in `violated-policies`. */
  readonly violated: string[] = [];
  /** The last budget that denies, in millionths of a dollar. Calendar rates are added last. */
  budget: { readonly quota: number; readonly remaining: number } | undefined = undefined;
  readonly #style: HeaderStyle;
  readonly #clock: Clock;
  #policies = '';
  #available = '';
  // The most restrictive policy, for the legacy fields: one that denies, or the one with the
  // smallest remaining fraction.
  #share = Number.POSITIVE_INFINITY;
  #capacity = 0;
  #remaining = 0;
  #resetMs = 0;
  #isMoney = false;

  constructor(style: HeaderStyle, clock: Clock) {
    this.#style = style;
    this.#clock = clock;
  }

  /** Adds policies that apply: one or more of {@link PolicyItem.policy}, joined with `, `. */
  addPolicies(policies: string): void {
    this.#policies = this.#policies === '' ? policies : `${this.#policies}, ${policies}`;
  }

  /** Adds a policy that allows the request, with the units left and the time until its reset. */
  addAllowing(item: PolicyItem, remaining: number, resetMs: number): void {
    this.#add(item, remaining, item.timed ? resetMs : 0, true);
  }

  /** Adds a policy that denies the request, with the units left and the time until a retry. */
  addDenying(item: PolicyItem, remaining: number, retryAfterMs: number): void {
    this.violated.push(item.name);
    if (item.isMoney) this.budget = { quota: item.capacity, remaining: sfInteger(remaining) };
    // A denial always asks for a wait, as Retry-After does.
    this.#add(item, remaining, Math.max(1, retryAfterMs), false);
  }

  #add(item: PolicyItem, remaining: number, resetMs: number, allowed: boolean): void {
    if (this.#style === 'none') return;

    const { refillMs, quota, capacity } = item;
    let text = `${item.available}${sfInteger(remaining)}`;
    if (allowed && refillMs > 0) {
      text += `;w=${wholeSeconds((Math.max(1, remaining) * refillMs) / quota)}`;
    } else if (item.timed || !allowed) {
      text += `;w=${wholeSeconds(resetMs)}`;
    }
    if (item.isMoney) text += amountParameter(remaining);
    this.#available = this.#available === '' ? text : `${this.#available}, ${text}`;
    if (this.#style === 'draft') return;

    // If several policies deny, the one with the longest retry time is the most restrictive.
    const share = allowed ? remaining / capacity : -1 - resetMs;
    if (share >= this.#share) return;

    this.#share = share;
    this.#capacity = capacity;
    this.#remaining = remaining;
    this.#resetMs = resetMs;
    this.#isMoney = item.isMoney;
  }

  /** Returns the fields as a flat list of names and values. */
  list(): string[] {
    const out: string[] = [];
    const style = this.#style;
    if (style === 'draft' || style === 'both') {
      if (this.#policies !== '') out.push('RateLimit-Policy', this.#policies);
      if (this.#available !== '') out.push('RateLimit', this.#available);
    }
    const hasLegacy = style === 'legacy' || style === 'legacy-unix' || style === 'both';
    if (hasLegacy && this.#share !== Number.POSITIVE_INFINITY) {
      // Only the sum is rounded. Rounding its parts would make the time too early or too late.
      const originMs = style === 'legacy-unix' ? this.#clock.now() : 0;
      out.push('X-RateLimit-Limit', String(this.#capacity));
      out.push('X-RateLimit-Remaining', String(sfInteger(this.#remaining)));
      out.push('X-RateLimit-Reset', String(wholeSeconds(originMs + this.#resetMs)));
      if (this.#isMoney) {
        out.push('X-RateLimit-Limit-Amount', formatMoney(this.#capacity));
        out.push('X-RateLimit-Remaining-Amount', formatMoney(sfInteger(this.#remaining)));
      }
    }
    return out;
  }
}
