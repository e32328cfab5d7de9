/** Decides who may use a listener that is not meant for clients, such as the admin listener. */
import type { Buffer } from 'node:buffer';
import { createHash, timingSafeEqual } from 'node:crypto';
import { isIP } from 'node:net';
import { isLoopback } from '../config/addresses/hosts.ts';
import type { Address } from '../config/config.ts';
import type { Problem } from './problems/problem-error.ts';

/** The header for the token of a proxy, because Authorization belongs to the original request. */
export const TOKEN_HEADER = 'x-sluice-token';

/** Who may use a listener. A reload can change it, so it is read for each request. */
export interface AccessRules {
  /** The SHA-256 digests of the valid tokens, by name. Digests can be compared in constant time. */
  readonly tokens: ReadonlyMap<string, Buffer>;
  /** Whether requests need no token. Only a listener on loopback that never had one is open. */
  readonly isOpen: boolean;
}

/**
 * Creates the rules of the listener at an address, from its tokens by name.
 *
 * @param hasHadToken whether the listener had a token before a reload. If that reload has removed
 *   the last token, the listener rejects all requests that need a token.
 */
export function accessRules(
  listen: Address,
  tokens: Readonly<Record<string, string>>,
  hasHadToken = false,
): AccessRules {
  const digests = new Map(Object.entries(tokens).map(([name, token]) => [name, sha256(token)]));
  const isOpen = digests.size === 0 && !hasHadToken && isLoopback(listen.host);
  return { tokens: digests, isOpen };
}

/**
 * Checks who sends a request. Returns the name of its token, a problem, or undefined if the
 * listener is open.
 *
 * @param host the Host header, which is only checked if the listener is open
 * @param sentToken the token that the request has sent
 * @param headerExample shows in the hint how to send a token, such as `X-Sluice-Token: TOKEN`
 */
export function checkAccess(
  { tokens, isOpen }: AccessRules,
  host: string | undefined,
  sentToken: unknown,
  headerExample: string,
): string | Problem | undefined {
  if (isOpen) return checkHost(host);

  const sentDigest = sha256(typeof sentToken === 'string' ? sentToken : '');
  for (const [name, digest] of tokens) {
    if (timingSafeEqual(digest, sentDigest)) return name;
  }
  return {
    status: 401,
    detail: 'the token is missing or wrong',
    hint:
      tokens.size === 0
        ? 'a reload has removed the last token; add a new token to the configuration'
        : `send it as ${headerExample}`,
  };
}

function sha256(text: string): Buffer {
  return createHash('sha256').update(text).digest();
}

/**
 * Returns whether a Host header has a name other than localhost. A web page could point its own
 * name at a private address (DNS rebinding), and so reach a listener. Browsers always send Host.
 */
export function isRebindableHost(hostHeader = ''): boolean {
  // This shortcut only saves the parsing below.
  if (hostHeader === 'localhost') return false;

  const host = hostHeader.replace(/:\d*$/, '').toLowerCase();
  const address = host.replace(/^\[(.*)\]$/, '$1');
  const isLocalhost = host === 'localhost' || host.endsWith('.localhost');
  return host !== '' && !isLocalhost && isIP(address) === 0;
}

function checkHost(hostHeader: string | undefined): Problem | undefined {
  if (!isRebindableHost(hostHeader)) return undefined;
  return {
    status: 403,
    detail: 'without an admin token, the Host must be an IP address or localhost',
    hint:
      'send Host: localhost, or configure admin.token ' +
      '(nginx: proxy_set_header Host localhost; Caddy: header_up Host localhost)',
  };
}
