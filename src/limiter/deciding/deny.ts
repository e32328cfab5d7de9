/** `deny: true` refuses the requests to which a limit applies, without a counter. */
import type { LimitConfig } from '../../config/config.ts';
import type { Caller } from '../../customers/callers.ts';

/** The `deny` of a limit. */
export interface Deny {
  /** Whether `match` or `except` reads a claim. */
  readonly readsToken: boolean;
  /** Whether `except` reads a claim or the customer, which only a valid credential reveals. */
  readonly exceptsByIdentity: boolean;
}

/** Returns the `deny` of a limit, or `undefined` if it has none. */
export function compileDeny({ deny, match, except }: LimitConfig): Deny | undefined {
  if (!deny) return undefined;

  const inMatch = match.flat().flatMap(({ part }) => part);
  const inExcept = except.flat().flatMap(({ part }) => part);
  return {
    readsToken: [...inMatch, ...inExcept].some(({ kind }) => kind === 'jwt'),
    exceptsByIdentity: inExcept.some(({ kind }) => kind === 'jwt' || kind === 'customer'),
  };
}

/**
 * Returns how `deny` refuses a request for which the condition of its limit holds. While no signing
 * key is loaded, a claim might except the request. CORS preflights are refused too, because any
 * client can forge one, and many applications ignore the method.
 */
export function refusalKindOf(deny: Deny, caller: Caller): 'deny' | 'unverified-token' {
  return deny.readsToken && caller.isUnverified ? 'unverified-token' : 'deny';
}
