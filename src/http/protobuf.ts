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
const WIRE_TYPE_BITS = 3;
/** Each byte of a varint is a digit in this base. Adding the base marks that more digits follow. */
const BASE = 128;

/** Writes an unsigned number, unless it is 0. */
export function integerField(field: number, value: number): string {
  return value === 0 ? '' : tag(field, VARINT) + varint(value);
}

/** Writes a string, unless it is empty. */
export function textField(field: number, value: string): string {
  return value === '' ? '' : messageField(field, Buffer.from(value).toString('latin1'));
}

/** Writes a nested message with the fields in `content`, even if there are none. */
export function messageField(field: number, content: string): string {
  return tag(field, LENGTH) + varint(content.length) + content;
}

function tag(field: number, wireType: number): string {
  return varint((field << WIRE_TYPE_BITS) | wireType);
}

function varint(value: number): string {
  if (value < BASE) return String.fromCharCode(value);
  return String.fromCharCode((value % BASE) + BASE) + varint(Math.floor(value / BASE));
}
