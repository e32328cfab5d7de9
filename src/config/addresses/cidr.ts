/** Parses blocks of IP addresses. */
import ipaddr from 'ipaddr.js';
import { IPV4_BITS, IPV6_BITS, UNIX_PEER } from '../../base/network/ip-address.ts';
import type { ParseResult } from '../parse-result.ts';

/**
 * Parses `10.0.0.0/8`, `2001:db8::/32` or a single address. Returns a block, or `unix` unchanged.
 */
export function readCidr(text: string): ParseResult<string> {
  if (text === UNIX_PEER) return { value: text };
  const hint = 'use a block such as 10.0.0.0/24 or 2001:db8::/32, or a single address';
  const invalid = (message: string, better = hint): ParseResult<string> => ({
    error: { code: 'bad-cidr', message, hint: better },
  });

  const slash = text.indexOf('/');
  const base = slash < 0 ? text : text.slice(0, slash);
  const bits = slash < 0 ? undefined : text.slice(slash + 1);
  const isIpv4 = ipaddr.IPv4.isValidFourPartDecimal(base);
  const isIpv6 = base.includes(':') && !base.includes('%') && ipaddr.IPv6.isValid(base);
  if (!isIpv4 && !isIpv6) return invalid(`"${text}" is not an address block`);

  const size = isIpv4 ? IPV4_BITS : IPV6_BITS;
  const length = bits === undefined ? size : Number(bits);
  if (bits !== undefined && (!/^\d{1,3}$/.test(bits) || length > size)) {
    return invalid(`"${text}" has an invalid prefix length; the maximum is ${size}`);
  }

  const address = ipaddr.parse(base);
  if (address instanceof ipaddr.IPv6 && address.isIPv4MappedAddress()) {
    return invalid(`"${text}" is an IPv4 address written as IPv6`, 'use the IPv4 notation');
  }

  const family = isIpv4 ? ipaddr.IPv4 : ipaddr.IPv6;
  const network = family.networkAddressFromCIDR(`${base}/${length}`).toString();
  if (network !== address.toString()) {
    return invalid(
      `"${text}" has host bits set`,
      `use ${network}/${length} for the block, or ${base} for the address`,
    );
  }
  return { value: `${network}/${length}` };
}
