/** Shares records between peers, for instances without Redis and while Redis is being added. */

import type { Clock } from '../../../base/clock.ts';
import { withDeadline } from '../../../base/clock.ts';
import { CoalescedRuns } from '../../../base/coalesced-runs.ts';
import { PeerError, WireError } from '../../../base/errors.ts';
import { hash } from '../../../base/hash.ts';
import {
  array,
  boolean,
  object,
  parseJson,
  safeInteger,
  text,
  tuple,
} from '../../../base/json-readers.ts';
import type { Random } from '../../../base/random.ts';
import type { RecordVersion, StoredChange } from '../../../customers/records/record-format.ts';
import { isRecordVersion } from '../../../customers/records/record-format.ts';
import { RecordReplica } from '../../../customers/records/record-replica.ts';
import type { RecordStore } from '../../../customers/records/record-store.ts';
import type { Channel, Membership, Peer } from '../peer.ts';

/** What a {@link PeerRecordStore} depends on. */
export interface PeerRecordStoreOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly channel: Channel;
  readonly membership: Membership;
  /** Returns the addresses that discovery lists, and that have neither responded nor refused. */
  readonly silentSeeds?: () => readonly string[];
  /** It is set if this instance keeps its records in Redis. */
  readonly redis?: {
    /** The replica of the Redis store, which this store then shares. */
    readonly replica: RecordReplica;
    /** Called for each request of a peer that has no Redis. */
    onPeerWithout(peer: Peer): void;
  };
}

/** Asks a peer to merge changes, and to respond with a page of its records if they differ. */
interface SyncRequest {
  readonly changes: readonly RecordVersion[];
  /** The digest of the sender's replica. */
  readonly digest: number;
  /** The stored ID after which the page begins. It is empty for the first page. */
  readonly after: string;
  /** Whether the sender keeps its records in Redis. */
  readonly hasRedis: boolean;
  /** Whether the sender has yet to load the records. */
  readonly isLoading: boolean;
}

/** A page of the records of a peer. */
interface SyncResponse {
  readonly page: readonly RecordVersion[];
  /** Whether the peer has yet to load the records. Only a sender that is loading learns this. */
  readonly isLoading: boolean;
}

/** A page of this many records is far below the maximum size of a response. */
const RECORDS_PER_RESPONSE = 1_000;
/** More than one peer is asked, because a process that uses the library may keep no records. */
const OLDEST_PEERS = 3;
/** A peer that hangs delays the response to a revocation by this long. */
const COPY_WAIT_MS = 1_000;

const readVersions = array(readVersion);
const readRequest = tuple(readVersions, safeInteger, text, boolean, boolean);
const readLoadingResponse = object({ partial: readVersions });

/**
 * Sends each change to all peers, without waiting for them. A peer that misses a change gets it
 * later, because each sync fetches the records of a random peer.
 *
 * A new instance has loaded the records once it has fetched them from a peer that had loaded them.
 * If no peer has, as in a first install, it needs the records of all peers, and no listed peer may
 * be silent. Otherwise, two new instances that only reach each other would know no customer.
 */
export class PeerRecordStore implements RecordStore {
  readonly replica: RecordReplica;
  readonly #options: PeerRecordStoreOptions;
  /** The fetches by the address of the peer. */
  readonly #fetches = new CoalescedRuns();
  /** The one fetch that is reading the pages after its first page. */
  #transfer: Promise<void> | undefined;
  /** The requests that are sending changes to peers. They never reject. */
  readonly #sends = new Set<Promise<unknown>>();
  #isLoaded = false;
  /** Until the records are loaded: the peers that are being asked, or have answered, by address. */
  readonly #asked = new Map<string, 'pending' | 'answered'>();

  constructor(options: PeerRecordStoreOptions) {
    this.#options = options;
    this.replica = options.redis?.replica ?? new RecordReplica(options.clock);
    options.channel.receive({
      message() {},
      request: (from, payload) => {
        const request = decodeRequest(payload);
        if (!request.hasRedis) options.redis?.onPeerWithout(from);
        return encodeResponse(this.#respond(request));
      },
    });
  }

  /** Whether this instance knows a peer to fetch records from. */
  get hasPeers(): boolean {
    return this.#options.membership.peers.length > 0;
  }

  get whyIncomplete(): string | undefined {
    if (this.#isLoaded) return undefined;

    const [first, ...others] = this.#awaitedPeers();
    if (first === undefined) return 'the first sync is in progress';
    return `no response from ${first}${others.length > 0 ? ` and ${others.length} more` : ''}`;
  }

  async put(changes: readonly StoredChange[]): Promise<readonly string[]> {
    const { self } = this.#options.membership;
    const skipped = this.replica.outdatedOf(changes);
    this.#sendToAll(this.replica.write(changes, hash(self.address, 0)));
    return skipped;
  }

  /** Waits for the peers, so that a long restore does not pile up requests. */
  async restore(records: readonly RecordVersion[]): Promise<void> {
    const changed = this.replica.merge(records);
    if (changed.length === 0) return;

    this.#sendToAll(changed);
    await this.waitForCopy();
  }

  #sendToAll(changes: readonly RecordVersion[]): void {
    const { peers } = this.#options.membership;
    const sent = Promise.allSettled(peers.map((peer) => this.#exchange(peer, changes, '')));
    this.#sends.add(sent);
    void sent.then(() => this.#sends.delete(sent));
  }

  /** The caller's next request then finds the record on each peer that is reachable. */
  async waitForCopy(): Promise<boolean> {
    const sent = Promise.all(this.#sends);
    const late = (): Error => new Error('no reply');
    await withDeadline(this.#options.clock, COPY_WAIT_MS, sent, late).catch(() => {});
    return false;
  }

  async readClock(): Promise<number> {
    return this.#options.clock.now();
  }

  async sync(): Promise<void> {
    if (!this.#isLoaded) await this.#load();
    else await this.#syncWithRandomPeer();
  }

  /** Asks each peer once, until one has had all records. A later sync passes a peer that hangs. */
  async #load(): Promise<void> {
    for (const peer of this.#oldestFirst()) {
      // During a transfer, any other peer would only send the same records again.
      await this.#transfer?.catch(() => {});
      if (this.#isLoaded) break;
      if (this.#asked.has(peer.address)) continue;

      this.#asked.set(peer.address, 'pending');
      try {
        await this.#fetch(peer).catch(ignoreStoppedPeer);
        this.#asked.set(peer.address, 'answered');
      } catch (error) {
        this.#asked.delete(peer.address);
        if (!(error instanceof PeerError)) throw error;
      }
    }

    this.#isLoaded ||= this.#awaitedPeers().length === 0;
    // A peer that has answered may have loaded the records since then.
    if (!this.#isLoaded) await this.#syncWithRandomPeer();
  }

  /** Returns the addresses of the peers that may have records which this instance lacks. */
  #awaitedPeers(): string[] {
    const { membership, silentSeeds } = this.#options;
    const running = membership.all.filter(({ state }) => state !== 'gone');
    const addresses = new Set([
      ...running.map(({ address }) => address),
      ...(silentSeeds?.() ?? []),
    ]);
    return [...addresses].filter((address) => this.#asked.get(address) !== 'answered');
  }

  #oldestFirst(): Peer[] {
    return this.#options.membership.peers.toSorted((a, b) => a.incarnation - b.incarnation);
  }

  async #syncWithRandomPeer(): Promise<void> {
    const { membership, random } = this.#options;
    const peer = membership.peers[random.below(membership.peers.length)];
    // During a transfer, any other peer would only send the same records again.
    if (this.#transfer !== undefined) await this.#transfer;
    else if (peer !== undefined) await this.#fetch(peer);
  }

  async catchUp(): Promise<void> {
    // Each peer whose records differ sends all of them. One peer is therefore asked first, after
    // which most of the others have nothing to send.
    await this.#syncWithRandomPeer().catch(ignoreStoppedPeer);

    const { peers } = this.#options.membership;
    await Promise.all(peers.map((peer) => this.#fetch(peer).catch(ignoreStoppedPeer)));
  }

  /**
   * Fetches the records of the peers that have run the longest, which a rolling restart has not
   * replaced yet. Resolves with whether there are such peers and all of them have responded.
   */
  async fetchFromOldest(): Promise<boolean> {
    const oldest = this.#oldestFirst().slice(0, OLDEST_PEERS);

    let isComplete = oldest.length > 0;
    for (const peer of oldest) {
      try {
        await this.#fetch(peer);
      } catch (error) {
        if (!(error instanceof PeerError)) throw error;
        // The rolling restart may just have stopped this peer, and the others have the records too.
        isComplete = false;
      }
    }
    return isComplete;
  }

  /**
   * Merges the records of a peer, unless the replicas agree. Each peer is asked for its first page
   * independently, so that a peer that hangs does not hold back the others. Longer transfers take
   * turns, because the first transfer usually leaves nothing for the others.
   */
  #fetch(peer: Peer): Promise<void> {
    return this.#fetches.request(peer.address, async () => {
      const { page, isLoading } = await this.#exchange(peer, [], '');
      if (page.length === RECORDS_PER_RESPONSE) {
        while (this.#transfer !== undefined) await this.#transfer.catch(() => {});
        this.#transfer = this.#fetchAfter(page, peer).finally(() => {
          this.#transfer = undefined;
        });
        await this.#transfer;
      }
      this.#isLoaded ||= !isLoading;
    });
  }

  /** Merges the pages after `firstPage`, as long as the replicas differ. */
  async #fetchAfter(firstPage: readonly RecordVersion[], peer: Peer): Promise<void> {
    let page = firstPage;
    while (page.length === RECORDS_PER_RESPONSE) {
      const [after = ''] = page.at(-1) ?? [];
      ({ page } = await this.#exchange(peer, [], after));
    }
  }

  /** Sends changes to a peer. Merges the page of records in its response. */
  async #exchange(
    { address }: Peer,
    changes: readonly RecordVersion[],
    after: string,
  ): Promise<SyncResponse> {
    const { digest } = this.replica;
    const hasRedis = this.#options.redis !== undefined;
    const request = encodeRequest({ changes, digest, after, hasRedis, isLoading: !this.#isLoaded });
    const response = decodeResponse(await this.#options.channel.request(address, request));

    this.replica.merge(response.page);
    return response;
  }

  #respond(request: SyncRequest): SyncResponse {
    const { changes, digest, after } = request;
    this.replica.merge(changes);

    const isLoading = request.isLoading && !this.#isLoaded;
    if (digest === this.replica.digest) return { page: [], isLoading };
    return { page: this.replica.versions(after).take(RECORDS_PER_RESPONSE).toArray(), isLoading };
  }
}

/** A peer that has stopped has no changes to send. Other errors are thrown again. */
function ignoreStoppedPeer(error: unknown): void {
  if (!(error instanceof PeerError && error.refused)) throw error;
}

function encodeRequest({ changes, digest, after, hasRedis, isLoading }: SyncRequest): Buffer {
  return encodeJson([changes, digest, after, hasRedis, isLoading]);
}

/** @throws WireError if the request is malformed */
function decodeRequest(payload: Uint8Array): SyncRequest {
  const [changes, digest, after, hasRedis, isLoading] = readRequest(parseJson(payload));
  return { changes, digest, after, hasRedis, isLoading };
}

function encodeResponse({ page, isLoading }: SyncResponse): Buffer {
  return encodeJson(isLoading ? { partial: page } : page);
}

/** @throws WireError if the response is malformed */
function decodeResponse(payload: Uint8Array): SyncResponse {
  const json = parseJson(payload);
  if (Array.isArray(json)) return { page: readVersions(json), isLoading: false };
  return { page: readLoadingResponse(json).partial, isLoading: true };
}

function readVersion(json: unknown): RecordVersion {
  if (isRecordVersion(json)) return json;
  throw new WireError('has a malformed record');
}

function encodeJson(json: unknown): Buffer {
  return Buffer.from(JSON.stringify(json));
}
