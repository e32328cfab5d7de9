/** Describes the routes of the admin API, from its OpenAPI document. */
import assert from 'node:assert/strict';
import { code, sentence, table } from './markdown.ts';

/** The alternative ways to authenticate. Each maps a security scheme to the scope it needs. */
type Security = readonly Readonly<Record<string, readonly string[]>>[];

interface Operation {
  readonly summary: string;
  readonly security: Security;
}

/** The parts of an OpenAPI document that the reference needs. */
export interface OpenApi {
  readonly info: { readonly version: string };
  /** The operations by path and method. */
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
}

/** How the page names each security scheme. */
const SCHEME_NAMES: Readonly<Record<string, string>> = {
  token: 'Bearer',
  page: 'Basic',
};

/** Returns a table of all routes, sorted by path. */
export function adminRouteTable({ paths }: OpenApi): string {
  const rows = Object.entries(paths)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([path, operations]) =>
      Object.entries(operations).map(([method, operation]) => [
        code(`${method.toUpperCase()} ${path}`),
        sentence(operation.summary),
        describeScopes(operation.security),
        describeSchemes(operation.security),
      ]),
    );
  return table(['route', 'purpose', 'scope', 'token'], rows);
}

function describeScopes(security: Security): string {
  const scopes = new Set(security.flatMap((alternative) => Object.values(alternative).flat()));
  return scopes.size === 0 ? 'none' : [...scopes].map((scope) => code(scope)).join(' or ');
}

function describeSchemes(security: Security): string {
  const names = [...new Set(security.flatMap(Object.keys))].map((scheme) => {
    const name = SCHEME_NAMES[scheme];
    assert(name !== undefined, `SCHEME_NAMES lacks the security scheme ${scheme}`);
    return name;
  });
  return names.length === 0 ? 'not needed' : names.join(' or ');
}
