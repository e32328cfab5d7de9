/** Parses the URLs of the HTTP servers that Sluice calls, each with its own rules and errors. */

import { withoutCredentials } from '../../base/text/without-credentials.ts';
import type { ParseResult } from '../parse-result.ts';
import { readSocket } from './read-address.ts';
import {
  hasCredentials,
  hasQueryOrFragment,
  hintForIpv4,
  isOnlyOrigin,
  parseHttpUrl,
} from './urls.ts';

const ETCD_PORT = 2379;

/** Parses `http://host:port` or `https://host:port`, without a path, or `unix:/run/app.sock`. */
export function readServer(text: string): ParseResult<string> {
  const invalid = (
    message: string,
    hint = 'use http://host:port, https:// or unix:/path',
  ): ParseResult<string> => ({
    error: { code: 'bad-server', message, hint },
  });
  const socket = readSocket(text, 'bad-server');
  if (socket !== undefined) return socket;

  const shown = `"${withoutCredentials(text)}"`;
  if (!/^https?:\/\//i.test(text)) {
    const isBareHost = /^[A-Za-z0-9_.-]+(?::\d+)?$/.test(text);
    return invalid(
      `${shown} must start with http:// or https://`,
      isBareHost ? `did you mean http://${text}?` : undefined,
    );
  }

  const url = parseHttpUrl(text);
  if (url === undefined) return invalid(`${shown} is not a URL`, hintForIpv4(text));
  if (hasCredentials(url)) {
    return invalid(
      `${shown} has credentials`,
      'remove them; credentials are not supported in upstream URLs',
    );
  }
  if (!isOnlyOrigin(url)) {
    return invalid(
      `${shown} has a path`,
      `write ${url.origin}; the path of the request is forwarded`,
    );
  }
  if (url.port === '0') return invalid(`${shown} has port 0`);
  return { value: url.origin };
}

/**
 * Parses the `http://host[:port]` or `https://host[:port]` of an etcd member. The result has a
 * port.
 */
export function readEtcdUrl(text: string): ParseResult<string> {
  const invalid = (
    message: string,
    hint = 'use http://host:2379, or https://host:2379 for TLS',
  ): ParseResult<string> => ({
    error: { code: 'bad-etcd-url', message, hint },
  });

  const shown = `"${withoutCredentials(text)}"`;
  const url = parseHttpUrl(text);
  if (url === undefined) {
    return invalid(`${shown} is not the URL of an etcd member`, hintForIpv4(text));
  }
  if (hasCredentials(url)) {
    return invalid(`${shown} has credentials`, 'use etcd.username and etcd.password');
  }
  if (!isOnlyOrigin(url)) {
    return invalid(`${shown} has a path`);
  }
  if (url.port === '0') return invalid(`${shown} has port 0`);
  if (url.port !== '') return { value: url.origin };

  // URL omits the default port of the scheme, even if it was written.
  const writtenPort = /:(80|443)\/?$/.exec(text)?.[1];
  return { value: `${url.origin}:${writtenPort ?? ETCD_PORT}` };
}

/**
 * Parses the `http://host:port` of a collector, with an optional path. The result has no trailing
 * slash.
 */
export function readCollectorUrl(text: string): ParseResult<string> {
  const invalid = (message: string, hint = 'use http://host:4318'): ParseResult<string> => ({
    error: { code: 'bad-collector', message, hint },
  });

  const shown = `"${withoutCredentials(text)}"`;
  const url = parseHttpUrl(text);
  if (url === undefined) {
    return invalid(`${shown} is not the URL of a collector`, hintForIpv4(text));
  }
  if (hasCredentials(url)) {
    return invalid(`${shown} has credentials`, 'use tracing.headers');
  }
  if (hasQueryOrFragment(url)) {
    return invalid(
      'the URL of the collector must not have a query or fragment',
      'put an API key into tracing.headers',
    );
  }
  if (url.port === '0') return invalid(`${shown} has port 0`);

  const path = url.pathname.replace(/(?<!\/)\/+$/, '');
  if (path.endsWith('/v1/traces')) {
    return invalid(
      `${shown} must not end in /v1/traces`,
      'remove /v1/traces, which is appended automatically',
    );
  }
  return { value: url.origin + path };
}

/** Validates the URL of the keys of an issuer. Messages never contain the URL. */
export function readJwksUrl(text: string): ParseResult<string> {
  const invalid = (message: string, hint: string): ParseResult<string> => ({
    error: { code: 'bad-text', message, hint },
  });

  const url = /^https?:/.test(text) ? parseHttpUrl(text) : undefined;
  if (url === undefined) return invalid('this value is not a URL', 'use https://host/path');
  // `fetch` refuses such a URL.
  if (hasCredentials(url)) {
    return invalid(
      'the URL has credentials, which Sluice cannot send',
      'remove them; if the issuer accepts an API key in the query, use that',
    );
  }
  return { value: text };
}
