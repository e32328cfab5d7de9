/**
 * Decides where to look for blocked and exempt clients in a request.
 *
 * Requests are only searched for what some blocked or exempt client is known by. A search costs
 * time and rejects ambiguous credentials, so it ends when the last such client leaves its list.
 */
import { NetworkFilter } from '../base/network/network-filter.ts';
import type { ClientReader } from './client-id.ts';
import { isPatternId, kindOfClient, NETWORK_KIND, patternReader, readerLike } from './client-id.ts';
import type { NetworkSearch } from './network-search.ts';
import { networkOfId, networkSearchOf } from './network-search.ts';
import type { ClientRecordId, RecordId } from './records/record.ts';
import type { Records } from './records/records.ts';
import type { TeamSearch } from './team-blocks.ts';
import { TEAM_KIND } from './team-blocks.ts';

/** A client that is blocked or exempt, or whose key has been rotated. */
export type ListedClient = ClientRecordId<'block' | 'rotation' | 'exemption'>;

/** How to find the blocked and the exempt clients in a request. */
export interface ListReaders {
  readonly blocked: readonly ClientReader[];
  readonly exempt: readonly ClientReader[];
  readonly blockedNetworks: NetworkSearch;
  /** Whether some client is known by a claim of its token. */
  readonly needsToken: boolean;
  /** Whether some client is blocked by a claim of its token. */
  readonly blocksTokens: boolean;
  /** Whether some client is known by its API key. */
  readonly hasCredentials: boolean;
}

/**
 * Creates one reader for each kind of client, such as `credential` or `ip`, in each list.
 *
 * @param configured the clients that the configuration blocks and exempts
 * @param recorded the kinds of clients that records block and exempt
 */
export function listReadersOf(
  configured: readonly ListedClient[],
  recorded: ListedKinds,
  teams: TeamSearch,
): ListReaders {
  const listed = [...configured, ...recorded.examples()];
  const searchOf = (list: ListedClient['kind']): NetworkSearch => {
    const ids = configured.filter(({ kind }) => kind === list).map(({ client }) => client);
    return networkSearchOf(ids, recorded.networksOf(list));
  };
  const blockedNetworks = searchOf('block');

  // A rotated key is searched for wherever a blocked key is.
  const blocks = listed
    .filter(({ kind }) => kind !== 'exemption')
    .map(({ client }): ListedClient => ({ kind: 'block', client }));
  const exactBlocks = blocks.filter(({ client }) => !isPatternId(client));
  const blocked = readersByKind(exactBlocks, blockedNetworks);
  const patterns = blocks.map(({ client }) => client).filter(isPatternId);
  if (patterns.length > 0) blocked.set('patterns', patternReader(patterns));

  // A blocked team is found by its keys, so the request is searched as if they were blocked.
  const blocksTeams = blocked.has(TEAM_KIND);
  if (blocksTeams) blocked.set(TEAM_KIND, teams.read);
  const blockedKinds = [...blocked.keys(), ...(blocksTeams ? teams.kinds : [])];

  const exemptions = listed.filter(({ kind }) => kind === 'exemption');
  const exempt = readersByKind(exemptions, searchOf('exemption'));
  const kinds = [...blockedKinds, ...exempt.keys()];
  const isClaim = (kind: string): boolean => /^jwt[:@]/.test(kind);

  return {
    blocked: [...blocked.values()],
    exempt: Array.from(exempt, ([kind, read]) => exemptionReader(kind, read)),
    blockedNetworks,
    needsToken: kinds.some(isClaim),
    blocksTokens: blockedKinds.some(isClaim),
    hasCredentials: kinds.includes('credential'),
  };
}

/** Creates a reader for each kind of client that occurs among the listed clients. */
function readersByKind(
  listed: readonly ListedClient[],
  networks: NetworkSearch,
): Map<string, ClientReader> {
  const readers = new Map<string, ClientReader>();
  for (const example of listed) {
    const kind = kindOfClient(example.client);
    if (readers.has(kind)) continue;

    if (kind === NETWORK_KIND) readers.set(kind, ({ clientIp }) => networks(clientIp));
    else readers.set(kind, readerLike(example));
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
  /** If the clients are networks, this filter has each of them once. */
  readonly networks: NetworkFilter | undefined;
}

/** Tracks the kinds of clients that records block or exempt. All configurations share it. */
export class ListedKinds {
  readonly #records: Records;
  /** The listed clients, by the name of their list and their kind, such as `block jwt:sub`. */
  readonly #groups = new Map<string, ClientsOfKind>();
  readonly #blockedNetworks = new NetworkFilter();
  readonly #exemptNetworks = new NetworkFilter();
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

  /** Returns the networks of a list. The filter stays up to date, but can have expired networks. */
  networksOf(list: ListedClient['kind']): NetworkFilter {
    return list === 'exemption' ? this.#exemptNetworks : this.#blockedNetworks;
  }

  readonly #isValid = (id: RecordId): boolean => this.#records.read(id) !== undefined;

  /**
   * Returns the first client whose record is still valid. Removes the expired clients before it, so
   * that each expired client is examined only once.
   */
  #firstValid(group: ClientsOfKind): ListedClient | undefined {
    for (const client of group.clients) {
      const listed = { kind: group.list, client };
      if (this.#isValid(listed)) return listed;
      removeFrom(group, client);
    }
    return undefined;
  }

  /** Adds or removes the client of a record that has changed. */
  #update(id: RecordId): void {
    if (id.kind !== 'block' && id.kind !== 'rotation' && id.kind !== 'exemption') return;

    const kind = kindOfClient(id.client);
    const name = `${id.kind} ${kind}`;
    let group = this.#groups.get(name);
    if (!this.#isValid(id)) {
      if (group !== undefined) removeFrom(group, id.client);
      return;
    }

    if (group === undefined) {
      const networks = kind === NETWORK_KIND ? this.networksOf(id.kind) : undefined;
      group = { list: id.kind, clients: new Set(), networks };
      this.#groups.set(name, group);
      this.#hasNewKind = true;
    }
    addTo(group, id.client);
  }
}

function addTo({ clients, networks }: ClientsOfKind, client: string): void {
  if (!clients.has(client)) networks?.add(networkOfId(client));
  clients.add(client);
}

function removeFrom({ clients, networks }: ClientsOfKind, client: string): void {
  if (clients.has(client)) networks?.remove(networkOfId(client));
  clients.delete(client);
}
