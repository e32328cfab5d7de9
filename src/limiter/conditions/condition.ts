/** `match` and `except` of a limit select the requests to which it applies. */
import assert from 'node:assert/strict';
import { percentDecoded } from '../../base/text/percent-decoding.ts';
import type { KeySource, LimitConfig } from '../../config/config.ts';
import { isCredential } from '../../config/keys/key-sources.ts';
import type { ConditionEntry } from '../../config/limits/conditions.ts';
import type { Caller } from '../../customers/callers.ts';
import { ANONYMOUS } from '../../customers/callers.ts';
import type { EncodedHasher } from '../../request/keys/key.ts';
import type { LimitedRequest } from '../../request/limited-request.ts';
import type { EntryTest } from './entry-tests.ts';
import { exceptTest, matchTest, withFiles } from './entry-tests.ts';

/** What a condition reads. Keys and plans that an application gives do not matter to it. */
export interface ConditionSubject {
  readonly request: LimitedRequest;
  readonly caller: Caller;
}

/** A compiled entry of `match` or `except`. */
interface Entry extends ConditionEntry {
  readonly test: EntryTest;
  readonly readsBody: boolean;
  /** Whether the value is usually the same in all requests of a client. */
  readonly describesSender: boolean;
}

/** The sources that say what a client asks for, unless they contain a credential. */
const TARGET_KINDS: ReadonlySet<string> = new Set([
  'host',
  'path',
  'param',
  'query',
  'method',
  'body',
]);

/** The entries of one map, all of which must hold. */
type EntryMap = readonly Entry[];

/** A limit applies to a request that fits a map of `match`, and no map of `except`. */
export class Condition {
  /** The sources of all entries. */
  readonly sources: readonly KeySource[];
  /** The fields of the request body that entries read. */
  readonly bodyPaths: readonly string[];
  /**
   * Whether an unreadable body must be refused, because it could escape `match`. It gains nothing
   * against `except`, which then does not hold.
   */
  readonly requiresBody: boolean;
  /** Whether `match` has an entry for the path. */
  readonly matchesByPath: boolean;
  readonly #match: readonly EntryMap[];
  readonly #except: readonly EntryMap[];
  /** The tests of {@link exceptsPathWith} by character, which are compiled on first use. */
  readonly #pathTests = new Map<string, readonly EntryTest[]>();

  /** Returns `undefined` for a limit that applies to all requests. */
  static ofLimit(limit: LimitConfig, hashInUse?: EncodedHasher): Condition | undefined {
    const hasEntries = limit.match.length + limit.except.length > 0;
    return hasEntries ? new Condition(limit, hashInUse) : undefined;
  }

  private constructor({ match, except, deny }: LimitConfig, hashInUse?: EncodedHasher) {
    const compileMatch = (entry: ConditionEntry) => matchTest(entry, deny, hashInUse);
    const compileExcept = (entry: ConditionEntry) => exceptTest(entry, hashInUse);
    this.#match = match.map((entries) => compileEntries(entries, compileMatch));
    this.#except = except.map((entries) => compileEntries(entries, compileExcept));
    this.sources = [...match, ...except].flat().flatMap(({ part }) => part);
    this.bodyPaths = this.sources.flatMap((source) => (source.kind === 'body' ? source.name : []));
    this.requiresBody = this.#match.flat().some(({ readsBody }) => readsBody);
    this.matchesByPath = match.flat().some(({ part }) => part.some(({ kind }) => kind === 'path'));
  }

  /** Returns whether the limit applies to a request. */
  holds(subject: ConditionSubject): boolean {
    return this.#mayHold(subject, isAnyEntry);
  }

  /** Returns whether `except` frees a request, whether or not it fits `match`. */
  excepts(subject: ConditionSubject): boolean {
    return this.#exceptionFor(subject, isAnyEntry) !== undefined;
  }

  /** Returns whether `except` has a fitting `path` or `param` pattern with this character. */
  exceptsPathWith(character: string, request: LimitedRequest): boolean {
    const tests = this.#pathTests.get(character) ?? pathTestsWith(character, this.#except.flat());
    this.#pathTests.set(character, tests);
    return tests.some((test) => test(request, ANONYMOUS));
  }

  /** Returns whether the limit can apply to a request or an alias, whatever its body contains. */
  mayHoldBeforeBody(subject: ConditionSubject): boolean {
    if (this.#mayHold(subject, isInHeader)) return true;

    const { aliases } = subject.request;
    return aliases?.some((request) => this.#mayHold({ ...subject, request }, isInHeader)) ?? false;
  }

  /**
   * Returns whether this request must be refused if its body is unreadable. That is the case with
   * {@link requiresBody}, unless the request already fits a map of `match` that reads no body.
   */
  refusesUnreadableBody(subject: ConditionSubject | undefined): boolean {
    if (!this.requiresBody || subject === undefined) return this.requiresBody;
    return !this.#match.some(
      (map) => map.every(isInHeader) && this.#failedEntry(map, subject, isAnyEntry) === undefined,
    );
  }

  /** Returns whether the limit can apply to any request of the same sender. */
  mayHoldForSender(subject: ConditionSubject): boolean {
    return this.#mayHold(subject, ({ describesSender }) => describesSender);
  }

  /**
   * Returns why the limit does not apply, or `undefined` if it does. The reason has neither values
   * nor patterns, which may be credentials.
   */
  whyNot(subject: ConditionSubject): string | undefined {
    if (this.holds(subject)) return undefined;
    const exception = this.#exceptionFor(subject, isAnyEntry);
    if (exception !== undefined) {
      return (
        'the except condition is met by ' +
        `${exception.map(({ written }) => written).join(' and ')}`
      );
    }

    const reasons = this.#match.map((entries) => {
      const failed = this.#failedEntry(entries, subject, isAnyEntry);
      assert(failed !== undefined, 'a condition fails by match or by except');
      const lacksBody = failed.readsBody && subject.request.body === undefined;
      return `${failed.written}${lacksBody ? ' without a body' : ''}`;
    });
    return `the match condition is not met by ${[...new Set(reasons)].join(' or ')}`;
  }

  /** Tests the entries whose values are known, and assumes that the others let the limit apply. */
  #mayHold(subject: ConditionSubject, isKnown: (entry: Entry) => boolean): boolean {
    return this.#mayMatch(subject, isKnown) && this.#exceptionFor(subject, isKnown) === undefined;
  }

  #mayMatch(subject: ConditionSubject, isKnown: (entry: Entry) => boolean): boolean {
    if (this.#match.length === 0) return true;
    return this.#match.some((map) => this.#failedEntry(map, subject, isKnown) === undefined);
  }

  /** Returns the first entry of a map of `match` that is known not to hold. */
  #failedEntry(
    entries: EntryMap,
    { request, caller }: ConditionSubject,
    isKnown: (entry: Entry) => boolean,
  ): Entry | undefined {
    return entries.find((entry) => isKnown(entry) && !entry.test(request, caller));
  }

  /** Returns the first map of `except` that the request is known to fit. */
  #exceptionFor(
    { request, caller }: ConditionSubject,
    isKnown: (entry: Entry) => boolean,
  ): EntryMap | undefined {
    return this.#except.find((entries) =>
      entries.every((entry) => isKnown(entry) && entry.test(request, caller)),
    );
  }
}

/** Puts the entries that read the body last, so that a body matters only if the others hold. */
function compileEntries(
  entries: readonly ConditionEntry[],
  compile: (entry: ConditionEntry) => EntryTest,
): readonly Entry[] {
  const compiled = entries.map((entry) => ({
    ...entry,
    test: withFiles(entry, compile(entry)),
    readsBody: entry.part.some(({ kind }) => kind === 'body'),
    describesSender: entry.part.every((each) => isCredential(each) || !TARGET_KINDS.has(each.kind)),
  }));
  return compiled.sort((a, b) => Number(a.readsBody) - Number(b.readsBody));
}

/** Compiles the patterns of `except` that read the path and contain the character. */
function pathTestsWith(character: string, entries: readonly ConditionEntry[]): EntryTest[] {
  const hasCharacter = (pattern: string) => percentDecoded(pattern).includes(character);
  return entries
    .filter(({ part }) => part.some(({ kind }) => kind === 'path' || kind === 'param'))
    .map((entry) => exceptTest({ ...entry, patterns: entry.patterns.filter(hasCharacter) }));
}

function isInHeader({ readsBody }: Entry): boolean {
  return !readsBody;
}

function isAnyEntry(): boolean {
  return true;
}
