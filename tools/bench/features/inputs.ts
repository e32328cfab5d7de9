/** Draws the inputs that several rows need. */
import type { Random } from '../../../src/base/random.ts';

/** A rate that no load reaches. */
export const AMPLE_RATE = '100000000/1m';

/**
 * A row sends this many different requests, unless their number is the size of its input. They do
 * not fit into the caches for the results of patterns, which would hide the cost of a search.
 */
export const DISTINCT_REQUESTS = 10_000;

/** Returns the results of `count` calls. */
export function times<Item>(count: number, draw: (index: number) => Item): Item[] {
  return Array.from({ length: count }, (_, index) => draw(index));
}

/** Returns `length` lower-case letters. */
export function drawWord(random: Random, length = 8): string {
  return times(length, () => String.fromCharCode('a'.charCodeAt(0) + random.below(26))).join('');
}

/** Returns an API key of 35 characters. */
export function drawKey(random: Random): string {
  return `sk-${random.hex(16)}`;
}

/** Returns the start of a public /24 network. The first byte is one of the ten from `lowest` on. */
export function drawNetwork(random: Random, lowest: number): string {
  return [lowest + random.below(10), random.below(256), random.below(256)].join('.');
}

/** Returns a /48 network of IPv6, without its end `::/48`. */
export function drawIpv6Network(random: Random, firstGroup: string): string {
  return [firstGroup, drawGroup(random), drawGroup(random)].join(':');
}

/** Returns the IPv6 address of a client, in `2a02::/16`. */
export function drawIpv6Address(random: Random): string {
  return [drawIpv6Network(random, '2a02'), ...times(5, () => drawGroup(random))].join(':');
}

function drawGroup(random: Random): string {
  return (1 + random.below(0xffff)).toString(16);
}

/** Returns the IP address of a client, from 80.0.0.0 to 89.255.255.255. It is never contacted. */
export function drawAddress(random: Random): string {
  return `${drawNetwork(random, 80)}.${1 + random.below(254)}`;
}
