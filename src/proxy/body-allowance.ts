/** Asks `BodyMemory` for what the body of an LLM call needs, and pauses the body while it waits. */
import { runGuarded } from '../http/guard.ts';
import type { BodyMemory, BodyNeed } from '../overload/body-memory.ts';
import { CLAIM_STEP_BYTES } from '../overload/body-memory.ts';
import { maxExpandedBytes } from '../request/body/compressed-body.ts';
import type { BodyParsing } from '../request/body/request-fields.ts';
import type { Downstream } from './downstream.ts';

/** An uncompressed body of up to this size never waits for memory. */
export const SMALL_CALL_BYTES = 1_048_576;
/** A body is in memory twice while its chunks are joined. */
const COPIES = 2;

/**
 * The memory that one body may use. Its claim is kept in `downstream.bodyClaim`, because the
 * exchange holds the memory beyond the admission, and releases it.
 */
export class BodyAllowance {
  readonly #downstream: Downstream;
  readonly #memory: BodyMemory;
  /** The counted address of the client. */
  readonly #address: string;
  readonly #maxBytes: number;
  readonly #isCompressed: boolean;
  /** The bytes that may arrive before the body has to ask for more memory. */
  #grantedBytes: number;

  constructor(downstream: Downstream, memory: BodyMemory, address: string, parsing: BodyParsing) {
    this.#downstream = downstream;
    this.#memory = memory;
    this.#address = address;
    this.#maxBytes = parsing.maxBytes;
    this.#isCompressed = parsing.format.kind === 'json' && parsing.format.compression !== undefined;
    // A body that is known to be large waits early, so that many waiting bodies hold little.
    const isLarge = downstream.announcesMoreThan(SMALL_CALL_BYTES);
    this.#grantedBytes = isLarge ? CLAIM_STEP_BYTES : SMALL_CALL_BYTES;
  }

  /**
   * Notes that a part of the body has arrived. A body that has used up its memory asks for another
   * step, and is paused until it gets that step. `onGranted` is then called.
   */
  bodyMoved(onGranted: () => void): void {
    const { received, bodyClaim } = this.#downstream;
    bodyClaim?.moved();
    if (received.received <= this.#grantedBytes || received.complete) return;
    // Beyond `maxBytes`, the wait for the body is about to end.
    if (received.received > this.#maxBytes) return;

    const bytes = received.received + CLAIM_STEP_BYTES;
    const mostBytes = this.#mostBytesOf(received.head.contentLength ?? this.#maxBytes);
    const resume = (): void => {
      this.#grantedBytes = bytes;
      onGranted();
      if (!received.isFlowing) received.resume();
    };
    if (this.#take({ bytes, mostBytes }, resume)) resume();
    else received.pause();
  }

  /** Calls `read` as soon as there is memory for all copies of a complete body of this size. */
  whenCopiesFit(bodyBytes: number, read: () => void): void {
    const isSmall = bodyBytes <= (this.#isCompressed ? 0 : SMALL_CALL_BYTES);
    const bytes = this.#mostBytesOf(bodyBytes);
    if (isSmall || this.#take({ bytes, mostBytes: bytes }, read)) read();
  }

  /** Returns the memory that a compressed body does not need, now that its plain size is known. */
  decompressed(bodyBytes: number, plainBytes: number): void {
    this.#downstream.bodyClaim?.shrinkTo(bodyBytes + COPIES * plainBytes);
  }

  /** Returns true if the body gets the memory immediately. Otherwise, `resume` is called later. */
  #take(need: BodyNeed, resume: () => void): boolean {
    const downstream = this.#downstream;
    downstream.bodyClaim ??= this.#memory.claimFor(this.#address, downstream.user);
    return downstream.bodyClaim.take(need, () => runGuarded(downstream.user, resume));
  }

  /** Returns the most memory that a body of this size needs until it is forwarded. */
  #mostBytesOf(bodyBytes: number): number {
    if (!this.#isCompressed) return COPIES * bodyBytes;
    return bodyBytes + COPIES * maxExpandedBytes(bodyBytes, this.#maxBytes);
  }
}
