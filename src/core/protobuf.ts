/** Reads and writes messages of Protocol Buffers without their schemas (protobuf.dev/programming-guides/encoding). */
import { Buffer } from 'node:buffer';

const VARINT = 0;
const LENGTH = 2;
/** Types of fields whose length is fixed. */
const FIXED_BYTES: Readonly<Record<number, number>> = { 1: 8, 5: 4 };

// Fields to read may be missing: they have their default value then. The last value of a field counts. All functions throw
// a RangeError if the message is malformed.

/** An unsigned number, at most 2^53 − 1. */
export function integerOf(message: Buffer, field: number): number {
  return valuesOf(message, field, (value) => value).at(-1) ?? 0;
}

/** Replaces what is not valid UTF-8. If it were an error, clients could avoid their limits with an invalid header field. */
export function textOf(message: Buffer, field: number): string {
  return valuesOf(message, field, (_, start, end) => message.toString('utf8', start, end)).at(-1) ?? '';
}

/** Parts of the message, not copies. */
export function messagesOf(message: Buffer, field: number): readonly Buffer[] {
  return valuesOf(message, field, (_, start, end) => message.subarray(start, end));
}

/** Counts the fields of all numbers, without those of nested messages. Stops counting at `max`. */
export function countFields(message: Buffer, max: number): number {
  let count = 0;
  scan(message, () => ++count < max);
  return count;
}

function valuesOf<T>(message: Buffer, field: number, read: (value: number, start: number, end: number) => T): T[] {
  const values: T[] = [];
  scan(message, (found, value, start, end) => {
    if (found === field) values.push(read(value, start, end));
    return true;
  });
  return values;
}

/** Receives a field, its value or length, and its position. Returns whether to continue. */
type FieldVisitor = (field: number, value: number, start: number, end: number) => boolean;

function scan(message: Buffer, visit: FieldVisitor): void {
  let at = 0;
  const varint = (): number => {
    let value = 0;
    for (let factor = 1; ; factor *= 128) {
      // After the end, the check below notices that the message is too short.
      const byte = message[at++] ?? 0;
      value += (byte % 128) * factor;
      if (byte < 128) return value < Number.MAX_SAFE_INTEGER ? value : Number.MAX_SAFE_INTEGER;
    }
  };
  while (at < message.length) {
    const tag = varint();
    const type = tag % 8;
    const value = type === VARINT || type === LENGTH ? varint() : (FIXED_BYTES[type] ?? Number.POSITIVE_INFINITY);
    const start = at;
    if (type !== VARINT) at += value;
    if (tag < 8 || at > message.length) throw new RangeError('malformed protobuf message');
    if (!visit(Math.floor(tag / 8), value, start, at)) return;
  }
}

// Fields to write are Latin-1 text, which connections send fastest. Default values are left out.

export function integerField(field: number, value: number): string {
  return value === 0 ? '' : varint(field * 8 + VARINT) + varint(value);
}

export function textField(field: number, value: string): string {
  return value === '' ? '' : messageField(field, Buffer.from(value).toString('latin1'));
}

/** Also written if it is empty. @param content its fields */
export function messageField(field: number, content: string): string {
  return varint(field * 8 + LENGTH) + varint(content.length) + content;
}

function varint(value: number): string {
  const last = value % 128;
  return value < 128 ? String.fromCharCode(value) : String.fromCharCode(last + 128) + varint(Math.floor(value / 128));
}
