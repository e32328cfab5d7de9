/**
 * The messages with which instances agree on leaders and move counters, and their validation.
 * src/extensions/peers/protocols.md outlines the protocol. Checks travel as calls
 * (`peer-calls.ts`).
 *
 * In a handover, a new instance sends `report`, and gets a copy of the counters with `replicate`.
 * It then sends `claim`, and the leader answers `given` with its last changes. In a takeover, the
 * backup and other peers answer `free` to the claim, and the claimant gets the counters of the
 * backup with `copies` and `fetch`. In both cases, the new leader then sends `report` to all peers.
 * A former leader that returns after a network partition sends its counters with `offer`.
 */

import { PeerError, WireError } from '../../../../base/errors.ts';
import { hash } from '../../../../base/hash.ts';
import type { Read } from '../../../../base/json-readers.ts';
import {
  array,
  boolean,
  count,
  listOf,
  object,
  oneOf,
  optional,
  text,
  variants,
  where,
} from '../../../../base/json-readers.ts';
import type { SavedCounter } from '../../../../sharing/counters-file.ts';
import type { RunningPermits } from '../../../../sharing/remote/permits.ts';
import type { Peer } from '../../peer.ts';
import type { PeerLink } from './peer-link.ts';

/** The number of partitions into which keys are divided. All instances must agree on it. */
export const PARTITIONS = 64;

/** The instances that have the current counters of a partition. */
export interface Term {
  /** Each new leader chooses a higher number than all that it has heard of. */
  readonly number: number;
  readonly leader: string;
  /** The peer that has confirmed a complete copy. */
  readonly backup: string | undefined;
}

/** A partition in the report of its leader. */
export interface LedPartition {
  readonly partition: number;
  readonly term: Term;
  /** See `Partition.createdAt`. */
  readonly createdAt: number;
}

/** Says what the sender leads. As a request, it is answered with the report of the receiver. */
export interface Report {
  /** The sender has just started, and so has no copies. */
  readonly isStarting: boolean;
  readonly mayLead: boolean;
  /** The sender has replaced a leader, so all instances send what they have allowed meanwhile. */
  readonly hasTakenOver: boolean;
  readonly leading: readonly LedPartition[];
  readonly claiming: readonly number[];
  /** The peers whose reports do not reach the sender. */
  readonly unheard: readonly string[];
  /** The links between the sender and all its peers work in both directions. */
  readonly reachesAll: boolean;
}

/** Repeats a report without sending it again. */
export interface ReportHeartbeat {
  /** The digest of the current report of the sender. */
  readonly digest: number;
  /** The digest of the last report that the sender has got from the receiver. */
  readonly ack: number | undefined;
  /** Set while a permit that the sender has released could still be in a ledger. */
  readonly permits: RunningPermits | undefined;
}

/** One of the partitions that a claim asks for. */
export interface WantedPartition {
  readonly partition: number;
  /** The next sequence number that the claimant expects, if it has a copy from the receiver. */
  readonly nextSequence: number | undefined;
  /** The claimant has led the partition before, and has counters that its successor may lack. */
  readonly hasCountersToReturn: boolean;
}

/** A part of the counters of a partition. */
export interface Page {
  readonly counters: readonly SavedCounter[];
  /** The offset from which to fetch the rest, if there is more. */
  readonly nextOffset: number | undefined;
}

/** The receiver of a claim has stopped deciding, and sends its counters. */
export interface GivenAnswer {
  readonly result: 'given';
  readonly term: Term | undefined;
  readonly createdAt: number;
  readonly page: Page;
}

/** The receiver of a claim neither leads nor claims the partition, and says what it knows. */
export interface FreeAnswer {
  readonly result: 'free';
  readonly term: Term | undefined;
  readonly createdAt: number;
  /** The instance whose claim the receiver has answered before. */
  readonly claimant: string | undefined;
  readonly hasCounters: boolean;
}

/**
 * The answer to a claim, for one partition. `refused`: `leader` has the better right to it. `busy`:
 * the receiver has a lower weight, but must finish its own claim first.
 */
export type ClaimAnswer =
  | GivenAnswer
  | FreeAnswer
  | { readonly result: 'refused'; readonly leader: string }
  | { readonly result: 'busy' };

/** Counters for the backup. Sequence number 0 begins a new copy. */
export interface Replicate {
  readonly partition: number;
  readonly sequence: number;
  readonly createdAt: number;
  /** With this message, the backup has all counters. */
  readonly isComplete: boolean;
  readonly counters: readonly SavedCounter[];
}

/** Counters that the leader may lack. */
export interface Offer {
  readonly partition: number;
  /** A data file, or the memory of an instance that was cut off or paused. */
  readonly source: 'file' | 'memory';
  /** When the counters were current, in Unix milliseconds. */
  readonly savedAt: number;
  readonly counters: readonly SavedCounter[];
}

/** The answer to an offer. `has-newer`: the leader needs no counters of that time. */
export type OfferResult = 'merged' | 'has-newer' | 'not-leader';

/** The body of each kind of message. */
export interface Messages {
  readonly report: Report;
  readonly heartbeat: ReportHeartbeat;
  /** Asks for a sign that the link to the receiver works in both directions. */
  readonly ping: object;
  /** Asks for all partitions that the sender wants from the receiver at this moment. */
  readonly claim: { readonly wanted: readonly WantedPartition[] };
  /** Asks for the copies that the receiver has, because the leader has not handed over. */
  readonly copies: { readonly partition: number };
  /** Asks for the next page after `claim` or `copies`. */
  readonly fetch: { readonly partition: number; readonly offset: number };
  readonly replicate: Replicate;
  /** The backup has missed a message, and needs all counters again. */
  readonly 'copy-broken': { readonly partition: number };
  readonly offer: Offer;
}

/** The response to each kind of message, if it is sent as a request. */
export interface Responses {
  readonly report: Report;
  readonly heartbeat: 'noted';
  readonly ping: 'pong';
  /** The answers are in the order of `wanted`. */
  readonly claim: readonly ClaimAnswer[];
  readonly copies: Page;
  readonly fetch: Page;
  readonly replicate: 'stored' | 'declined';
  readonly 'copy-broken': 'noted';
  readonly offer: OfferResult;
}

const partition = where(count, (number) => number < PARTITIONS, 'has an unknown partition');
/** The ledger validates the fields of each counter when it merges them. */
const counters = array((value) => listOf(value) as SavedCounter);
const runningPermits = object<RunningPermits>({
  prefix: text,
  lastSerial: count,
  serials: array(count),
});
const term = object<Term>({ number: count, leader: text, backup: optional(text) });
const page = object<Page>({ counters, nextOffset: optional(count) });

const report = object<Report>({
  isStarting: boolean,
  mayLead: boolean,
  hasTakenOver: boolean,
  leading: array(object<LedPartition>({ partition, term, createdAt: count })),
  claiming: array(partition),
  unheard: array(text),
  reachesAll: boolean,
});

/** Returns a hash of a report, which its sender and its receivers compute alike. */
export function digestOf(value: Report): number {
  // Reading puts the fields into a fixed order.
  return hash(JSON.stringify(report(value)), 0);
}

const wantedPartition = object<WantedPartition>({
  partition,
  nextSequence: optional(count),
  hasCountersToReturn: boolean,
});

const claimAnswer = variants<ClaimAnswer>({
  given: object<GivenAnswer>({
    result: oneOf('given'),
    term: optional(term),
    createdAt: count,
    page,
  }),
  free: object<FreeAnswer>({
    result: oneOf('free'),
    term: optional(term),
    createdAt: count,
    claimant: optional(text),
    hasCounters: boolean,
  }),
  refused: object({ result: oneOf('refused'), leader: text }),
  busy: object({ result: oneOf('busy') }),
});

const READ_MESSAGE: { readonly [K in keyof Messages]: Read<Messages[K]> } = {
  report,
  heartbeat: object<ReportHeartbeat>({
    digest: count,
    ack: optional(count),
    permits: optional(runningPermits),
  }),
  ping: object({}),
  claim: object({ wanted: array(wantedPartition) }),
  copies: object({ partition }),
  fetch: object({ partition, offset: count }),
  replicate: object({
    partition,
    sequence: count,
    createdAt: count,
    isComplete: boolean,
    counters,
  }),
  'copy-broken': object({ partition }),
  offer: object({ partition, source: oneOf('file', 'memory'), savedAt: count, counters }),
};

const READ_RESPONSE: { readonly [K in keyof Messages]: Read<Responses[K]> } = {
  report,
  heartbeat: oneOf('noted'),
  ping: oneOf('pong'),
  claim: array(claimAnswer),
  copies: page,
  fetch: page,
  replicate: oneOf('stored', 'declined'),
  'copy-broken': oneOf('noted'),
  offer: oneOf('merged', 'has-newer', 'not-leader'),
};

/** Sends and receives the messages of this file, and validates all that arrives. */
export class Protocol {
  readonly #link: PeerLink;

  constructor(link: PeerLink) {
    this.#link = link;
  }

  /** Sets the handler for one kind of message. It is only called with valid messages. */
  on<K extends keyof Messages>(
    kind: K,
    handle: (from: Peer, message: Messages[K]) => Responses[K],
  ): void {
    this.#link.on(kind, (from, body) => handle(from, READ_MESSAGE[kind](body)));
  }

  /** Sends a message that may be lost. */
  send<K extends keyof Messages>(to: string, kind: K, message: Messages[K]): void {
    this.#link.send(to, kind, message);
  }

  /** Sends several messages that may be lost, together if they fit. */
  sendAll<K extends keyof Messages>(to: string, kind: K, messages: readonly Messages[K][]): void {
    this.#link.sendAll(to, kind, messages);
  }

  /**
   * Sends a message, and resolves with the response.
   * @throws PeerError if the peer does not respond
   * @throws WireError if the response is malformed
   */
  async request<K extends keyof Messages>(
    to: string,
    kind: K,
    message: Messages[K],
  ): Promise<Responses[K]> {
    return READ_RESPONSE[kind](await this.#link.request(to, kind, message));
  }

  /** Sends like {@link request}, but resolves with `undefined` if no valid response arrives. */
  async tryRequest<K extends keyof Messages>(
    to: string,
    kind: K,
    message: Messages[K],
  ): Promise<Responses[K] | undefined> {
    try {
      return await this.request(to, kind, message);
    } catch (error) {
      if (error instanceof PeerError || error instanceof WireError) return undefined;
      throw error;
    }
  }
}
