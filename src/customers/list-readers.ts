/**
 * Decides where to look for blocked and exempt clients in a request.
 *
 * Requests are only searched for what some blocked or exempt client is known by. A search costs
 * time and rejects ambiguous credentials, so it ends when the last such client leaves its list.
 */
import type { ClientReader } from './client-id.ts';
import { isPatternId, kindOfClient, patternReader, readerLike } from './client-id.ts';
import type { ClientRecordId, RecordId } from './records/record.ts';
import type { Records } from './records/records.ts';
import type { TeamSearch } from './team-blocks.ts';
import { TEAM_KIND } from './team-blocks.ts';

/** Matches the kind of a network, such as `ip/24`. */
const NETWORK_KIND = /^ip\/(\d+)$/;

/** A client that is blocked or exempt, or whose key has been rotated. */
export type ListedClient = ClientRecordId<'block' | 'rotation' | 'exemption'>;

/** How to find the blocked and the exempt clients in a request. */
export interface ListReaders {
  readonly blocked: readonly ClientReader[];
  readonly exempt: readonly ClientReader[];
  /** The prefix lengths of the blocked networks. */
  readonly blockedLengths: readonly number[];
  /** Whether some client is known by a claim of its token. */
  readonly needsToken: boolean;
  /** Whether some client is blocked by a claim of its token. */
  readonly blocksTokens: boolean;
  /** Whether some client is known by its API key. */
  readonly hasCredentials: boolean;
}

/** Creates one reader for each kind of client, such as `credential` or `ip/24`, in each list. */
export function listReadersOf(listed: readonly ListedClient[], teams: TeamSearch): ListReaders {
  // A rotated key is searched for wherever a blocked key is.
  const blocks = listed
    .filter(({ kind }) => kind !== 'exemption')
    .map(({ client }): ListedClient => ({ kind: 'block', client }));
  const blocked = readersByKind(blocks.filter(({ client }) => !isPatternId(client)));
  const patterns = blocks.map(({ client }) => client).filter(isPatternId);
  if (patterns.length > 0) blocked.set('patterns', patternReader(patterns));

  // A blocked team is found by its keys, so the request is searched as if they were blocked.
  const blocksTeams = blocked.has(TEAM_KIND);
  if (blocksTeams) blocked.set(TEAM_KIND, teams.read);
  const blockedKinds = [...blocked.keys(), ...(blocksTeams ? teams.kinds : [])];

  const exempt = readersByKind(listed.filter(({ kind }) => kind === 'exemption'));
  const kinds = [...blockedKinds, ...exempt.keys()];
  const isClaim = (kind: string): boolean => /^jwt[:@]/.test(kind);

  return {
    blocked: [...blocked.values()],
    exempt: Array.from(exempt, ([kind, read]) => exemptionReader(kind, read)),
    blockedLengths: blockedKinds.flatMap((kind) => NETWORK_KIND.exec(kind)?.[1] ?? []).map(Number),
    needsToken: kinds.some(isClaim),
    blocksTokens: blockedKinds.some(isClaim),
    hasCredentials: kinds.includes('credential'),
  };
}

/** Creates a reader for each kind of client that occurs among the listed clients. */
function readersByKind(listed: readonly ListedClient[]): Map<string, ClientReader> {
  const readers = new Map<string, ClientReader>();
  for (const example of listed) {
    const kind = kindOfClient(example.client);
    if (!readers.has(kind)) readers.set(kind, readerLike(example));
  }
  return readers;
}

/**
 * Any client can send a header, a parameter or a cookie. An exemption by such a field therefore
 * applies only to requests that come from a trusted proxy.
 */
function exemptionReader(kind: string, read: ClientReader): ClientReader {
  // Proxies pass on the User-Agent of their clients, so it identifies only their own health checks.
  if (kind === 'header:user-agent') {
    return (request) => {
      const { isPeerTrusted, peerIp, clientIp, receivedIp = clientIp } = request;
      const isFromProxy = isPeerTrusted && receivedIp === peerIp;
      return isFromProxy ? read(request) : [];
    };
  }

  const isSentByClient = /^(?:header|query|cookie):/.test(kind);
  if (!isSentByClient) return read;
  return (request) => (request.isPeerTrusted ? read(request) : []);
}

/** The clients of one kind in one list. Expired clients stay until they are noticed. */
interface ClientsOfKind {
  readonly list: ListedClient['kind'];
  readonly clients: Set<string>;
}

/** Tracks the kinds of clients that records block or exempt. All configurations share it. */
export class ListedKinds {
  readonly #records: Records;
  /** The listed clients, by the name of their list and their kind, such as `block ip/24`. */
  readonly #groups = new Map<string, ClientsOfKind>();
  #examples: readonly ListedClient[] = [];
  #hasNewKind = false;

  constructor(records: Records) {
    this.#records = records;
    for (const kind of ['block', 'rotation', 'exemption'] as const) {
      for (const client of records.clientsWith(kind)) this.#update({ kind, client });
    }
    records.onChange((changed) => this.#update(changed));
  }

  /** Returns one listed client of each kind. It is the same array each time until it changes. */
  examples(): readonly ListedClient[] {
    if (!this.#hasNewKind && this.#examples.every(this.#isValid)) return this.#examples;

    const examples: ListedClient[] = [];
    for (const [name, group] of this.#groups) {
      const example = this.#firstValid(group);
      if (example === undefined) this.#groups.delete(name);
      else examples.push(example);
    }
    this.#hasNewKind = false;
    this.#examples = examples;
    return examples;
  }

  readonly #isValid = (id: RecordId): boolean => this.#records.read(id) !== undefined;

  /**
   * Returns the first client whose record is still valid. Removes the expired clients before it, so
   * that each expired client is examined only once.
   */
  #firstValid({ list, clients }: ClientsOfKind): ListedClient | undefined {
    for (const client of clients) {
      const listed = { kind: list, client };
      if (this.#isValid(listed)) return listed;
      clients.delete(client);
    }
    return undefined;
  }

  /** Adds or removes the client of a record that has changed. */
  #update(id: RecordId): void {
    if (id.kind !== 'block' && id.kind !== 'rotation' && id.kind !== 'exemption') return;

    const name = `${id.kind} ${kindOfClient(id.client)}`;
    const group = this.#groups.get(name);
    if (!this.#isValid(id)) {
      group?.clients.delete(id.client);
    } else if (group === undefined) {
      this.#groups.set(name, { list: id.kind, clients: new Set([id.client]) });
      this.#hasNewKind = true;
    } else {
      group.clients.add(id.client);
    }
  }
}
