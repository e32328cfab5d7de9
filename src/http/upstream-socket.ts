/** Connects to upstream servers. */
import { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { connect as connectTcp, getDefaultAutoSelectFamilyAttemptTimeout } from 'node:net';
import { connect as connectTls, createSecureContext } from 'node:tls';
import type { Clock } from '../base/clock.ts';
import { reasonOf } from '../base/errors.ts';
import type { ErrorLog } from '../base/logger.ts';
import { formatDuration } from '../base/units.ts';
import { socketPath } from '../config/addresses/address.ts';
import { serverNameOf } from '../config/addresses/hosts.ts';
import { watchConnection } from './connection-watch.ts';
import { resetConnection } from './connections/reset-connection.ts';
import { guardOf, guardSocket, runGuarded } from './guard.ts';
import type { UpstreamClientOptions } from './upstream-client.ts';

/**
 * After this much silence, the kernel sends up to ten probes, one per second. A host that has lost
 * power is thus noticed after 12 s, which leaves time for a retry that cannot connect. The kernel
 * sends no probes while data is unacknowledged: `connection-watch.ts` covers that case.
 */
const TCP_KEEP_ALIVE_MS = 2_000;
/** Thousands of WebSockets can be idle for hours, and no retry waits for their end. */
const UPGRADED_KEEP_ALIVE_MS = 15_000;

const HOST_LOST: SocketError = { cause: 'the host no longer acknowledges data', code: 'host_lost' };

/** The address of an upstream server, with the options of its sockets. */
export type Origin = ReturnType<typeof originOf>;

/** The pool that opens a socket. */
export interface SocketOwner {
  readonly clock: Clock;
  readonly errors: ErrorLog;
}

/** An error of a connection, in one line. */
export interface SocketError {
  readonly cause: string;
  /** Selects the hint in the log; see upstream-error.ts. It is empty if there is no hint. */
  readonly code: string;
}

/**
 * Encodes a protocol for the option `ALPNProtocols`, as its length and its name (RFC 7301, 3.1).
 * Node.js copies an array or a Buffer into its pool of small buffers, of which each socket would
 * then keep 64 KiB in memory. A DataView gets a copy of its own.
 */
export function alpnOffer(protocol: string): DataView {
  return new DataView(Uint8Array.of(protocol.length, ...Buffer.from(protocol)).buffer);
}

/** Prepares the options of all sockets to a server, so that certificates are parsed only once. */
export function originOf({
  origin,
  address,
  tls,
  connectTimeoutMs: timeoutMs,
  healthCheck,
}: UpstreamClientOptions) {
  const url = new URL(origin);
  const isSecure = url.protocol === 'https:';
  const host = url.hostname.replace(/^\[|\]$/g, '');
  const { ca, cert, key, servername = host, verify = true } = tls ?? {};
  const options = {
    host,
    port: address?.port ?? (Number(url.port) || (isSecure ? 443 : 80)),
    path: socketPath(origin),
    lookup: address?.lookup,
    autoSelectFamilyAttemptTimeout: timeoutPerAddress(timeoutMs, healthCheck?.timeoutMs),
    noDelay: true,
    ALPNProtocols: alpnOffer('http/1.1'),
    rejectUnauthorized: verify,
    servername: serverNameOf(servername),
    secureContext: (ca ?? cert) === undefined ? undefined : createSecureContext({ ca, cert, key }),
  };
  return { isSecure, timeoutMs, options };
}

/**
 * Returns the milliseconds after which Node.js abandons an address and tries the next one. Its
 * default of 250 ms is too short for a distant server. Node.js alternates between IPv6 and IPv4, so
 * half of the timeout leaves the other half for the other family. The timeout of a health check
 * includes connecting, so the check must also have time left for the other family.
 */
function timeoutPerAddress(connectTimeoutMs: number, checkTimeoutMs = connectTimeoutMs): number {
  const halfMs = Math.ceil(Math.min(connectTimeoutMs, checkTimeoutMs) / 2);
  return Math.max(halfMs, getDefaultAutoSelectFamilyAttemptTimeout());
}

/**
 * Opens a TCP or TLS connection, and gives up after the timeout of the origin. The socket has a
 * guard, which treats a bug like an error of the network: it calls `failed`, and closes the socket.
 *
 * @param changes options that replace those of the origin
 * @param failed is called with the reason, if there is one, before the socket is closed
 */
export function openSocket(
  { isSecure, timeoutMs, options }: Origin,
  changes: object,
  { clock, errors }: SocketOwner,
  established: () => void,
  failed: (error: SocketError) => void,
): Socket {
  const all = { ...options, ...changes };
  const socket = isSecure ? connectTls(all) : connectTcp(all);
  let isEstablished = false;

  guardSocket(socket, {
    onBug(error) {
      errors.report('upstream connection', error);
      failed(internalError(error));
      socket.destroy();
    },
  });

  const giveUp = (): void => {
    if (isEstablished || socket.destroyed) return;
    failed({ cause: `no connection within ${formatDuration(timeoutMs)}`, code: 'connect_timeout' });
    socket.destroy();
  };
  // If the event loop was blocked, the server may have accepted the connection in the meantime.
  const timer = clock.after(timeoutMs, () =>
    clock.endOfIteration(() => runGuarded(guardOf(socket), giveUp)),
  );

  setUpSocket(socket, () => {
    socket.on('close', () => timer.cancel());
    socket.once(isSecure ? 'secureConnect' : 'connect', () => {
      isEstablished = true;
      timer.cancel();
      socket.setKeepAlive(true, TCP_KEEP_ALIVE_MS);
      watchConnection(socket, clock, () => {
        failed(HOST_LOST);
        resetConnection(socket);
      });
      established();
    });
    socket.on('error', (error) => {
      failed(socketError(error));
      // Node.js leaves the socket open after an error of TLS, and keeps all further input in
      // memory.
      socket.destroy();
    });
  });
  return socket;
}

/** Makes TCP keep-alive probe a connection less often, because it has become a tunnel. */
export function relaxKeepAlive(socket: Socket): void {
  socket.setKeepAlive(true, UPGRADED_KEEP_ALIVE_MS);
}

/**
 * Runs a step of the constructor of a connection. If the step throws, no pool will ever know the
 * connection, so its socket is closed before the exception is passed on.
 */
export function setUpSocket(socket: Socket, step: () => void): void {
  try {
    step();
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

/** Describes a bug that has ended a connection, as the cause with which its requests fail. */
export function internalError(error: unknown): SocketError {
  return { cause: `bug in Sluice: ${reasonOf(error)}`, code: 'bug' };
}

/** Describes an error of a socket in one line. */
export function socketError(error: Error): SocketError {
  // A host name with several addresses: one error for each of them, and no message.
  const [first, ...others]: readonly Error[] =
    error instanceof AggregateError ? error.errors : [error];
  if (first === undefined) return { cause: error.message, code: '' };
  const code = 'code' in first ? String(first.code) : '';
  // OpenSSL: use the reason, because the message contains file names and memory addresses.
  const openssl =
    code.startsWith('ERR_SSL_') && 'reason' in first ? String(first.reason) : undefined;
  // For unknown certificate authorities, Node.js appends a hint about its own flags. Remove it.
  const text = openssl ?? first.message.replace(/; if the root CA .*$/, '');
  return { cause: [text, ...others.map(({ message }) => message)].join('; ').trim(), code };
}
