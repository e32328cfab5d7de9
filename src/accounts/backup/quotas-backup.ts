/** Saves and restores the counters of calendar rates, with any sharing strategy. */
import type { CalendarWindowPolicy } from '../../algorithms/calendar-window.ts';
import type { Clock } from '../../base/clock.ts';
import { StoreError } from '../../base/errors.ts';
import { yieldingPages } from '../../base/pages.ts';
import { keyOfCounter } from '../../base/vocabulary/counter-name.ts';
import type { Limit } from '../../limiter/compiling/limit.ts';
import { parseTotal } from '../../limiter/plans/usage-periods.ts';
import type { CounterWithState } from '../../sharing/strategy.ts';
import type { BackupEntry, EntryOf } from './backup-entries.ts';
import { entriesOf } from './backup-entries.ts';
import type { BackupPart, Restore } from './backup-part.ts';
import type { RestoreReport, Skipped } from './restore-report.ts';

/** What {@link QuotasBackup} depends on. */
export interface QuotasBackupOptions {
  readonly clock: Clock;
  /** Returns the names of the active limits that may have a calendar rate. */
  limitNames(): readonly string[];
  limitNamed(name: string): Limit | undefined;
  /**
   * Yields the IDs of the keys that may have a counter, because a store cannot list its counters.
   * An ID can appear twice.
   */
  keysOf(limit: Limit): AsyncIterable<readonly string[]>;
  /** Only Redis stores usage. */
  readonly usage: StoredUsage | undefined;
}

/** Reads one number for each of some keys in a period. */
interface StoredUsage {
  /** Reads the sums of their adjustments. */
  adjustedUnits(period: string, keys: readonly string[]): Promise<number[]>;
  /** Reads the units that the target has counted, and that the backup provably lacks. */
  addedUnits(period: string, keys: readonly string[], restore: Restore): Promise<number[]>;
}

/** The counter of one calendar rate of a key. */
interface Quota {
  readonly counter: string;
  readonly policy: CalendarWindowPolicy;
  /** The name of the period whose adjustments change this counter, if there is one. */
  readonly period: string | undefined;
}

/** The checks of requests wait for at most this many reads. */
const KEYS_PER_READ = 100;
const QUOTAS_PER_WRITE = 250;
/** All time zones differ by multiples of 15 minutes, so each period ends at such a multiple. */
const QUARTER_HOUR_MS = 900_000;
/** The remaining units of a real limit would hide the units that exceed it. */
const NO_LIMIT = 2 ** 52;

/**
 * A restore raises a counter to the saved count, as `counter-mover.ts` does. That would undo a
 * later credit, so it first corrects the saved count by the adjustments since the backup. It also
 * adds the units that the restore of the usage has added, so that the quota agrees with the bill.
 */
export class QuotasBackup implements BackupPart {
  readonly kinds = ['quota'] as const;
  readonly #options: QuotasBackupOptions;
  /** Strategies compare policies by identity. */
  readonly #unlimited = new WeakMap<CalendarWindowPolicy, CalendarWindowPolicy>();

  constructor(options: QuotasBackupOptions) {
    this.#options = options;
  }

  async *save(): AsyncGenerator<BackupEntry[]> {
    const { limitNames, limitNamed } = this.#options;
    for (const name of limitNames()) {
      const limit = limitNamed(name);
      if (limit !== undefined) yield* this.#saveLimit(limit);
    }
  }

  async *#saveLimit(limit: Limit): AsyncGenerator<BackupEntry[]> {
    const { clock, keysOf } = this.#options;
    for await (const keys of keysOf(limit)) {
      for await (const page of yieldingPages(clock, keys, KEYS_PER_READ)) {
        const quotas = page.flatMap((key) => this.#quotasOf(limit, key));
        const entries = await Promise.all(quotas.map((quota) => this.#read(limit, quota)));
        const adjusted = await this.#adjustedUnitsOf(quotas);
        yield entries.flatMap((entry) => {
          if (entry === undefined) return [];
          const units = adjusted.get(entry.counter);
          return units ? { ...entry, adjusted: units } : entry;
        });
      }
    }
  }

  /** Resolves with the sum of the adjustments by counter. */
  #adjustedUnitsOf(quotas: readonly Quota[]): Promise<Map<string, number>> {
    return this.#unitsOf(quotas, (usage, period, keys) => usage.adjustedUnits(period, keys));
  }

  /** Resolves with a number from the stored usage, by counter. */
  async #unitsOf(
    quotas: readonly Quota[],
    read: (usage: StoredUsage, period: string, keys: string[]) => Promise<number[]>,
  ): Promise<Map<string, number>> {
    const { usage } = this.#options;
    const sums = new Map<string, number>();
    for (const [period, ofPeriod] of Map.groupBy(quotas, (quota) => quota.period)) {
      if (period === undefined || usage === undefined) continue;

      const keys = ofPeriod.map(({ counter }) => keyOfCounter(counter));
      const units = await read(usage, period, keys);
      for (const [i, { counter }] of ofPeriod.entries()) sums.set(counter, units[i] ?? 0);
    }
    return sums;
  }

  async #read(limit: Limit, { counter, policy }: Quota): Promise<EntryOf<'quota'> | undefined> {
    const { name, shadow, onFailure } = limit;
    const check = { counter, policy, limit: name, cost: 1, shadow, onFailure, lease: false };
    // One timeout among many calls is likely.
    const peek = () => limit.strategy.peek(check);
    const { present, remaining, resetMs } = await peek().catch(peek);
    if (!present || remaining >= NO_LIMIT) return undefined;

    // After a change of the calendar, a counter ends at another time than its policy.
    const quarters = Math.round((this.#options.clock.now() + resetMs) / QUARTER_HOUR_MS);
    const end = quarters * QUARTER_HOUR_MS;
    return { kind: 'quota', limit: name, counter, end, used: NO_LIMIT - remaining };
  }

  async restore(
    entries: readonly BackupEntry[],
    restore: Restore,
  ): Promise<Partial<RestoreReport>> {
    const { clock, limitNamed } = this.#options;
    const skipped: Skipped[] = [];
    // A period that has ended has nothing left to limit.
    const running = entriesOf('quota', entries).filter(({ end }) => end > clock.now());
    for (const [name, saved] of Map.groupBy(running, ({ limit }) => limit)) {
      const limit = limitNamed(name);
      const restored = limit === undefined ? 0 : await this.#restoreLimit(limit, saved, restore);
      if (restored === saved.length) continue;

      const reason = `the configuration has no limit ${name} with the same calendar rate`;
      skipped.push({ kind: 'quota', reason, count: saved.length - restored });
    }
    return { skipped };
  }

  /** Resolves with the number of counters for which the limit has a rate. */
  async #restoreLimit(
    limit: Limit,
    saved: readonly EntryOf<'quota'>[],
    restore: Restore,
  ): Promise<number> {
    let restored = 0;
    for await (const page of yieldingPages(this.#options.clock, saved, QUOTAS_PER_WRITE)) {
      const quotas = page.flatMap((entry) =>
        this.#quotasOf(limit, keyOfCounter(entry.counter))
          .filter(({ counter }) => counter === entry.counter)
          .map((quota) => ({ ...quota, entry })),
      );
      const adjustedNow = await this.#adjustedUnitsOf(quotas);
      const added = await this.#unitsOf(quotas, (usage, period, keys) =>
        usage.addedUnits(period, keys, restore),
      );
      const counters = quotas.map(({ counter, policy, entry: { end, used, adjusted = 0 } }) => {
        const adjustedSince = (adjustedNow.get(counter) ?? adjusted) - adjusted;
        const since = end === policy.end ? adjustedSince + (added.get(counter) ?? 0) : 0;
        return { counter, policy, state: { end, count: Math.max(0, used + since) } };
      });
      const left = await raise(limit, await raise(limit, counters));
      if (left.length > 0) {
        throw new StoreError('SLUICE_STORE_TIMEOUT', `${left.length} counters were not confirmed`);
      }
      restored += counters.length;
    }
    return restored;
  }

  /** Returns the calendar counters that a key can have under any plan, or under its override. */
  #quotasOf({ plans, sharing }: Limit, key: string): Quota[] {
    const { candidates } = plans.lookUp(key, [], [undefined]);
    const ownRates = candidates.flatMap(({ rates }) => rates ?? []);
    const total = candidates[0]?.total;
    const totalEnd = total === undefined ? undefined : parseTotal(total)?.end;

    const quotas = new Map<string, Quota>();
    for (const { counterPrefix, policy } of [...plans.largestRatesOf(key), ...ownRates]) {
      if (policy.algorithm !== 'calendar-window') continue;

      const unlimited = this.#unlimited.get(policy) ?? { ...policy, limit: NO_LIMIT };
      this.#unlimited.set(policy, unlimited);
      const period = sharing === 'redis' && policy.end === totalEnd ? total : undefined;
      quotas.set(counterPrefix, { counter: counterPrefix + key, policy: unlimited, period });
    }
    return [...quotas.values()];
  }
}

/** Resolves with the counters that the strategy of the limit has not confirmed. */
async function raise(
  { strategy }: Limit,
  counters: readonly CounterWithState[],
): Promise<readonly CounterWithState[]> {
  if (counters.length === 0) return counters;

  const confirmed = new Set(await strategy.carryOver?.(counters));
  return counters.filter((counter) => !confirmed.has(counter));
}
