/**
 * Tells the calling proxy who the customer is. The proxy copies three fields of the response into
 * the request, and thereby replaces the client's own fields of exactly these names.
 */
import { nameAt } from '../../base/network/flat-fields.ts';
import type { Config } from '../../config/config.ts';
import type { Caller } from '../../customers/callers.ts';
import { encodedId, encodedPlan, encodedTeam } from '../../customers/customer-values.ts';
import { isReadAs } from '../../http/http-syntax.ts';

const RETURNED_NAMES = ['x-customer-id', 'x-customer-team', 'x-customer-plan'];

/** Returns all three fields, flat. An empty field replaces a forged field, too. */
export function customerFields(caller: Caller): string[] {
  const id = ['X-Customer-Id', encodedId(caller)];
  const team = ['X-Customer-Team', encodedTeam(caller)];
  const plan = ['X-Customer-Plan', encodedPlan(caller)];
  return [...id, ...team, ...plan];
}

/** Returns the names of the headers from which the application may take the customer. */
export function trustedHeadersOf({ customers, customerHeaders }: Config): readonly string[] {
  return customers === undefined ? [] : [...new Set([...RETURNED_NAMES, ...customerHeaders])];
}

/**
 * Returns the reason for a 400 if the application could read a field of the client as one of the
 * `trusted` headers, and the proxy would not replace that field. Examples are X_Customer_Team, and
 * a header of another name that `requestHeaders` fills.
 */
export function forgeryProblem(
  fields: readonly string[],
  trusted: readonly string[],
): string | undefined {
  if (trusted.length === 0) return undefined;

  for (let i = 0; i < fields.length; i += 2) {
    const field = nameAt(fields, i);
    if (!trusted.some((name) => isReadAs(field, name))) continue;
    if (RETURNED_NAMES.includes(field.toLowerCase())) continue;
    return `The header ${field} could be mistaken for a header that names the customer. Remove it.`;
  }
  return undefined;
}
