/** Replaces the placeholders in `requestHeaders`, such as `{clientIp}`, with their values. */

import { fieldValue } from '../../base/network/flat-fields.ts';
import type { HeaderChanges } from '../../config/config.ts';
import type { Placeholder } from '../../config/routes/placeholders.ts';
import { PLACEHOLDERS } from '../../config/routes/placeholders.ts';
import { encodedId, encodedPlan, encodedTeam } from '../../customers/customer-values.ts';
import type { Downstream } from '../downstream.ts';

type Sender = Pick<Downstream, 'client' | 'request' | 'caller'>;
type ValueReader = (sender: Sender, fields: readonly string[]) => string;

const READERS: Readonly<Record<Placeholder, ValueReader>> = {
  clientIp: ({ request }) => request.clientIp,
  host: ({ request }) => request.host,
  scheme: ({ client }, fields) => fieldValue(fields, 'x-forwarded-proto') ?? client.scheme,
  customerId: ({ caller }) => encodedId(caller),
  customerTeam: ({ caller }) => encodedTeam(caller),
  customerPlan: ({ caller }) => encodedPlan(caller),
};

/** The fast path: most values consist of one placeholder, and need no search. */
const READERS_BY_TEMPLATE: ReadonlyMap<string, ValueReader> = new Map(
  PLACEHOLDERS.map((name) => [`{${name}}`, READERS[name]]),
);
const ANY_PLACEHOLDER = new RegExp(`\\{(${PLACEHOLDERS.join('|')})\\}`, 'g');

/**
 * Returns the changes with the values of one request. An inserted value is not searched for
 * placeholders again.
 *
 * @param fields the fields for the upstream before the changes, flat
 */
export function withValues(
  changes: HeaderChanges,
  sender: Sender,
  fields: readonly string[],
): HeaderChanges {
  const { host, set, names } = changes;
  return {
    host: host && filled(host, sender, fields),
    set: set.map((text) => filled(text, sender, fields)),
    names,
  };
}

function filled(template: string, sender: Sender, fields: readonly string[]): string {
  if (!template.includes('{')) return template;

  const read = READERS_BY_TEMPLATE.get(template);
  if (read !== undefined) return read(sender, fields);

  const value = template.replace(ANY_PLACEHOLDER, (_all, name: Placeholder) =>
    READERS[name](sender, fields),
  );
  // An empty field of the customer can leave a space at the edge, which HTTP/2 forbids.
  return value.trim();
}
