/** Builds the bytes of HTTP/1.1, HTTP/2 and unencrypted TLS, whether they are valid or not. */

/** Each character of a text stands for one byte. */
export type Bytes = string | Buffer | readonly number[];

export function bytes(...parts: readonly Bytes[]): Buffer {
  return Buffer.concat(
    parts.map((part) =>
      typeof part === 'string' ? Buffer.from(part, 'latin1') : Buffer.from(part),
    ),
  );
}

/** Joins the results of `count` calls of `make`. */
export function concatTimes(count: number, make: (index: number) => Buffer): Buffer {
  return Buffer.concat(Array.from({ length: count }, (_, index) => make(index)));
}

/** Returns the head of a request, such as `requestHead('GET /', 'Connection: close')`. */
export function requestHead(methodAndPath: string, ...fields: readonly string[]): string {
  return [`${methodAndPath} HTTP/1.1`, 'Host: localhost', ...fields, '', ''].join('\r\n');
}

/** Returns the head of a request like {@link requestHead}, but for HTTP/1.0. */
export function http10Head(methodAndPath: string, ...fields: readonly string[]): string {
  return requestHead(methodAndPath, ...fields).replace('HTTP/1.1', 'HTTP/1.0');
}

/** The types of HTTP/2 frames (RFC 9113, section 6). */
export const FRAME = {
  data: 0,
  headers: 1,
  priority: 2,
  reset: 3,
  settings: 4,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9,
  unknown: 99,
} as const;

export const FLAG = { none: 0, ack: 1, endStream: 1, endHeaders: 4 } as const;

export function frameBytes(
  type: number,
  flags: number,
  stream: number,
  payload: Bytes = '',
): Buffer {
  const head = Buffer.alloc(9);
  const content = bytes(payload);
  head.writeUIntBE(content.length, 0, 3);
  head.writeUInt8(type, 3);
  head.writeUInt8(flags, 4);
  head.writeUInt32BE(stream, 5);
  return bytes(head, content);
}

/** Returns the header block of an HTTP/2 request, from the static table of HPACK (RFC 7541). */
export function staticHeaderBlock(method: 'GET' | 'POST', path: string): Buffer {
  const methodField = [method === 'GET' ? 0x82 : 0x83];
  const schemeField = [0x86];
  const pathField = bytes([4, path.length], path);
  const authorityField = bytes([1, 1], 'a');
  return bytes(methodField, schemeField, pathField, authorityField);
}

/** The types of TLS records (RFC 8446, section 5.1). */
export const RECORD = { changeCipher: 20, alert: 21, handshake: 22, data: 23 } as const;

/** The types of TLS handshake messages (RFC 5246, section 7.4, and RFC 8446, section 4). */
export const HANDSHAKE = {
  HelloRequest: 0,
  ClientHello: 1,
  ServerHello: 2,
  NewSessionTicket: 4,
  Certificate: 11,
  CertificateRequest: 13,
  ClientKeyExchange: 16,
  Finished: 20,
  KeyUpdate: 24,
} as const;

export const RECORD_HEAD_BYTES = 5;
export const MAX_RECORD_BYTES = 16_384;

export function recordHead(type: number, length: number): Buffer {
  return bytes([type, 3, 3, length >> 8, length & 255]);
}

export function plainRecord(type: number, content: Bytes): Buffer {
  return bytes(recordHead(type, content.length), content);
}
