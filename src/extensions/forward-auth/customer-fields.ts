/**
 * Reports the customer to the calling proxy. The proxy copies three fields of the response into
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

/** Returns the reason for a 400 if one of a client's flat fields could forge the customer. */
export type ForgeryCheck = (fields: readonly string[]) => string | undefined;

/**
 * Prepares the search for a field that the application could read as a customer header, and that
 * the proxy would not replace. Examples are X_Customer_Team, and a header of another name that
 * `requestHeaders` fills. Without customers, there is nothing to check.
 */
export function forgeryCheckOf(config: Config): ForgeryCheck | undefined {
  const { customers, customerHeaders, limits } = config;
  if (customers === undefined) return undefined;

  const trusted = [...new Set([...RETURNED_NAMES, ...customerHeaders])];
  // With `key: header:x_customer_id`, every honest client sends that spelling.
  const sources = [...customers, ...limits.values().flatMap(({ key }) => key.flat())];
  const expected = sources.flatMap((source) => (source.kind === 'header' ? source.name : []));
  const accepted = new Set([...RETURNED_NAMES, ...expected]);

  return (fields) => {
    for (let i = 0; i < fields.length; i += 2) {
      const field = nameAt(fields, i);
      if (!trusted.some((name) => isReadAs(field, name))) continue;
      if (accepted.has(field.toLowerCase())) continue;
      return `The header ${field} could be mistaken for a customer header. Remove it.`;
    }
    return undefined;
  };
}
