/**
 * Which node of a Redis Cluster has each hash slot, and the two replies that report it: the reply
 * to CLUSTER SLOTS, and a redirection. This file sends nothing.
 */
import type { Address } from '../../config/config.ts';
import { CLUSTER_DOWN, ExplainedError, isReplyError } from '../redis-errors.ts';
import { SLOTS } from './hash-slot.ts';

/** A node has this host if the cluster announces host names, and the node has none. */
const UNKNOWN_HOST = '?';
/** A node has this port if another node has replied at its address. */
const LOST_PORT = 0;

type AnnouncedNode = readonly [host: string | null, port: number, id?: string];
type AnnouncedRange = readonly [
  first: number,
  last: number,
  primary: AnnouncedNode,
  ...replicas: AnnouncedNode[],
];

/** A primary or a replica in a slot map. */
export interface ClusterNode {
  readonly id: string;
  /** Its address as text. Without an address, this is its last known address, or else its ID. */
  readonly name: string;
  readonly address: Address | undefined;
}

/** Consecutive slots, including `last`, and their nodes. */
export interface SlotRange {
  readonly first: number;
  readonly last: number;
  readonly primary: ClusterNode;
  readonly replicas: readonly ClusterNode[];
}

/** A node has not executed a call, and names the node that should. */
export interface Redirection {
  /** MOVED applies to all calls for the slot. ASK applies to one call, while the slot migrates. */
  readonly kind: 'MOVED' | 'ASK';
  readonly target: Address;
}

/** The last known primary of each slot. */
export class SlotMap {
  readonly #primaries = new Array<string | undefined>(SLOTS).fill(undefined);
  /** The result of {@link primaries} until the map changes. Each report of metrics needs it. */
  #names: ReadonlySet<string> | undefined;

  /** Returns the name of the slot's primary, or undefined if no node has ever reported one. */
  primaryOf(slot: number): string | undefined {
    return this.#primaries[slot];
  }

  /** Returns the names of all nodes that have a slot. */
  primaries(): ReadonlySet<string> {
    this.#names ??= new Set(this.#primaries.filter((name) => name !== undefined));
    return this.#names;
  }

  /** Returns how many slots the primaries with these names have together. */
  countSlotsOf(names: ReadonlySet<string>): number {
    return this.#primaries.filter((name) => name !== undefined && names.has(name)).length;
  }

  hasGap(): boolean {
    return this.#primaries.includes(undefined);
  }

  /**
   * Slots outside the ranges keep their primary. In a planned failover, a node can hear that the
   * old primary has stepped down before it hears of the new one, and reports neither meanwhile.
   */
  update(ranges: readonly SlotRange[]): void {
    this.#names = undefined;
    for (const { first, last, primary } of ranges) {
      this.#primaries.fill(primary.name, first, last + 1);
    }
  }

  move(slot: number, primary: Address): void {
    this.#names = undefined;
    this.#primaries[slot] = nameOf(primary);
  }
}

/** Returns the name of a node in the slot map. As in Redis, an IPv6 address has no brackets. */
export function nameOf({ host, port }: Address): string {
  return `${host}:${port}`;
}

/** Returns all primaries and replicas. A node appears once for each of its ranges. */
export function nodesOf(ranges: readonly SlotRange[]): ClusterNode[] {
  return ranges.flatMap(({ primary, replicas }) => [primary, ...replicas]);
}

/**
 * Reads the reply of `sender` to CLUSTER SLOTS.
 * @param known the nodes of earlier maps by their IDs, which name the nodes without an address
 * @throws if the reply has no slots
 */
export function parseSlotRanges(
  reply: unknown,
  sender: Address,
  known: ReadonlyMap<string, ClusterNode>,
): SlotRange[] {
  if (!Array.isArray(reply)) throw new ExplainedError('unexpected reply to CLUSTER SLOTS');
  if (reply.length === 0) throw new ExplainedError(CLUSTER_DOWN, { kind: 'cluster-down' });

  const ranges: readonly AnnouncedRange[] = reply;
  const addresses = ranges.flatMap(([, , primary]) => addressOf(primary, sender) ?? []);
  const namesOfPrimaries = new Set(addresses.map(nameOf));

  const nodeOf = (announced: AnnouncedNode): ClusterNode => {
    const [, port, id = ''] = announced;
    const address = addressOf(announced, sender);
    if (address !== undefined) return { id, name: nameOf(address), address };

    // If a primary has taken the last known address, that name would blame a healthy node.
    const last = known.get(id);
    if (last === undefined || namesOfPrimaries.has(last.name)) return { id, name: id, address };
    // A node that only lacks a host name is still at its last address.
    return { id, name: last.name, address: port === LOST_PORT ? undefined : last.address };
  };
  return ranges.map(([first, last, primary, ...replicas]) => ({
    first,
    last,
    primary: nodeOf(primary),
    replicas: replicas.map(nodeOf),
  }));
}

/** Returns the redirection in an error from `sender`, if there is one that can be followed. */
export function redirectionOf(error: unknown, sender: Address): Redirection | undefined {
  const match = isReplyError(error) ? /^(MOVED|ASK) \d+ (.*):(\d+)$/.exec(error.message) : null;
  if (match === null) return undefined;

  const [, kind, host = '', port] = match;
  const target = addressOf([host, Number(port)], sender);
  return target && { kind: kind === 'MOVED' ? 'MOVED' : 'ASK', target };
}

/**
 * An empty host stands for the host at which the client has reached the sender, for example a load
 * balancer. Names stay unresolved, because TLS verifies them, and their addresses can change.
 */
function addressOf([host, port]: AnnouncedNode, sender: Address): Address | undefined {
  if (host === UNKNOWN_HOST || port === LOST_PORT) return undefined;
  return { host: host || sender.host, port };
}
