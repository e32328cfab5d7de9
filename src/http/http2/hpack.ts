/** Header compression of HTTP/2 (RFC 7541). All strings are Latin-1, as in HTTP/1.1. */
import { Buffer } from 'node:buffer';
import { decodeHuffman } from './huffman.ts';

/**
 * Size of the dynamic table that each side may use unless it agrees otherwise, in bytes (RFC 9113,
 * 6.5.2).
 */
export const DEFAULT_TABLE_SIZE = 4_096;
/** What an entry counts in addition to its name and value (RFC 7541, 4.1). */
const ENTRY_BYTES = 32;

/** Longer header blocks are not kept for comparison. */
const MAX_REPEATED_BYTES = 512;

/**
 * A decoded field. Fields of the tables are shared by all requests that refer to them, so that each
 * is checked only once.
 */
export class HeaderField {
  readonly name: string;
  readonly value: string;
  /** For the receiver: what it knows of the field; 0: nothing yet. */
  kind = 0;

  constructor(name: string, value: string) {
    this.name = name;
    this.value = value;
  }

  get size(): number {
    return this.name.length + this.value.length + ENTRY_BYTES;
  }
}

/** RFC 7541, appendix A: names, some with values. The index of the first entry is 1. */
const STATIC_TABLE = `
:authority|:method=GET|:method=POST|:path=/|:path=/index.html|:scheme=http|:scheme=https|:status=200|:status=204|:status=206
:status=304|:status=400|:status=404|:status=500|accept-charset|accept-encoding=gzip, deflate|accept-language|accept-ranges|accept
access-control-allow-origin|age|allow|authorization|cache-control|content-disposition|content-encoding|content-language
content-length|content-location|content-range|content-type|cookie|date|etag|expect|expires|from|host|if-match
if-modified-since|if-none-match|if-range|if-unmodified-since|last-modified|link|location|max-forwards|proxy-authenticate
proxy-authorization|range|referer|refresh|retry-after|server|set-cookie|strict-transport-security|transfer-encoding|user-agent
vary|via|www-authenticate`
  .trim()
  .split(/[|\n]/)
  .map((entry) => {
    const [name = '', value = ''] = entry.split('=');
    return new HeaderField(name, value);
  });

/** A decoded header block. The same block again has the same array of fields. */
export interface DecodedBlock {
  readonly fields: readonly HeaderField[];
  /** Fields are missing, because the header exceeds the limit. */
  readonly isTooLarge: boolean;
}

/**
 * Decodes the header blocks of one direction of a connection, in the order in which they arrive.
 */
export class HpackDecoder {
  /** Oldest first. Entries before `#first` are evicted. */
  #table: HeaderField[] = [];
  #first = 0;
  #size = 0;
  #capacity = DEFAULT_TABLE_SIZE;
  #at = 0;
  /**
   * The last block, if it has not changed the table: most messages repeat the header before, byte
   * for byte.
   */
  readonly #lastBytes = Buffer.allocUnsafeSlow(MAX_REPEATED_BYTES);
  #lastLength = 0;
  #last: DecodedBlock | undefined = undefined;

  /**
   * @param maxSize most bytes of fields as RFC 9113 counts them (6.5.2). The table stays correct
   *   beyond it, but further fields are dropped
   * @returns undefined if the block is malformed, after which no other can be decoded.
   *   `isTooLarge`: fields are missing
   */
  decode(bytes: Buffer, maxSize: number): DecodedBlock | undefined {
    const { length } = bytes;
    if (
      length > 0 &&
      length === this.#lastLength &&
      bytes.compare(this.#lastBytes, 0, length) === 0
    )
      return this.#last;
    this.#lastLength = length;
    this.#last = this.#decode(bytes, maxSize);
    if (length > MAX_REPEATED_BYTES) this.#lastLength = 0;
    else if (this.#lastLength > 0) bytes.copy(this.#lastBytes);
    return this.#last;
  }

  #decode(bytes: Buffer, maxSize: number): DecodedBlock | undefined {
    const fields: HeaderField[] = [];
    let size = 0;
    let isStart = true;
    this.#at = 0;
    while (this.#at < bytes.length) {
      const first = bytes[this.#at] ?? 0;
      let field: HeaderField | undefined;
      if (first >= 0x80) field = this.#entry(this.#integer(bytes, 0x7f));
      else if (first >= 0x40) {
        field = this.#literal(bytes, 0x3f);
        if (field !== undefined) this.#insert(field);
      } else if (first < 0x20) field = this.#literal(bytes, 0x0f);
      else {
        // A new table size: only at the start of a block.
        const capacity = this.#integer(bytes, 0x1f);
        if (!isStart || capacity < 0 || capacity > DEFAULT_TABLE_SIZE) return undefined;
        this.#capacity = capacity;
        this.#evict();
        continue;
      }
      if (field === undefined) return undefined;
      isStart = false;
      size += field.size;
      if (size <= maxSize) fields.push(field);
    }
    return { fields, isTooLarge: size > maxSize };
  }

  #entry(index: number): HeaderField | undefined {
    if (index <= STATIC_TABLE.length) return STATIC_TABLE[index - 1];
    const position = this.#table.length - (index - STATIC_TABLE.length);
    return position < this.#first ? undefined : this.#table[position];
  }

  #literal(bytes: Buffer, prefix: number): HeaderField | undefined {
    const index = this.#integer(bytes, prefix);
    const name = index === 0 ? this.#string(bytes) : this.#entry(index)?.name;
    const value = name === undefined ? undefined : this.#string(bytes);
    return name === undefined || value === undefined ? undefined : new HeaderField(name, value);
  }

  /** @returns undefined if it is malformed or incomplete */
  #string(bytes: Buffer): string | undefined {
    const isHuffman = (bytes[this.#at] ?? 0) >= 0x80;
    const length = this.#integer(bytes, 0x7f);
    const start = this.#at;
    const end = start + length;
    if (length < 0 || end > bytes.length) return undefined;
    this.#at = end;
    return isHuffman ? decodeHuffman(bytes, start, end) : bytes.toString('latin1', start, end);
  }

  /**
   * @param prefix mask of the bits of the first byte that belong to it
   * @returns -1 if it is incomplete, or larger than any that is valid
   */
  #integer(bytes: Buffer, prefix: number): number {
    let value = (bytes[this.#at++] ?? 0) & prefix;
    if (this.#at > bytes.length) return -1;
    if (value < prefix) return value;
    for (let shift = 0; shift <= 21; shift += 7) {
      const byte = bytes[this.#at++];
      if (byte === undefined) return -1;
      value += (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    return -1;
  }

  #insert(field: HeaderField): void {
    this.#table.push(field);
    this.#size += field.size;
    this.#evict();
  }

  #evict(): void {
    this.#lastLength = 0;
    while (this.#size > this.#capacity) {
      this.#size -= this.#table[this.#first]?.size ?? 0;
      this.#first++;
    }
    if (this.#first < 256) return;
    this.#table = this.#table.slice(this.#first);
    this.#first = 0;
  }
}

/** What the encoder knows of a field name. */
interface KnownName {
  /** The start of a literal field with this name, without and with adding it to the table. */
  readonly literal: string;
  readonly literalToIndex: string;
  /** The last value sent, and the number of its entry in the table; 0: it has none. */
  value: string;
  entry: number;
}

/** Most names that an encoder remembers. */
const MAX_NAMES = 128;

/**
 * Encodes the header blocks of one direction of a connection, in the order in which they are sent,
 * as Latin-1 text. A field enters the dynamic table when it repeats the value of the message
 * before, so that values such as `RateLimit` do not displace the others. Strings have no Huffman
 * code: most are sent once per connection, so it would save few bytes, and cost CPU time.
 */
export class HpackEncoder {
  readonly #names = new Map<string, KnownName>();
  /** Sizes of the entries in the table, oldest first. */
  #sizes: number[] = [];
  #size = 0;
  #capacity = DEFAULT_TABLE_SIZE;
  /** Entries ever inserted. The first has number 1. */
  #inserted = 0;
  /**
   * The smallest capacity since the last block, if it changed. The next block announces it, and
   * then the current one.
   */
  #smallest: number | undefined = undefined;

  /** The peer has limited the table. */
  limit(capacity: number): void {
    const limited = Math.min(capacity, DEFAULT_TABLE_SIZE);
    if (limited === this.#capacity) return;
    this.#capacity = limited;
    this.#smallest = Math.min(this.#smallest ?? limited, limited);
    this.#evict();
  }

  /** What a header block begins with. */
  start(): string {
    const smallest = this.#smallest;
    if (smallest === undefined) return '';
    this.#smallest = undefined;
    const current = integer(0x20, 0x1f, this.#capacity);
    return smallest < this.#capacity ? integer(0x20, 0x1f, smallest) + current : current;
  }

  /** @param name in any case */
  field(name: string, value: string): string {
    const known = this.#names.get(name) ?? this.#know(name);
    if (known.value !== value) {
      known.value = value;
      known.entry = 0;
      return known.literal + text(value);
    }
    const age = this.#inserted - known.entry;
    if (known.entry > 0 && age < this.#sizes.length)
      return integer(0x80, 0x7f, STATIC_TABLE.length + 1 + age);
    known.entry = this.#insert(name.length + value.length + ENTRY_BYTES);
    return known.literalToIndex + text(value);
  }

  /** A field that is not added to the table, although it is repeated. */
  status(status: number): string {
    const index = STATUS_INDEXES.get(status);
    return index === undefined ? `\x08\x03${status}` : String.fromCharCode(0x80 | index);
  }

  #know(name: string): KnownName {
    const lower = name.toLowerCase();
    const index = STATIC_TABLE.findIndex((field) => field.name === lower) + 1;
    const suffix = index === 0 ? text(lower) : '';
    const known = {
      literal: integer(0, 0x0f, index) + suffix,
      literalToIndex: integer(0x40, 0x3f, index) + suffix,
      value: '',
      entry: 0,
    };
    if (this.#names.size < MAX_NAMES) this.#names.set(name, known);
    return known;
  }

  #insert(size: number): number {
    this.#sizes.push(size);
    this.#size += size;
    this.#inserted++;
    this.#evict();
    return this.#inserted;
  }

  #evict(): void {
    while (this.#size > this.#capacity) this.#size -= this.#sizes.shift() ?? 0;
  }
}

const STATUS_INDEXES = new Map(
  STATIC_TABLE.flatMap(({ name, value }, i) =>
    name === ':status' ? [[Number(value), i + 1]] : [],
  ) as [number, number][],
);

/**
 * RFC 7541, 5.1.
 * @param flags the bits before the prefix
 */
function integer(flags: number, prefix: number, value: number): string {
  if (value < prefix) return String.fromCharCode(flags | value);
  let encoded = String.fromCharCode(flags | prefix);
  let rest = value - prefix;
  for (; rest >= 0x80; rest >>>= 7) encoded += String.fromCharCode((rest & 0x7f) | 0x80);
  return encoded + String.fromCharCode(rest);
}

function text(value: string): string {
  return integer(0, 0x7f, value.length) + value;
}
