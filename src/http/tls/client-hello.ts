/** Finds the end of the first message of a TLS client, without interpreting the message. */
import { Buffer } from 'node:buffer';

// A record begins with its type, two bytes of version, and its length (RFC 8446, 5.1).
const RECORD_HEADER_BYTES = 5;
const RECORD_LENGTH_AT = 3;
/** The type of handshake records, and the major version of all versions of TLS. */
const HANDSHAKE_RECORD_START = 0x16_03;
// A handshake message begins with its type and three bytes of length (RFC 8446, 4).
const MESSAGE_HEADER_BYTES = 4;
const MESSAGE_LENGTH_BYTES = 3;
const CLIENT_HELLO_TYPE = 1;
/** Clients may send this much before the first response. Browsers send about 2 KiB. */
const MAX_BYTES = 65_536;

/** `not-tls` stands for another protocol, such as plain HTTP, and `invalid` for broken TLS. */
export type HelloState = 'incomplete' | 'complete' | 'not-tls' | 'invalid';

/**
 * Collects the bytes of a ClientHello, which may be split into any number of TCP segments and TLS
 * records. The time that this takes is linear in the number of bytes.
 */
export class ClientHello {
  #buffer = Buffer.alloc(0);
  #length = 0;
  /** The position of the first record that has not arrived completely. */
  #recordAt = 0;
  /** The content of the complete records, in bytes. */
  #messageBytes = 0;
  readonly #messageHeader = Buffer.alloc(MESSAGE_HEADER_BYTES);

  /** All bytes that were added, including any that follow the ClientHello. */
  get bytes(): Buffer {
    return this.#buffer.subarray(0, this.#length);
  }

  /** Returns the message without the headers of its records. Call it only after `complete`. */
  message(): Buffer {
    const message = Buffer.alloc(this.#messageBytes);
    let length = 0;
    let recordAt = 0;
    while (recordAt < this.#recordAt) {
      const contentAt = recordAt + RECORD_HEADER_BYTES;
      recordAt = contentAt + this.#buffer.readUInt16BE(recordAt + RECORD_LENGTH_AT);
      length += this.#buffer.copy(message, length, contentAt, recordAt);
    }
    return message;
  }

  /** Adds received bytes. It must not be called again after `not-tls` or `invalid`. */
  add(chunk: Buffer): HelloState {
    this.#append(chunk);
    const state = this.#readRecords();
    return state !== 'not-tls' && this.#length > MAX_BYTES ? 'invalid' : state;
  }

  #append(chunk: Buffer): void {
    const length = this.#length + chunk.length;
    if (length > this.#buffer.length) {
      // Unlike `Buffer.concat`, `Buffer.alloc` does not keep a pool of 64 KiB in memory.
      const larger = Buffer.alloc(Math.max(length, 2 * this.#length));
      this.bytes.copy(larger);
      this.#buffer = larger;
    }
    chunk.copy(this.#buffer, this.#length);
    this.#length = length;
  }

  #readRecords(): HelloState {
    while (!this.#isComplete()) {
      const contentAt = this.#recordAt + RECORD_HEADER_BYTES;
      if (contentAt > this.#length) return 'incomplete';
      if (this.#buffer.readUInt16BE(this.#recordAt) !== HANDSHAKE_RECORD_START)
        return this.#recordAt === 0 ? 'not-tls' : 'invalid';

      const end = contentAt + this.#buffer.readUInt16BE(this.#recordAt + RECORD_LENGTH_AT);
      if (end > this.#length) return 'incomplete';

      if (this.#messageBytes < MESSAGE_HEADER_BYTES)
        this.#buffer.copy(this.#messageHeader, this.#messageBytes, contentAt, end);
      if (this.#messageHeader[0] !== CLIENT_HELLO_TYPE) return 'invalid';
      this.#messageBytes += end - contentAt;
      this.#recordAt = end;
    }
    return 'complete';
  }

  #isComplete(): boolean {
    const bodyBytes = this.#messageHeader.readUIntBE(1, MESSAGE_LENGTH_BYTES);
    return this.#messageBytes >= MESSAGE_HEADER_BYTES + bodyBytes;
  }
}
