/** Gives bytes the methods of a `Buffer`. */

/** Returns a `Buffer` with the same memory. Only bytes that are not a `Buffer` need a new view. */
export function asBuffer(bytes: Uint8Array): Buffer {
  if (Buffer.isBuffer(bytes)) return bytes;
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
