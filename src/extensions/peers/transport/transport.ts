/** The contract between the network and the code that talks to peers. */
import { PeerError } from '../../../base/errors.ts';
import type { PeerRejection } from '../../../base/vocabulary/telemetry.ts';

/** Maximum size of a request or response in bytes. */
export const MAX_REQUEST = 4 * 1024 ** 2;
/** Timeout of requests, including the time to connect. */
export const REQUEST_TIMEOUT_MS = 3_000;
/** The receiver of a TCP connection acknowledges what it has read at this interval. */
export const ACK_INTERVAL_MS = 1_000;
/** The instance that has opened a TCP connection closes it after this time without use. */
export const IDLE_TIMEOUT_MS = 60_000;
/** Maximum number of requests that wait for the response of one peer. */
export const MAX_PENDING_REQUESTS = 1_024;
/** No request is added while this many bytes of requests, or of responses, wait for one peer. */
export const MAX_PENDING_BYTES = 64 * 1024 ** 2;

/**
 * Sends bytes between instances. Every implementation, including the simulated network, must pass
 * test/support/conformance/transport.ts.
 */
export interface Transport {
  /** Maximum size of a message in bytes. */
  readonly maxMessage: number;
  /** Maximum size of a request or response in bytes. */
  readonly maxRequest: number;
  /** Bytes on the network in addition to those of a message, and of a request or response. */
  readonly framing: { readonly message: number; readonly request: number };
  /** Sets the handler. It must be called once, and connections are refused until then. */
  receive(handler: TransportHandler): void;
  /**
   * Listens. Resolves with the port, which the system chooses if 0 was configured.
   * @throws SluiceError SLUICE_LISTEN
   */
  start(): Promise<number>;
  /**
   * Sends one message, best effort: it may be lost, duplicated, late, or out of order. Never throws
   * for network errors and never waits. Queues a bounded number of bytes for a slow peer. `bytes`
   * must not be changed afterwards.
   *
   * @param to `host:port`, with an IPv4 address, an IPv6 address in brackets, or a name
   */
  send(to: string, bytes: Uint8Array): void;
  /**
   * Sends a request and resolves with the response. If a connection breaks, the request may arrive
   * again; the replay guard then rejects the copy.
   *
   * @throws PeerError SLUICE_PEER_UNREACHABLE if no response arrives in time; `refused`: the peer's
   *   machine refused the connection
   * @throws OtherFormatError if the peer refuses the message format of this instance
   * @throws UnsentRequestError if this instance cannot send another request now
   */
  request(to: string, bytes: Uint8Array): Promise<Uint8Array>;
  /** Closes all sockets. Pending requests fail, and unsent messages are lost. */
  stop(): Promise<void>;
}

/**
 * The reasons for a refused connection that both instances report, because only an operator can
 * fix them: another message format, or another secret. Their indexes are sent, so keep the order.
 */
export const MISMATCHES = ['version', 'unauthenticated'] as const satisfies PeerRejection[];
export type Mismatch = (typeof MISMATCHES)[number];

/**
 * The program at an address has refused the message format of this instance. Instances without a
 * common format cannot authenticate each other, so only the address vouches for this answer.
 */
export class OtherFormatError extends PeerError {
  constructor(to: string) {
    super(`request to ${to} failed: the peer uses a different message format`, false);
  }
}

/** Receives what a {@link Transport} reads from the network. Its methods must not throw. */
export interface TransportHandler {
  /** The greeting that opens a connection: at most 512 bytes, different each time. */
  hello(): Uint8Array;
  /**
   * Returns the address of the peer that has opened a connection with this greeting, or why the
   * greeting is rejected.
   */
  admit(hello: Uint8Array): string | { readonly rejected: PeerRejection };
  /**
   * Reports that this instance or the other side has refused a connection. Anybody can cause this
   * call, because nothing is authenticated yet.
   *
   * @param address `host:port` if this instance has connected, otherwise the remote IP address
   */
  refused(address: string, mismatch: Mismatch): void;
  /** Receives a message, whose bytes are only valid during the call. */
  message(bytes: Uint8Array): void;
  /**
   * Returns the response, or `undefined` to make the request fail. The bytes of the request are
   * only valid during the call.
   */
  request(bytes: Uint8Array): Uint8Array | undefined;
  /** Returns how much of all that was received so far has failed its authentication. */
  countForgeries(): number;
}
