/**
 * Saves and restores the counts and the breakdowns of periods, and never bills a unit twice.
 *
 * After a loss, Redis counts from zero, so the saved and the new units should be added. But
 * processes repeat their recent batches, which a backup may have too, and a backup may be restored
 * twice, or into the Redis that it came from. Times cannot separate these cases, because clocks
 * differ, and a batch can arrive at any time. So a backup names the last batch of each process,
 * and a restore adds only if all batches that the target has counted are later ones. Otherwise, it
 * takes the higher count, and reports the most that this may have dropped.
 */
import type { BackupEntry, EntryOf } from '../../accounts/backup/backup-entries.ts';
import { entriesOf } from '../../accounts/backup/backup-entries.ts';
import type { Restore } from '../../accounts/backup/backup-part.ts';
import type { Dropped, RestoreReport, Skipped } from '../../accounts/backup/restore-report.ts';
import { pagesOf } from '../../base/pages.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { loadScript } from '../../redis/lua-script.ts';
import { totalNamed } from './adjustment-ledger.ts';
import { readBreakdowns } from './breakdown.ts';
import { interrupted, scanGrowingSet } from './set-scan.ts';
import { BEGAN_MEMBER, readBatches } from './stored-batches.ts';
import { inUtc } from './usage-list.ts';
import type { UsageOptions } from './usage-losses.ts';
import { PROCESS_PREFIX, redisKeyOf } from './usage-tables.ts';

type Options = Pick<UsageOptions, 'clock' | 'runner' | 'keys'>;
type Breakdown = EntryOf<'breakdown'>;
type Table = EntryOf<'usage'>['table'];

/** A period, and until when it is kept, in Unix milliseconds. */
interface KeptPeriod {
  readonly period: string;
  readonly keptUntil: number;
}

/** Each of these amounts blocks Redis for about a millisecond. */
const COUNTS_PER_CALL = 150;
const PROCESSES_PER_CALL = 150;
const MEMBERS_PER_CALL = 400;
/** Checking a breakdown in the target costs as much as writing this many members. */
const MEMBERS_PER_BREAKDOWN = 10;
/** As in `usage_breakdown.lua`. */
const BREAKDOWNS_MEMBER = 'process set breakdowns';
/** As in `usage_restore_breakdowns.lua`. */
const RESTORED_MEMBER = 'restored';
/** The reply of a script that finds no result of `usage_restore_batches.lua`. */
const NO_BATCHES = -1;
const NO_ROOM = 'Redis uses more than 80% of maxmemory (raise it, and repeat the restore)';
/** The first version of backups that names batches. */
const VERSION_WITH_BATCHES = 2;

/** Its methods throw a StoreError if Redis is unavailable. */
export class PeriodBackup {
  readonly #options: Options;

  constructor(options: Options) {
    this.#options = options;
  }

  /**
   * Yields the entries of a period. Parts are read before their totals, and totals before the
   * numbers of batches, so that traffic cannot make the one exceed the other.
   *
   * @param listed the names in the list of all sets
   * @returns whether Redis has evicted a set of the period
   */
  async *save(
    kept: KeptPeriod,
    listed: ReadonlyMap<string, unknown>,
    createdAt: number,
  ): AsyncGenerator<BackupEntry[], boolean> {
    const { runner, keys } = this.#options;
    const units = keys.usage(kept.period);
    const facts = await this.#run('usage_scores', [units], [BEGAN_MEMBER, BREAKDOWNS_MEMBER]);
    const [beganBefore, hasBreakdowns] = (facts as unknown[]).map(Number);
    if (hasBreakdowns === 1) yield* this.#saveBreakdowns(kept);

    let hasEviction = false;
    for (const table of ['models', 'estimates', 'units'] as const) {
      const listedAs = listedName(table, kept.period);
      if (!listed.has(listedAs)) continue;

      let isEmpty = true;
      for await (const entries of scanGrowingSet(runner, redisKeyOf(listedAs, keys))) {
        isEmpty &&= entries.length === 0;
        yield entries
          .filter(({ member }) => !isMetadata(member))
          .map(({ member, score }) => ({
            kind: 'usage',
            ...kept,
            table,
            name: member,
            value: score,
          }));
      }
      hasEviction ||= isEmpty;
    }

    const { last, hasUnknownUnits, began } = await readBatches(runner, units);
    // A set that was evicted meanwhile no longer names the batches of the saved units.
    if (began !== beganBefore) throw interrupted();

    const pages = last.size === 0 ? [[]] : [...pagesOf(last, PROCESSES_PER_CALL)];
    yield pages.map((page, i) => ({
      kind: 'batches',
      ...kept,
      source: began || Math.floor(createdAt),
      hasUnknownUnits: hasUnknownUnits || last.size === 0,
      page: i + 1,
      pages: pages.length,
      last: Object.fromEntries(page),
    }));
    return hasEviction;
  }

  async *#saveBreakdowns(kept: KeptPeriod): AsyncGenerator<BackupEntry[]> {
    const { runner, keys } = this.#options;
    for await (const entries of scanGrowingSet(runner, keys.usage(kept.period))) {
      const keyIds = entries.map(({ member }) => member).filter((member) => !isMetadata(member));
      for await (const page of readBreakdowns(kept.period, keyIds, this.#options)) {
        yield page.flatMap(({ key, entries: members }) => {
          const parts = Object.fromEntries(members.filter(([name]) => name !== RESTORED_MEMBER));
          return members.length === 0 ? [] : { kind: 'breakdown', ...kept, key, parts };
        });
      }
    }
  }

  /**
   * Merges the batches, breakdowns and counts among these entries, in this order.
   *
   * @throws ProblemError 503 if Redis lacks the batches of a period
   */
  async restore(
    entries: readonly BackupEntry[],
    restore: Restore,
  ): Promise<Pick<Required<RestoreReport>, 'skipped' | 'dropped'>> {
    const now = this.#options.clock.now();
    const isKept = ({ keptUntil }: KeptPeriod): boolean => keptUntil > now;
    for (const page of entriesOf('batches', entries).filter(isKept)) {
      await this.#restoreBatches(page, restore);
    }

    const skipped: Skipped[] = [];
    for (const page of pagesOfBreakdowns(entriesOf('breakdown', entries).filter(isKept))) {
      const hasRoom = await this.#restoreBreakdowns(page, restore);
      if (!hasRoom) skipped.push({ kind: 'breakdown', reason: NO_ROOM, count: page.length });
    }

    const dropped: Dropped[] = [];
    const counts = entriesOf('usage', entries).filter(isKept);
    const sets = Map.groupBy(counts, ({ table, period }) => listedName(table, period));
    for (const page of sets.values().flatMap((ofSet) => pagesOf(ofSet, COUNTS_PER_CALL))) {
      const [{ table, period }] = page as [EntryOf<'usage'>];
      const units = await this.#restoreCounts(page, restore);
      if (table === 'units' && units > 0) dropped.push(droppedIn(period, units));
    }
    return { skipped, dropped };
  }

  /** Resolves with the units of each of these keys that a restore has added to the saved units. */
  async addedUnits(period: string, keyIds: readonly string[], restore: Restore): Promise<number[]> {
    const args = [backupMember(restore), ...keyIds];
    const reply = await this.#run('usage_restore_added', [this.#options.keys.usage(period)], args);
    return (reply as unknown[]).map(Number);
  }

  /** Each page needs the result of the one before, and the counts need that of the last page. */
  async #restoreBatches(entry: EntryOf<'batches'>, restore: Restore): Promise<void> {
    const { keys, clock } = this.#options;
    const { period, keptUntil, source, hasUnknownUnits, page, pages, last } = entry;
    const member = backupMember(restore);
    const reply = await this.#run(
      'usage_restore_batches',
      [
        keys.usage(period),
        keys.usagePeriods,
        keys.usageLosses,
        keys.usageEstimates(period),
        keys.usageModels(period),
      ],
      [
        period,
        keptUntil,
        Math.floor(clock.now()),
        page === 1 ? '' : `${member} ${page - 1}`,
        page === pages ? member : `${member} ${page}`,
        source,
        Number(hasUnknownUnits || hadEnded(period, restore)),
        ...Object.entries(last).flat(),
      ],
    );
    requireBatches(reply, period);
  }

  /** Resolves with whether Redis had room for these breakdowns of one period. */
  async #restoreBreakdowns(page: readonly Breakdown[], restore: Restore): Promise<boolean> {
    const { keys, clock } = this.#options;
    const [{ period, keptUntil }] = page as [Breakdown];
    const values = page.flatMap(({ key, parts }) => {
      const members = Object.entries(parts);
      return [key, members.length, ...members.flat()];
    });
    const reply = await this.#run(
      'usage_restore_breakdowns',
      [keys.usage(period), ...page.map(({ key }) => keys.usageBreakdown(period, key))],
      [backupMember(restore), Math.ceil(keptUntil - clock.now()), ...values],
    );
    return requireBatches(reply, period) === 1;
  }

  /** Resolves with the most that these entries of one set may lack. */
  async #restoreCounts(page: readonly EntryOf<'usage'>[], restore: Restore): Promise<number> {
    const { keys, clock } = this.#options;
    const [{ period, keptUntil, table }] = page as [EntryOf<'usage'>];
    const listedAs = listedName(table, period);
    const reply = await this.#run(
      'usage_restore',
      [redisKeyOf(listedAs, keys), keys.usage(period), keys.usagePeriods, keys.usageLosses],
      [
        listedAs,
        period,
        keptUntil,
        Math.floor(clock.now()),
        restore.version < VERSION_WITH_BATCHES ? '' : backupMember(restore),
        restore.createdAt,
        Number(hadEnded(period, restore)),
        ...page.flatMap(({ name, value }) => [name, value]),
      ],
    );
    return requireBatches(reply, period);
  }

  /** Tries twice, because one timeout among many calls is likely, and each call only merges. */
  #run(script: string, keys: string[], args: readonly (string | number)[]): Promise<unknown> {
    const run = () => this.#options.runner.run(loadScript(script), keys, args);
    return run().catch(run);
  }
}

/** Yields as many breakdowns of one period as fit into a call, and at least one. */
function* pagesOfBreakdowns(breakdowns: readonly Breakdown[]): Generator<Breakdown[]> {
  let page: Breakdown[] = [];
  let members = 0;
  for (const breakdown of breakdowns) {
    const size = MEMBERS_PER_BREAKDOWN + Object.keys(breakdown.parts).length;
    const isFull = members + size > MEMBERS_PER_CALL;
    if (page.length > 0 && (isFull || page[0]?.period !== breakdown.period)) {
      yield page;
      page = [];
      members = 0;
    }
    page.push(breakdown);
    members += size;
  }
  if (page.length > 0) yield page;
}

/**
 * Returns the number that a script has replied.
 *
 * @throws ProblemError 503 if the script has changed nothing, because it lacks the saved batches
 */
function requireBatches(reply: unknown, period: string): number {
  if (Number(reply) !== NO_BATCHES) return Number(reply);
  throw new ProblemError({
    status: 503,
    detail:
      `Redis has lost data during the restore, or has not got the entries of the kind batches ` +
      `for ${period}`,
    hint: 'restore the backup again from its start, and send these entries before the usage',
  });
}

function droppedIn(period: string, units: number): Dropped {
  const { limit, isMoney, start, end } = totalNamed(period);
  return { limit, from: inUtc(start), to: inUtc(end), units, ...(isMoney && { currency: 'USD' }) };
}

function backupMember({ createdAt }: Restore): string {
  return `${PROCESS_PREFIX}backup ${createdAt}`;
}

function hadEnded(period: string, { createdAt }: Restore): boolean {
  return totalNamed(period).end <= createdAt;
}

/** Returns the name of a table in the list of all sets. */
function listedName(table: Table, period: string): string {
  return table === 'units' ? period : `${table} ${period}`;
}

/** Returns whether a member of a set is about processes or restores, instead of a key. */
export function isMetadata(member: string): boolean {
  return member.startsWith(PROCESS_PREFIX);
}
