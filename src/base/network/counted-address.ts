/** Reduces a client address to the part by which limits count. */
import ipaddr from 'ipaddr.js';
import { BoundedCache } from '../bounded-cache.ts';
import { detached } from '../text/detached.ts';
import { IPV4_BITS, IPV6_BITS, ipv4Bits } from './ip-address.ts';

const OCTET_BITS = 8;
const OCTET_MASK = 0xff;
const IPV6_GROUPS = 8;
export const GROUP_BITS = 16;

/** Prefixes up to this length are cut from the text, which is ten times as fast as parsing it. */
const MAX_CUT_PREFIX = 64;

/** The recent networks of addresses, for each configured prefix length. Most clients return. */
const recentNetworks = new Map<number, BoundedCache<string, string>>();
const RECENT_ADDRESSES = 4_000;

/**
 * Returns the part of a client address that limits use as a key: an IPv4 address, or the first
 * `ipv6Prefix` bits of an IPv6 address. Internet providers assign whole IPv6 blocks to customers
 * (RFC 6177). Otherwise, each address of a block would have its own quota.
 *
 * @param address as `canonicalIp` returns it
 * @param ipv4Prefix fewer bits than 32 turn an IPv4 address into its network: `203.0.113.0/24`
 */
export function countedAddress(
  address: string,
  ipv6Prefix: number,
  ipv4Prefix = IPV4_BITS,
): string {
  if (!address.includes(':')) {
    return ipv4Prefix === IPV4_BITS ? address : ipv4Network(address, ipv4Prefix);
  }
  if (ipv6Prefix === IPV6_BITS) return address;

  let recent = recentNetworks.get(ipv6Prefix);
  if (recent === undefined) {
    recent = new BoundedCache(RECENT_ADDRESSES);
    recentNetworks.set(ipv6Prefix, recent);
  }
  const known = recent.get(address);
  if (known !== undefined) return known;

  const network = ipv6Network(address, ipv6Prefix);
  recent.set(detached(address), network);
  return network;
}

/**
 * Like {@link countedAddress} for an IPv6 address, but without its cache for each prefix length.
 * Use it for lengths that come from lists or records, which can have all 128.
 */
export function ipv6Network(address: string, ipv6Prefix: number): string {
  if (ipv6Prefix === IPV6_BITS) return address;
  if (ipv6Prefix > MAX_CUT_PREFIX) {
    const network = ipaddr.IPv6.networkAddressFromCIDR(`${address}/${ipv6Prefix}`);
    return `${network.toRFC5952String()}/${ipv6Prefix}`;
  }

  const allGroups = groupsOf(address);
  const groups = allGroups.slice(0, Math.floor(ipv6Prefix / GROUP_BITS));
  const splitGroup = allGroups[groups.length];
  const droppedBits = GROUP_BITS - (ipv6Prefix % GROUP_BITS);
  if (splitGroup !== undefined && droppedBits < GROUP_BITS) {
    const kept = (Number.parseInt(splitGroup, 16) >> droppedBits) << droppedBits;
    groups.push(kept.toString(16));
  }

  while (groups.at(-1) === '0') groups.pop();
  return `${groups.join(':')}::/${ipv6Prefix}`;
}

function ipv4Network(address: string, prefix: number): string {
  const bits = ipv4Bits(address);
  // Callers through a Unix socket have a name instead of an address.
  if (bits < 0) return address;

  const size = 2 ** (IPV4_BITS - prefix);
  const first = Math.floor(bits / size) * size;
  const high = `${first >>> (3 * OCTET_BITS)}.${(first >>> (2 * OCTET_BITS)) & OCTET_MASK}`;
  const low = `${(first >>> OCTET_BITS) & OCTET_MASK}.${first & OCTET_MASK}`;
  return `${high}.${low}/${prefix}`;
}

/** Returns the eight groups of an IPv6 address. The last group may be empty instead of 0. */
export function groupsOf(address: string): string[] {
  const gap = address.indexOf('::');
  if (gap === -1) return address.split(':');

  const head = gap === 0 ? [] : address.slice(0, gap).split(':');
  const tail = address.slice(gap + 2).split(':');
  while (head.length + tail.length < IPV6_GROUPS) head.push('0');
  return head.concat(tail);
}
