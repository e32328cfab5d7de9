/** Reads a sorted set of usage of any size, a page at a time. */
import { StoreError } from '../../base/errors.ts';
import type { ScriptRunner } from '../../redis/lua-script.ts';
import { loadScript } from '../../redis/lua-script.ts';

/** Another sorted set in which each member is looked up. */
export interface Lookup {
  readonly redisKey: string;
  /** What the members of this set have in front of the members of the scanned set. */
  readonly prefix: string;
}

/** One entry of the scanned set. */
export interface ScannedEntry {
  readonly member: string;
  readonly score: number;
  /** The score in each other set that has the member, by the position of its lookup. */
  readonly found: ReadonlyMap<number, number>;
}

/** The reply of `usage_read.lua`. */
type PageReply = [
  cursor: string,
  size: number | string,
  run: string,
  page: string[],
  found: (number | string)[],
];

/** A scan of Redis begins and ends with this cursor. */
const SCAN_BOUNDARY = '0';
/** As the size of a page, it makes `usage_read.lua` look up a member instead of scanning. */
const ONE_MEMBER = 0;
const MAX_PAGE = 1_000;
/** This many lookups block Redis for a few milliseconds. */
const LOOKUPS_PER_PAGE = 3_000;

/**
 * Yields the pages of a set that may lose members meanwhile. A member can appear twice.
 *
 * @throws StoreError if Redis is unavailable, or another server takes over
 */
export async function* scanSet(
  runner: ScriptRunner,
  redisKey: string,
  lookups: readonly Lookup[] = [],
  maxPage = MAX_PAGE,
): AsyncGenerator<{ readonly entries: ScannedEntry[]; readonly size: number }> {
  const script = loadScript('usage_read');
  const keys = [redisKey, ...lookups.map((lookup) => lookup.redisKey)];
  const prefixes = lookups.map(({ prefix }) => prefix);
  const count = Math.min(maxPage, Math.ceil(LOOKUPS_PER_PAGE / keys.length));

  let cursor = SCAN_BOUNDARY;
  let firstRun: string | undefined;
  do {
    const read = () => runner.run(script, keys, [cursor, count, ...prefixes]);
    // Each page is tried twice, because one timeout among many pages is likely.
    const [next, size, run, page, found] = (await read().catch(read)) as PageReply;

    // Each run of a server orders the members differently, so a cursor is valid for only one run.
    firstRun ??= run;
    if (run !== firstRun) throw interrupted();

    yield { entries: entriesOf(page, found), size: Number(size) };
    cursor = next;
  } while (cursor !== SCAN_BOUNDARY);
}

/**
 * Yields the pages of a set that only gains members. Each member that the set had at the start
 * appears exactly once, however its score changes.
 *
 * Pages by rank cannot promise that, because traffic moves members between the pages. ZSCAN visits
 * the hashes of the members in a fixed order, and repeats a member only if its table shrinks. As
 * Redis does not document this, the number of members is verified at the end.
 *
 * @throws StoreError if Redis is unavailable, or if members may be missing or repeated
 */
export async function* scanGrowingSet(
  runner: ScriptRunner,
  redisKey: string,
  lookups: readonly Lookup[] = [],
): AsyncGenerator<ScannedEntry[]> {
  let firstSize: number | undefined;
  let lastSize = 0;
  let scanned = 0;
  for await (const { entries, size } of scanSet(runner, redisKey, lookups)) {
    if (size < lastSize) throw interrupted();
    firstSize ??= size;
    lastSize = size;
    scanned += entries.length;
    yield entries;
  }
  if (scanned < (firstSize ?? 0) || scanned > lastSize) throw interrupted();
}

/**
 * Returns the entry of one member, or no entry if the set lacks it.
 *
 * @throws StoreError if Redis is unavailable
 */
export async function lookUpMember(
  runner: ScriptRunner,
  redisKey: string,
  member: string,
  lookups: readonly Lookup[],
): Promise<ScannedEntry[]> {
  const keys = [redisKey, ...lookups.map((lookup) => lookup.redisKey)];
  const args = [member, ONE_MEMBER, ...lookups.map(({ prefix }) => prefix)];
  const read = () => runner.run(loadScript('usage_read'), keys, args);
  const [, , , page, found] = (await read().catch(read)) as PageReply;
  return entriesOf(page, found);
}

function entriesOf(page: readonly string[], found: PageReply[4]): ScannedEntry[] {
  const entries = Array.from({ length: page.length / 2 }, (_, i) => ({
    member: String(page[2 * i]),
    score: Number(page[2 * i + 1]),
    found: new Map<number, number>(),
  }));
  for (let i = 0; i < found.length; i += 3) {
    entries[Number(found[i])]?.found.set(Number(found[i + 1]), Number(found[i + 2]));
  }
  return entries;
}

/** Returns the error for a reading whose data has changed in a way that traffic cannot explain. */
export function interrupted(): StoreError {
  const text = 'Redis has failed over or lost data while the usage was read, so try again';
  return new StoreError('SLUICE_STORE_REPLY', text);
}
