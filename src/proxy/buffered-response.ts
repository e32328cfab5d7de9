/** Buffers a response for a slow client, so that the upstream can finish. */
import type { Buffer } from 'node:buffer';
import { HeldBytes } from '../http/held-bytes.ts';
import type { ClientResponse, ResponseContext, ResponseHead } from '../http/http-message.ts';

/** Under a limit with `fair`, this much of each body is held in memory for a slow client: 1 MiB. */
export const FAIR_BUFFER_BYTES = 1_048_576;

/**
 * A response that reports backpressure only when it holds more than {@link FAIR_BUFFER_BYTES}. It
 * delays nothing while the client keeps up.
 *
 * The bytes are not left to the socket, which would write them all at once, and so hide the
 * progress of a slow client until it has read the last of them.
 */
export class BufferedResponse implements ClientResponse {
  readonly #target: ClientResponse;
  readonly #memory: ResponseContext['memory'];
  readonly #held = new HeldBytes();
  /** Whether the target has reported backpressure. Only then are bytes held. */
  #isCongested = false;
  /** It is set while the end of the response waits behind held bytes. */
  #trailers: readonly string[] | undefined = undefined;
  #onDrained: (() => void) | undefined = undefined;
  #onFlushed: (() => void) | undefined = undefined;

  /** Wraps a response that has not begun. `memory` evicts clients that hold too much. */
  constructor(target: ClientResponse, memory: ResponseContext['memory']) {
    this.#target = target;
    this.#memory = memory;
  }

  get awaitsContinue(): boolean {
    return this.#target.awaitsContinue;
  }

  get started(): boolean {
    return this.#target.started;
  }

  get destroyed(): boolean {
    return this.#target.destroyed;
  }

  get unflushed(): number {
    return this.#held.size + this.#target.unflushed;
  }

  get bufferBytes(): number {
    return this.#held.size + this.#target.bufferBytes;
  }

  get #hasRoom(): boolean {
    return this.#held.size <= FAIR_BUFFER_BYTES;
  }

  data(chunk: Buffer): boolean {
    if (this.#isCongested) {
      this.#held.push(chunk);
      this.#memory.added(chunk.length);
    } else if (!this.#target.data(chunk)) this.#awaitTarget();
    return this.#hasRoom;
  }

  flush(): boolean {
    if (!this.#isCongested && !this.#target.flush()) this.#awaitTarget();
    return this.#hasRoom;
  }

  end(trailers: readonly string[]): void {
    if (this.#held.size === 0) this.#target.end(trailers);
    else this.#trailers = trailers;
  }

  drained(callback: () => void): void {
    this.#onDrained = callback;
  }

  flushed(callback: () => void): void {
    if (this.#trailers === undefined) this.#target.flushed(callback);
    else this.#onFlushed = callback;
  }

  #awaitTarget(): void {
    this.#isCongested = true;
    this.#target.drained(() => this.#writeHeld());
  }

  /** Writes as much as the client accepts, and then the end of the response if it is due. */
  #writeHeld(): void {
    this.#isCongested = false;
    while (!this.#isCongested && !this.destroyed) {
      const block = this.#held.shift();
      if (block === undefined) break;
      if (!this.#target.data(block)) this.#awaitTarget();
    }

    if (this.#held.size === 0) this.#writeEnd();
    if (!this.#hasRoom) return;

    const onDrained = this.#onDrained;
    this.#onDrained = undefined;
    onDrained?.();
  }

  #writeEnd(): void {
    const trailers = this.#trailers;
    if (trailers === undefined) return;

    this.#trailers = undefined;
    this.#target.end(trailers);
    if (this.#onFlushed === undefined) return;

    if (this.#target.unflushed === 0) this.#onFlushed();
    else this.#target.flushed(this.#onFlushed);
  }

  // The remaining methods do not concern the held bytes.

  send(
    status: number,
    fields: readonly string[],
    body: string,
    trailers?: readonly string[],
  ): void {
    this.#target.send(status, fields, body, trailers);
  }

  begin(head: ResponseHead): void {
    this.#target.begin(head);
  }

  discard(): void {
    this.#target.discard();
  }

  destroy(): void {
    this.#target.destroy();
  }

  takesBuffer(): boolean {
    return this.#target.takesBuffer();
  }

  writeContinue(): void {
    this.#target.writeContinue();
  }

  writeInformation(status: number, fields: readonly string[]): void {
    this.#target.writeInformation(status, fields);
  }
}
