/** Checks the headers that routes fill with a placeholder such as `{customerTeam}`. */

import { CREDENTIAL_NAMES } from '../../base/vocabulary/credential-names.ts';
import { withoutFiles } from '../addresses/file-entries.ts';
import type { KeySource } from '../config.ts';
import { customersOf } from '../config.ts';
import { writtenRoutes } from '../routes/alternative-routes.ts';
import type { Placeholder } from '../routes/placeholders.ts';
import { customerPlaceholdersIn } from '../routes/placeholders.ts';
import type { RouteShape } from '../schema/shapes.ts';
import { canonicalHeader } from './check-request-id.ts';
import { CUSTOMERS_HINT, whyNobodyIsKnown } from './check-required-customers.ts';
import { sourceUsesOf } from './source-uses.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter } from './validation-context.ts';

/** Matches the headers that describe the target, the body, earlier proxies or a trace. */
const STANDARD_HEADER =
  /^(?:host|cookie|content-.*|x-forwarded-(?:for|host|port|proto)|forwarded|cdn-loop|traceparent)$/;

/** A header whose value has a field of the customer. */
interface CustomerHeader {
  readonly name: string;
  readonly placeholders: readonly Placeholder[];
  readonly path: string;
}

/** Reports placeholders that can never have a value, and headers that have another purpose. */
export function checkCustomerHeaders(context: ValidationContext): void {
  const headers = writtenRoutes(context.file).flatMap(({ route, path }) =>
    customerHeadersOf(route.requestHeaders, `${path}/requestHeaders`),
  );
  if (headers.length === 0) return;

  checkValues(headers, context);
  const readHeaders = headersReadBySluice(context);
  for (const header of headers) checkName(header, readHeaders, context);
}

function customerHeadersOf(changes: RouteShape['requestHeaders'], path: string): CustomerHeader[] {
  return Object.entries(changes?.set ?? {}).flatMap(([name, value]) => {
    const placeholders = customerPlaceholdersIn(value);
    return placeholders.length === 0 ? [] : [{ name, placeholders, path: `${path}/set/${name}` }];
  });
}

function checkValues(headers: readonly CustomerHeader[], context: ValidationContext): void {
  const { file } = context;
  const { atValue } = reporter(context, 'idle-placeholder');
  const reason = whyNobodyIsKnown(customersOf(file));
  // The admin API accepts only the plans that some limit has.
  const hasPlans = file.limits.values().some(({ plans }) => plans.size > 0);

  for (const { placeholders, path } of headers) {
    if (reason !== undefined) {
      atValue(path, `{${placeholders[0]}} can never have a value: ${reason}`, CUSTOMERS_HINT);
    } else if (!hasPlans && placeholders.includes('customerPlan')) {
      const message = '{customerPlan} can never have a value: no limit has plans';
      atValue(path, message, 'remove this header, or add plans to a limit');
    }
  }
}

/** Every route removes the client's own header, so nothing else may depend on that header. */
function checkName(
  { name, placeholders, path }: CustomerHeader,
  readHeaders: ReadonlyMap<string, string>,
  context: ValidationContext,
): void {
  const header = canonicalHeader(name);
  const purpose = STANDARD_HEADER.test(header)
    ? 'it has another meaning in HTTP'
    : readHeaders.get(header);
  if (purpose === undefined) return;

  const message = `${name} cannot contain {${placeholders[0]}}: ${purpose}`;
  const hint = 'use a header that has no other purpose, such as X-Customer-Team';
  reporter(context, 'customer-header').atKey(path, message, hint);
}

/** Returns the canonical names of the headers that Sluice reads from clients, each with its use. */
function headersReadBySluice({ file, places }: ValidationContext): ReadonlyMap<string, string> {
  const uses = new Map<string, string>();
  const add = (names: readonly string[], use: string): void => {
    for (const name of names) uses.set(canonicalHeader(name), use);
  };

  add(CREDENTIAL_NAMES, 'clients send their credentials in it');
  add([file.clientIpHeader], 'it is the clientIpHeader');
  if (file.requestIdHeader !== undefined) add([file.requestIdHeader], 'it is the requestIdHeader');

  const listed = withoutFiles([...file.block, ...file.exempt]).map(({ source }) => source);
  add(headersAmong(listed), 'block or exempt reads the value that the client sends');
  for (const [name, { sticky = [] }] of file.upstreams) {
    add(headersAmong(sticky), `the upstream "${name}" reads the value that the client sends`);
  }

  for (const limit of file.limits.values()) {
    const sources = sourceUsesOf(limit, places).flatMap(({ part }) => part);
    const names = headersAmong([...sources, ...(limit.plan ?? [])]);
    add(names, `the limit "${limit.name}" reads the value that the client sends`);
  }
  const costs = [
    ...file.limits.values(),
    ...writtenRoutes(file).flatMap(({ route }) => route.limits),
  ];
  for (const { name, cost } of costs) {
    if (typeof cost?.request !== 'object' || !('header' in cost.request)) continue;
    add([cost.request.header], `the limit "${name}" reads its cost from it`);
  }

  add(headersAmong(customersOf(file) ?? []), 'Sluice identifies customers by it');
  return uses;
}

function headersAmong(sources: readonly KeySource[]): string[] {
  return sources.flatMap((source) => (source.kind === 'header' ? [source.name] : []));
}
