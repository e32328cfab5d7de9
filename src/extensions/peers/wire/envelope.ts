/** The encrypted envelope around each message between peers. */
import { asBuffer } from '../../../base/as-buffer.ts';
import type { Clock } from '../../../base/clock.ts';
import { WireError } from '../../../base/errors.ts';
import type { PeerRejection } from '../../../base/vocabulary/telemetry.ts';
import type { Peer } from '../peer.ts';
import { MAX_NUMBER_BYTES, Reader, Writer } from './binary.ts';
import { CIPHER_BYTES, PeerCipher, tagOf } from './peer-cipher.ts';
import { MAX_CLOCK_GAP_MS, ReplayGuard } from './replay-guard.ts';

// The first byte of a message.
const MAGIC = 0xe0;
const MAGIC_MASK = 0xf0;
const VERSION = 2;
// The second byte has the flags, and the third byte the subject.
const FLAGS_AT = 1;
const KIND_MASK = 0b011;
const ADDRESSED = 0b100;
const ALL_FLAGS = KIND_MASK | ADDRESSED;
const SUBJECT_AT = 2;
/** Three numbers precede the payload: the incarnation, the sequence number and the time. */
const NUMBERS = 3;
/** The shortest address has a length and one character, and the shortest number one byte. */
const MIN_BYTES = CIPHER_BYTES + 2 + NUMBERS;

/** `hello` opens a connection. */
export type EnvelopeKind = 'message' | 'request' | 'response' | 'hello';
const KINDS: readonly EnvelopeKind[] = ['message', 'request', 'response', 'hello'];

/** An encrypted message. */
export interface Sealed {
  readonly bytes: Buffer;
  /** The authentication tag of a request, to which its response is bound. Otherwise it is empty. */
  readonly tag: string;
}

/** An authentic message that has not been received before. */
export interface Opened {
  readonly kind: EnvelopeKind;
  readonly subject: number;
  readonly from: Peer;
  /** Whether the message was sealed for this instance alone. */
  readonly isAddressed: boolean;
  /** When it was sent, by the sender's clock. */
  readonly time: number;
  readonly payload: Uint8Array;
  /** See {@link Sealed.tag}. */
  readonly tag: string;
}

/** Says why a message is not accepted. */
export interface Rejected {
  readonly rejected: PeerRejection;
  /** The sender, if the message is authentic. */
  readonly from: Peer | undefined;
}

/**
 * Seals and opens all messages between peers. In version 2 of the format, a message is what
 * {@link PeerCipher} makes of this header and this plaintext:
 *
 *     header     1 byte    0xE0 + version
 *                1 byte    kind (bits 0 and 1), addressed (bit 2)
 *                1 byte    subject
 *     plaintext  text      the sender's address, preceded by its length
 *                numbers   the sender's incarnation, the sequence number, the Unix milliseconds
 *                bytes     payload
 *
 * Numbers as {@link Writer.number}. The cipher's context is the receiver's address if `addressed`,
 * the tag of the request for a response, and otherwise empty.
 *
 * **Protects against** eavesdropping, forgery and changes, provided that nobody guesses the secret;
 * and against replays: each sequence number of a sender is accepted once, within the last 8,192;
 * messages of an earlier incarnation are rejected; and so are messages older than 10 s. A response
 * is only valid for its request.
 *
 * **Does not protect against** traffic analysis: the header, the size and the time of a message are
 * visible. An attacker on the path can drop, delay (up to 10 s) and reorder messages, which
 * counters that are merged by maximum tolerate. A message that is not addressed can be replayed
 * once to instances that it was not sent to, and those of the last 10 s once to an instance that
 * has just started, so it must be true for every receiver. With the secret, an attacker can use the
 * address of any instance. An instance whose clock differs by more than 10 s is rejected by all
 * others, and rejects them.
 *
 * A sealed message may be sent to many peers: sequence numbers belong to the sender.
 */
export class Envelope {
  readonly self: Peer;
  #cipher: PeerCipher;
  readonly #clock: Clock;
  readonly #senders: ReplayGuard;
  readonly #head: Writer;
  readonly #headBytes: number;
  // The last sequence numbers. Requests and greetings are numbered apart from messages.
  #messages = 0;
  #sessions = 0;

  /**
   * @param secrets the first encrypts, and all are accepted, so that a fleet can replace its
   *   secret one instance at a time
   * @throws SluiceError SLUICE_WIRE_MALFORMED for an address that is not 1 to 255 characters of
   *   printable ASCII
   */
  constructor(self: Peer, secrets: readonly string[], clock: Clock) {
    if (!/^[\x21-\x7e]{1,255}$/.test(self.address))
      throw new WireError(`"${self.address}" cannot be a host's address`);

    this.self = self;
    this.#cipher = new PeerCipher(secrets);
    this.#clock = clock;
    this.#senders = new ReplayGuard(clock);

    // The start of the plaintext is equal in all messages.
    this.#head = new Writer(envelopeBytes(self));
    this.#head.shortText(self.address);
    this.#head.number(self.incarnation);
    this.#headBytes = this.#head.length;
  }

  /** Replaces the secrets. Sequence numbers continue, so earlier messages cannot be replayed. */
  useSecrets(secrets: readonly string[]): void {
    this.#cipher = new PeerCipher(secrets);
  }

  /**
   * Encrypts a payload under the next sequence number.
   * @param to if set, only the peer with this address accepts the message
   */
  seal(
    kind: 'message' | 'request' | 'hello',
    subject: number,
    payload: Uint8Array,
    to?: string,
  ): Sealed {
    if (kind === 'message') this.#messages++;
    else this.#sessions++;

    const sequence = kind === 'message' ? this.#messages : this.#sessions;
    return this.#seal(kind, subject, payload, sequence, to !== undefined, to ?? '');
  }

  /** Encrypts the response to a request. It opens only as the response to that request. */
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
    kind: EnvelopeKind,
    subject: number,
    payload: Uint8Array,
    sequence: number,
    isAddressed: boolean,
    context: string,
  ): Sealed {
    const head = this.#head;
    head.backTo(this.#headBytes);
    head.number(sequence);
    head.number(this.#clock.now());

    const flags = KINDS.indexOf(kind) | (isAddressed ? ADDRESSED : 0);
    const header = ((MAGIC | VERSION) << 16) | (flags << 8) | subject;
    const bytes = this.#cipher.encrypt(header, head.view(), payload, context);
    return { bytes, tag: kind === 'request' ? tagOf(bytes) : '' };
  }

  #open(data: Uint8Array, requestTag: string | undefined): Opened | Rejected {
    // The version comes before the length, because another format may have shorter messages.
    const first = data[0] ?? 0;
    if ((first & MAGIC_MASK) !== MAGIC) return rejected('malformed');
    if (first !== (MAGIC | VERSION)) return rejected('version');
    if (data.length < MIN_BYTES) return rejected('malformed');

    const bytes = asBuffer(data);
    const flags = bytes.readUInt8(FLAGS_AT);
    const kind = KINDS[flags & KIND_MASK];
    const isAddressed = (flags & ADDRESSED) !== 0;
    if (
      kind === undefined ||
      flags > ALL_FLAGS ||
      (kind === 'response') !== (requestTag !== undefined)
    ) {
      return rejected('malformed');
    }

    const context = requestTag ?? (isAddressed ? this.self.address : '');
    const plaintext = this.#cipher.decrypt(bytes, context);
    if (plaintext === undefined) return rejected('unauthenticated');

    try {
      const reader = new Reader(plaintext);
      const address = reader.text();
      const incarnation = reader.number();
      const sequence = reader.number();
      const time = reader.number();

      const from = this.#take({ address, incarnation }, sequence, time, kind);
      if ('rejected' in from) return from;
      return {
        kind,
        subject: bytes.readUInt8(SUBJECT_AT),
        from,
        isAddressed,
        time,
        payload: reader.rest(),
        tag: kind === 'request' ? tagOf(bytes) : '',
      };
    } catch (error) {
      if (error instanceof WireError) return rejected('malformed');
      throw error;
    }
  }

  /** Returns the sender of an authentic message, unless the message is too old or is a replay. */
  #take(from: Peer, sequence: number, time: number, kind: EnvelopeKind): Peer | Rejected {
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
  return CIPHER_BYTES + 1 + self.address.length + NUMBERS * MAX_NUMBER_BYTES;
}

function rejected(reason: PeerRejection, from?: Peer): Rejected {
  return { rejected: reason, from };
}
