/**
 * Reads and writes Protocol Buffers without a schema
 * (https://protobuf.dev/programming-guides/encoding/).
 */

/** The fields of one message, by field number. */
export interface Message {
  messages(field: number): readonly Message[];
  bytes(field: number): Buffer | undefined;
  text(field: number): string | undefined;
  /** A varint or a fixed-size number, unsigned. */
  number(field: number): bigint | undefined;
}

/** @throws if the bytes are not a valid message */
export function readMessage(bytes: Buffer): Message {
  const fields = new Map<number, (Buffer | bigint)[]>();
  let at = 0;
  const varint = (): bigint => {
    let value = 0n;
    for (let shift = 0n; ; shift += 7n) {
      const byte = bytes[at++];
      if (byte === undefined || shift > 63n) throw new Error('a varint is too long or incomplete');
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
  };
  while (at < bytes.length) {
    const tag = Number(varint());
    const number = tag >>> 3;
    const values = fields.get(number) ?? [];
    fields.set(number, values);
    switch (tag & 7) {
      case 0:
        values.push(varint());
        break;
      case 1:
        values.push(bytes.readBigUInt64LE(at));
        at += 8;
        break;
      case 2: {
        const length = Number(varint());
        if (at + length > bytes.length) throw new Error('a field is longer than its message');
        values.push(bytes.subarray(at, at + length));
        at += length;
        break;
      }
      case 5:
        values.push(BigInt(bytes.readUInt32LE(at)));
        at += 4;
        break;
      default:
        throw new Error(`unknown wire type ${tag & 7}`);
    }
  }
  const first = (field: number): Buffer | bigint | undefined => fields.get(field)?.[0];
  const bytesOf = (field: number): Buffer | undefined => {
    const value = first(field);
    return typeof value === 'bigint' ? undefined : value;
  };
  return {
    messages: (field) =>
      (fields.get(field) ?? []).flatMap((v) => (typeof v === 'bigint' ? [] : [readMessage(v)])),
    bytes: bytesOf,
    text: (field) => bytesOf(field)?.toString('utf8'),
    number: (field) => {
      const value = first(field);
      return typeof value === 'bigint' ? value : undefined;
    },
  };
}

/**
 * Numbers become varints; text, bytes and messages get their length. Undefined fields are left out.
 */
export type FieldToWrite = readonly [field: number, value: number | string | Buffer | undefined];

export function writeMessage(fields: readonly FieldToWrite[]): Buffer {
  return Buffer.concat(
    fields.flatMap(([field, value]) => {
      if (value === undefined) return [];
      if (typeof value === 'number') return [varint(field * 8), varint(value)];
      const bytes = Buffer.from(value);
      return [varint(field * 8 + 2), varint(bytes.length), bytes];
    }),
  );
}

function varint(value: number): Buffer {
  const bytes: number[] = [];
  for (let rest = value; ; rest = Math.floor(rest / 128)) {
    if (rest < 128) return Buffer.from([...bytes, rest]);
    bytes.push((rest % 128) + 128);
  }
}
