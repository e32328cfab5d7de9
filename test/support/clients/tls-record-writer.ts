/**
 * Continues a TLS connection whose handshake Node.js has made, with records that no TLS library
 * would write. It knows only the ciphers in {@link CIPHERS}.
 */
import assert from 'node:assert/strict';
import { createCipheriv, createHmac } from 'node:crypto';
import type { Bytes } from '../inputs/wire.ts';
import { bytes, HANDSHAKE, RECORD, RECORD_HEAD_BYTES, recordHead } from '../inputs/wire.ts';

export const CIPHERS = 'TLS_AES_128_GCM_SHA256:ECDHE-ECDSA-AES128-GCM-SHA256';

const KEY_BYTES = 16;
const TAG_BYTES = 16;

/** What one end of a TLS connection has seen so far. */
export interface Transcript {
  readonly isServer: boolean;
  readonly sent: Buffer[];
  readonly received: Buffer[];
  /** The secrets from the event `keylog`, by their label. */
  readonly secrets: Map<string, Buffer>;
}

/** Writes the records of TLS 1.2 (RFC 5246, section 6.3, and RFC 5288). */
export class Tls12Writer {
  readonly #key: Buffer;
  readonly #salt: Buffer;
  #sequence: number;

  constructor(transcript: Transcript) {
    const { isServer, sent, received } = transcript;
    const [server, client] = isServer ? [sent, received] : [received, sent];
    const seed = bytes('key expansion', helloRandom(server), helloRandom(client));
    const secret = secretOf(transcript, 'CLIENT_RANDOM');
    const first = hmac(secret, seed);
    const second = hmac(secret, first);
    const keyBlock = bytes(hmac(secret, first, seed), hmac(secret, second, seed));
    this.#key = isServer ? keyBlock.subarray(16, 32) : keyBlock.subarray(0, 16);
    this.#salt = isServer ? keyBlock.subarray(36, 40) : keyBlock.subarray(32, 36);

    // The records after ChangeCipherSpec are numbered from 0.
    const records = splitRecords(sent);
    const change = records.findIndex(([type]) => type === RECORD.changeCipher);
    this.#sequence = records.length - change - 1;
  }

  record(type: number, content: Bytes): Buffer {
    const number = Buffer.alloc(8);
    number.writeUInt32BE(this.#sequence++, 4);
    const associated = bytes(number, recordHead(type, content.length));
    const sealed = seal(this.#key, bytes(this.#salt, number), associated, bytes(content));
    return bytes(recordHead(type, number.length + sealed.length), number, sealed);
  }
}

/** Writes the records of TLS 1.3 (RFC 8446, sections 5.2 and 7). */
export class Tls13Writer {
  #keys: TrafficKeys;
  #sequence = 0;

  constructor(transcript: Transcript) {
    const side = transcript.isServer ? 'SERVER' : 'CLIENT';
    this.#keys = trafficKeys(secretOf(transcript, `${side}_TRAFFIC_SECRET_0`));

    // The records of the handshake look like later ones, but have other keys and do not count.
    for (const record of splitRecords(transcript.sent)) {
      if (this.#isNext(record)) this.#sequence++;
    }
  }

  record(type: number, content: Bytes): Buffer {
    const inner = bytes(content, [type]);
    const head = recordHead(RECORD.data, inner.length + TAG_BYTES);
    const sealed = this.#seal(head, inner);
    this.#sequence++;
    return bytes(head, sealed);
  }

  /** Returns a KeyUpdate that asks the other end for one, too. Later records use the new keys. */
  keyUpdate(): Buffer {
    const record = this.record(RECORD.handshake, [HANDSHAKE.KeyUpdate, 0, 0, 1, 1]);
    this.#keys = trafficKeys(expandLabel(this.#keys.secret, 'traffic upd', 32));
    this.#sequence = 0;
    return record;
  }

  #seal(head: Buffer, inner: Buffer): Buffer {
    const nonce = Buffer.from(this.#keys.iv);
    nonce.writeInt32BE(nonce.readInt32BE(8) ^ this.#sequence, 8);
    return seal(this.#keys.key, nonce, head, inner);
  }

  /** Whether a record was sealed with the current keys and sequence number. */
  #isNext(record: Buffer): boolean {
    const head = record.subarray(0, RECORD_HEAD_BYTES);
    const sealed = record.subarray(RECORD_HEAD_BYTES);
    // Counter mode is its own inverse, so sealing also decrypts.
    const inner = this.#seal(head, sealed.subarray(0, -TAG_BYTES)).subarray(0, -TAG_BYTES);
    return this.#seal(head, inner).equals(sealed);
  }
}

interface TrafficKeys {
  readonly secret: Buffer;
  readonly key: Buffer;
  readonly iv: Buffer;
}

function trafficKeys(secret: Buffer): TrafficKeys {
  return { secret, key: expandLabel(secret, 'key', KEY_BYTES), iv: expandLabel(secret, 'iv', 12) };
}

/** Computes HKDF-Expand-Label without a context, for at most 32 bytes. */
function expandLabel(secret: Buffer, name: string, length: number): Buffer {
  const label = `tls13 ${name}`;
  return hmac(secret, [0, length, label.length], label, [0, 1]).subarray(0, length);
}

function hmac(key: Buffer, ...parts: readonly Bytes[]): Buffer {
  return createHmac('sha256', key)
    .update(bytes(...parts))
    .digest();
}

function seal(key: Buffer, nonce: Buffer, associated: Buffer, content: Buffer): Buffer {
  const cipher = createCipheriv('aes-128-gcm', key, nonce).setAAD(associated);
  return Buffer.concat([cipher.update(content), cipher.final(), cipher.getAuthTag()]);
}

function secretOf({ secrets }: Transcript, label: string): Buffer {
  return secrets.get(label) ?? assert.fail(`the handshake has not logged ${label}`);
}

/** Returns the random value of the ClientHello or ServerHello with which `chunks` begin. */
function helloRandom(chunks: readonly Buffer[]): Buffer {
  return Buffer.concat(chunks).subarray(11, 43);
}

function splitRecords(chunks: readonly Buffer[]): Buffer[] {
  const records = [];
  let rest = Buffer.concat(chunks);
  while (rest.length > 0) {
    const length = RECORD_HEAD_BYTES + rest.readUInt16BE(3);
    records.push(rest.subarray(0, length));
    rest = rest.subarray(length);
  }
  return records;
}
