/** Terminates TLS for client connections. */
import assert from 'node:assert';
import { hash } from 'node:crypto';
import type { Socket } from 'node:net';
import type { Server, TLSSocket } from 'node:tls';
import { createServer } from 'node:tls';
import type { Clock } from '../../base/clock.ts';
import { sitesOf } from '../../config/certificates/pem-files.ts';
import type { ListenerCertificate, ListenerTls } from '../../config/config.ts';
import { ArrivalTimer } from '../connections/arrival-timer.ts';
import type {
  ClientCertificate,
  ClientConnection,
  ConnectionOwner,
  ConnectionProtocol,
} from '../connections/client-connection.ts';
import { guardOf, runGuarded } from '../guard.ts';
import { HeldBytes } from '../held-bytes.ts';
import { HTTP_ERRORS } from '../problems/http-errors.ts';
import type { ClientHello } from './client-hello.ts';
import { PendingHello } from './pending-hello.ts';
import { serverNameIn } from './server-name.ts';

/**
 * All cipher suites of TLS 1.3, and the suites of TLS 1.2 that have forward secrecy and are allowed
 * in HTTP/2 (RFC 9113, 9.2.2).
 */
const CIPHERS = [
  'TLS_AES_128_GCM_SHA256',
  'TLS_AES_256_GCM_SHA384',
  'TLS_CHACHA20_POLY1305_SHA256',
  'ECDHE-ECDSA-AES128-GCM-SHA256',
  'ECDHE-RSA-AES128-GCM-SHA256',
  'ECDHE-ECDSA-AES256-GCM-SHA384',
  'ECDHE-RSA-AES256-GCM-SHA384',
  'ECDHE-ECDSA-CHACHA20-POLY1305',
  'ECDHE-RSA-CHACHA20-POLY1305',
].join(':');
/** OpenSSL accepts at most this many bytes as the context of a session ID. */
const SESSION_CONTEXT_LENGTH = 32;
/** The memory of OpenSSL and Node.js for a handshake, without the messages of the client. */
const HANDSHAKE_BYTES = 60_000;

/** The certificates for the same hosts. OpenSSL chooses the type of key that a client supports. */
type Site = readonly ListenerCertificate[];

/**
 * Accepts TLS connections with the certificates of one configuration. A changed configuration gets
 * a new acceptor, so that open connections keep their certificates.
 *
 * Each site has its own TLS server, which the ClientHello selects. `SNICallback` of Node.js cannot
 * do this: it supplies only one certificate, and replaces the default certificate only if both have
 * the same type of key. A host with RSA would get the ECDSA certificate of another host.
 */
export class TlsAcceptor {
  readonly #tls: ListenerTls;
  readonly #defaultSite: Site;
  /** The first site that names each host. It is empty if there is only one site. */
  readonly #sitesByHost = new Map<string, Site>();
  /** Servers are created on demand, because each takes about 1 ms. */
  readonly #servers = new Map<Site, Server>();
  #ticketKeys: Buffer;
  /**
   * The pending handshakes by their TCP or Unix sockets. Addresses cannot identify a connection:
   * a Unix socket has none, and the kernel forgets them at a reset.
   */
  readonly #handshakes = new Map<Socket, TlsHandshake>();

  /**
   * @param ticketKeys 48 random bytes. Clients can resume sessions as long as these stay the same
   */
  constructor(tls: ListenerTls, ticketKeys: Buffer) {
    const sites = sitesOf(tls.certificates);
    assert(sites[0] !== undefined, 'a listener has a certificate');
    this.#tls = tls;
    this.#ticketKeys = ticketKeys;
    this.#defaultSite = sites[0];
    for (const site of sites.length > 1 ? sites : []) {
      for (const host of site.flatMap(({ hosts }) => hosts)) {
        if (!this.#sitesByHost.has(host)) this.#sitesByHost.set(host, site);
      }
    }
    // If OpenSSL refuses the default certificate, the start or the reload fails.
    this.#serverOf(this.#defaultSite);
  }

  /** Returns the site for the host that a client requests, or else the default site. */
  #siteFor(hello: ClientHello): Site {
    const byHost = this.#sitesByHost;
    const host = byHost.size === 0 ? undefined : serverNameIn(hello.message());
    if (host === undefined) return this.#defaultSite;

    // A wildcard stands for exactly one label.
    const wildcard = `*${host.slice(host.indexOf('.'))}`;
    return byHost.get(host) ?? byHost.get(wildcard) ?? this.#defaultSite;
  }

  #serverOf(site: Site): Server {
    const server = this.#servers.get(site) ?? this.#createServer(site);
    this.#servers.set(site, server);
    return server;
  }

  #createServer(site: Site): Server {
    const { clientCa, clientAuth } = this.#tls;
    const server = createServer({
      ...contextOptions(site, clientCa),
      requestCert: clientCa !== undefined,
      // Clients without a valid certificate get an HTTP response that explains the problem. Most
      // clients report a failed handshake without a reason.
      rejectUnauthorized: false,
      ALPNProtocols: ['h2', 'http/1.1'],
      ticketKeys: this.#ticketKeys,
    });

    const requiresCertificate = clientCa !== undefined && clientAuth === 'required';
    server.on('secureConnection', (socket) =>
      this.#continue(socket, (handshake) => handshake.succeeded(socket, requiresCertificate)),
    );
    server.on('tlsClientError', (error, socket) =>
      this.#continue(socket, (handshake) => handshake.failed(error)),
    );
    return server;
  }

  /** Runs a step of the handshake on `socket`, which has no guard of its own until it succeeds. */
  #continue(socket: TLSSocket, step: (handshake: TlsHandshake) => void): void {
    const handshake = this.#handshakes.get(transportOf(socket));
    if (handshake !== undefined) runGuarded(handshake.client, () => step(handshake));
    // The connection has ended. Some versions of Node.js leave `socket` without an error listener.
    else socket.on('error', () => {}).destroy();
  }

  /** Issues and accepts only session tickets that are encrypted with these 48 bytes. */
  useTicketKeys(keys: Buffer): void {
    if (keys === this.#ticketKeys) return;
    this.#ticketKeys = keys;
    for (const server of this.#servers.values()) server.setTicketKeys(keys);
  }

  /**
   * Begins a handshake, as soon as the ClientHello has arrived and the client is next in the queue.
   * @param startHttp1 called after the handshake, unless the client chose HTTP/2
   */
  accept(
    client: ClientConnection,
    owner: ConnectionOwner,
    startHttp1: (client: ClientConnection) => void,
  ): void {
    const { socket } = client;
    const handshake = new TlsHandshake(client, owner, startHttp1, () => {
      this.#handshakes.delete(socket);
      leaveQueue();
    });
    // Close the connection if the client disconnects during the handshake.
    socket.allowHalfOpen = false;
    const leaveQueue = PendingHello.read(client, owner, handshake, (hello) => {
      client.protocol = handshake;
      this.#handshakes.set(socket, handshake);
      this.#serverOf(this.#siteFor(hello)).emit('connection', socket);
    });
  }
}

/**
 * Returns the socket that carries a TLS socket. Node.js has no public property for it. If the
 * private property disappears, no handshake succeeds, and every test of a TLS listener fails.
 */
function transportOf(socket: TLSSocket): Socket {
  return Reflect.get(socket, '_parent');
}

function contextOptions(certificates: Site, clientCa: string | undefined) {
  return {
    cert: certificates.map(({ cert }) => cert),
    key: certificates.map(({ key }) => key),
    ca: clientCa,
    // Sessions end when the authorities change, because a resumed one would skip the check of its
    // certificate.
    sessionIdContext: hash('sha256', clientCa ?? '').slice(0, SESSION_CONTEXT_LENGTH),
    ciphers: CIPHERS,
    // Clients know best which cipher is fast on their hardware.
    honorCipherOrder: false,
    minVersion: 'TLSv1.2',
  } as const;
}

/** Returns the certificate of the client, if it has sent a certificate that is trusted. */
function certificateOf(socket: TLSSocket): ClientCertificate | undefined {
  const certificate = socket.authorized ? socket.getPeerX509Certificate() : undefined;
  if (certificate === undefined) return undefined;
  const { subject, subjectAltName = '', raw } = certificate;
  // Node.js has one line for each part, in the order of the certificate. Certificates of workloads
  // may have no subject.
  const names =
    subject === undefined || subject === ''
      ? subjectAltName
      : subject.split('\n').reverse().join(',');
  return { subject: names, field: `:${raw.toString('base64')}:` };
}

/** The stage of a connection in which OpenSSL performs the handshake. */
class TlsHandshake implements ConnectionProtocol {
  readonly idle = true;
  readonly client: ClientConnection;
  readonly #owner: ConnectionOwner;
  readonly #startHttp1: (client: ClientConnection) => void;
  readonly #timer: ArrivalTimer;
  readonly closed: () => void;

  /** @param ended called when the handshake has ended, or the connection is closed */
  constructor(
    client: ClientConnection,
    owner: ConnectionOwner,
    startHttp1: (client: ClientConnection) => void,
    ended: () => void,
  ) {
    this.client = client;
    this.#owner = owner;
    this.#startHttp1 = startHttp1;
    this.#timer = new ArrivalTimer(owner.limits, owner.coarseNow);
    this.closed = ended;
  }

  get idleSince(): number | undefined {
    return this.#timer.idleSince(this.#owner.coarseNow);
  }

  /** OpenSSL keeps each message of the client until it is complete, which can take 128 KiB. */
  get buffered(): number {
    return HANDSHAKE_BYTES + this.client.socket.bytesRead;
  }

  /** Continues the encrypted connection with the version of HTTP that the client has chosen. */
  succeeded(socket: TLSSocket, requiresCertificate: boolean): void {
    const { client } = this;
    this.closed();
    client.encrypt(socket);
    socket.allowHalfOpen = true;
    closeOnMisuse(socket, client, this.#owner);
    joinRecords(socket, this.#owner.clock);

    client.certificate = certificateOf(socket);
    if (requiresCertificate && client.certificate === undefined)
      client.refusal = HTTP_ERRORS.clientCertificate;

    if (socket.alpnProtocol === 'h2') this.#owner.startHttp2(client, undefined);
    else this.#startHttp1(client);
  }

  /** Reports a failed handshake. Node.js closes the connection afterwards. */
  failed(error: Error & { readonly code?: string }): void {
    this.closed();
    // Health checks of load balancers and port scanners disconnect without a handshake.
    const hasDisconnected = error.code === 'ECONNRESET' || error.code === 'EPIPE';
    if (!hasDisconnected) this.#owner.telemetry.connectionClosed('tls');
  }

  checkTimeouts(now: number, slackMs: number): void {
    if (!this.#timer.isLate(now, slackMs, true)) return;
    if (this.client.hasInput) this.#owner.telemetry.connectionClosed('tls');
    this.close();
  }

  evict(): void {
    this.close();
  }

  close(): void {
    this.client.socket.destroy();
  }
}

/** A key update replaces up to two secrets. Honest clients send one after gigabytes or minutes. */
const SECRETS_PER_SECOND = 2;
const SECRETS_IN_BURST = 32;

/**
 * Closes a connection after an error of TLS, a renegotiation, or a flood of key updates. OpenSSL
 * handles all of these without delivering data, so no limit on reading would notice them.
 */
function closeOnMisuse(socket: TLSSocket, client: ClientConnection, owner: ConnectionOwner): void {
  const { clock, telemetry } = owner;
  const close = (): void => {
    // An error of TCP, such as a reset, has closed the socket already.
    if (socket.destroyed) return;
    telemetry.connectionClosed('tls');
    socket.destroy();
    // OpenSSL still handles the 64 KiB that were read, which can take 100 ms. The other connections
    // of the address must not do the same in this iteration, unless they belong to a trusted proxy.
    const address = client.registration.client;
    if (address !== undefined) owner.pauseAddress(address);
  };

  // Node.js leaves the socket open after an error of TLS, and keeps all further input in memory.
  socket.on('error', close);
  // This makes an attempt an error. With SSL_OP_NO_RENEGOTIATION, OpenSSL would instead refuse any
  // number of attempts, one by one.
  socket.disableRenegotiation();

  // Node.js reports key updates only as new secrets, which this token bucket counts.
  let fullAt = 0;
  socket.on('keylog', () => {
    const now = clock.monotonic() / 1_000;
    fullAt = Math.max(fullAt, now) + 1 / SECRETS_PER_SECOND;
    if (fullAt - now > SECRETS_IN_BURST / SECRETS_PER_SECOND) close();
  });
}

/** Larger records are not joined, because copying them would cost more than it saves. */
const SMALL_RECORD_BYTES = 1_024;
/**
 * After that many records in one iteration of the event loop, reading from the connection pauses
 * until the next one.
 */
const RECORDS_PER_ITERATION = 64;

/**
 * Joins the small records that arrive in the same iteration of the event loop. Otherwise a client
 * could send records of one byte, and each would cost as much as a large one.
 */
function joinRecords(socket: TLSSocket, clock: Clock): void {
  const push = socket.push.bind(socket);
  const held = new HeldBytes();
  let recordsInIteration = 0;

  const release = (): void => {
    for (let chunk = held.shift(); chunk !== undefined; chunk = held.shift())
      if (!socket.destroyed) push(chunk);
  };
  const iterationEnded = (): void => {
    recordsInIteration = 0;
    runGuarded(guardOf(socket), release);
  };

  socket.push = (chunk: Buffer | null): boolean => {
    recordsInIteration++;
    if (recordsInIteration === 1) clock.endOfIteration(iterationEnded);
    else if (chunk !== null && chunk.length < SMALL_RECORD_BYTES) {
      held.push(chunk);
      return recordsInIteration < RECORDS_PER_ITERATION;
    }
    release();
    return push(chunk);
  };
}
