/**
 * Holds many IP addresses and networks as sorted ranges. A lookup is a binary search, so its cost
 * hardly depends on the number of entries.
 */
import assert from 'node:assert/strict';
import ipaddr from 'ipaddr.js';
import { SluiceError } from '../errors.ts';
import type { Steps } from '../steps.ts';
import { runAtOnce } from '../steps.ts';
import { IPV4_BITS, IPV6_BITS, ipv4Bits, parseBlock, UNIX_PEER } from './ip-address.ts';
import { NOT_PUBLIC_IPV4 } from './translated-address.ts';

/** Consecutive addresses, by the numbers that {@link numberOf} gives them. */
interface AddressRange {
  readonly first: bigint;
  readonly last: bigint;
}

/** One line of a file. */
interface ListEntry {
  readonly range: AddressRange;
  /** Whether the written address is not the first one of its network. */
  readonly hasHostBits: boolean;
}

/** Matches a comment that may be the next cell of a table, and captures that cell. */
const NEXT_CELL = /^; ?([^\s;]+)/;

/** IPv4 addresses are numbered after all IPv6 addresses, so that no IPv6 network contains them. */
const FIRST_IPV4 = 1n << BigInt(IPV6_BITS);

/**
 * A public network with more addresses is probably an error of the download. Real lists of the
 * United States contain networks as wide as /6.
 */
const WIDEST_IPV4_PREFIX = 5;
const WIDEST_IPV6_PREFIX = 16;

/** Parsing this number of IPv6 networks takes about 10 ms. */
const STEP_LINES = 1_000;
/** Sorting this number of ranges takes about 5 ms. */
const STEP_RANGES = 4_000;

/** An immutable set of IP addresses. */
export class AddressList {
  /** The first line with a network such as `8.1.2.3/8`, which is read as `8.0.0.0/8`. */
  readonly lineWithHostBits: number | undefined;
  /** The ranges are in ascending order, and do not overlap. */
  readonly #ranges: readonly AddressRange[];

  /** Creates a list from a few valid networks, and ignores `unix`. */
  static of(networks: readonly string[]): AddressList {
    const blocks = networks.filter((text) => text !== UNIX_PEER).map(parseBlock);
    const ranges = blocks.map((block) => {
      assert(block !== undefined, 'the networks have been validated');
      return rangeOf(block.base, block.prefixLength);
    });
    return new AddressList(runAtOnce(sortAndJoin(ranges)));
  }

  /**
   * Parses a text with one address or network in each line. `#` and `;` start comments, which may
   * contain any bytes.
   *
   * @throws SluiceError SLUICE_CONFIG_INVALID with the number of the first invalid line
   */
  static *parse(text: string): Steps<AddressList> {
    const ranges: AddressRange[] = [];
    let lineWithHostBits: number | undefined;
    let line = 0;
    for (const [whole, content = ''] of text.matchAll(/([^#;\r\n]*)[^\r\n]*(?:\r\n?|\n|$)/g)) {
      line++;
      if (content.trim() !== '') {
        const { range, hasHostBits } = parseEntry(content, whole.slice(content.length), line);
        ranges.push(range);
        if (hasHostBits) lineWithHostBits ??= line;
      }
      if (line % STEP_LINES === 0) yield;
    }
    return new AddressList(yield* sortAndJoin(ranges), lineWithHostBits);
  }

  private constructor(ranges: readonly AddressRange[], lineWithHostBits?: number) {
    this.#ranges = ranges;
    this.lineWithHostBits = lineWithHostBits;
  }

  get isEmpty(): boolean {
    return this.#ranges.length === 0;
  }

  /** Whether the list contains an address in canonical form. Any other text is in no list. */
  contains(ip: string): boolean {
    const number = numberOf(ip);
    return number !== undefined && this.covers({ first: number, last: number });
  }

  /** Whether the list contains all addresses of a range. */
  covers({ first, last }: AddressRange): boolean {
    const range = this.#lastRangeFrom(first);
    return range !== undefined && range.last >= last;
  }

  /** Whether an address is in both lists. The cost grows with the size of `other`. */
  overlaps(other: AddressList): boolean {
    return other.#ranges.some(({ first, last }) => {
      const range = this.#lastRangeFrom(last);
      return range !== undefined && range.last >= first;
    });
  }

  /** Returns the last range that starts at or before an address. */
  #lastRangeFrom(number: bigint): AddressRange | undefined {
    let low = 0;
    let high = this.#ranges.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const range = this.#ranges[middle];
      if (range !== undefined && range.first <= number) low = middle + 1;
      else high = middle;
    }
    return low === 0 ? undefined : this.#ranges[low - 1];
  }
}

/** Private, loopback and reserved addresses. All public IPv6 addresses are in `2000::/3`. */
export const NOT_PUBLIC = AddressList.of([...NOT_PUBLIC_IPV4, '::/3', '4000::/2', '8000::/1']);

/** Errors do not quote the entry, because a wrong path could name a file with secrets. */
function parseEntry(content: string, comment: string, line: number): ListEntry {
  const entry = content.trim();
  const block = parseBlock(entry);
  if (block === undefined || block.base === UNIX_PEER) {
    // In UTF-16, every second byte of an address or a comment is 0.
    const isBinary = (content + comment).includes('\0');
    const problem = isBinary
      ? 'is in another encoding, or the file is compressed; save it as UTF-8'
      : 'is not an IP address or network';
    throw lineError(line, problem);
  }
  if (content.endsWith(entry) && isAnotherAddress(comment, entry)) {
    throw lineError(line, 'has several addresses, but ; starts a comment; use a line for each');
  }

  const range = rangeOf(block.base, block.prefixLength);
  const widest = range.first >= FIRST_IPV4 ? WIDEST_IPV4_PREFIX : WIDEST_IPV6_PREFIX;
  if (block.prefixLength < widest && !NOT_PUBLIC.covers(range)) {
    const fix = 'if it is intended, split it into smaller networks';
    throw lineError(line, `is a public network that is wider than /${widest}; ${fix}`);
  }

  const isNetwork = range.first !== range.last;
  return { range, hasHostBits: isNetwork && numberOf(block.base) !== range.first };
}

/** A list can repeat the address in place of a host name that it could not resolve. */
function isAnotherAddress(comment: string, entry: string): boolean {
  const [, cell] = NEXT_CELL.exec(comment) ?? [];
  return cell !== undefined && cell !== entry && parseBlock(cell) !== undefined;
}

function lineError(line: number, problem: string): SluiceError {
  return new SluiceError('SLUICE_CONFIG_INVALID', `line ${line} ${problem}`);
}

function rangeOf(base: string, prefixLength: number): AddressRange {
  const number = numberOf(base);
  assert(number !== undefined, 'the base of a network is an address');

  const bits = number >= FIRST_IPV4 ? IPV4_BITS : IPV6_BITS;
  const hostMask = (1n << BigInt(bits - prefixLength)) - 1n;
  return { first: number & ~hostMask, last: number | hostMask };
}

/** Returns the number of an address in canonical form, or `undefined` for `unix` and ''. */
function numberOf(ip: string): bigint | undefined {
  const bits = ipv4Bits(ip);
  if (bits >= 0) return FIRST_IPV4 + BigInt(bits);
  if (!ip.includes(':')) return undefined;

  return ipaddr.IPv6.parse(ip).parts.reduce((high, part) => (high << 16n) | BigInt(part), 0n);
}

/** A merge sort that also joins ranges that overlap or touch. */
function* sortAndJoin(ranges: AddressRange[]): Steps<AddressRange[]> {
  if (ranges.length <= STEP_RANGES) return yield* merge(ranges.sort(byFirst), []);

  const middle = ranges.length >>> 1;
  const left = yield* sortAndJoin(ranges.slice(0, middle));
  const right = yield* sortAndJoin(ranges.slice(middle));
  return yield* merge(left, right);
}

function* merge(left: AddressRange[], right: AddressRange[]): Steps<AddressRange[]> {
  const joined: AddressRange[] = [];
  let inLeft = 0;
  let inRight = 0;
  for (;;) {
    if ((inLeft + inRight) % STEP_RANGES === 0) yield;

    const a = left[inLeft];
    const b = right[inRight];
    const isLeftNext = b === undefined || (a !== undefined && a.first <= b.first);
    const range = isLeftNext ? left[inLeft++] : right[inRight++];
    if (range === undefined) return joined;

    const previous = joined.at(-1);
    if (previous === undefined || range.first > previous.last + 1n) {
      joined.push(range);
    } else if (range.last > previous.last) {
      joined[joined.length - 1] = { first: previous.first, last: range.last };
    }
  }
}

function byFirst(a: AddressRange, b: AddressRange): number {
  if (a.first === b.first) return 0;
  return a.first < b.first ? -1 : 1;
}
