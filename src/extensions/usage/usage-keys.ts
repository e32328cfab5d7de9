/** Finds the key under which a limit stores the usage of the client that an operator names. */

import type { Candidate } from '../../accounts/search/candidates.ts';
import { namedCandidate, valueCandidates } from '../../accounts/search/candidates.ts';
import { keyOfClient } from '../../accounts/search/client-key.ts';
import type { AdminDeps } from '../../admin/admin-deps.ts';
import { HASHED } from '../../base/text/key-format.ts';
import type { LimitConfig } from '../../config/config.ts';
import { formatPart } from '../../config/keys/key-sources.ts';
import { writtenId } from '../../customers/client-id.ts';
import { isKnownTeam, labelOf } from '../../customers/known-clients.ts';
import { isSameLabel } from '../../customers/records/labels.ts';
import type { Problem } from '../../http/problems/problem-error.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { KeyReader } from '../../request/keys/key.ts';

/** The key of a client in the usage list. */
export interface UsageKey {
  /** It contains no credential. */
  readonly key: string;
  /** Whether a record confirms the client. Any other key may be a typing error. */
  readonly isRegistered: boolean;
}

/** The problem for an unknown name. It does not repeat the name, which may be a secret. */
const UNKNOWN_CLIENT: Problem = {
  status: 404,
  detail: 'no customer or team has this name, which is not repeated because it may be an API key',
  hint: 'check the spelling, or add it first; write a client without a record as source=value',
};

/** An error lists at most this many IDs. */
const MAX_LISTED_IDS = 3;

/**
 * Resolves many names for one limit, from the records in memory. It accepts only whole names, and
 * refuses a name with several meanings, because the result decides who gets an invoice.
 */
export class UsageKeys {
  readonly #limit: LimitConfig;
  readonly #deps: AdminDeps;
  readonly #reader: KeyReader;

  constructor(limit: LimitConfig, deps: AdminDeps) {
    this.#limit = limit;
    this.#deps = deps;
    this.#reader = KeyReader.ofLimit(limit);
  }

  /** @throws ProblemError 404 if the name means no key of the limit, and 409 if it means several */
  find(name: string): UsageKey {
    const { records } = this.#deps;
    const config = this.#deps.config();
    if (this.#limit.key.length > 1) return this.#combinedKey(name);

    const named = namedCandidate(name, config);
    const isId = named !== undefined && name.includes('=');
    const byValue = isId ? [] : valueCandidates(name, config, records);
    const byLabel = isId ? [] : this.#withLabel(name);
    const all = [...(named ? [named] : []), ...byValue, ...byLabel];
    const registered = all.filter(({ id }) => this.#isRegistered(id));
    if (registered.length > 0) return { key: this.#soleKeyOf(registered), isRegistered: true };

    // Any other plain value may be an API key, which must not be sent to Redis.
    if (named !== undefined) return { key: this.#soleKeyOf([named]), isRegistered: false };
    if (HASHED.test(name)) return { key: name, isRegistered: false };
    throw new ProblemError(UNKNOWN_CLIENT);
  }

  #combinedKey(name: string): UsageKey {
    if (HASHED.test(name) || name.split(',').length === this.#limit.key.length) {
      return { key: this.#idOf(name), isRegistered: false };
    }
    throw new ProblemError({
      status: 404,
      detail: `this limit counts by ${this.#limit.key.map(formatPart).join(' and ')}`,
      hint: 'name the client by the key of its row in the usage list',
    });
  }

  #isRegistered(id: string): boolean {
    const { records } = this.#deps;
    const hasRecord = (kind: 'customer' | 'rotation'): boolean => records.has({ kind, client: id });
    return hasRecord('customer') || hasRecord('rotation') || isKnownTeam(id, records);
  }

  /** Returns the customers and teams with a label, and the keys that those customers replace. */
  #withLabel(label: string): Candidate[] {
    const { records } = this.#deps;
    const inAnyCase = [
      ...records.withLabel(label).filter((id) => labelOf(id, records) !== undefined),
    ];
    const exact = inAnyCase.filter((id) => isSameLabel(labelOf(id, records) ?? '', label));
    const ids = exact.length > 0 ? exact : inAnyCase;

    // After a rotation, a label would mean another row than before, and an ID could count twice.
    const replaced = ids.flatMap((id) => records.predecessorOf(id) ?? []);
    const config = this.#deps.config();
    return [...ids, ...replaced].flatMap((id) => namedCandidate(id, config) ?? []);
  }

  #soleKeyOf(candidates: readonly Candidate[]): string {
    const idsByKey = new Map<string, string>();
    for (const { id, client } of candidates) {
      const team = this.#deps.records.customerEvenIfExpired(id)?.team;
      const key = client && keyOfClient(client, team, this.#limit);
      if (key !== undefined) idsByKey.set(this.#idOf(key.text), id);
    }

    const [key, ...others] = idsByKey.keys();
    if (key === undefined) {
      const sources = this.#limit.key.map(formatPart).join(' and ');
      throw new ProblemError({
        status: 404,
        detail: `this limit counts by ${sources}, which this client lacks`,
        hint: 'name one customer for a limit by key, and a team or its member for a limit by team',
      });
    }
    if (others.length === 0) return key;

    const ids = idsByKey.values().take(MAX_LISTED_IDS).map(writtenId).toArray();
    throw new ProblemError({
      status: 409,
      detail: `this name means ${idsByKey.size} keys with usage of their own`,
      hint: `use an ID, such as ${ids.join(' or ')}`,
    });
  }

  #idOf(text: string): string {
    return this.#reader.idOf(this.#reader.normalizeKeyOrId(text));
  }
}
