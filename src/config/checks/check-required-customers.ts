/** Checks the routes with `requireCustomer`. */

import { isDeepStrictEqual } from 'node:util';
import { CREDENTIAL_NAMES } from '../../base/vocabulary/credential-names.ts';
import type { KeySource } from '../config.ts';
import { customersOf, fairKeyOf } from '../config.ts';
import { formatPart, identifiesClient } from '../keys/key-sources.ts';
import { alternativesOf } from '../routes/alternative-routes.ts';
import type { LimitShape } from '../schema/shapes.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter, warner } from './validation-context.ts';

type Part = readonly KeySource[];

/** The fix for a configuration in which {@link whyNobodyIsKnown} finds a reason. */
export const CUSTOMERS_HINT =
  'set customers: header:authorization|header:x-api-key, or customers: jwt:sub';

/** Reports routes that can identify no customer, and limits that known customers could evade. */
export function checkRequiredCustomers(context: ValidationContext): void {
  const { file } = context;
  const customers = customersOf(file);
  const limitNames = new Set<string>();

  for (const [i, route] of file.routes.entries()) {
    if (!route.requireCustomer) continue;

    const alternativeLimits = alternativesOf(route, i).flatMap((other) => other.route.limits);
    for (const { name } of [...route.limits, ...alternativeLimits]) limitNames.add(name);
    const reason = whyNobodyIsKnown(customers);
    if (reason === undefined) continue;

    const message = `requireCustomer cannot recognize any customer: ${reason}`;
    reporter(context, 'no-customers').atValue(
      `routes/${i}/requireCustomer`,
      message,
      CUSTOMERS_HINT,
    );
  }

  if (customers === undefined || whyNobodyIsKnown(customers) !== undefined) return;
  for (const name of limitNames) {
    const limit = file.limits.get(name);
    if (limit?.mode !== 'enforce') continue;

    checkKey(limit, customers, context);
    checkFairKey(limit, customers, context);
  }
}

/** Returns why no request can have the record of a customer, or undefined if one can. */
export function whyNobodyIsKnown(customers: Part | undefined): string | undefined {
  if (customers === undefined)
    return 'Sluice cannot tell which part of a request identifies a customer';
  if (customers.some((source) => source.kind === 'ip' || identifiesClient(source)))
    return undefined;
  return `customers cannot be registered by ${formatPart(customers)}`;
}

/**
 * Reports a limit that counts by another credential than the one that is checked. A customer could
 * send its real key in one header, and invented keys with new quotas in the other header.
 */
function checkKey(
  { name, key, whenMissing }: LimitShape,
  customers: Part,
  context: ValidationContext,
): void {
  if (followsCustomers(key, customers, whenMissing === 'deny')) return;

  const message =
    'customers can evade this limit: its key differs from the credential that identifies them';
  reporter(context, 'other-credential').atValue(`limits/${name}/key`, message, hintFor(customers));
}

/**
 * Reports a `fair` under which a customer could invent any number of shares. If it only lacks later
 * credentials, all requests with those have one share together, which gets a warning.
 */
function checkFairKey(limit: LimitShape, customers: Part, context: ValidationContext): void {
  const fair = fairKeyOf(limit);
  if (fair === undefined || followsCustomers(fair, customers, false)) return;

  const path = `limits/${limit.name}/fair`;
  if (followsCustomers(fair, customers, true)) {
    const message =
      'a customer can get a second share of this limit: "fair" omits one of the credentials ' +
      'that identify customers';
    warner(context, 'second-share').atValue(path, message, hintFor(customers));
  } else {
    const message =
      'a customer can get extra shares of this limit: "fair" differs from the credential that ' +
      'identifies customers';
    reporter(context, 'other-credential').atValue(path, message, hintFor(customers));
  }
}

/**
 * Returns whether each part of a key that has a credential reads it in the order of `customers`.
 *
 * @param mayEndEarly whether a part may omit the last sources of `customers`
 */
function followsCustomers(key: readonly Part[], customers: Part, mayEndEarly: boolean): boolean {
  const isOfCustomer = (source: KeySource): boolean =>
    customers.some((each) => isDeepStrictEqual(each, source));
  const isCredential = (source: KeySource): boolean =>
    isSentByClient(source) && (CREDENTIAL_NAMES.includes(source.name) || isOfCustomer(source));

  return key.every((part) => {
    if (!part.some(isCredential)) return true;

    // All members of a team count together, whatever else they send.
    const sources = part.filter(({ kind }) => kind !== 'customer');
    const expected = customers.slice(0, mayEndEarly ? sources.length : customers.length);
    return isDeepStrictEqual(sources.slice(0, expected.length), expected);
  });
}

function hintFor(customers: Part): string {
  return `use ${formatPart(customers)}, to match the customers setting`;
}

function isSentByClient(source: KeySource): source is KeySource & { readonly name: string } {
  return source.kind === 'header' || source.kind === 'cookie' || source.kind === 'query';
}
