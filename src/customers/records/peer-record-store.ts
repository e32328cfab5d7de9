import type { Channel, Membership, Peer } from '../../cluster/cluster.ts';
import { WireError } from '../../core/errors.ts';
import type { Random } from '../../core/random.ts';
import type { Entry, Records } from './records.ts';
import { isEntry } from './records.ts';

/** The sender's changes and digest, and the ID after which the response continues. */
type Request = readonly [changes: readonly Entry[], digest: number, after: string];

/** Records per response, which is far below the maximum size. */
const PAGE = 1_000;

/**
 * Shares records without Redis: each change is sent to all peers, and a sync gets what a random
 * peer has.
 */
export function syncWithPeers(
  records: Records,
  channel: Channel,
  membership: Membership,
  random: Random,
): void {
  async function exchange({ address }: Peer, changes: readonly Entry[]): Promise<void> {
    let page: readonly Entry[] = [];
    do {
      const request: Request = [changes, records.digest, page.at(-1)?.[0] ?? ''];
      const response = await channel.request(address, Buffer.from(JSON.stringify(request)));
      page = readEntries(parse(response));
      records.merge(page);
    } while (page.length === PAGE);
  }

  channel.receive({
    message() {},
    request(_from, payload) {
      const [changes, digest, after] = readRequest(parse(payload));
      records.merge(changes);
      const page = digest === records.digest ? [] : records.entries(after).take(PAGE).toArray();
      return Buffer.from(JSON.stringify(page));
    },
  });
  records.put = async (changes) => {
    const entries = records.versioned(changes);
    records.merge(entries);
    // Peers that do not receive it get it with a sync.
    for (const peer of membership.peers) exchange(peer, entries).catch(() => {});
  };
  records.sync = async () => {
    const peer = membership.peers[random.below(membership.peers.length)];
    if (peer !== undefined) await exchange(peer, []);
  };
}

/** @throws WireError if the payload is not JSON */
function parse(payload: Uint8Array): unknown {
  try {
    return JSON.parse(Buffer.from(payload).toString());
  } catch {
    throw new WireError('a message with records is not valid JSON');
  }
}

/** @throws WireError if the request is malformed */
function readRequest(request: unknown): Request {
  const [changes, digest, after]: readonly unknown[] = Array.isArray(request) ? request : [];
  if (typeof digest !== 'number' || typeof after !== 'string') {
    throw new WireError('a request for records is malformed');
  }
  return [readEntries(changes), digest, after];
}

/** @throws WireError if the list or one of its entries is malformed */
function readEntries(entries: unknown): readonly Entry[] {
  if (Array.isArray(entries) && entries.every(isEntry)) return entries;
  throw new WireError('a list of records is malformed');
}
