/**
 * Requests are only searched for what some blocked or exempt client is known by. A search costs
 * time and rejects ambiguous credentials, so it ends when the last such client leaves its list.
 */

import type { ClientReader } from './client-id.ts';
import { kindOfClient, readerLike } from './client-id.ts';
import type { Records } from './records/records.ts';

/** What the IDs of blocked and exempt clients begin with. */
const BLOCKED = 'b:';
const EXEMPT = 'e:';

/** How to find the clients of both lists in a request. */
export interface ListReaders {
  readonly blocked: readonly ClientReader[];
  readonly exempt: readonly ClientReader[];
  /** Whether some client is known by a claim of its token. */
  readonly needsToken: boolean;
  /** Whether some client is blocked by a claim of its token. */
  readonly blocksTokens: boolean;
  /** Whether some client is known by its API key. */
  readonly hasCredentials: boolean;
}

/** Creates one reader for each kind of client among these IDs of records. */
export function listReadersOf(ids: readonly string[]): ListReaders {
  const blocked = readersByKind(BLOCKED, ids);
  const exempt = readersByKind(EXEMPT, ids);
  const kinds = [...blocked.keys(), ...exempt.keys()];
  const isClaim = (kind: string): boolean => kind.startsWith('jwt:');
  return {
    blocked: [...blocked.values()],
    exempt: Array.from(exempt, ([kind, read]) => exemptionReader(kind, read)),
    needsToken: kinds.some(isClaim),
    blocksTokens: [...blocked.keys()].some(isClaim),
    hasCredentials: kinds.includes('credential'),
  };
}

function readersByKind(list: string, ids: readonly string[]): Map<string, ClientReader> {
  const readers = new Map<string, ClientReader>();
  for (const id of ids) {
    if (!id.startsWith(list)) continue;
    const client = id.slice(list.length);
    const kind = kindOfClient(client);
    if (!readers.has(kind)) readers.set(kind, readerLike(list, client));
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
    return (request) => (request.isPeerTrusted && !request.isForwarded ? read(request) : []);
  }

  const isSentByClient = /^(?:header|query|cookie):/.test(kind);
  if (!isSentByClient) return read;
  return (request) => (request.isPeerTrusted ? read(request) : []);
}

/**
 * Tracks the kinds of clients that are blocked or exempt at run time. All configurations share it.
 */
export class ListedKinds {
  readonly #records: Records;
  /** The IDs of records by list and kind. Those of expired records stay until they are noticed. */
  readonly #ids = new Map<string, Set<string>>();
  #examples: readonly string[] = [];
  #hasNewKind = false;

  constructor(records: Records) {
    this.#records = records;
    for (const [id] of records.entries()) this.#update(id);
    records.onChange((changed) => {
      for (const [id] of changed) this.#update(id);
    });
  }

  /** The ID of one valid record of each kind. It is the same array each time until it changes. */
  examples(): readonly string[] {
    if (!this.#hasNewKind && this.#examples.every(this.#isValid)) return this.#examples;

    const examples: string[] = [];
    for (const [kind, ids] of this.#ids) {
      const example = this.#firstValid(ids);
      if (example === undefined) this.#ids.delete(kind);
      else examples.push(example);
    }
    this.#hasNewKind = false;
    this.#examples = examples;
    return examples;
  }

  readonly #isValid = (id: string): boolean => this.#records.read(id) !== undefined;

  /**
   * Removes the expired IDs that precede the first valid ID, so that each is examined only once.
   */
  #firstValid(ids: Set<string>): string | undefined {
    for (const id of ids) {
      if (this.#isValid(id)) return id;
      ids.delete(id);
    }
    return undefined;
  }

  #update(id: string): void {
    const list = id.slice(0, BLOCKED.length);
    if (list !== BLOCKED && list !== EXEMPT) return;

    const kind = list + kindOfClient(id.slice(list.length));
    const ids = this.#ids.get(kind);
    if (!this.#isValid(id)) {
      ids?.delete(id);
    } else if (ids === undefined) {
      this.#ids.set(kind, new Set([id]));
      this.#hasNewKind = true;
    } else {
      ids.add(id);
    }
  }
}
