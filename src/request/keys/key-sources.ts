/** Reads the value of one source of a key, such as a header or a claim, from requests. */

import { countedAddress } from '../../base/network/counted-address.ts';
import { KNOWN_METHODS } from '../../base/network/http.ts';
import type { ClaimSource, KeySource } from '../../config/config.ts';
import { isCredential } from '../../config/keys/key-sources.ts';
import { canonicalAuthorization } from '../authorization.ts';
import type { Claims } from '../claims.ts';
import { checkCredential, isAuthorization } from '../credential-sources.ts';
import { folded } from '../folded.ts';
import type { Identity, LimitedRequest } from '../limited-request.ts';
import { AmbiguousField } from '../limited-request.ts';
import { rememberedLast } from '../remembered.ts';

/** A field in the query can have many kilobytes, so the limits that count by it fold it once. */
const foldedValue = rememberedLast(folded);

/** The sender of a request, and the values to read for its repeated cookies, by name. */
export interface KeyIdentity extends Identity {
  readonly cookies?: ReadonlyMap<string, string>;
}

/**
 * Returns the value of a source. A missing value is `undefined` or empty.
 *
 * @throws AmbiguousField if the application could read another value than the limit
 */
export type SourceReader = (request: LimitedRequest, identity?: KeyIdentity) => string | undefined;

/** The numbers of bits of a client address that belong to a key. */
export interface AddressPrefixes {
  readonly ipv4: number;
  readonly ipv6: number;
}

/**
 * Creates a reader like {@link readerOf}, which gives each credential one spelling or rejects it.
 *
 * @param isOptional whether the limit does not apply to a request without this source
 */
export function keyReaderOf(
  source: KeySource,
  prefixes: AddressPrefixes,
  isOptional: boolean,
): SourceReader {
  if (source.kind === 'body' && isOptional) return optionalBodyReader(source.name);

  const read = readerOf(source, prefixes.ipv6, prefixes.ipv4);
  if (!isCredential(source) || !('name' in source)) return read;

  const hasScheme = isAuthorization(source);
  return (request, identity) => {
    const value = read(request, identity);
    checkCredential(source.name, value);
    return hasScheme && value !== undefined ? canonicalAuthorization(value) : value;
  };
}

/** Creates the reader of a source. Addresses are cut to the given numbers of bits. */
export function readerOf(source: KeySource, ipv6Prefix: number, ipv4Prefix?: number): SourceReader {
  switch (source.kind) {
    case 'ip':
      return (request) => countedAddress(request.clientIp, ipv6Prefix, ipv4Prefix);
    case 'asn':
    case 'country':
      return ({ geoIp, clientIp }) => geoIp?.find(source.kind, clientIp);
    case 'param':
      return (request) => request.paramValues(source.name)[0];
    case 'global':
      return () => 'global';
    case 'method':
      // Clients can invent methods, and each name would be a new counter.
      return ({ method }) => (KNOWN_METHODS.has(method) ? method : 'OTHER');
    case 'body':
      return bodyReader(source.name);
    case 'cookie':
      return (request, identity) =>
        identity?.cookies?.get(source.name) ?? request.cookie(source.name);
    case 'header':
    case 'query':
      return (request) => request[source.kind](source.name);
    case 'jwt':
      return (_request, identity) => claimsFor(source, identity)?.text(source.name);
    case 'customer':
      return (_request, identity) => identity?.customer?.team;
    default: {
      const { kind } = source;
      return (request) => request[kind];
    }
  }
}

/** Returns the claims of the caller, if they belong to the issuer of the source. */
export function claimsFor(source: ClaimSource, identity?: Identity): Claims | undefined {
  const claims = identity?.claims;
  return claims?.issuer === source.issuer ? claims : undefined;
}

/**
 * Returns the value of a claim, or all its values if it is a list, without empty ones. Keys do not
 * read lists, because a key needs one value.
 */
export function claimValuesOf(source: ClaimSource, identity?: Identity): readonly string[] {
  const claims = claimsFor(source, identity);
  const values = claims?.list(source.name) ?? [claims?.text(source.name) ?? ''];
  return values.filter((value) => value !== '');
}

/**
 * Reads a field of the body. Frameworks such as Rails and Laravel merge body and query, so the
 * query counts in requests without a body. Next to a body, it could be a decoy that avoids
 * `whenMissing: deny` or a later source, while the application finds another value in the body.
 */
function bodyReader(path: string): SourceReader {
  const read = optionalBodyReader(path);
  return (request) => {
    if (request.body === undefined || request.queryField(path) === undefined) return read(request);
    throw new AmbiguousField(
      `The field ${path} must be in the body, and not in the query: a rate limit depends on it.`,
    );
  };
}

/**
 * Reads a field of the body, or else of the query, for a limit that does not apply without it. A
 * decoy in the query gains nothing there.
 */
function optionalBodyReader(path: string): SourceReader {
  return (request) => {
    const inBody = request.body?.field(path);
    const inQuery = request.queryField(path);
    const value = String(inBody ?? inQuery ?? '');
    if ((inBody !== undefined && inQuery !== undefined) || value.includes('\0')) {
      throw new AmbiguousField(
        `The field ${path} must be either in the body or in the query: a rate limit depends on it.`,
      );
    }
    return foldedValue(value);
  };
}
