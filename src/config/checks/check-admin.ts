/** Checks that clients and other programs cannot get around the authentication of the admin API. */

import { canonicalIp } from '../../base/network/ip-address.ts';
import { MAIN_TOKEN_NAME } from '../../base/vocabulary/admin-scopes.ts';
import { canonicalHost, isLoopback, isWildcard } from '../addresses/hosts.ts';
import { portOfUrl } from '../addresses/urls.ts';
import type { Address } from '../config.ts';
import { writtenRoutes } from '../routes/alternative-routes.ts';
import type { PrivateListener } from '../secrets/listener-tokens.ts';
import { hasToken } from '../secrets/listener-tokens.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter, warner } from './validation-context.ts';

/** The routes of the admin listener that never need a token. */
const PUBLIC_PATHS: ReadonlySet<string> = new Set(['/healthz', '/readyz', '/metrics']);

/** Reports listeners without a token that other machines, routes or peers could reach. */
export function checkAdmin(context: ValidationContext): void {
  if (hasToken(context.file, 'admin')) {
    checkScopes(context);
    checkPeerSecret(context);
  } else {
    requireLoopback('admin', 'the admin listener', 'SLUICE_ADMIN_TOKEN', context);
    checkRoutesToAdmin(context);
  }

  if (!hasToken(context.file, 'forwardAuth')) {
    requireLoopback('forwardAuth', 'forward auth', 'SLUICE_FORWARD_AUTH_TOKEN', context);
  }
}

/** Reports named tokens that would have other scopes than the file seems to give them. */
function checkScopes(context: ValidationContext): void {
  const { admin } = context.file;
  const seen = new Map<string, { readonly setting: string; readonly scopes: string }>();
  if (admin.token !== undefined) seen.set(admin.token, { setting: 'admin.token', scopes: 'all' });

  for (const { name, token, may } of admin.tokens.values()) {
    const path = `admin/tokens/${name}`;
    if (name === MAIN_TOKEN_NAME && admin.token !== undefined) {
      const message = 'this name is reserved for the token in admin.token';
      reporter(context, 'duplicate-token').atKey(path, message, 'choose another name');
    }

    const scopes = may?.toSorted().join() ?? 'all';
    const twin = seen.get(token);
    if (twin === undefined) {
      seen.set(token, { setting: `admin.tokens.${name}`, scopes });
    } else if (twin.scopes !== scopes) {
      const message = `${twin.setting} is the same token, but has different scopes`;
      const hint = 'generate another one with openssl rand -hex 32';
      reporter(context, 'duplicate-token').atValue(`${path}/token`, message, hint);
    }
  }
}

/** Reports a listener without a token if other machines can reach it. */
function requireLoopback(
  listener: PrivateListener,
  what: string,
  variable: string,
  context: ValidationContext,
): void {
  const listen = context.file[listener]?.listen;
  if (listen === undefined || isLoopback(listen.host)) return;

  const message = `${what} is reachable from other machines, but has no token`;
  const hint = `add token: \${${variable}}, or listen on 127.0.0.1`;
  // An error would fail the reload that removes a leaked token, and so keep that token valid.
  const report = context.closedListeners?.includes(listener) ? warner : reporter;
  report(context, 'open-admin').atValue(`${listener}/listen`, message, hint);
}

/** Peers exchange records, so a program that acts as a peer needs no admin token to write them. */
function checkPeerSecret(context: ValidationContext): void {
  const { peers } = context.file;
  // On other addresses than loopback, checkPeers reports the missing secret.
  if (peers === undefined || peers.secrets !== undefined || !isLoopback(peers.listen.host)) return;
  reporter(context, 'unsigned-peers').atKey(
    'peers',
    'without peers.secret, any program on this machine can exempt clients from limits without ' +
      'the admin token',
    `add secret: \${SLUICE_PEER_SECRET} to peers, with the same value on all instances`,
  );
}

/** Warns of routes that publish an admin listener without a token. */
function checkRoutesToAdmin({ file, places, warnings }: ValidationContext): void {
  for (const { route, path: routePath } of writtenRoutes(file)) {
    const { upstream, match, replacePrefix } = route;
    if (upstream === undefined) continue;
    const hasOnlyPublicPaths = match.pathPatterns?.every((path) => PUBLIC_PATHS.has(path));
    if (replacePrefix === undefined && hasOnlyPublicPaths) continue;

    const servers = file.upstreams.get(upstream)?.servers;
    if (!servers?.some((server) => leadsTo(server, file.admin.listen))) continue;

    const path = `${routePath}/upstream`;
    warnings.add(places.valueAt(path), path, {
      code: 'route-to-admin',
      message: 'this route leads to the admin listener, which has no token',
      hint:
        'set admin.token; without it, forwarded requests get a 403, ' +
        'except for probes and metrics',
    });
  }
}

/** Whether the URL of a server can lead to a listener on loopback. */
function leadsTo(server: string, listen: Address): boolean {
  const url = new URL(server);
  if (portOfUrl(url) !== listen.port) return false;

  const listening = loopbackAddressesOf(listen.host);
  return loopbackAddressesOf(url.hostname).some((address) => listening.includes(address));
}

/** The addresses that a host can stand for. A connection to a wildcard address goes to loopback. */
function loopbackAddressesOf(host: string): readonly string[] {
  if (isWildcard(host) || /(?:^|\.)localhost\.?$/i.test(host)) return ['127.0.0.1', '::1'];
  const address = canonicalIp(canonicalHost(host));
  return address === undefined ? [] : [address];
}
