/** Checks that listeners do not conflict, and that no upstream is the gateway itself. */
import { canonicalHost, isLoopback, isWildcard } from '../addresses/hosts.ts';
import { portOfUrl } from '../addresses/urls.ts';
import type { Address } from '../config.ts';
import type { FileShape } from '../schema/shapes.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter } from './validation-context.ts';

interface Listener {
  /** What messages call the listener. */
  readonly name: string;
  /** The path of the setting with its address. */
  readonly path: string;
  readonly address: Address;
}

/** Reports listeners on the same port, and servers that would cause a forwarding loop. */
export function checkListeners(context: ValidationContext): void {
  checkPorts(context);
  checkLoops(context);
}

function checkPorts(context: ValidationContext): void {
  const listeners = listenersOf(context.file);
  for (const [i, listener] of listeners.entries()) {
    for (const earlier of listeners.slice(0, i)) {
      if (!conflict(listener.address, earlier.address)) continue;

      // A default address has no position in the file.
      const path = context.places.written(listener.path) ? listener.path : earlier.path;
      const message = `${earlier.name} and ${listener.name} both use port ${listener.address.port}`;
      reporter(context, 'same-port').atValue(path, message, 'use another port for one of them');
    }
  }
}

/** Lists the TCP listeners that an instance opens. Peers use TCP even with `transport: udp`. */
function listenersOf(file: FileShape): readonly Listener[] {
  const listeners: Listener[] = [];
  const add = (name: string, path: string, address: Address | undefined): void => {
    if (address !== undefined) listeners.push({ name, path, address });
  };

  if (file.routes.length > 0) add('listen', 'listen', file.listen);
  add('admin', 'admin/listen', file.admin.listen);
  add('peers', 'peers/listen', file.peers?.listen);
  add('tls.redirect', 'tls/redirect', file.tls?.redirect);
  add('forwardAuth', 'forwardAuth/listen', file.forwardAuth?.listen);
  add('rateLimitService', 'rateLimitService/listen', file.rateLimitService?.listen);
  for (const [i, address] of (file.rateLimitService?.http ?? []).entries()) {
    add('rateLimitService', `rateLimitService/http/${i}`, address);
  }
  return listeners;
}

/** Whether two addresses cannot be bound at the same time. Port 0 selects a free port. */
function conflict(a: Address, b: Address): boolean {
  if (a.port === 0 || a.port !== b.port) return false;
  if (isWildcard(a.host) || isWildcard(b.host)) return true;
  return canonicalHost(a.host) === canonicalHost(b.host);
}

function checkLoops(context: ValidationContext): void {
  const { upstreams, listen } = context.file;
  for (const [name, { servers }] of upstreams) {
    for (const [i, server] of servers.entries()) {
      if (!pointsAt(server, listen)) continue;

      const message = 'this server is the gateway itself, which would cause a forwarding loop';
      const hint = 'use the address of the service behind the gateway';
      reporter(context, 'upstream-loop').atValue(`upstreams/${name}/servers/${i}`, message, hint);
    }
  }
}

/** Whether the URL of a server leads to a listener of this machine. */
function pointsAt(server: string, listen: Address): boolean {
  const isSameUnixSocket = server === listen.host;
  if (isSameUnixSocket) return true;

  const url = new URL(server);
  if (portOfUrl(url) !== listen.port) return false;

  const host = canonicalHost(url.hostname);
  if (host === canonicalHost(listen.host)) return true;
  return isWildcard(listen.host) && (isLoopback(host) || isWildcard(host));
}
