/** Normalizes IP addresses, and matches them against address blocks. */
import { BlockList, isIPv6 } from 'node:net';
import ipaddr from 'ipaddr.js';
import { BoundedCache } from '../bounded-cache.ts';
import { SluiceError } from '../errors.ts';
import { detached } from '../text/detached.ts';

/** The widths of addresses, which are also the prefix lengths that keep all their bits. */
export const IPV4_BITS = 32;
export const IPV6_BITS = 128;

const MIN_IPV4_LENGTH = '0.0.0.0'.length;
const MAX_IPV4_LENGTH = '255.255.255.255'.length;
const IPV4_DOTS = 3;
const OCTET_VALUES = 256;
const DOT = '.'.charCodeAt(0);
const DIGIT_0 = '0'.charCodeAt(0);
const MAX_IPV6_LENGTH = 'ffff:ffff:ffff:ffff:ffff:ffff:255.255.255.255'.length;

/** Parsing an IPv6 address takes longer than a decision in memory, and most clients come back. */
const recentIpv6 = new BoundedCache<string, string>(4_000);

/**
 * Returns the canonical text of an address, or `undefined` if the text is not an address. That is
 * dotted IPv4, or IPv6 as in RFC 5952 without a zone. IPv4-mapped addresses become IPv4, and {@link
 * UNIX_PEER} is returned unchanged.
 */
export function canonicalIp(text: string): string | undefined {
  if (ipv4Bits(text) >= 0 || text === UNIX_PEER) return text;
  if (!text.includes(':')) return undefined;

  const zone = text.indexOf('%');
  const plain = zone === -1 ? text : text.slice(0, zone);
  const known = recentIpv6.get(plain);
  if (known !== undefined) return known;

  const address = parseIpv6(plain);
  if (address === undefined) return undefined;

  const canonical = address.isIPv4MappedAddress()
    ? address.toIPv4Address().toString()
    : address.toRFC5952String();
  if (plain.length <= MAX_IPV6_LENGTH) recentIpv6.set(detached(plain), canonical);
  return canonical;
}

/** Returns `undefined` for an invalid address. Asking `isValid` first would parse it twice. */
function parseIpv6(text: string): ipaddr.IPv6 | undefined {
  try {
    return ipaddr.IPv6.parse(text);
  } catch {
    return undefined;
  }
}

/**
 * The 32 bits of a dotted IPv4 address as an unsigned number, or -1. Leading zeros are invalid,
 * because some programs read them as octal.
 */
export function ipv4Bits(text: string): number {
  const length = text.length;
  if (length < MIN_IPV4_LENGTH || length > MAX_IPV4_LENGTH) return -1;

  let bits = 0;
  let dots = 0;
  // The current octet is -1 until it has a digit.
  let octet = -1;
  for (let i = 0; i < length; i++) {
    const code = text.charCodeAt(i);
    if (code === DOT) {
      if (octet < 0) return -1;
      dots++;
      bits = bits * OCTET_VALUES + octet;
      octet = -1;
      continue;
    }

    const digit = code - DIGIT_0;
    if (digit < 0 || digit > 9 || octet === 0) return -1;
    octet = octet < 0 ? digit : octet * 10 + digit;
    if (octet >= OCTET_VALUES) return -1;
  }
  return octet < 0 || dots !== IPV4_DOTS ? -1 : bits * OCTET_VALUES + octet;
}

/** Stands for the missing address of callers through a Unix socket. */
export const UNIX_PEER = 'unix';

/** A set of address blocks, such as `10.0.0.0/8`, single addresses, and `unix`. */
export class CidrSet {
  /** Whether {@link contains} can answer differently later, so that it must not be cached. */
  readonly canChange: boolean = false;
  /** An address is in a block if it divided by `size`, rounded down, is `network`. */
  readonly #v4: { readonly network: number; readonly size: number }[] = [];
  #v6: BlockList | undefined;
  readonly #hasUnix: boolean;

  /** @throws SluiceError SLUICE_CONFIG_INVALID if a text is not a block */
  constructor(blocks: readonly string[]) {
    this.#hasUnix = blocks.includes(UNIX_PEER);
    for (const block of blocks) if (block !== UNIX_PEER) this.#add(block);
  }

  /** Whether a block contains the address, which must be in the form of {@link canonicalIp}. */
  contains(ip: string): boolean {
    if (this.#v4.length === 0 && this.#v6 === undefined) return this.#hasUnix && ip === UNIX_PEER;

    const bits = ipv4Bits(ip);
    if (bits >= 0) return this.#v4.some((block) => Math.floor(bits / block.size) === block.network);
    if (ip === UNIX_PEER) return this.#hasUnix;
    return this.#v6 !== undefined && isIPv6(ip) && this.#v6.check(ip, 'ipv6');
  }

  #add(text: string): void {
    const block = parseBlock(text);
    if (block === undefined) {
      throw new SluiceError(
        'SLUICE_CONFIG_INVALID',
        `"${text}" is not an address block such as 10.0.0.0/8`,
      );
    }

    const bits = ipv4Bits(block.base);
    if (bits >= 0) {
      const size = 2 ** (IPV4_BITS - block.prefixLength);
      this.#v4.push({ network: Math.floor(bits / size), size });
      return;
    }
    this.#v6 ??= new BlockList();
    this.#v6.addSubnet(block.base, block.prefixLength, 'ipv6');
  }
}

/** Parses a block in CIDR notation or a single address. Returns `undefined` if it is invalid. */
export function parseBlock(text: string): { base: string; prefixLength: number } | undefined {
  const slash = text.indexOf('/');
  const base = canonicalIp(slash === -1 ? text : text.slice(0, slash));
  if (base === undefined) return undefined;

  const isIpv4 = ipv4Bits(base) >= 0;
  const maxLength = isIpv4 ? IPV4_BITS : IPV6_BITS;
  if (slash === -1) return { base, prefixLength: maxLength };

  const digits = text.slice(slash + 1);
  if (!/^\d{1,3}$/.test(digits)) return undefined;

  // The length of a block such as `::ffff:10.0.0.0/104` includes the bits before the IPv4 address.
  const isMapped = isIpv4 && text.includes(':');
  const prefixLength = Number(digits) - (isMapped ? IPV6_BITS - IPV4_BITS : 0);
  return prefixLength >= 0 && prefixLength <= maxLength ? { base, prefixLength } : undefined;
}
