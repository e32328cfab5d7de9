import type { KeySource, LimitConfig } from '../config/config.ts';
import type { LimitedRequest } from '../request/limited-request.ts';
import type { LogEntry } from './log-formats.ts';
import { knowsHeader } from './log-formats.ts';

export type GapReport = NonNullable<ReturnType<LimitGaps['report']>>;

/** Records which data a limit depends on but the log does not contain. */
export class LimitGaps {
  readonly #limit: LimitConfig;
  readonly #isHostKnown: boolean;
  readonly #missing = new Set<string>();
  readonly #counts = {
    /** Requests that the limit was not applied to, because their key or duration is unknown. */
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
  }

  /**
   * Records what is missing for a request.
   * @returns whether the limit cannot decide on it
   */
  recordGaps(entry: LogEntry, request: LimitedRequest): boolean {
    const { key, algorithm, charge } = this.#limit;
    const { request: cost, response, llmTokens } = this.#limit.cost;
    let byAlternative = false;
    for (const alternatives of key) {
      let isUnknown = false;
      const isPresent = alternatives.some((source) => {
        const missing = this.#missingFor(source, entry);
        if (missing === undefined) return hasValue(source, request);
        this.#missing.add(missing);
        isUnknown = true;
        return false;
      });
      if (isUnknown && !isPresent) {
        this.#counts.unjudged += 1;
        return true;
      }
      byAlternative ||= isUnknown;
    }
    if (byAlternative) this.#counts.byAlternative += 1;
    const unknown = [
      algorithm === 'concurrency' && entry.durationMs === undefined && 'durations',
      charge !== undefined && entry.status === undefined && 'statuses',
      (response ?? llmTokens) !== undefined && 'responses',
      (cost === 'bytes' || (typeof cost === 'object' && 'body' in cost)) && 'request bodies',
    ].find((what) => what !== false);
    if (unknown !== undefined) {
      this.#missing.add(unknown);
      this.#counts.unjudged += 1;
      return true;
    }
    if (typeof cost === 'object' && 'header' in cost && !knowsHeader(entry, cost.header)) {
      this.#missing.add(`header ${cost.header}`);
      this.#counts.costUnknown += 1;
    }
    return false;
  }

  /** @returns undefined if nothing is missing */
  report() {
    if (this.#missing.size === 0) return undefined;
    /** `missing` is what the log does not contain, such as `header x-api-key`. */
    return { limit: this.#limit.name, ...this.#counts, missing: [...this.#missing].sort() };
  }

  /** The name of the source; undefined if the log contains it. */
  #missingFor(source: KeySource, entry: LogEntry): string | undefined {
    switch (source.kind) {
      case 'header':
        return knowsHeader(entry, source.name) ? undefined : `header ${source.name}`;
      case 'cookie':
        return knowsHeader(entry, 'cookie') ? undefined : `cookie ${source.name}`;
      case 'query':
        return entry.hasQuery ? undefined : `query ${source.name}`;
      case 'host':
        return entry.host !== undefined || this.#isHostKnown ? undefined : 'host';
      case 'certificate':
        return 'client certificates';
      case 'body':
        return 'request bodies';
      case 'jwt':
      case 'customer':
        return 'tokens';
      default:
        return undefined;
    }
  }
}

function hasValue(source: KeySource, request: LimitedRequest): boolean {
  switch (source.kind) {
    case 'header':
    case 'cookie':
    case 'query':
      return (request[source.kind](source.name) ?? '') !== '';
    case 'host':
      return request.host !== '';
    default:
      return true;
  }
}
