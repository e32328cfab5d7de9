/** Distinguishes harmless bytes behind a response from bytes that can become another response. */
import type { Buffer } from 'node:buffer';

/** Enough for some line breaks and the start of a status line. */
const EXAMINED_BYTES = 64;
/**
 * Servers add line breaks to a body, send a late `100 Continue`, and close an idle connection with
 * a 408. None of these contains anything for a client.
 */
const HARMLESS = /^[\r\n]*(?:$|HTTP\/1\.[01] (?:408|1\d\d))/;
const STATUS_LINE = /^[\r\n]*HTTP\//;

/** Whether the bytes between `at` and `end`, which no request has asked for, show a fault. */
export function isSurplus(bytes: Buffer, at: number, end: number): boolean {
  return !HARMLESS.test(bytes.toString('latin1', at, Math.min(end, at + EXAMINED_BYTES)));
}

/** Whether a malformed header on a reused connection begins with the rest of an earlier body. */
export function startsWithSurplus(header: string): boolean {
  return !STATUS_LINE.test(header);
}
