/**
 * Finds the prefix lengths at which an address can be in one of many networks. A list of attackers
 * has dozens of lengths, and formatting the network of a client for each of them would cost more
 * than forwarding its request.
 *
 * The filter keeps only a hash of each network. It never misses a length, but it can have false
 * positives, so the caller must look up the networks of the lengths that remain.
 */
import assert from 'node:assert/strict';
import { mix } from '../hash.ts';
import { GROUP_BITS, groupsOf } from './counted-address.ts';
import { ipv4Bits } from './ip-address.ts';

const GROUP_MASK = 2 ** GROUP_BITS - 1;

/** The number of networks, by their prefix length and then by their hash. */
type Counts = Map<number, Map<number, number>>;

/** A set of networks such as `203.0.113.0/24`, which can change at any time. */
export class NetworkFilter {
  readonly #ipv4: Counts = new Map();
  readonly #ipv6: Counts = new Map();
  #changes = 0;

  /** Counts additions and removals. A caller can cache results until this number changes. */
  get changes(): number {
    return this.#changes;
  }

  /** Adds a network. It accepts malformed strings, because stored networks are not validated. */
  add(network: string): void {
    this.#count(network, 1);
  }

  /** Removes a network that was added. */
  remove(network: string): void {
    this.#count(network, -1);
  }

  /** Returns the lengths of the networks that can contain an address in canonical form. */
  lengthsAround(address: string): number[] {
    const lengths: number[] = [];
    const counts = this.#countsOf(address);
    if (counts.size === 0) return lengths;

    const groups = numbersOf(address);
    for (const [length, byHash] of counts) {
      if (byHash.has(hashOfPrefix(groups, length))) lengths.push(length);
    }
    return lengths;
  }

  #count(network: string, change: 1 | -1): void {
    const [address = '', digits] = network.split('/');
    const length = Number(digits);
    const counts = this.#countsOf(address);
    const byHash = counts.get(length) ?? new Map<number, number>();
    const hash = hashOfPrefix(numbersOf(address), length);
    const count = (byHash.get(hash) ?? 0) + change;
    assert(count >= 0, 'only a network that was added is removed');

    if (count > 0) byHash.set(hash, count);
    else byHash.delete(hash);
    if (byHash.size > 0) counts.set(length, byHash);
    else counts.delete(length);
    this.#changes++;
  }

  /** Callers through a Unix socket count as IPv4, so that `0.0.0.0/0` contains them. */
  #countsOf(address: string): Counts {
    return address.includes(':') ? this.#ipv6 : this.#ipv4;
  }
}

/** Returns the bits of an address in groups of 16. */
function numbersOf(address: string): number[] {
  if (address.includes(':')) {
    return groupsOf(address).map((group) => Number.parseInt(group || '0', 16));
  }
  const bits = ipv4Bits(address);
  return [bits >>> GROUP_BITS, bits & GROUP_MASK];
}

/** Hashes the first `length` bits to 31 bits, for which V8 needs no heap object. */
function hashOfPrefix(groups: readonly number[], length: number): number {
  let hash = 0;
  let remainingBits = length;
  for (const group of groups) {
    if (remainingBits <= 0) break;
    hash = mix(hash, group >> Math.max(0, GROUP_BITS - remainingBits));
    remainingBits -= GROUP_BITS;
  }
  return hash >> 1;
}
