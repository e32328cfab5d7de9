import { BlockList, isIPv6 } from 'node:net';
import ipaddr from 'ipaddr.js';
import { SluiceError } from './errors.ts';

/**
 * The canonical text of an address: dotted IPv4, or IPv6 as in RFC 5952 without zone. IPv4-mapped
 * addresses become IPv4. {@link UNIX_PEER} stays. undefined: not an address.
 */
export function canonicalIp(text: string): string | undefined {
  if (ipv4Bits(text) >= 0 || text === UNIX_PEER) return text;
  if (!text.includes(':')) return undefined;
  const zone = text.indexOf('%');
  const plain = zone === -1 ? text : text.slice(0, zone);
  if (!ipaddr.IPv6.isValid(plain)) return undefined;
  const address = ipaddr.IPv6.parse(plain);
  return address.isIPv4MappedAddress()
    ? address.toIPv4Address().toString()
    : address.toRFC5952String();
}

/**
 * The 32 bits of a dotted IPv4 address as an unsigned number, or -1. Leading zeros are invalid,
 * because some programs read them as octal.
 */
export function ipv4Bits(text: string): number {
  const length = text.length;
  if (length < 7 || length > 15) return -1;
  let bits = 0;
  let octet = -1;
  let dots = 0;
  for (let i = 0; i < length; i++) {
    const c = text.charCodeAt(i);
    if (c === 46) {
      if (octet < 0 || ++dots > 3) return -1;
      bits = bits * 256 + octet;
      octet = -1;
      continue;
    }
    if (c < 48 || c > 57 || octet === 0) return -1;
    octet = octet < 0 ? c - 48 : octet * 10 + c - 48;
    if (octet > 255) return -1;
  }
  return octet < 0 || dots !== 3 ? -1 : bits * 256 + octet;
}

/** Stands for the missing address of callers through a Unix socket. */
export const UNIX_PEER = 'unix';

/** A set of address blocks, such as `10.0.0.0/8`, single addresses, and `unix`. */
export class CidrSet {
  /** An address is in a block if it divided by `size`, rounded down, is `network`. */
  readonly #v4: { readonly network: number; readonly size: number }[] = [];
  #v6: BlockList | undefined;
  readonly #hasUnix: boolean;

  /** @throws SluiceError SLUICE_CONFIG_INVALID if a text is not a block */
  constructor(blocks: readonly string[]) {
    this.#hasUnix = blocks.includes(UNIX_PEER);
    for (const block of blocks) if (block !== UNIX_PEER) this.#add(block);
  }

  /** @param ip as {@link canonicalIp} returns it, or {@link UNIX_PEER} */
  contains(ip: string): boolean {
    const bits = ipv4Bits(ip);
    if (bits >= 0) return this.#v4.some((block) => Math.floor(bits / block.size) === block.network);
    if (ip === UNIX_PEER) return this.#hasUnix;
    return this.#v6 !== undefined && isIPv6(ip) && this.#v6.check(ip, 'ipv6');
  }

  #add(text: string): void {
    const slash = text.indexOf('/');
    const base = canonicalIp(slash === -1 ? text : text.slice(0, slash));
    const mapped = base !== undefined && text.includes(':') && ipv4Bits(base) >= 0;
    const size = base !== undefined && ipv4Bits(base) >= 0 ? 32 : 128;
    const digits = slash === -1 ? '' : text.slice(slash + 1);
    const length = slash === -1 ? size : Number(digits) - (mapped ? 96 : 0);
    const valid = slash === -1 || /^\d{1,3}$/.test(digits);
    if (base === undefined || !valid || length < 0 || length > size) {
      throw new SluiceError(
        'SLUICE_CONFIG_INVALID',
        `"${text}" is not an address block such as 10.0.0.0/8`,
      );
    }
    if (size === 32) {
      const span = 2 ** (32 - length);
      this.#v4.push({ network: Math.floor(ipv4Bits(base) / span), size: span });
      return;
    }
    this.#v6 ??= new BlockList();
    this.#v6.addSubnet(base, length, 'ipv6');
  }
}
