/** Reads the values that several log formats write in the same way. */

import { forwardedAddress } from '../../../request/trusted-proxies.ts';
import type { LogEntry } from './log-entry.ts';
import { isLoggedValue } from './log-entry.ts';

const ABSOLUTE_URL = /^https?:\/\/([^/?]*)\/?(.*)/is;

/** Reads an address that always ends with a port, so that IPv6 needs no brackets: `::1:5678`. */
export function addressBeforePort(text: string): string | undefined {
  return forwardedAddress(text.replace(/:\d+$/, ''));
}

/** Returns the last address of X-Forwarded-For. Clients can forge the addresses before it. */
export function lastForwarded(field: string | undefined): string | undefined {
  return field === undefined
    ? undefined
    : forwardedAddress(field.slice(field.lastIndexOf(',') + 1));
}

/** Splits an absolute URL into its host and the rest. Any other target has no host. */
export function splitTarget(url: string): Pick<LogEntry, 'host' | 'target'> {
  const [, host, rest] = ABSOLUTE_URL.exec(url) ?? [];
  return { host, target: host === undefined ? url : `/${rest}` };
}

/** Returns the headers for which a log has a value. */
export function loggedHeaders(values: Record<string, string | undefined>): Record<string, string> {
  const headers: Record<string, string> = {};
  for (const [name, value] of Object.entries(values)) {
    if (value !== undefined && isLoggedValue(value)) headers[name] = value;
  }
  return headers;
}
