/** Decides who may use the admin listener and forward auth. */
import type { Buffer } from 'node:buffer';
import { createHash, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { isIP } from 'node:net';
import { isLoopback } from '../config/addresses.ts';
import type { Address, Config } from '../config/config.ts';
import type { Problem } from '../http/problem-error.ts';

/** The token of a proxy, because Authorization is a field of the original request. */
export const TOKEN_HEADER = 'x-sluice-token';

type AdminSettings = Pick<Config['admin'], 'listen' | 'token' | 'tokens'>;

/** Who may use a listener. A reload can change it, so it is read for each request. */
export interface AccessRules {
  /** The SHA-256 digests of the valid tokens, by name. Digests can be compared in constant time. */
  readonly tokens: ReadonlyMap<string, Buffer>;
  /** Whether requests need no token. Only a listener on loopback without tokens is open. */
  readonly isOpen: boolean;
}

/**
 * A listener keeps its address until a restart. If a reload removes the last token of a listener
 * that other machines can reach, the listener therefore rejects all requests that need a token.
 */
function rulesOf(listen: Address, tokens: Readonly<Record<string, string>>): AccessRules {
  const digests = new Map(Object.entries(tokens).map(([name, token]) => [name, sha256(token)]));
  return { tokens: digests, isOpen: digests.size === 0 && isLoopback(listen.host) };
}

export function adminRules({ listen, token, tokens }: AdminSettings): AccessRules {
  return rulesOf(listen, token === undefined ? tokens : { ...tokens, 'admin.token': token });
}

interface ListenerSettings {
  readonly admin: AdminSettings;
  readonly forwardAuth: Config['forwardAuth'];
}

/** The listener for forward auth accepts its own token, or else `admin.token`. */
export function forwardAuthRules({ admin, forwardAuth }: ListenerSettings): AccessRules {
  const { listen, token = admin.token } = forwardAuth ?? admin;
  return rulesOf(listen, token === undefined ? {} : { token });
}

/**
 * Checks who sends a request. Returns the name of its token, a problem, or undefined if the
 * listener is open.
 *
 * @param how says how the token must be sent
 */
export function checkAccess(
  { tokens, isOpen }: AccessRules,
  host: string | undefined,
  given: unknown,
  how: string,
): string | Problem | undefined {
  if (isOpen) return checkHost(host);

  const sent = sha256(typeof given === 'string' ? given : '');
  for (const [name, digest] of tokens) {
    if (timingSafeEqual(digest, sent)) return name;
  }
  return { status: 401, detail: 'the token is missing or wrong', hint: `send it as ${how}` };
}

/** Headers that proxies, CDNs and tunnels add to a request. */
const PROXY_HEADER =
  /^(?:via|forwarded|cdn-loop|x-forwarded(?:-.*)?|x-(?:envoy|original)-.*|.*-(?:real|client|connecting)-ip)$/;

/**
 * Rejects a request that a proxy has forwarded. An open listener trusts the programs on its
 * machine, but a proxy among them passes on the requests of any client, with any Host.
 *
 * A proxy that adds no header and uses HTTP/1.1 cannot be recognized.
 */
export function checkNotForwarded({ headers, httpVersion }: IncomingMessage): Problem | undefined {
  // By default, nginx adds no header. It uses HTTP/1.0 with a Host, which other clients rarely do.
  const isLikeNginx = httpVersion === '1.0' && headers.host !== undefined;
  const header = Object.keys(headers).find((name) => PROXY_HEADER.test(name));
  if (header === undefined && !isLikeNginx) return undefined;

  const evidence = header === undefined ? 'uses HTTP/1.0' : `has the header ${header}`;
  return {
    status: 403,
    detail: `without an admin token, requests must not come through a proxy; this one ${evidence}`,
    hint: 'configure admin.token, or connect to the admin listener directly',
  };
}

function sha256(text: string): Buffer {
  return createHash('sha256').update(text).digest();
}

/** Browsers always send Host, so a page cannot avoid this check by DNS rebinding. */
function checkHost(field = ''): Problem | undefined {
  if (field === 'localhost') return undefined;
  const host = field.replace(/:\d*$/, '').toLowerCase();
  const address = host.replace(/^\[(.*)\]$/, '$1');
  if (host === '' || host === 'localhost' || host.endsWith('.localhost') || isIP(address) !== 0)
    return undefined;
  return {
    status: 403,
    detail: 'without an admin token, the Host must be an IP address or localhost',
    hint: 'send Host: localhost, or configure admin.token (nginx: proxy_set_header Host localhost; Caddy: header_up Host localhost)',
  };
}
