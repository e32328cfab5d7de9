import type { KeyObject } from 'node:crypto';
import { createHmac, createSecretKey, hash, hkdfSync } from 'node:crypto';
import type { Clock } from '../../core/clock.ts';
import { WireError } from '../../core/errors.ts';
import type { PeerRejection } from '../../core/telemetry.ts';
import type { Peer } from '../cluster.ts';
import { Reader, Writer } from './binary.ts';

/** HMAC-SHA-256, truncated to half as allowed by RFC 2104 section 5. */
const TAG_BYTES = 16;

const MAGIC = 0xe0;
const VERSION = 1;
const ADDRESSED = 4;
const MAX_NUMBER_BYTES = 8;
/** Magic and version, kind, subject, the shortest address, three numbers, tag. */
const MIN_BYTES = 3 + 2 + 3 + TAG_BYTES;

/** `hello` opens a connection. */
export type Kind = 'message' | 'request' | 'response' | 'hello';
const KINDS: readonly Kind[] = ['message', 'request', 'response', 'hello'];

/** A signed message. */
export interface Sealed {
  readonly bytes: Buffer;
  /** Its signature. A response is bound to that of its request. */
  readonly tag: string;
}

export interface Opened {
  readonly kind: Kind;
  readonly subject: number;
  readonly from: Peer;
  /** Whether the message was signed for this instance alone. */
  readonly isAddressed: boolean;
  /** When it was sent, by the sender's clock. */
  readonly time: number;
  /** Part of the received bytes, not copied. */
  readonly payload: Uint8Array;
  readonly tag: string;
}

export interface Rejected {
  readonly rejected: PeerRejection;
  /** The sender, if the message is authentic. */
  readonly from: Peer | undefined;
}

/**
 * Signs and verifies all messages between peers. Format, version 1:
 *
 *     0xE0 + version | kind (bits 0, 1), addressed (bit 2) | subject | length, sender's address | its incarnation
 *     | sequence number | wall time, ms | payload | 16 bytes of HMAC-SHA-256 over all before and the context
 *
 * Numbers as {@link Writer.number}. The context is not sent: the receiver's address if `addressed`,
 * the tag of the request for a response, otherwise nothing. It is signed after the body, followed
 * by its length in one byte.
 *
 * **Protects against** forged and modified messages, provided that the secret cannot be guessed;
 * and against replays: each sequence number of a sender is accepted once, within the last 8,192;
 * messages of an earlier incarnation are rejected; and so are messages older than 10 s. A response
 * is only valid for its request.
 *
 * **Does not protect against** eavesdropping: counters and their keys are not encrypted. An
 * attacker on the path can drop, delay (up to 10 s) and reorder messages, which counters that are
 * merged by maximum tolerate. A message that is not addressed can be replayed once to instances
 * that it was not sent to, and those of the last 10 s once to an instance that has just started, so
 * it must be true for every receiver. With the secret, an attacker can use the address of any
 * instance. An instance whose clock differs by more than 10 s is rejected by all others, and
 * rejects them.
 *
 * A signed message may be sent to many peers: sequence numbers belong to the sender.
 */
export class Envelope {
  readonly self: Peer;
  readonly #key: PeerKey;
  readonly #clock: Clock;
  readonly #senders: ReplayGuard;
  readonly #head: Writer;
  readonly #headBytes: number;
  #messages = 0;
  #sessions = 0;

  /**
   * @throws SluiceError SLUICE_WIRE_MALFORMED for an address that is not 1 to 255 characters of
   *   printable ASCII
   */
  constructor(self: Peer, secret: string, clock: Clock) {
    if (!/^[\x21-\x7e]{1,255}$/.test(self.address))
      throw new WireError(`"${self.address}" cannot be a host's address`);
    this.self = self;
    this.#key = new PeerKey(secret);
    this.#clock = clock;
    this.#senders = new ReplayGuard(clock);
    this.#head = new Writer(envelopeBytes(self));
    this.#head.byte(MAGIC | VERSION);
    this.#head.byte(0);
    this.#head.byte(0);
    this.#head.shortText(self.address);
    this.#head.number(self.incarnation);
    this.#headBytes = this.#head.length;
  }

  /** @param to if set, only the peer with this address accepts it */
  seal(
    kind: 'message' | 'request' | 'hello',
    subject: number,
    payload: Uint8Array,
    to?: string,
  ): Sealed {
    const sequence = kind === 'message' ? ++this.#messages : ++this.#sessions;
    return this.#seal(kind, subject, payload, sequence, to !== undefined, to ?? '');
  }

  /** Signs the response to a request. Only the requester can open it. */
  sealResponse(request: Opened, payload: Uint8Array): Sealed {
    return this.#seal('response', request.subject, payload, 0, false, request.tag);
  }

  /** Opens anything except a response. Accepts each message once. Never throws. */
  open(bytes: Uint8Array): Opened | Rejected {
    return this.#open(bytes, undefined);
  }

  /** Opens the response to `request`. */
  openResponse(bytes: Uint8Array, request: Sealed): Opened | Rejected {
    return this.#open(bytes, request.tag);
  }

  #seal(
    kind: Kind,
    subject: number,
    payload: Uint8Array,
    sequence: number,
    isAddressed: boolean,
    context: string,
  ) {
    const head = this.#head;
    head.backTo(this.#headBytes);
    head.number(sequence);
    head.number(this.#clock.now());
    const bytes = Buffer.allocUnsafe(head.length + payload.length + TAG_BYTES);
    bytes.set(head.view());
    bytes[1] = KINDS.indexOf(kind) | (isAddressed ? ADDRESSED : 0);
    bytes[2] = subject;
    bytes.set(payload, head.length);
    this.#key.sign(bytes, context);
    return { bytes, tag: tagOf(bytes) };
  }

  #open(data: Uint8Array, requestTag: string | undefined): Opened | Rejected {
    if (data.length < MIN_BYTES) return rejected('malformed');
    const bytes = Buffer.from(data.buffer, data.byteOffset, data.byteLength);
    const first = bytes[0] ?? 0;
    const flags = bytes[1] ?? 0;
    if ((first & 0xf0) !== MAGIC) return rejected('malformed');
    if (first !== (MAGIC | VERSION)) return rejected('version');
    const kind = KINDS[flags & 3];
    const isAddressed = (flags & ADDRESSED) !== 0;
    if (kind === undefined || flags > 7 || (kind === 'response') !== (requestTag !== undefined)) {
      return rejected('malformed');
    }
    // Before anything else is parsed.
    if (!this.#key.verify(bytes, requestTag ?? (isAddressed ? this.self.address : ''))) {
      return rejected('unauthenticated');
    }
    try {
      const reader = new Reader(bytes.subarray(3, bytes.length - TAG_BYTES));
      const [address, incarnation, sequence, time] = [
        reader.text(),
        reader.number(),
        reader.number(),
        reader.number(),
      ];
      const from = this.#take({ address, incarnation }, sequence, time, kind);
      if ('rejected' in from) return from;
      return {
        kind,
        subject: bytes[2] ?? 0,
        from,
        isAddressed,
        time,
        payload: reader.rest(),
        tag: tagOf(bytes),
      };
    } catch (error) {
      if (error instanceof WireError) return rejected('malformed');
      throw error;
    }
  }

  #take(from: Peer, sequence: number, time: number, kind: Kind): Peer | Rejected {
    // A response is as recent as its request.
    if (kind === 'response') return from;
    if (Math.abs(this.#clock.now() - time) > MAX_CLOCK_GAP_MS) return rejected('clock', from);
    // This instance never sends messages to itself, but it may send requests through an alias.
    if (kind === 'message' && from.address === this.self.address) return rejected('replayed', from);
    const taken = this.#senders.take(from.address, from.incarnation, sequence, kind !== 'message');
    return typeof taken === 'string' ? rejected(taken, from) : taken;
  }
}

/** Maximum number of bytes that the envelope adds to a payload. */
export function envelopeBytes(self: Peer): number {
  return 4 + self.address.length + 3 * MAX_NUMBER_BYTES + TAG_BYTES;
}

function tagOf(bytes: Buffer): string {
  return bytes.toString('latin1', bytes.length - TAG_BYTES);
}

function rejected(reason: PeerRejection, from?: Peer): Rejected {
  return { rejected: reason, from };
}

/** Maximum difference between the clocks of two instances. */
const MAX_CLOCK_GAP_MS = 10_000;

/**
 * Silent senders are forgotten after this time, when all their messages are rejected as too old:
 * they were at most one gap ahead.
 */
const FORGET_MS = 2 * MAX_CLOCK_GAP_MS + 1_000;

/**
 * Messages arrive out of order, and each peer receives only some of the numbers: as many as a large
 * cluster sends in a second.
 */
const MESSAGE_WINDOW = 8_192;
const SESSION_WINDOW = 1_024;

const MAX_SENDERS = 16_384;

interface Sender {
  readonly peer: Peer;
  readonly messages: ReplayWindow;
  /** Requests and greetings have their own numbers, because they are slower than messages. */
  readonly sessions: ReplayWindow;
  /** When a message was last accepted, monotonic milliseconds. */
  lastAt: number;
}

/**
 * Remembers the sequence numbers of each sender, to accept no message twice. About 1.3 KiB per
 * sender, until 21 s after its last message.
 */
export class ReplayGuard {
  readonly #clock: Clock;
  readonly #senders = new Map<string, Sender>();
  #sweptAt = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Accepts an authentic message and returns its sender, or the reason why it is rejected. */
  take(
    address: string,
    incarnation: number,
    sequence: number,
    isSession: boolean,
  ): Peer | PeerRejection {
    const now = this.#clock.monotonic();
    let sender = this.#senders.get(address);
    if (sender === undefined || sender.peer.incarnation !== incarnation) {
      if (
        sender !== undefined &&
        sender.peer.incarnation > incarnation &&
        now - sender.lastAt <= FORGET_MS
      ) {
        return 'replayed';
      }
      if (sender === undefined && !this.#makeRoom(now)) return 'overloaded';
      sender = {
        peer: { address, incarnation },
        messages: new ReplayWindow(MESSAGE_WINDOW),
        sessions: new ReplayWindow(SESSION_WINDOW),
        lastAt: now,
      };
      this.#senders.set(address, sender);
    }
    if (!(isSession ? sender.sessions : sender.messages).take(sequence)) return 'replayed';
    sender.lastAt = now;
    return sender.peer;
  }

  #makeRoom(now: number): boolean {
    if (now - this.#sweptAt >= FORGET_MS || this.#senders.size >= MAX_SENDERS) {
      this.#sweptAt = now;
      for (const [address, { lastAt }] of this.#senders)
        if (now - lastAt > FORGET_MS) this.#senders.delete(address);
    }
    return this.#senders.size < MAX_SENDERS;
  }
}

const WORD_BITS = 32;

/**
 * The sequence numbers of one sender that have been seen. Accepts each number once, in any order,
 * within the last `size` below the highest. A ring of bit blocks, so that advancing clears blocks
 * and shifts nothing (RFC 6479).
 */
export class ReplayWindow {
  readonly #words: Uint32Array;
  readonly #size: number;
  #highest = 0;

  /** @param size a multiple of 32; takes `size / 8` bytes */
  constructor(size: number) {
    // One more block than the window, because that of the highest number is only partly in use.
    this.#words = new Uint32Array(size / WORD_BITS + 1);
    this.#size = size;
  }

  /** Returns whether `sequence` (an integer, 1 or more) is new, and remembers it. */
  take(sequence: number): boolean {
    if (sequence < 1 || sequence + this.#size <= this.#highest) return false;
    const block = Math.floor(sequence / WORD_BITS);
    if (sequence > this.#highest) {
      const from = Math.floor(this.#highest / WORD_BITS);
      const blocks = Math.min(block - from, this.#words.length);
      for (let i = 1; i <= blocks; i++) this.#words[(from + i) % this.#words.length] = 0;
      this.#highest = sequence;
    }
    const at = block % this.#words.length;
    const word = this.#words[at] ?? 0;
    const bit = 1 << (sequence % WORD_BITS);
    if ((word & bit) !== 0) return false;
    this.#words[at] = word | bit;
    return true;
  }
}

const BLOCK = 64;
const DIGEST = 32;
/**
 * Up to this size, two one-shot hashes over a buffer are used, which take half as long as an Hmac
 * object.
 */
const ONE_SHOT = 4_096;

/**
 * The key of a deployment, derived from the configured secret by HKDF-SHA-256 (RFC 5869). Signs
 * with HMAC-SHA-256 (RFC 2104). HKDF does not make a weak secret strong: an attacker who has
 * captured one packet can guess offline, so the secret should be 16 random bytes or more.
 */
export class PeerKey {
  readonly #key: KeyObject;
  /** The key XOR ipad, followed by space for the signed bytes. */
  readonly #inner = Buffer.alloc(BLOCK + ONE_SHOT, 0x36);
  /** The key XOR opad, followed by space for the inner digest. */
  readonly #outer = Buffer.alloc(BLOCK + DIGEST, 0x5c);

  constructor(secret: string) {
    const key = Buffer.from(
      hkdfSync('sha256', secret, 'sluice peers', 'wire 1: HMAC-SHA-256', DIGEST),
    );
    this.#key = createSecretKey(key);
    for (const [i, byte] of key.entries()) {
      this.#inner[i] = byte ^ 0x36;
      this.#outer[i] = byte ^ 0x5c;
    }
  }

  /** Writes the tag into the last {@link TAG_BYTES} of `bytes`. */
  sign(bytes: Buffer, context: string): void {
    const end = bytes.length - TAG_BYTES;
    bytes.write(this.#digest(bytes, end, context), end, TAG_BYTES, 'latin1');
  }

  /** Whether the last {@link TAG_BYTES} of `bytes` are the tag of the others and `context`. */
  verify(bytes: Buffer, context: string): boolean {
    const end = bytes.length - TAG_BYTES;
    const expected = this.#digest(bytes, end, context);
    // In constant time.
    let difference = 0;
    for (let i = 0; i < TAG_BYTES; i++)
      difference |= expected.charCodeAt(i) ^ (bytes[end + i] ?? 0);
    return difference === 0;
  }

  /**
   * @param context known to both sides: at most 255 one-byte characters. Its length comes last, so
   *   that it cannot be confused with the body.
   */
  #digest(bytes: Buffer, end: number, context: string): string {
    const signed = end + context.length + 1;
    if (signed > ONE_SHOT) {
      const hmac = createHmac('sha256', this.#key).update(bytes.subarray(0, end));
      return hmac.update(context, 'latin1').update(Buffer.of(context.length)).digest('binary');
    }
    const inner = this.#inner;
    bytes.copy(inner, BLOCK, 0, end);
    inner.write(context, BLOCK + end, 'latin1');
    inner[BLOCK + signed - 1] = context.length;
    this.#outer.write(hash('sha256', inner.subarray(0, BLOCK + signed), 'binary'), BLOCK, 'latin1');
    return hash('sha256', this.#outer, 'binary');
  }
}
