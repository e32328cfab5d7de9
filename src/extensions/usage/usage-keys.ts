/** Finds the key under which a limit stores the usage of the client that an operator names. */
import type { AccountState } from '../../accounts/account-state.ts';
import type { Candidate, LabelOptions } from '../../accounts/names/resolve-name.ts';
import { labeledCandidate, resolveName } from '../../accounts/names/resolve-name.ts';
import { keyOfClient } from '../../accounts/search/client-key.ts';
import { HASHED } from '../../base/text/key-format.ts';
import type { LimitConfig } from '../../config/config.ts';
import { formatPart } from '../../config/keys/key-sources.ts';
import { writtenId } from '../../customers/client-id.ts';
import { hashInUseOf } from '../../customers/key-owners.ts';
import { isKnownTeam } from '../../customers/known-clients.ts';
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

/** All keys with a label are needed, because they may all belong to one team, and so to one row. */
const LABELS: LabelOptions = {
  precision: 'lenient',
  among: 'unexpired',
  max: Number.POSITIVE_INFINITY,
};

/** An error lists at most this many IDs. */
const MAX_LISTED_IDS = 3;

/**
 * Resolves many names for one limit, from the records in memory. It accepts only whole names, and
 * refuses a name with several meanings, because the result decides who gets an invoice.
 */
export class UsageKeys {
  readonly #limit: LimitConfig;
  readonly #deps: AccountState;
  readonly #reader: KeyReader;

  constructor(limit: LimitConfig, deps: AccountState) {
    this.#limit = limit;
    this.#deps = deps;
    this.#reader = KeyReader.ofLimit(limit, hashInUseOf(deps.records));
  }

  /** @throws ProblemError 404 if the name means no key of the limit, and 409 if it means several */
  find(name: string): UsageKey {
    if (this.#limit.key.length > 1) return this.#combinedKey(name);

    const { named, byValue, byLabel } = resolveName(name, LABELS, this.#deps);
    const all = [...(named ? [named] : []), ...byValue, ...byLabel, ...this.#replacedBy(byLabel)];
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

  /** After a rotation, a label would mean another row than before, and an ID could count twice. */
  #replacedBy(labeled: readonly Candidate[]): Candidate[] {
    const replaced = labeled.flatMap(({ id }) => this.#deps.records.predecessorOf(id) ?? []);
    return replaced.flatMap((id) => labeledCandidate(id, 'label'));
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
