/** What limits can read of an HTTP request, whichever entry point has received it. */

import { SluiceError } from '../base/errors.ts';
import type { AddressFiles } from '../base/network/address-files.ts';
import type { GeoIp } from '../base/network/geoip.ts';
import type { HttpError } from '../http/problems/http-errors.ts';
import type { EmbeddedFile } from './body/embedded-files.ts';
import type { JsonFields } from './body/json-fields.ts';
import type { Claims } from './claims.ts';
import type { NormalPath } from './normalize-path.ts';

/** The parts of a request that limits can use. */
export interface LimitedRequest {
  /** The method in upper case. */
  readonly method: string;
  /** The normalized path, without the query. */
  readonly path: string;
  /** All spellings of the path. */
  readonly spellings: NormalPath;
  /** The normalized path with its escapes. Unlike `path`, it is read without making a copy. */
  readonly forwardedPath?: string;
  /** The path that the upstream gets, with its escapes. It is set if limits read the body. */
  readonly upstreamPath?: string | undefined;
  /** Whether the route removes or replaces the Authorization header. Set with `upstreamPath`. */
  readonly losesAuthorization?: boolean;
  /** The host in lower case and without its port, or '' if the request has none. */
  readonly host: string;
  /** The name of the matched route. */
  readonly route: string;
  /**
   * The address of the client, behind any trusted proxies. It is in canonical form, and never an
   * IPv4-mapped IPv6 address.
   */
  readonly clientIp: string;
  /** The address of the client as `trustedProxies` compares it: behind NAT64, still IPv6. */
  readonly receivedIp?: string;
  /** Finds the country and the autonomous system of `clientIp`. */
  readonly geoIp?: GeoIp | undefined;
  /** The files of IP addresses that the configuration names, and all its trusted proxies. */
  readonly addressFiles?: AddressFiles | undefined;
  /** The address of the connection. It differs from `clientIp` if a proxy has named its client. */
  readonly peerIp: string;
  /** Whether the connection comes from a trusted proxy, which may determine cost and plan. */
  readonly isPeerTrusted: boolean;
  /** The subject of the client's verified certificate, if it has one. */
  readonly certificate?: string | undefined;
  /** The body, if the request has one that a limit of the route reads. */
  readonly body?: RequestFields | undefined;
  /** Why the gateway could not read `body`, if it has tried. Aliases have it in `original`. */
  readonly bodyError?: HttpError | undefined;
  /**
   * Whether the body has no announced length. Over HTTP/2, no header shows this. It is not set for
   * requests that the gateway did not receive itself.
   */
  readonly isChunked?: boolean;
  /** The size of the body. Without a Content-Length, it is the part that has arrived so far. */
  readonly bodyBytes?: number;
  /** The bytes that have arrived, as long as a part of the body is missing. */
  readonly incompleteBodyBytes?: number | undefined;
  /**
   * The request with each other method, host and path that its headers name, as far as rules depend
   * on them. The application may serve any of these aliases instead of the request.
   */
  readonly aliases?: readonly LimitedRequest[] | undefined;
  /** For an alias, the request as it was received. Both have the same headers, query and body. */
  readonly original?: LimitedRequest | undefined;
  /** The names of the limits that only the routes of other aliases have added. */
  readonly skippedLimits?: readonly string[] | undefined;
  /**
   * Whether this is an alias whose path starts with the value of a header such as
   * `X-Forwarded-Prefix`. Frameworks use that path in links, and route by the rest. So only rules
   * that name the path apply, and `except` for `/static/*` still frees `/wiki/static/a`.
   */
  readonly isPrefixed?: boolean;
  /** Signals that the client has left. Read it only before a wait, because that creates it. */
  readonly signal?: AbortSignal;
  /**
   * Returns the normalized value of the header with this name in lower case.
   *
   * @throws AmbiguousField if the header is repeated
   */
  header(name: string): string | undefined;
  /**
   * Returns the values that servers read for the segment `{name}` in the path of the route. Keys
   * have the first one. Others are those of the path without a format or a front controller.
   *
   * @throws AmbiguousField if servers disagree about where the segment starts or ends
   */
  paramValues(name: string): readonly string[];
  /** Returns the segment `{name}` with its case, unless it has `;parameters`. */
  sentParam(name: string): string | undefined;
  /** Returns the normalized value of the first cookie with this name. */
  cookie(name: string): string | undefined;
  /**
   * Returns the normalized value of a query parameter.
   *
   * @throws AmbiguousField if the parameter is repeated or has an ambiguous spelling
   */
  query(name: string): string | undefined;
  /**
   * Returns the query parameter that a server could read as this field of the body.
   *
   * @throws AmbiguousField if the parameter is repeated or has an ambiguous spelling
   */
  queryField(path: string): string | undefined;
  /**
   * Returns the values of all query parameters that a server could read as one of these names.
   *
   * @throws AmbiguousField if there are too many different values
   */
  queryValues(names: readonly string[]): readonly string[];
  /**
   * Returns every value that some server could read for a field, with repetitions and look-alike
   * names. For a field of the body, these are the values in the query.
   */
  sentValues(field: SentField): readonly string[];
}

/** A field that a client can send several times, and under several spellings of its name. */
export interface SentField {
  readonly kind: 'header' | 'cookie' | 'query' | 'body';
  readonly name: string;
}

/** The body of a request, which is a JSON object or a form. */
export interface RequestFields {
  /** The fields of a JSON object. It is undefined for a form. */
  readonly json: JsonFields | undefined;
  /** The body as it was received, but decompressed. */
  readonly content: Buffer;
  /** The files that a JSON body embeds. They are searched only if a limit needs them. */
  readonly files: readonly EmbeddedFile[];
  /**
   * Returns a value, or `undefined` if it is missing or `null`. The values of a form are strings,
   * and so are the integers beyond 2^53 in JSON.
   *
   * @param path one of the paths that the limits of the route have announced
   * @throws AmbiguousField if the field is repeated, an object, or too long
   */
  field(path: string): string | number | boolean | undefined;
  /**
   * Returns the different values of a field that a condition reads, under any spelling of its name.
   * Returns `undefined` if a value has not been read, such as an object or a text above 64 kB.
   */
  values(path: string): readonly string[] | undefined;
  /** Returns whether the name occurs once, in exactly this spelling, and not with an array. */
  isExact(path: string): boolean;
}

/** What keys can use of the sender of a request, once its credentials have been checked. */
export interface Identity {
  /** The claims of a valid JWT. */
  readonly claims?: Claims | undefined;
  /** The record of the customer. */
  readonly customer?: { readonly team?: string } | undefined;
}

/** Servers could interpret a field of the request differently. Clients see the message. */
export class AmbiguousField extends SluiceError {
  constructor(message: string) {
    super('SLUICE_USAGE', message);
  }
}
