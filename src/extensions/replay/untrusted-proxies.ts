/**
 * Finds out whether a replay counts proxies instead of clients. Behind 40 servers of a CDN, a log
 * seems to have 40 clients, and a limit that fits them says nothing about the real clients.
 */
import type { Config } from '../../config/config.ts';
import { forwardedAddress } from '../../request/trusted-proxies.ts';
import type { LogEntry } from './logs/log-entry.ts';

/** Whether a limit, `block` or `exempt` depends on the IP address of the client. */
export function dependsOnAddress({ limits, block, exempt }: Config): boolean {
  const ofLimits = [...limits.values()].flatMap(({ key, match, except }) => [
    ...key.flat(),
    ...[...match, ...except].flat().flatMap(({ part }) => part),
  ]);
  const ofLists = [...block, ...exempt].map(({ source }) => source);
  return [...ofLimits, ...ofLists].some(({ kind }) => ['ip', 'asn', 'country'].includes(kind));
}

/**
 * Whether the first address in X-Forwarded-For differs from `client`, the address that remains
 * after all trusted proxies. Then either `client` is another proxy, or it has forged the header.
 */
export function isForwardedForOther({ headers }: LogEntry, client: string): boolean {
  for (const hop of headers['x-forwarded-for']?.split(',') ?? []) {
    const address = forwardedAddress(hop);
    if (address !== undefined) return address !== client;
  }
  return false;
}
