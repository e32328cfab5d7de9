/**
 * Finds out what a limit needs that an access log does not contain, such as the header of its key.
 * A replay skips the limit for such requests and says so, because a guess would be misleading.
 */
import type { KeySource, LimitConfig } from '../../config/config.ts';
import { formatSource } from '../../config/keys/key-sources.ts';
import type { LimitedRequest } from '../../request/limited-request.ts';
import type { LogEntry } from './logs/log-entry.ts';
import { knowsHeader } from './logs/log-entry.ts';

/** What the log lacks for one limit, and how many requests that affected. */
export type GapReport = NonNullable<ReturnType<LimitGaps['report']>>;

/** Records which data a limit depends on but the log does not contain. */
export class LimitGaps {
  readonly #limit: LimitConfig;
  readonly #isHostKnown: boolean;
  /** A copy of the key's parts, because V8 iterates slowly over the frozen arrays of a limit. */
  readonly #keyParts: readonly (readonly KeySource[])[];
  /** The sources that `match` and `except` read. */
  readonly #conditionSources: readonly KeySource[];
  readonly #missing = new Set<string>();
  /** The sources of the key that the log has lacked for a request. */
  readonly #unknownSources = new Set<KeySource>();
  /** The sources of the key for which a request has had a value. */
  readonly #foundSources = new Set<KeySource>();
  readonly #counts = {
    /** Requests that the limit was not applied to, because the log lacks what it depends on. */
    unjudged: 0,
    /**
     * Requests counted by a fallback of the key (`a|b`), because the log does not contain the
     * preferred source.
     */
    byAlternative: 0,
    /** Requests counted with cost 1, because their cost is unknown. */
    costUnknown: 0,
  };

  /** @param isHostKnown whether `--host` is set */
  constructor(limit: LimitConfig, isHostKnown: boolean) {
    this.#limit = limit;
    this.#isHostKnown = isHostKnown;
    this.#keyParts = Array.from(limit.key, (alternatives) => [...alternatives]);
    this.#conditionSources = [...limit.match, ...limit.except].flat().flatMap(({ part }) => part);
  }

  /** Records what the log lacks for a request. Returns true if the limit cannot decide on it. */
  recordGaps(entry: LogEntry, request: LimitedRequest): boolean {
    if (this.#recordConditionGaps(entry)) {
      this.#counts.unjudged += 1;
      return true;
    }

    let byAlternative = false;
    for (const alternatives of this.#keyParts) {
      const { isPresent, isUnknown } = this.#inspectKeyPart(alternatives, entry, request);
      if (!isPresent && (isUnknown || this.#recordUnknownStandIn(entry))) {
        this.#counts.unjudged += 1;
        return true;
      }
      byAlternative ||= isUnknown;
    }
    if (byAlternative) this.#counts.byAlternative += 1;

    const missing = this.#missingForCharge(entry);
    if (missing !== undefined) {
      this.#missing.add(missing);
      this.#counts.unjudged += 1;
      return true;
    }

    const cost = this.#limit.cost.request;
    if (typeof cost === 'object' && 'header' in cost && !knowsHeader(entry, cost.header)) {
      this.#missing.add(`header ${cost.header}`);
      this.#counts.costUnknown += 1;
    }
    return false;
  }

  /** Returns the gaps so far, or undefined if the log has contained everything. */
  report() {
    if (this.#missing.size === 0) return undefined;
    /** `missing` is what the log does not contain, such as `header x-api-key`. */
    return { limit: this.#limit.name, ...this.#counts, missing: [...this.#missing].sort() };
  }

  /**
   * Names the sources of the key that the log lacks altogether. One request with a value is enough
   * to rule that out, because some servers leave out the field for anonymous requests. That also
   * applies to the alternatives after that source, which only anonymous requests reach.
   */
  missingKey(): string[] {
    return this.#limit.key.flatMap((alternatives) => {
      const firstFound = alternatives.findIndex((source) => this.#foundSources.has(source));
      const beforeFound = firstFound < 0 ? alternatives : alternatives.slice(0, firstFound);
      return beforeFound.filter((source) => this.#unknownSources.has(source)).map(formatSource);
    });
  }

  /** Records what `match` and `except` read but the log lacks. Returns true if there is any. */
  #recordConditionGaps(entry: LogEntry): boolean {
    let hasGap = false;
    for (const source of this.#conditionSources) {
      const missing = missingFor(source, entry, this.#isHostKnown);
      if (missing === undefined) continue;
      this.#missing.add(missing);
      hasGap = true;
    }
    return hasGap;
  }

  /** Returns true if the log lacks the address that would stand in for a missing key. */
  #recordUnknownStandIn({ client }: LogEntry): boolean {
    if (client !== undefined || this.#limit.whenMissing !== 'auto') return false;
    this.#missing.add('client addresses');
    return true;
  }

  /**
   * Tries the alternatives of one part of the key in order, until the request has a value for one.
   * The part `isUnknown` if the log lacks an alternative that was tried.
   */
  #inspectKeyPart(
    alternatives: readonly KeySource[],
    entry: LogEntry,
    request: LimitedRequest,
  ): { isPresent: boolean; isUnknown: boolean } {
    let isUnknown = false;
    for (const source of alternatives) {
      const missing = missingFor(source, entry, this.#isHostKnown);
      if (missing !== undefined) {
        this.#missing.add(missing);
        this.#unknownSources.add(source);
        isUnknown = true;
      } else if (hasValue(source, request)) {
        this.#foundSources.add(source);
        return { isPresent: true, isUnknown };
      }
    }
    return { isPresent: false, isUnknown };
  }

  /** Names what the log lacks to tell how much a request is charged, or for how long. */
  #missingForCharge({ durationMs, status }: LogEntry): string | undefined {
    const { algorithm, charge, cost } = this.#limit;
    if (algorithm === 'concurrency' && durationMs === undefined) return 'durations';
    if (charge !== undefined && status === undefined) return 'statuses';
    if (cost.response !== undefined || cost.llmTokens !== undefined) return 'responses';

    const isFromBodyField = typeof cost.request === 'object' && 'body' in cost.request;
    return cost.request === 'bytes' || isFromBodyField ? 'request bodies' : undefined;
  }
}

/** Names a source of a key if the log lacks it, and returns undefined otherwise. */
export function missingFor(
  source: KeySource,
  entry: LogEntry,
  isHostKnown: boolean,
): string | undefined {
  switch (source.kind) {
    case 'header':
      return knowsHeader(entry, source.name) ? undefined : `header ${source.name}`;
    case 'cookie':
      return knowsHeader(entry, 'cookie') ? undefined : `cookie ${source.name}`;
    case 'query':
      return entry.hasQuery ? undefined : `query ${source.name}`;
    case 'host':
      return entry.host !== undefined || isHostKnown ? undefined : 'host';
    case 'ip':
    case 'asn':
    case 'country':
      return entry.client === undefined ? 'client addresses' : undefined;
    case 'certificate':
      return 'client certificates';
    case 'body':
      return 'request bodies';
    case 'jwt':
    case 'customer':
      return 'tokens';
    case 'path':
    case 'method':
    case 'route':
    case 'param':
    case 'global':
      return undefined;
  }
}

function hasValue(source: KeySource, request: LimitedRequest): boolean {
  switch (source.kind) {
    case 'header':
    case 'cookie':
    case 'query':
      return (request[source.kind](source.name) ?? '') !== '';
    case 'param':
      return request.paramValues(source.name).length > 0;
    case 'host':
      return request.host !== '';
    default:
      return true;
  }
}
