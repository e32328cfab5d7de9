/** The stage of a TLS connection before OpenSSL sees it. */
import type { Buffer } from 'node:buffer';
import type {
  ClientConnection,
  ConnectionOwner,
  ConnectionProtocol,
} from '../connections/client-connection.ts';
import { runGuarded } from '../guard.ts';
import { HTTP_ERRORS } from '../problems/http-errors.ts';
import { ClientHello } from './client-hello.ts';

/** The handshake that follows. Its time limit includes the time before it begins. */
type NextStage = Pick<ConnectionProtocol, 'checkTimeouts' | 'idleSince'>;

/**
 * Reads a ClientHello, and then waits in the `HandshakeQueue`. OpenSSL gets only complete messages.
 * Otherwise clients could pass the queue with one byte each, and then send the rest all at once.
 */
export class PendingHello implements ConnectionProtocol {
  readonly idle = true;
  readonly #client: ClientConnection;
  readonly #owner: ConnectionOwner;
  readonly #handshake: NextStage;
  readonly #beginHandshake: (hello: ClientHello) => void;
  readonly #hello = new ClientHello();
  /** The address as the connection limits count it, which for IPv6 is a network. */
  readonly #address: string;

  /**
   * Becomes the protocol of a connection.
   * @param beginHandshake called when the client leaves the queue, with all received bytes back in
   *   the socket
   * @returns a function to call when the handshake has ended, which frees its place in the queue
   */
  static read(
    client: ClientConnection,
    owner: ConnectionOwner,
    handshake: NextStage,
    beginHandshake: (hello: ClientHello) => void,
  ): () => void {
    const pending = new PendingHello(client, owner, handshake, beginHandshake);
    client.protocol = pending;
    client.socket.on('readable', pending.#readable);
    // Bytes may have arrived together with a PROXY header.
    if (client.socket.readableLength > 0) pending.#readable();
    return () => pending.closed();
  }

  private constructor(
    client: ClientConnection,
    owner: ConnectionOwner,
    handshake: NextStage,
    beginHandshake: (hello: ClientHello) => void,
  ) {
    this.#client = client;
    this.#owner = owner;
    this.#handshake = handshake;
    this.#beginHandshake = beginHandshake;
    this.#address = client.address;
  }

  get idleSince(): number | undefined {
    return this.#handshake.idleSince;
  }

  get buffered(): number {
    return this.#hello.bytes.length;
  }

  checkTimeouts(now: number, slackMs: number): void {
    this.#handshake.checkTimeouts(now, slackMs);
  }

  evict(): void {
    this.close();
  }

  close(): void {
    this.#client.socket.destroy();
  }

  closed(): void {
    this.#owner.handshakes.remove(this.#address, this.#begin);
  }

  /** Also reads while the connection is in the queue, to notice if the client leaves. */
  readonly #readable = (): void => {
    const { socket } = this.#client;
    const chunk: Buffer | null = socket.read();
    if (chunk === null) return;

    const state = this.#hello.add(chunk);
    if (state === 'complete') {
      const isProxy = this.#client.registration.client === undefined;
      this.#owner.handshakes.add(this.#address, this.#begin, isProxy);
    } else if (state === 'not-tls') {
      socket.off('readable', this.#readable);
      this.#client.reject(HTTP_ERRORS.plainHttp, this.#owner);
    } else if (state === 'invalid') {
      this.#owner.telemetry.connectionClosed('tls');
      this.close();
    }
    this.#owner.memory.added(chunk.length);
  };

  readonly #begin = (): void => {
    const { socket } = this.#client;
    if (!socket.writable) return;

    runGuarded(this.#client, () => {
      socket.off('readable', this.#readable);
      socket.unshift(this.#hello.bytes);
      this.#beginHandshake(this.#hello);
    });
  };
}
