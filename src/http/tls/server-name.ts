/** Reads the host that a TLS client requests (SNI), before OpenSSL sees the connection. */
import type { Buffer } from 'node:buffer';

/** The message header, the version and the random bytes precede the first vector. */
const FIRST_VECTOR_AT = 4 + 2 + 32;
/** The sizes of the length fields of the session ID, cipher suites and compression methods. */
const SKIPPED_VECTORS = [1, 2, 1];
/** The list of extensions starts with its length, and each extension with its type and length. */
const FIELD_BYTES = 2;
const SERVER_NAME_TYPE = 0;
/** The extension has a list with one entry: the list's length, a type, and the name's length. */
const NAME_AT = 2 + 1 + 2;
/** A name in DNS is never longer, and neither is one that OpenSSL accepts. */
const MAX_NAME_BYTES = 255;

/**
 * Returns the host in a ClientHello (RFC 8446, 4.1.2, and RFC 6066, 3) in lower case, or undefined
 * if it names none. It validates nothing, and never throws: the result only selects a certificate,
 * and OpenSSL then rejects a malformed message.
 */
export function serverNameIn(message: Buffer): string | undefined {
  let at = FIRST_VECTOR_AT;
  for (const lengthBytes of SKIPPED_VECTORS) {
    if (at + lengthBytes > message.length) return undefined;
    at += lengthBytes + message.readUIntBE(at, lengthBytes);
  }

  at += FIELD_BYTES;
  while (at + 2 * FIELD_BYTES <= message.length) {
    const contentAt = at + 2 * FIELD_BYTES;
    const end = contentAt + message.readUInt16BE(at + FIELD_BYTES);
    if (message.readUInt16BE(at) === SERVER_NAME_TYPE) {
      const name = message.subarray(contentAt + NAME_AT, end);
      return name.length > MAX_NAME_BYTES ? undefined : name.toString('latin1').toLowerCase();
    }
    at = end;
  }
  return undefined;
}
