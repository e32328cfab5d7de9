/** Describes the routes of the admin API, from its OpenAPI document. */
import assert from 'node:assert/strict';
import { code, sentence, table } from './markdown.ts';

/** The alternative ways to authenticate. Each is an object whose key names a security scheme. */
type Security = readonly object[];

interface Operation {
  readonly summary: string;
  readonly security?: Security;
}

/** The parts of an OpenAPI document that the table needs. */
export interface OpenApi {
  /** Applies to operations without their own `security`. */
  readonly security: Security;
  /** The operations by path and method. */
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
}

/** How the page names each security scheme. */
const SCHEME_NAMES: Readonly<Record<string, string>> = {
  token: 'Bearer',
  page: 'Basic',
  proxyToken: code('X-Sluice-Token'),
};

/** Returns a table of all routes, sorted by path. */
export function adminRouteTable({ paths, security }: OpenApi): string {
  const rows = Object.entries(paths)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([path, operations]) =>
      Object.entries(operations).map(([method, operation]) => [
        code(`${method.toUpperCase()} ${path}`),
        sentence(operation.summary),
        describeSecurity(operation.security ?? security),
      ]),
    );
  return table(['route', 'purpose', 'token'], rows);
}

function describeSecurity(security: Security): string {
  const names = security.flatMap(Object.keys).map((scheme) => {
    const name = SCHEME_NAMES[scheme];
    assert(name !== undefined, `SCHEME_NAMES lacks the security scheme ${scheme}`);
    return name;
  });
  return names.length === 0 ? 'not needed' : names.join(' or ');
}
