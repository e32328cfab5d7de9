/** The types of the parts of requests and responses: hosts, paths, headers and statuses. */
import ipaddr from 'ipaddr.js';
import { hostPatternError, pathPatternError } from '../../base/text/patterns.ts';
import { suggest } from '../../base/text/suggest.ts';
import { withoutCredentials } from '../../base/text/without-credentials.ts';
import { isAuthority } from '../addresses/read-address.ts';
import { parseHttpUrl } from '../addresses/urls.ts';
import { HEADER_NAME } from '../keys/key-sources.ts';
import type { ParseResult } from '../parse-result.ts';
import { invalid } from '../parse-result.ts';
import { readMethod } from '../routes/methods.ts';
import { PLACEHOLDERS } from '../routes/placeholders.ts';
import type { Given, TypeDefinition } from './type-definition.ts';
import { matching, text, written } from './type-definition.ts';

export interface StatusRange {
  readonly from: number;
  readonly to: number;
}

/** The value of a header. Messages do not contain it, because it may be secret. */
const FIELD_VALUE = {
  ...matching(
    'a string',
    /^[\x21-\x7e](?:[\x20-\x7e]*[\x21-\x7e])?$/,
    () =>
      'a header value must consist of visible ASCII characters and spaces, and must not start ' +
      'or end with a space',
  ),
  isSecret: true,
};
/**
 * Origin, path, query and fragment. A path must not begin with `//`, which browsers read as a host.
 */
const LOCATION = /^(?=[\w!#-/:;=?@[\]~]+$)(https?:\/\/[^/?#]+)?(\/(?!\/)[^?#]*)?(\?[^#]*)?(#.*)?$/;

export const HTTP_TYPES = {
  method: text('a request method', { read: readMethod }),
  host: text('a host', { read: readHost }),
  /** The value of a `Host` header, which HTTP/2 sends as `:authority`. */
  authority: matching(
    'a host with an optional port',
    { test: isAuthority },
    (shown) => `${shown} is not a host with an optional port`,
    'use a name or an IP address, such as shop.example.com or shop.example.com:8443',
  ),
  path: text('a path', {
    pattern: '/.*',
    read: (value, shown) => {
      const error = pathPatternError(value);
      return error === undefined
        ? { value }
        : invalid('bad-path', `the path ${shown} ${error.message}`, error.hint);
    },
  }),
  /** A path that replaces a part of another. */
  prefix: text('a path', {
    pattern: '/[^*]*',
    read: (value, shown) => {
      const error = prefixError(value);
      return error === undefined
        ? { value }
        : invalid('bad-path', `the path ${shown} ${error.message}`, error.hint);
    },
  }),
  /** The path of a health check, which may have a token in its query. */
  requestPath: text('a path', {
    mayContainUrlSecrets: true,
    read: (value) => {
      if (/^\/[!"$-~]*$/.test(value)) return { value };
      const message = `"${withoutCredentials(value)}" is not a valid request path`;
      return invalid('bad-text', message, 'use a path such as /healthz');
    },
  }),
  /** A path of the admin listener that hides neither the API nor a probe. */
  metricsPath: matching(
    'a path for metrics',
    /^\/(?!v1\/|healthz$|readyz$)[\w.~:@/-]*$/,
    (shown) => `${shown} cannot be used as the metrics path`,
    'use a path such as /stats/prometheus, but not /healthz, /readyz or a path under /v1/',
  ),
  /** Where a redirect leads. */
  location: text('a URL or a path', {
    pattern: '(?:https?://|/).*',
    mayContainUrlSecrets: true,
    read: (value) => {
      const [, origin, path, query, fragment = ''] = LOCATION.exec(value) ?? [];
      const isValid =
        origin === undefined ? path !== undefined : parseHttpUrl(origin) !== undefined;
      if (isValid) return { value: { origin, path, query, fragment } };

      return invalid(
        'bad-location',
        `"${withoutCredentials(value)}" is not a URL or a path`,
        'use https://example.com, or /path',
      );
    },
    format: ({ origin = '', path = '', query = '', fragment }) => origin + path + query + fragment,
  }),
  headerName: matching(
    'the name of a header',
    HEADER_NAME,
    (shown) => `${shown} is not a valid header name`,
  ),
  clientIpHeader: text('the name of a header', {
    hint: 'use a name such as x-real-ip',
    read: readClientIpHeader,
  }),
  fieldValue: FIELD_VALUE,
  /** The value of a header with placeholders. */
  fieldTemplate: {
    ...FIELD_VALUE,
    read: (given, rule) => {
      const names = [...String(given.value).matchAll(/\{([\w-]+)\}/g)].map(([, name = '']) => name);
      const unknown = names.find((name) => !PLACEHOLDERS.some((known) => known === name));
      if (unknown === undefined) return FIELD_VALUE.read(given, rule);

      const listHint = `use {${PLACEHOLDERS.join('}, {')}}`;
      // The text between the braces may be a part of a secret.
      if (given.fromEnv) return invalid('bad-placeholder', 'unknown placeholder', listHint);

      const near = suggest(unknown, PLACEHOLDERS);
      const hint = near === undefined ? listHint : `did you mean {${near}}?`;
      return invalid('bad-placeholder', `unknown placeholder {${unknown}}`, hint);
    },
  } satisfies TypeDefinition<string>,
  /** A status of responses, or a class such as 5xx. It is read as an inclusive range. */
  statusRange: {
    noun: 'a status',
    schema: () => ({
      anyOf: [{ type: 'integer', minimum: 200, maximum: 599 }, written('[2-5]xx')],
    }),
    read: readStatusRange,
    format: ({ from, to }) => (from === to ? String(from) : `${from / 100}xx`),
  } satisfies TypeDefinition<StatusRange>,
  /** The status of a denial. Other server errors than 503 would say that something is broken. */
  denialStatus: {
    noun: 'a status',
    schema: () => ({ anyOf: [{ type: 'integer', minimum: 400, maximum: 499 }, { const: 503 }] }),
    read: ({ value, shown }) =>
      /^(?:4\d\d|503)$/.test(String(value))
        ? { value: Number(value) }
        : invalid('out-of-range', `a limit cannot respond with ${shown}`, 'use 400 to 499, or 503'),
  } satisfies TypeDefinition<number>,
};

function readHost(value: string, shown: string): ParseResult<string> {
  const error = hostPatternError(value);
  if (error !== undefined) {
    return invalid('bad-host', `the host ${shown} ${error.message}`, error.hint);
  }
  if (!value.startsWith('[')) return { value: value.toLowerCase() };

  const address = value.slice(1, -1);
  if (!ipaddr.IPv6.isValid(address)) {
    return invalid('bad-host', `${shown} is not an IPv6 address in brackets`);
  }
  return { value: `[${ipaddr.IPv6.parse(address).toRFC5952String()}]` };
}

/** Returns why a text cannot replace the start of a path, or undefined if it can. */
function prefixError(prefix: string) {
  if (!prefix.startsWith('/')) return { message: 'must start with /', hint: `use /${prefix}` };
  if (/[*{]/.test(prefix)) {
    const hint = 'remove it; the rest of the path is appended';
    return { message: 'must not have a * or {', hint };
  }
  return pathPatternError(prefix);
}

/** Refuses what nginx and CGI call a header, because all clients would get the proxy's address. */
function readClientIpHeader(value: string, shown: string): ParseResult<string> {
  if (/^\$?proxy[_-]?protocol(?:_addr)?$/i.test(value)) {
    const hint = 'remove clientIpHeader, and set server.proxyProtocol: true';
    return invalid('bad-text', 'the PROXY protocol is not a header', hint);
  }
  if (!HEADER_NAME.test(value)) return invalid('bad-text', `${shown} is not a valid header name`);

  const [, prefix, name = ''] = /^(\$http_|HTTP_|\$)(.*)$/.exec(value) ?? [];
  if (prefix === undefined) return { value };

  const header = name.toLowerCase().replaceAll('_', '-');
  const fix = prefix === '$' ? 'use a name such as x-real-ip' : `write ${header}`;
  const keep = prefix === 'HTTP_' ? '; if the header has this name, write it in lower case' : '';
  return invalid('bad-text', `${shown} is the name of a variable, not of a header`, fix + keep);
}

function readStatusRange({ value, shown }: Given): ParseResult<StatusRange> {
  const status = String(value);
  if (!/^[2-5](?:xx|\d\d)$/.test(status)) {
    return invalid('wrong-word', `${shown} is not a status`, 'use 200 to 599, or a class: 5xx');
  }

  const from = Number(status.replace('xx', '00'));
  const to = Number(status.replace('xx', '99'));
  return { value: { from, to } };
}
