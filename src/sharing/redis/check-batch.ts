/**
 * Encodes the arguments of `lua/check.lua` and `lua/check_single.lua`, and decodes their replies.
 * Pure.
 */
import type { Policy } from '../../algorithms/algorithm.ts';
import { algorithmOf } from '../../algorithms/registry.ts';
import type { SlidingWindowPolicy } from '../../algorithms/sliding-window.ts';
import { StoreError } from '../../core/errors.ts';
import type { LeaseRequest } from '../remote/lease.ts';
import type { Check, Decision, Reservation } from '../strategy.ts';

/** Numbers the policies of one call, so that each is sent only once. */
export class PolicyTable {
  readonly #indexes = new Map<Policy, number>();
  readonly #arguments: (string | number)[] = [0];

  /** 1-based, like tables in Lua. */
  indexOf(policy: Policy): number {
    const known = this.#indexes.get(policy);
    if (known !== undefined) return known;
    this.#arguments.push(...algorithmOf(policy).luaArguments(policy));
    const index = this.#indexes.size + 1;
    this.#indexes.set(policy, index);
    this.#arguments[0] = index;
    return index;
  }

  /** The number of policies, followed by their arguments. */
  get arguments(): readonly (string | number)[] {
    return this.#arguments;
  }
}

/** The checks of one request whose counters are in the same slot. */
export interface Group {
  readonly checks: readonly Check[];
  /**
   * For each check of a `concurrency` limit, the name of the permit to acquire. undefined: there
   * are none.
   */
  readonly permits: readonly (string | undefined)[] | undefined;
  /** For each check, the units to lease in addition. undefined: none. */
  readonly leases: readonly (LeaseRequest | undefined)[] | undefined;
  /** Monotonic time by which the request needs a decision; undefined: one timeout from now. */
  readonly deadline: number | undefined;
}

/** The decision of Redis on one check. */
export interface Reply extends Decision {
  /** Redis did not have the counter. */
  readonly isNew: boolean;
  /** Leased units; -1: none were requested. */
  readonly leased: number;
}

/** A script call that decides a batch of groups. */
export interface BatchCall {
  readonly script: 'check' | 'checkSingle';
  /** The counter of each check. */
  readonly keys: readonly string[];
  readonly args: readonly (string | number)[];
  /**
   * Decodes the reply into one reservation per group, whose decisions are {@link Reply}s.
   * @throws StoreError SLUICE_STORE_REPLY if it is malformed
   */
  readonly decode: (reply: unknown) => Reservation[];
}

/**
 * Chooses the script for a batch. Groups keep their order, so earlier requests are decided first.
 */
export function encodeBatch(groups: readonly Group[], keyPrefix: string): BatchCall {
  const policy = groups[0]?.checks[0]?.policy;
  if (policy?.algorithm === 'sliding-window') {
    const checks = singleChecks(groups, policy);
    if (checks !== undefined) return callCheckSingle(checks, keyPrefix, policy);
  }
  return callCheck(groups, keyPrefix);
}

/** The checks of all groups; undefined if `lua/check_single.lua` does not support them. */
function singleChecks(groups: readonly Group[], policy: Policy): readonly Check[] | undefined {
  const all: Check[] = [];
  for (const { checks, leases } of groups) {
    const check = checks[0];
    if (check === undefined || checks.length > 1 || check.policy !== policy || check.cost !== 1)
      return undefined;
    if (leases?.[0] !== undefined) return undefined;
    all.push(check);
  }
  return all;
}

function callCheckSingle(
  checks: readonly Check[],
  keyPrefix: string,
  { limit, windowMs, buckets }: SlidingWindowPolicy,
): BatchCall {
  return {
    script: 'checkSingle',
    keys: checks.map(({ counter }) => keyPrefix + counter),
    args: [limit, windowMs, buckets],
    decode: (reply) => {
      const numbers = listOf(reply);
      const at = countAt(numbers, 0);
      let next = checks.length + 1;
      const results = checks.map(({ shadow }, i): Reservation => {
        const remaining = numbers[i + 1];
        if (typeof remaining !== 'number') throw malformed();
        if (remaining >= 0)
          return {
            allowed: true,
            decisions: [allowedReply(remaining, windowMs, at, undefined, -1)],
          };
        const resetMs = countAt(numbers, next++);
        return { allowed: shadow, decisions: [deniedReply(0, -remaining, resetMs, at, -1)] };
      });
      if (next !== numbers.length) throw malformed();
      return results;
    },
  };
}

function callCheck(groups: readonly Group[], keyPrefix: string): BatchCall {
  const keys: string[] = [];
  const policies = new PolicyTable();
  const args: (string | number)[] = [];
  for (const { checks, permits, leases } of groups) {
    const last = checks.length - 1;
    for (let i = 0; i <= last; i++) {
      const check = checks[i];
      if (check === undefined) continue;
      keys.push(keyPrefix + check.counter);
      const lease = leases?.[i];
      const flags = (lease === undefined ? 0 : 8) + (i === last ? 2 : 0) + (check.shadow ? 1 : 0);
      const head = policies.indexOf(check.policy) * 16 + flags;
      if (check.cost === 1) args.push(head);
      else args.push(head + 4, check.cost);
      if (check.policy.algorithm === 'concurrency') args.push(permits?.[i] ?? '');
      if (lease !== undefined) args.push(lease.units, lease.parts, lease.share);
    }
  }
  return {
    script: 'check',
    keys,
    args: policies.arguments.concat(args),
    decode: (reply) => decodeCheck(reply, groups),
  };
}

function decodeCheck(reply: unknown, groups: readonly Group[]): Reservation[] {
  const numbers = listOf(reply);
  const at = countAt(numbers, 0);
  const results: Reservation[] = [];
  let next = 1;
  for (const { checks, permits, leases } of groups) {
    let allowed = true;
    const decisions: Reply[] = [];
    for (let i = 0; i < checks.length; i++) {
      const remaining = numbers[next];
      if (typeof remaining !== 'number') throw malformed();
      const resetMs = countAt(numbers, next + 1);
      const isLeased = leases?.[i] !== undefined;
      if (remaining >= 0) {
        const leased = isLeased ? countAt(numbers, next + 2) : -1;
        decisions.push(allowedReply(remaining, resetMs, at, permits?.[i], leased));
        next += isLeased ? 3 : 2;
      } else {
        if (checks[i]?.shadow === false) allowed = false;
        decisions.push(
          deniedReply(-1 - remaining, countAt(numbers, next + 2), resetMs, at, isLeased ? 0 : -1),
        );
        next += 3;
      }
    }
    results.push({ allowed, decisions });
  }
  if (next !== numbers.length) throw malformed();
  return results;
}

/** Added to the remaining units if the counter is new. */
const NEW = 2 ** 52;

function allowedReply(
  found: number,
  resetMs: number,
  at: number,
  permit: string | undefined,
  leased: number,
): Reply {
  const isNew = found >= NEW;
  const remaining = isNew ? found - NEW : found;
  return {
    allowed: true,
    remaining,
    retryAfterMs: 0,
    resetMs,
    at,
    by: undefined,
    permit,
    isNew,
    leased,
  };
}

function deniedReply(
  remaining: number,
  retryAfterMs: number,
  resetMs: number,
  at: number,
  leased: number,
): Reply {
  const by = undefined;
  const permit = undefined;
  return { allowed: false, remaining, retryAfterMs, resetMs, at, by, permit, isNew: false, leased };
}

function listOf(reply: unknown): readonly unknown[] {
  if (!Array.isArray(reply)) throw malformed();
  return reply;
}

function countAt(reply: readonly unknown[], index: number): number {
  const value = reply[index];
  if (typeof value !== 'number' || value < 0) throw malformed();
  return value;
}

function malformed(): StoreError {
  return new StoreError('SLUICE_STORE_REPLY', 'unexpected reply to a check');
}
