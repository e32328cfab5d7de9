/** Spells IP addresses as binary digits, so that a network is the start of all its addresses. */
import assert from 'node:assert/strict';
import { GROUP_BITS, groupsOf } from './counted-address.ts';
import { IPV4_BITS, ipv4Bits, parseBlock } from './ip-address.ts';

/** Each result starts with the IP version, so that no IPv6 network contains an IPv4 address. */
const VERSION_LENGTH = 1;

/** Returns the version and the bits of an address in canonical form, or '' for other strings. */
export function bitsOfAddress(ip: string): string {
  const number = ipv4Bits(ip);
  if (number >= 0) return `4${binary(number, IPV4_BITS)}`;
  if (!ip.includes(':')) return '';

  const groups = groupsOf(ip).map((group) => binary(Number.parseInt(group || '0', 16), GROUP_BITS));
  return `6${groups.join('')}`;
}

/** Returns the start that {@link bitsOfAddress} has for each address of a valid block. */
export function bitsOfBlock(text: string): string {
  const block = parseBlock(text);
  assert(block !== undefined, 'the block has been validated');
  return bitsOfAddress(block.base).slice(0, VERSION_LENGTH + block.prefixLength);
}

function binary(value: number, digits: number): string {
  return value.toString(2).padStart(digits, '0');
}
