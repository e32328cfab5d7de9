/**
 * Encrypts and authenticates messages between peers with AES-256-GCM (NIST SP 800-38D).
 *
 * GCM fails completely if a key is used twice with one nonce. All instances have the same secret,
 * and remember nothing across restarts, so they cannot count nonces under one key. Random nonces
 * are only safe for 2^32 messages, which a busy fleet sends within days. Each sender therefore
 * draws a random salt, derives a key of its own from the secret and the salt with HKDF-SHA-256
 * (RFC 5869), and counts its nonces. Each message carries its salt and its counter:
 *
 *     3 bytes   header, which is authenticated but not encrypted
 *     16 bytes  salt
 *     3 bytes   counter (big-endian); with nine zeros in front, it is the nonce
 *     bytes     ciphertext
 *     16 bytes  tag
 *
 * The additional data of GCM is all that precedes the ciphertext, followed by a context that both
 * sides know and that is not sent.
 *
 * HKDF does not make a weak secret strong: an attacker who has captured one message can guess
 * offline, so the secret should be 16 random bytes or more. There is no forward secrecy: a leaked
 * secret decrypts the messages that were recorded while it was in use.
 */
import assert from 'node:assert/strict';
import type { KeyObject } from 'node:crypto';
import {
  createCipheriv,
  createDecipheriv,
  createSecretKey,
  hkdfSync,
  randomBytes,
} from 'node:crypto';
import { BoundedCache } from '../../../base/bounded-cache.ts';

const HEADER_BYTES = 3;
const SALT_BYTES = 16;
const COUNTER_BYTES = 3;
const TAG_BYTES = 16;
const COUNTER_AT = HEADER_BYTES + SALT_BYTES;
const CIPHERTEXT_AT = COUNTER_AT + COUNTER_BYTES;
/** The bytes of a message in addition to its plaintext. */
export const CIPHER_BYTES = CIPHERTEXT_AT + TAG_BYTES;

const ALGORITHM = 'aes-256-gcm';
const GCM_OPTIONS = { authTagLength: TAG_BYTES };
const KEY_BYTES = 32;
const NONCE_BYTES = 12;
const KEY_PURPOSE = 'sluice peers, wire 2: AES-256-GCM';
/** TLS 1.3 replaces a key of AES-GCM after about as many records (RFC 8446, section 5.5). */
const MESSAGES_PER_KEY = 2 ** (8 * COUNTER_BYTES);
/** The keys of 4,096 peers stay cached. An evicted key only has to be derived again. */
const MAX_CACHED_KEYS = 8_192;
/** This many bytes of a salt fit into a number, which is faster to look up than a string. */
const KEY_ID_BYTES = 6;

/** A key with its count of nonces. The two only ever come into being together. */
interface SendingKey {
  readonly salt: Buffer;
  readonly key: KeyObject;
  usedNonces: number;
}

/**
 * The keys of one sender and receiver. To change the secrets, create another cipher.
 *
 * A decision with leaders takes about two messages, and each call into Node.js costs more than the
 * encryption of a short message. The few bytes around the ciphertext are therefore copied by loops,
 * into buffers that are reused.
 */
export class PeerCipher {
  readonly #secrets: readonly string[];
  readonly #messagesPerKey: number;
  #sending: SendingKey;
  /** The keys that have decrypted a message, by the start of their salt. Forgeries add none. */
  readonly #receiving = new BoundedCache<number, KeyObject>(MAX_CACHED_KEYS);
  readonly #nonce = Buffer.alloc(NONCE_BYTES);
  /** A buffer for the additional data, for each length of a context so far. */
  readonly #additionalData: Buffer[] = [];

  /**
   * @param secrets the first encrypts, and all decrypt
   * @param messagesPerKey the number of messages after which the sender draws a new salt
   */
  constructor(secrets: readonly string[], messagesPerKey = MESSAGES_PER_KEY) {
    assert(messagesPerKey <= MESSAGES_PER_KEY, 'the counter must not wrap around');
    this.#secrets = secrets;
    this.#messagesPerKey = messagesPerKey;
    this.#sending = this.#newSendingKey();
  }

  /**
   * Returns a message whose plaintext is `head` followed by `payload`.
   *
   * @param header its three bytes as a big-endian number
   * @param context one-byte characters, which the receiver must pass to {@link decrypt}
   */
  encrypt(header: number, head: Uint8Array, payload: Uint8Array, context: string): Buffer {
    if (this.#sending.usedNonces >= this.#messagesPerKey) this.#sending = this.#newSendingKey();
    const sending = this.#sending;

    const payloadAt = CIPHERTEXT_AT + head.length;
    const tagAt = payloadAt + payload.length;
    const message = Buffer.allocUnsafe(tagAt + TAG_BYTES);
    message.writeUIntBE(header, 0, HEADER_BYTES);
    message.set(sending.salt, HEADER_BYTES);
    message.writeUIntBE(sending.usedNonces++, COUNTER_AT, COUNTER_BYTES);
    message.set(head, CIPHERTEXT_AT);
    message.set(payload, payloadAt);

    const cipher = createCipheriv(ALGORITHM, sending.key, this.#nonceOf(message), GCM_OPTIONS);
    cipher.setAAD(this.#additionalDataOf(message, context));
    message.set(cipher.update(message.subarray(CIPHERTEXT_AT, tagAt)), CIPHERTEXT_AT);
    cipher.final();
    message.set(cipher.getAuthTag(), tagAt);
    return message;
  }

  /**
   * Returns the plaintext of a message, or `undefined` if the message is not authentic.
   *
   * @param message at least {@link CIPHER_BYTES} long
   */
  decrypt(message: Buffer, context: string): Buffer | undefined {
    // Two salts can start alike, so a failure of the cached key is not final.
    const keyId = message.readUIntBE(HEADER_BYTES, KEY_ID_BYTES);
    const cached = this.#receiving.get(keyId);
    const opened = cached && this.#decryptWith(cached, message, context);
    if (opened !== undefined) return opened;

    for (const secret of this.#secrets) {
      const key = deriveKey(secret, message.subarray(HEADER_BYTES, COUNTER_AT));
      const plaintext = this.#decryptWith(key, message, context);
      if (plaintext === undefined) continue;

      this.#receiving.set(keyId, key);
      return plaintext;
    }
    return undefined;
  }

  #decryptWith(key: KeyObject, message: Buffer, context: string): Buffer | undefined {
    const tagAt = message.length - TAG_BYTES;
    const decipher = createDecipheriv(ALGORITHM, key, this.#nonceOf(message), GCM_OPTIONS);
    decipher.setAAD(this.#additionalDataOf(message, context));
    decipher.setAuthTag(message.subarray(tagAt));
    const plaintext = decipher.update(message.subarray(CIPHERTEXT_AT, tagAt));
    try {
      decipher.final();
      return plaintext;
    } catch {
      // This is how Node.js reports a wrong tag.
      return undefined;
    }
  }

  /** The salt never comes from the injected `Random`, whose numbers can repeat. */
  #newSendingKey(): SendingKey {
    const [secret] = this.#secrets;
    assert(secret !== undefined, 'validation rejects an empty list of secrets');
    const salt = randomBytes(SALT_BYTES);
    return { salt, key: deriveKey(secret, salt), usedNonces: 0 };
  }

  /** The result is only valid until the next call. */
  #nonceOf(message: Buffer): Buffer {
    const counter = message.readUIntBE(COUNTER_AT, COUNTER_BYTES);
    this.#nonce.writeUIntBE(counter, NONCE_BYTES - COUNTER_BYTES, COUNTER_BYTES);
    return this.#nonce;
  }

  /** The result is only valid until the next call. */
  #additionalDataOf(message: Buffer, context: string): Buffer {
    const data =
      this.#additionalData[context.length] ?? Buffer.alloc(CIPHERTEXT_AT + context.length);
    this.#additionalData[context.length] = data;
    for (let i = 0; i < CIPHERTEXT_AT; i++) data[i] = message.readUInt8(i);
    for (let i = 0; i < context.length; i++) data[CIPHERTEXT_AT + i] = context.charCodeAt(i);
    return data;
  }
}

/** Returns the tag of a message as one-byte characters. It identifies the message. */
export function tagOf(message: Buffer): string {
  return message.toString('latin1', message.length - TAG_BYTES);
}

function deriveKey(secret: string, salt: Uint8Array): KeyObject {
  return createSecretKey(Buffer.from(hkdfSync('sha256', secret, salt, KEY_PURPOSE, KEY_BYTES)));
}
