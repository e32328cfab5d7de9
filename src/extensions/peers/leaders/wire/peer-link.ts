/** Carries the messages between leaders over a channel of the fleet. */

import { WireError } from '../../../../base/errors.ts';
import type { Json } from '../../../../base/json-readers.ts';
import { listOf, parseJson } from '../../../../base/json-readers.ts';
import type { Channel, Peer } from '../../peer.ts';

/** The kinds of messages between leaders. */
export type MessageKind =
  | 'call'
  | 'reset'
  | 'report'
  | 'heartbeat'
  | 'ping'
  | 'claim'
  | 'copies'
  | 'fetch'
  | 'replicate'
  | 'copy-broken'
  | 'offer';

/** What can be sent: lists, or the objects of `messages.ts`. */
type Body = Json | object;
type Handler = (from: Peer, body: Json) => Body;

/**
 * The messages of one sharing strategy, as JSON lists: a kind, and a body. A message that needs no
 * response can have several bodies.
 */
export class PeerLink {
  readonly #channel: Channel;
  readonly #handlers = new Map<Json | undefined, Handler>();

  constructor(channel: Channel) {
    this.#channel = channel;

    const handle = (from: Peer, payload: Uint8Array): Body => {
      const [kind, body = null, ...otherBodies] = listOf(parseJson(payload));
      const handler = this.#handlers.get(kind);
      if (handler === undefined) throw new WireError('unknown kind of message');
      const response = handler(from, body);
      for (const other of otherBodies) handler(from, other);
      return response;
    };
    channel.receive({
      message: (from, payload) => void handle(from, payload),
      request: (from, payload) => Buffer.from(JSON.stringify(handle(from, payload))),
    });
  }

  /**
   * Sends a message that may be lost. Large bodies are sent as a request, so that they do not
   * displace messages in the queue of the peer.
   */
  send(to: string, kind: MessageKind, body: Body): void {
    this.#transmit(to, encode(kind, body));
  }

  /**
   * Sends bodies like {@link send}, but in as few messages as possible, because encrypting a
   * message costs more than handling a small body.
   */
  sendAll(to: string, kind: MessageKind, bodies: readonly Body[]): void {
    const head = JSON.stringify(kind);
    const emptyBytes = `[${head}]`.length;
    let parts: string[] = [];
    let bytes = emptyBytes;
    const flush = (): void => {
      if (parts.length > 0) this.#transmit(to, Buffer.from(`[${head},${parts.join(',')}]`));
      parts = [];
      bytes = emptyBytes;
    };

    for (const body of bodies) {
      const part = JSON.stringify(body);
      const bytesWithComma = Buffer.byteLength(part) + 1;
      if (bytes + bytesWithComma > this.#channel.maxPayload) flush();
      parts.push(part);
      bytes += bytesWithComma;
    }
    flush();
  }

  /** Sends like {@link send} and returns true, unless the message is too large for a request. */
  sendIfFits(to: string, kind: MessageKind, body: Body): boolean {
    const payload = encode(kind, body);
    if (payload.length > this.#channel.maxRequest) return false;

    this.#transmit(to, payload);
    return true;
  }

  #transmit(to: string, payload: Buffer): void {
    if (payload.length <= this.#channel.maxPayload) this.#channel.send(to, payload);
    else this.#channel.request(to, payload).catch(() => {});
  }

  /**
   * Sends a message, and resolves with the response of the peer.
   * @throws PeerError if the peer does not respond
   * @throws WireError if the response is not JSON
   */
  async request(to: string, kind: MessageKind, body: Body): Promise<Json> {
    return parseJson(await this.#channel.request(to, encode(kind, body)));
  }

  /**
   * Sets the handler for one kind of message. The handler returns the response to a request, and
   * throws a `WireError` if the body is malformed.
   */
  on(kind: MessageKind, handle: Handler): void {
    this.#handlers.set(kind, handle);
  }
}

function encode(kind: MessageKind, body: Body): Buffer {
  return Buffer.from(JSON.stringify([kind, body]));
}
