/**
 * Writes fields of Protocol Buffers (protobuf.dev/programming-guides/encoding) for the one message
 * that the proxy sends, the details of a gRPC error. Loading a library for it would slow the start
 * of every gateway. Envoy's service and xDS use generated code instead.
 *
 * Fields are Latin-1 text, in which each character stands for one byte.
 */
import { Buffer } from 'node:buffer';

/** The wire types of numbers, and of fields that start with their length. */
const VARINT = 0;
const LENGTH = 2;

/** Writes an unsigned number, unless it is 0. */
export function integerField(field: number, value: number): string {
  return value === 0 ? '' : varint(field * 8 + VARINT) + varint(value);
}

/** Writes a string, unless it is empty. */
export function textField(field: number, value: string): string {
  return value === '' ? '' : messageField(field, Buffer.from(value).toString('latin1'));
}

/** Writes a nested message with the fields in `content`, even if there are none. */
export function messageField(field: number, content: string): string {
  return varint(field * 8 + LENGTH) + varint(content.length) + content;
}

function varint(value: number): string {
  if (value < 128) return String.fromCharCode(value);
  return String.fromCharCode((value % 128) + 128) + varint(Math.floor(value / 128));
}
