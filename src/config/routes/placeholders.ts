/** The placeholders in the values of `requestHeaders`, such as `{clientIp}`. */

/** The placeholders that identify the caller for the upstream. */
const CUSTOMER_PLACEHOLDERS = ['customerId', 'customerTeam', 'customerPlan'] as const;

/** The names of all placeholders, without their braces. */
export const PLACEHOLDERS = ['clientIp', 'host', 'scheme', ...CUSTOMER_PLACEHOLDERS] as const;

/** The name of a placeholder. */
export type Placeholder = (typeof PLACEHOLDERS)[number];

/** Returns the placeholders in the value of a header that stand for a field of the customer. */
export function customerPlaceholdersIn(template: string): Placeholder[] {
  return CUSTOMER_PLACEHOLDERS.filter((name) => template.includes(`{${name}}`));
}

/** Returns the names of those headers to set whose values contain a field of the customer. */
export function customerHeadersIn(set: Readonly<Record<string, string>> = {}): string[] {
  const fields = Object.entries(set);
  return fields
    .filter(([, value]) => customerPlaceholdersIn(value).length > 0)
    .map(([name]) => name);
}
