/** Saves and restores usage, its adjustments and marks, and the labels of expired customers. */
import type { BackupEntry, EntryOf } from '../../accounts/backup/backup-entries.ts';
import { entriesOf } from '../../accounts/backup/backup-entries.ts';
import type { BackupPart, Restore } from '../../accounts/backup/backup-part.ts';
import type { RestoreReport } from '../../accounts/backup/restore-report.ts';
import { TARGET_DIFFERS } from '../../accounts/backup/restore-report.ts';
import { sleep } from '../../base/clock.ts';
import { pagesOf } from '../../base/pages.ts';
import { DAY_MS } from '../../base/units.ts';
import { parseTotal, storedLimitName } from '../../limiter/plans/usage-periods.ts';
import type { LuaScript } from '../../redis/lua-script.ts';
import { loadScript } from '../../redis/lua-script.ts';
import type { Adjustment } from './adjustment-ledger.ts';
import { totalNamed } from './adjustment-ledger.ts';
import { formatUnits } from './adjustment-units.ts';
import { isMetadata, PeriodBackup } from './period-backup.ts';
import type { RedisUsage } from './redis-usage.ts';
import { periodOf } from './redis-usage.ts';
import { scanSet } from './set-scan.ts';
import { hasCountedUnits, readBatches } from './stored-batches.ts';
import { inUtc } from './usage-list.ts';
import type { UsageOptions } from './usage-losses.ts';
import { ADJUSTED_PREFIX, LABEL_PREFIX, USAGE_LIFETIME_MS } from './usage-tables.ts';

type BackupOptions = Pick<UsageOptions, 'clock' | 'runner' | 'keys'>;

/** This many entries block Redis for about a millisecond. */
const ENTRIES_PER_CALL = 250;
/** A weekly quota can outlast the month of its usage by a week, plus a change of the clocks. */
const LONGEST_WEEK_MS = 8 * DAY_MS;
/** As in `usage_restoring.lua`. */
const FINISHED = 0;

/**
 * {@link PeriodBackup} merges the counts. The units between the backup and a loss stay lost, so the
 * mark of the gap lasts until the restore has ended.
 */
export class UsageBackup implements BackupPart {
  readonly kinds = [
    'countedSince',
    'mark',
    'batches',
    'breakdown',
    'usage',
    'adjustment',
    'label',
  ] as const;
  readonly #options: BackupOptions;
  readonly #usage: RedisUsage;
  readonly #periods: PeriodBackup;

  constructor(usage: RedisUsage, options: BackupOptions) {
    this.#usage = usage;
    this.#options = options;
    this.#periods = new PeriodBackup(options);
  }

  async *save(createdAt: number): AsyncGenerator<BackupEntry[]> {
    const { clock } = this.#options;
    // By then, each process has sent its units from before the backup, or counts as vanished.
    await sleep(clock, Math.max(0, createdAt + this.#usage.settlingMs - clock.now()));

    const { countedSince = createdAt } = await this.#usage.completeness();
    yield [{ kind: 'countedSince', at: countedSince }];
    // An interrupted restore has the marks of its units, unless they arose during the backup.
    const marks = await this.#readMarks();
    yield marks;

    const listed = await this.#listedSets();
    for (const [period, keptUntil] of listed) {
      if (period.includes(' ')) continue;
      const hasEviction = yield* this.#periods.save({ period, keptUntil }, listed, createdAt);
      if (hasEviction) yield [this.#evictionMarkOf(period)];
    }
    yield* this.#saveAdjustments([...listed.keys()]);
    yield* this.#saveLabels();

    await this.#usage.completeness();
    const known = new Set(marks.map(({ loss }) => loss));
    yield (await this.#readMarks()).filter(({ loss }) => !known.has(loss));
  }

  async hasLostDataSince(time: number): Promise<boolean> {
    await this.#usage.completeness();
    return this.#usage.losses.disruptedAt > time;
  }

  /** Yields the IDs of the keys that have usage in a limit, and whose quota may be running. */
  async *keysOf(limit: string): AsyncGenerator<string[]> {
    const { runner, keys, clock } = this.#options;
    const storedName = storedLimitName(limit);
    for await (const period of this.#usage.tables.periodNames()) {
      const total = parseTotal(period);
      if (total?.limit !== storedName || total.end + LONGEST_WEEK_MS <= clock.now()) continue;

      for (const redisKey of [keys.usage(period), keys.usageAdjusted(period)]) {
        for await (const { entries } of scanSet(runner, redisKey)) {
          yield entries.map(({ member }) => member).filter((member) => !isMetadata(member));
        }
      }
    }
  }

  /** Resolves with the sum of the adjustments of each of these keys in a period. */
  async adjustedUnits(period: string, keyIds: readonly string[]): Promise<number[]> {
    const set = this.#options.keys.usageAdjusted(period);
    const scores = await this.#run(loadScript('usage_scores'), [set], keyIds);
    return (scores as unknown[]).map(Number);
  }

  /** Resolves with the units of each of these keys that a restore has added to the saved units. */
  addedUnits(period: string, keyIds: readonly string[], restore: Restore): Promise<number[]> {
    return this.#periods.addedUnits(period, keyIds, restore);
  }

  /** Returns until when each set is kept, by its name in the list of all sets. */
  async #listedSets(): Promise<Map<string, number>> {
    const { runner, keys, clock } = this.#options;
    const listed = new Map<string, number>();
    for await (const { entries } of scanSet(runner, keys.usagePeriods)) {
      for (const { member, score } of entries) if (score > clock.now()) listed.set(member, score);
    }
    return listed;
  }

  /** A restore calculates the sums of the adjustments from the ledger, so they are not saved. */
  async *#saveAdjustments(listedSets: readonly string[]): AsyncGenerator<BackupEntry[]> {
    const unexplained = new Set(listedSets.filter((name) => name.startsWith(ADJUSTED_PREFIX)));
    for await (const page of this.#usage.ledger.pages()) {
      for (const { period } of page) unexplained.delete(ADJUSTED_PREFIX + period);
      yield page.map((adjustment) => ({ kind: 'adjustment', ...adjustment }));
    }
    yield [...unexplained].map((sums) => this.#evictionMarkOf(sums.slice(ADJUSTED_PREFIX.length)));
  }

  /** The time serves as the number of the mark, so that no earlier acknowledgment covers it. */
  #evictionMarkOf(period: string): EntryOf<'mark'> {
    const noticedAt = Math.floor(this.#options.clock.now());
    return { kind: 'mark', loss: `period ${noticedAt} ${period}`, noticedAt };
  }

  async *#saveLabels(): AsyncGenerator<BackupEntry[]> {
    const { runner, keys } = this.#options;
    for await (const { entries } of scanSet(runner, keys.usageExpiries)) {
      const listed = entries
        .filter(({ member }) => member.startsWith(LABEL_PREFIX))
        .map(({ member, score }) => ({ client: member.slice(LABEL_PREFIX.length), score }));
      const labels = await this.#usage.labels.read(listed.map(({ client }) => client));
      yield listed.flatMap(({ client, score }) => {
        const label = labels.get(client);
        return label === undefined ? [] : { kind: 'label', client, label, keptUntil: score };
      });
    }
  }

  /** A suspected loss or an unaccounted process cannot be cleared in a file, so each is a loss. */
  async #readMarks(): Promise<EntryOf<'mark'>[]> {
    const { keys } = this.#options;
    const spans = [
      await this.#readAll(keys.usageSuspectedLoss),
      await this.#readAll(keys.usageUnaccounted),
    ];
    const losses = await this.#readAll(keys.usageLosses);
    for (const span of spans) {
      span.delete('deadline');
      if (span.size === 0) continue;

      const from = span.values().reduce((a, b) => Math.min(a, b));
      const to = span.values().reduce((a, b) => Math.max(a, b));
      losses.set(`between ${Math.floor(from)} ${Math.ceil(to)}`, to);
    }
    return Array.from(losses, ([loss, noticedAt]) => ({ kind: 'mark', loss, noticedAt }));
  }

  async #readAll(redisKey: string): Promise<Map<string, number>> {
    const scores = new Map<string, number>();
    for await (const { entries } of scanSet(this.#options.runner, redisKey)) {
      for (const { member, score } of entries) scores.set(member, score);
    }
    return scores;
  }

  async restore(
    entries: readonly BackupEntry[],
    restore: Restore,
  ): Promise<Partial<RestoreReport>> {
    const { clock } = this.#options;
    await this.#markRestoring(clock.now());

    // This entry precedes all usage, so even an interrupted restore leaves the mark of its gap.
    const [countedSince] = entriesOf('countedSince', entries);
    const start = countedSince && { startedAt: await this.#start(countedSince.at, restore) };

    for (const page of pagesOf(entriesOf('mark', entries), ENTRIES_PER_CALL)) {
      await this.#storeMarks(page);
    }
    const isKept = ({ keptUntil }: { keptUntil: number }): boolean => keptUntil > clock.now();
    const usage = entriesOf('usage', entries).filter(isKept);
    const { skipped, dropped } = await this.#periods.restore(entries, restore);
    await this.#restoreLabels(entriesOf('label', entries).filter(isKept));
    const adjustments = entriesOf('adjustment', entries);
    const warnings = await this.#restoreAdjustments(adjustments, restore);
    skipped.push(...warnings.map(() => ({ kind: 'adjustment', reason: TARGET_DIFFERS, count: 1 })));

    await this.#usage.losses.watchChanges([...usage, ...adjustments].map(({ period }) => period));
    return { ...start, warnings, skipped, dropped };
  }

  /** Prepares for the first usage, and resolves with the time from which a loss would undo it. */
  async #start(countedSince: number, restore: Restore): Promise<number> {
    const { clock } = this.#options;
    // Processes that have survived a loss send their recent batches again. After the restore of
    // a backup that names no batches, these would add units that the backup already contains.
    await sleep(clock, this.#usage.settlingMs);
    await this.#usage.completeness();

    const startedAt = clock.now();
    await this.#markRestoring(startedAt);
    await this.#markGap(restore);
    await this.#storeMarks([], Math.floor(countedSince));
    return startedAt;
  }

  /**
   * Resolves with a warning for each ID that has other values in Redis. One period then lacks its
   * units, and another one may have too many, so both are marked.
   */
  async #restoreAdjustments(
    entries: readonly EntryOf<'adjustment'>[],
    { createdAt }: Restore,
  ): Promise<string[]> {
    const now = Math.floor(this.#options.clock.now());
    const saved = entries.filter(({ period }) => periodOf(period).end + USAGE_LIFETIME_MS > now);
    const restore = () => this.#usage.ledger.restore(saved);
    const results = await restore().catch(restore);

    const conflicts = saved.flatMap((inBackup, i) => {
      const result = results[i];
      if (result?.kind !== 'known') return [];

      const { stored } = result;
      const isSame = stored.units === inBackup.units && stored.period === inBackup.period;
      return isSame ? [] : { inBackup, stored };
    });
    const periods = conflicts.flatMap(({ inBackup, stored }) => [inBackup.period, stored.period]);
    for (const page of pagesOf([...new Set(periods)], ENTRIES_PER_CALL)) {
      // With the time of the backup as its number, a repeat does not renew an acknowledged mark.
      const losses = page.map((period) => `period ${createdAt} ${period}`);
      await this.#storeMarks(losses.map((loss) => ({ kind: 'mark', loss, noticedAt: now })));
    }
    return conflicts.map(({ inBackup, stored }) => describeConflict(inBackup, stored));
  }

  async finish(restore: Restore): Promise<Partial<RestoreReport>> {
    const report = await this.#markGap(restore);
    const warnings = await this.#warnOfLaterCharges(restore);
    await this.#markRestoring(FINISHED);
    return { ...report, warnings };
  }

  /** Only the operator knows whether an adjustment since the backup has replaced lost usage. */
  async #warnOfLaterCharges({ createdAt }: Restore): Promise<string[]> {
    const isLaterCharge = ({ units, at, period }: Adjustment): boolean =>
      units > 0 && at > createdAt && periodOf(period).start < createdAt;
    for await (const page of this.#usage.ledger.pages()) {
      const charge = page.find(isLaterCharge);
      if (charge === undefined) continue;
      return [
        `adjustments since the backup have added units, such as ${charge.id} of ${charge.key} in ` +
          `${totalNamed(charge.period).limit}; any that replaced lost usage now bill it twice ` +
          '(review them with sluice usage adjustments, and take those back with a credit)',
      ];
    }
    return [];
  }

  /** Each batch renews this mark, because a pause of the restore is reported like a crash. */
  async #markRestoring(time: number): Promise<void> {
    const { usageUnaccounted } = this.#options.keys;
    await this.#run(loadScript('usage_restoring'), [usageUnaccounted], [Math.floor(time)]);
  }

  async #markGap({ createdAt, trafficStopped }: Restore): Promise<Partial<RestoreReport>> {
    if (trafficStopped && !(await this.#hasCountedSince(createdAt))) return {};

    const now = Math.ceil(this.#options.clock.now());
    const from = Math.min(createdAt, now);
    await this.#storeMarks([{ kind: 'mark', loss: `between ${from} ${now}`, noticedAt: now }]);
    return { gap: { from: new Date(from).toISOString(), to: new Date(now).toISOString() } };
  }

  /** Returns whether a process has added units in this Redis to a period that ends after `time`. */
  async #hasCountedSince(time: number): Promise<boolean> {
    const { runner, keys } = this.#options;
    for (const period of (await this.#listedSets()).keys()) {
      if (period.includes(' ') || periodOf(period).end <= time) continue;

      if (hasCountedUnits(await readBatches(runner, keys.usage(period)))) return true;
    }
    return false;
  }

  async #storeMarks(marks: readonly EntryOf<'mark'>[], countedSince = 0): Promise<void> {
    const { usageLosses, usageSince } = this.#options.keys;
    const args = [countedSince, ...marks.flatMap(({ loss, noticedAt }) => [loss, noticedAt])];
    await this.#run(loadScript('usage_restore_marks'), [usageLosses, usageSince], args);
  }

  async #restoreLabels(entries: readonly EntryOf<'label'>[]): Promise<void> {
    const { keys } = this.#options;
    const stored = await this.#usage.labels.read(entries.map(({ client }) => client));
    const missing = entries.filter(({ client }) => !stored.has(client));
    for (const [keptUntil, labels] of Map.groupBy(missing, (entry) => entry.keptUntil)) {
      for (const page of pagesOf(labels, ENTRIES_PER_CALL)) {
        await this.#run(
          loadScript('usage_labels'),
          [...page.map(({ client }) => keys.usageLabel(client)), keys.usageExpiries],
          [keptUntil, ...page.flatMap(({ client, label }) => [label, LABEL_PREFIX + client])],
        );
      }
    }
  }

  /** Tries twice, because one timeout among many calls is likely, and each call only merges. */
  #run(script: LuaScript, keys: string[], args: readonly (string | number)[]): Promise<unknown> {
    const run = () => this.#options.runner.run(script, keys, args);
    return run().catch(run);
  }
}

function describeConflict(inBackup: Adjustment, stored: Adjustment): string {
  const valuesOf = ({ period, units }: Adjustment): string => {
    const { isMoney, start, end } = totalNamed(period);
    return `${formatUnits(units, isMoney)} from ${inUtc(start)} to ${inUtc(end)}`;
  };
  return (
    `the adjustment ${stored.id} of ${stored.key} in ${totalNamed(stored.period).limit} has ` +
    `${valuesOf(inBackup)} in the backup, but the target keeps ${valuesOf(stored)} (the usage ` +
    'is marked as incomplete; correct it with sluice usage adjust, and then acknowledge it)'
  );
}
