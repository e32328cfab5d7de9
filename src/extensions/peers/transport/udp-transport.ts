/**
 * Carries bytes between instances (peers). Messages, which get no response and may be lost, travel
 * over UDP. Requests need a response and may be large, so they use TCP. `transport.ts` documents
 * the methods.
 */
import type { Socket } from 'node:dgram';
import { createSocket } from 'node:dgram';
import { isIPv6 } from 'node:net';
import { codeOf } from '../../../base/errors.ts';
import { cannotListen } from '../../../config/addresses/cannot-listen.ts';
import { AddressResolver, addressToBind } from './peer-address.ts';
import type { TransportOptions } from './tcp-transport.ts';
import { TcpEndpoint } from './tcp-transport.ts';
import type { Transport, TransportHandler } from './transport.ts';
import { MAX_REQUEST } from './transport.ts';

/**
 * The maximum bytes of a message. With the headers of IPv6 (40 bytes) and UDP (8 bytes), it fits an
 * MTU of 1,280, which some VPNs have. Larger datagrams become fragments, which firewalls may drop.
 */
export const MAX_PACKET = 1_232;
/** Maximum number of bytes waiting for space in the socket buffer of the kernel. */
const MAX_UNSENT_BYTES = 1024 ** 2;
const RECEIVE_BUFFER = 4 * 1024 ** 2;
/** How often the system may choose a port, until the port is free for both TCP and UDP. */
const PORT_TRIES = 20;

/** Sends messages as UDP datagrams, and requests over TCP on the same port number. */
export class UdpTransport implements Transport {
  readonly maxMessage = MAX_PACKET;
  readonly maxRequest = MAX_REQUEST;
  readonly framing;
  readonly #options: TransportOptions;
  readonly #endpoint: TcpEndpoint;
  #socket: Socket | undefined;
  #addresses: AddressResolver;

  constructor(options: TransportOptions) {
    this.#options = options;
    this.#endpoint = new TcpEndpoint(options);
    this.#addresses = new AddressResolver(options.clock, 4);
    this.framing = { message: 0, request: this.#endpoint.framing };
  }

  receive(handler: TransportHandler): void {
    this.#endpoint.receive(handler);
  }

  async start(): Promise<number> {
    const { listen } = this.#options;
    const host = await addressToBind(listen);
    for (let tries = 1; ; tries++) {
      const port = await this.#endpoint.listen(host, listen.port);
      try {
        this.#socket = await this.#bind(host, port);
        return port;
      } catch (error) {
        await this.#endpoint.stop();
        // The system has chosen a port that is free for TCP only: let it choose again.
        if (listen.port === 0 && codeOf(error) === 'EADDRINUSE' && tries < PORT_TRIES) continue;
        throw cannotListen({ host: listen.host, port }, error, 'peers.listen');
      }
    }
  }

  send(to: string, bytes: Uint8Array): void {
    if (bytes.length > MAX_PACKET) return;
    this.#addresses.find(to, (ip, port) => this.#sendTo(ip, port, bytes));
  }

  request(to: string, bytes: Uint8Array): Promise<Uint8Array> {
    return this.#endpoint.request(to, bytes);
  }

  async stop(): Promise<void> {
    const socket = this.#socket;
    this.#socket = undefined;
    await new Promise<void>((resolve) => {
      if (socket === undefined) resolve();
      else socket.close(() => resolve());
    });
    await this.#endpoint.stop();
  }

  #sendTo(ip: string, port: number, bytes: Uint8Array): void {
    const socket = this.#socket;
    if (socket === undefined) return;
    if (socket.getSendQueueSize() > MAX_UNSENT_BYTES) {
      this.#options.telemetry.peerMessageRejected('overloaded');
      return;
    }
    // Best effort. Without a callback, an error would be thrown.
    socket.send(bytes, port, ip, ignore);
  }

  #bind(host: string, port: number): Promise<Socket> {
    const family = isIPv6(host) ? 6 : 4;
    this.#addresses = new AddressResolver(this.#options.clock, family);
    return new Promise((resolve, reject) => {
      const socket = createSocket({
        type: family === 6 ? 'udp6' : 'udp4',
        recvBufferSize: RECEIVE_BUFFER,
        // Addresses are resolved already: the default lookup would delay each packet by a tick.
        lookup: (address, _options, done) => done(null, address, family),
      });
      socket.once('error', (error) => {
        socket.on('error', ignore);
        socket.close();
        reject(error);
      });
      socket.on('message', (packet) => this.#received(packet));
      socket.bind({ address: host, port, exclusive: true }, () => {
        // Later errors concern single packets.
        socket.removeAllListeners('error').on('error', ignore);
        resolve(socket);
      });
    });
  }

  #received(packet: Buffer): void {
    if (packet.length > MAX_PACKET) this.#options.telemetry.peerMessageRejected('too_large');
    else this.#endpoint.handler?.message(packet);
  }
}

function ignore(): void {}
