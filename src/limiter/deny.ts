/** `deny: true` refuses the requests to which a limit applies, without a counter. */
import type { KeySource, LimitConfig } from '../config/config.ts';
import { hasNameOfCredential } from '../config/secret-names.ts';
import type { Caller } from '../customers/callers.ts';
import type { LimitedRequest } from '../request/limited-request.ts';
import { isPreflight } from './demands/preflight.ts';

/** The `deny` of a limit. */
export interface Deny {
  /** Whether `except` reads a credential or the body, which a preflight lacks. */
  readonly passesPreflights: boolean;
  /** Whether `match` or `except` reads a claim. */
  readonly readsToken: boolean;
  /** Whether `except` reads a claim or the customer, which only a valid credential reveals. */
  readonly exceptsByIdentity: boolean;
}

/** Browsers send none of these sources with a preflight, whatever their names are. */
const KINDS_ABSENT_FROM_PREFLIGHTS: ReadonlySet<string> = new Set([
  'cookie',
  'jwt',
  'customer',
  'certificate',
  'body',
]);

/** Returns the `deny` of a limit, or `undefined` if it has none. */
export function compileDeny({ deny, match, except }: LimitConfig): Deny | undefined {
  if (!deny) return undefined;

  const inMatch = match.flat().flatMap(({ part }) => part);
  const inExcept = except.flat().flatMap(({ part }) => part);
  return {
    passesPreflights: inExcept.some(isMissingFromPreflights),
    readsToken: [...inMatch, ...inExcept].some(({ kind }) => kind === 'jwt'),
    exceptsByIdentity: inExcept.some(({ kind }) => kind === 'jwt' || kind === 'customer'),
  };
}

/**
 * A preflight has the query of its request, including a credential in it. It can also have any
 * other header, from the browser or a proxy, and a forged preflight must not evade such a rule.
 */
function isMissingFromPreflights(source: KeySource): boolean {
  return source.kind === 'header'
    ? hasNameOfCredential(source)
    : KINDS_ABSENT_FROM_PREFLIGHTS.has(source.kind);
}

/**
 * Returns how `deny` refuses a request for which the condition of its limit holds, or `undefined`
 * if the request passes. While no signing key is loaded, a claim might except the request.
 */
export function refusalKindOf(
  deny: Deny,
  { request, caller }: { readonly request: LimitedRequest; readonly caller: Caller },
): 'deny' | 'unverified-token' | undefined {
  if (deny.passesPreflights && isPreflight(request)) return undefined;
  return deny.readsToken && caller.isUnverified ? 'unverified-token' : 'deny';
}
