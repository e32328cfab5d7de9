/** Turns stored usage into the rows of a usage list. */
import assert from 'node:assert/strict';
import type { AdminDeps } from '../../admin/admin-deps.ts';
import type { Period } from '../../base/calendar.ts';
import { decimalDollars } from '../../base/money.ts';
import { yieldingPages } from '../../base/pages.ts';
import { countsMoney, customersOf } from '../../config/config.ts';
import { usageUnitOf } from '../../limiter/plans/usage-periods.ts';
import { isDimension } from './breakdown.ts';
import { KeyPeriods } from './key-periods.ts';
import type { ListContents, ListedPeriod } from './list-contents.ts';
import { isSamePeriod, rowEndOf, unitOf } from './period-selection.ts';
import type { RedisUsage, UsageCompleteness } from './redis-usage.ts';
import { interrupted } from './set-scan.ts';
import { shortenedStart } from './team-rows.ts';
import type { AdjustedPart, KeyTotal } from './usage-counts.ts';
import { hasExcessCredit, NO_USAGE, REST, withAdjustments } from './usage-counts.ts';
import { customerLabels, labelLookup } from './usage-labels.ts';
import type { Gap } from './usage-losses.ts';
import { RENAMED } from './usage-losses.ts';
import type { GapFields, UsageRow } from './usage-schema.ts';
import { OTHER } from './usage-schema.ts';
import type { UsageGrouping } from './usage-tables.ts';

/** Where a list gets its data. */
export type UsageSource = Pick<RedisUsage, 'tables' | 'labels' | 'completeness' | 'settlingMs'>;

/** Which rows a list has. */
export interface RowChoice {
  readonly grouping: UsageGrouping;
  /** The only key to list, as the list shows it. */
  readonly key?: string | undefined;
}

interface LabeledTotal extends KeyTotal {
  readonly label: string;
  /** With rows by customer, the labels of the customers, by their IDs. */
  readonly partLabels: ReadonlyMap<string, string>;
}

/** What all rows with the same periods share. */
interface SharedFields {
  readonly fields: Pick<UsageRow, 'from' | 'to' | keyof GapFields>;
  /** The period whose quota the units can be compared with, if there is one. */
  readonly quotaPeriod: Period | undefined;
}

/** Rows that are written in one iteration of the event loop, which takes a few milliseconds. */
const ROWS_PER_ITERATION = 250;
/** A list of up to this many rows is read before its response begins, so it cannot break off. */
const ROWS_READ_AHEAD = 20_000;

/** One export of usage. Call {@link open}, and then take its {@link pages} once. */
export class UsageList {
  readonly grouping: UsageGrouping;
  readonly #key: string | undefined;
  readonly #contents: ListContents;
  readonly #source: UsageSource;
  readonly #deps: AdminDeps;
  readonly #unread: AsyncGenerator<LabeledTotal[]>;
  readonly #readAhead: LabeledTotal[][] = [];
  #isReadCompletely = false;
  /** The gap of each period by its name, as it was when the list was opened. */
  readonly #gaps = new Map<string, Gap>();
  readonly #sharedFields = new Map<string, SharedFields>();
  /** The periods of the rows so far whose credits exceed their units, by name. */
  readonly #overcredited = new Set<string>();
  /** The ends of the billing periods of the rows so far. */
  readonly #rowEnds = new Set<number>();
  #countedSince: number | undefined;

  constructor(
    contents: ListContents,
    { grouping, key }: RowChoice,
    source: UsageSource,
    deps: AdminDeps,
  ) {
    this.grouping = grouping;
    this.#key = key;
    this.#contents = contents;
    this.#source = source;
    this.#deps = deps;
    this.#unread = this.#read();
  }

  get isMoney(): boolean {
    return this.#contents.isMoney;
  }

  get formerLimits(): readonly string[] {
    return this.#contents.formerLimits;
  }

  /** The time since which Redis holds usage, in Unix milliseconds. */
  get countedSince(): number | undefined {
    return this.#countedSince;
  }

  /** When usage may be missing from any row, or from a row that is not there. */
  get gap(): GapFields {
    const { periods } = this.#contents;
    const overcredited = periods.filter(({ name }) => this.#overcredited.has(name));
    return gapFields([...this.#gapsOf(this.#possiblePeriods()), ...overcredited.map(wholeOf)]);
  }

  /** Returns the periods in which the list can have rows. One key has only its own billing day. */
  #possiblePeriods(): ListedPeriod[] {
    const { limit, periods, wanted } = this.#contents;
    const inUse = periods.filter(({ isInUse }) => isInUse);
    const key = this.#key;
    if (key === undefined || limit === undefined || usageUnitOf(limit) === undefined) return inUse;

    const { records, clock } = this.#deps;
    const { end } = new KeyPeriods(limit, records, clock.now()).storedPeriodOf(key, wanted);
    return periods.filter(({ billing }) => billing.end === end || this.#rowEnds.has(billing.end));
  }

  /**
   * Reads the first keys, and then finds out which periods are incomplete.
   *
   * @throws StoreError if Redis is unavailable
   */
  async open(): Promise<void> {
    let rows = 0;
    while (rows < ROWS_READ_AHEAD && !this.#isReadCompletely) {
      const page = await this.#unread.next();
      if (page.done) {
        this.#isReadCompletely = true;
      } else {
        this.#readAhead.push(page.value);
        rows += page.value.reduce((sum, { parts }) => sum + parts.length, 0);
      }
    }

    const completeness = await this.#source.completeness();
    this.#countedSince = completeness.countedSince;
    for (const [name, gap] of this.#gapsIn(completeness)) this.#gaps.set(name, gap);
  }

  /**
   * Yields the rows, and no empty page. The event loop serves other requests between the pages.
   *
   * @throws StoreError if Redis becomes unavailable, or loses usage that earlier rows do not show
   */
  async *pages(): AsyncGenerator<readonly UsageRow[]> {
    const { clock } = this.#deps;
    yield* yieldingPages(clock, this.#rowsOf(this.#readAhead.splice(0).flat()), ROWS_PER_ITERATION);
    if (this.#isReadCompletely) return;

    for await (const totals of this.#unread) {
      yield* yieldingPages(clock, this.#rowsOf(totals), ROWS_PER_ITERATION);
    }
    const gaps = this.#gapsIn(await this.#source.completeness());
    if (gaps.some(([name]) => !this.#gaps.has(name))) throw interrupted();
  }

  /** Returns a row that shows the {@link gap}, for a CSV whose other rows do not. */
  rowWithoutKey(): UsageRow {
    const { own } = this.#contents;
    const period = this.#possiblePeriods().find(({ name }) => this.#gaps.has(name)) ?? own;
    const nothing = this.#usageFields({ name: REST, ...NO_USAGE, adjustedUnits: 0 });
    return { key: '', label: '', ...nothing, ...this.#timesOf([period]), ...this.gap };
  }

  async *#read(): AsyncGenerator<LabeledTotal[]> {
    const { limit, periods } = this.#contents;
    const { tables, labels } = this.#source;
    const labelsOf = labelLookup(limit, labels, this.#deps);
    const groups = Map.groupBy(periods, rowEndOf).values();
    const names = groups.map((group) => group.map(({ name }) => name)).toArray();
    for await (const totals of tables.read(names, this.grouping, this.#key)) {
      const found = await labelsOf(totals.map(({ key }) => key));
      const parts = this.grouping === 'customer' ? totals.flatMap((total) => total.parts) : [];
      const customers = parts.map(({ name }) => name).filter((name) => name !== REST);
      const partLabels = await customerLabels(customers, labels, this.#deps.records);
      yield totals.map((total) => ({ ...total, label: found.get(total.key) ?? '', partLabels }));
    }
  }

  *#rowsOf(totals: readonly LabeledTotal[]): Generator<UsageRow> {
    const { limit } = this.#contents;
    const customers = customersOf(this.#deps.config()) ?? [];
    for (const total of totals) {
      const { key, label, partLabels, periods } = total;
      const { fields, quotaPeriod } = this.#sharedFieldsOf(periods);
      const quota =
        limit && quotaPeriod && this.#deps.keys().quotaOf(limit.name, key, quotaPeriod, customers);
      const times = { ...fields, ...shortenedStart(limit, key, fields, this.#deps.records) };
      if (hasExcessCredit(total)) {
        for (const name of periods) this.#overcredited.add(name);
        times.incompleteSince = times.from;
        times.incompleteUntil = times.to;
      }
      for (const part of withAdjustments(total)) {
        const usage = this.#usageFields(part, partLabels.get(part.name));
        yield { key, label, ...usage, ...quotaFields(part, quota), ...times };
      }
    }
  }

  #sharedFieldsOf(names: readonly string[]): SharedFields {
    const id = names.join(' ');
    const known = this.#sharedFields.get(id);
    if (known !== undefined) return known;

    const all = this.#contents.periods;
    const periods = all.filter(({ name }) => names.includes(name));
    for (const { billing } of periods) this.#rowEnds.add(billing.end);
    // The key may have lost all its units in another period that is listed with the same period.
    const related = all.filter((other) =>
      periods.some(({ billing }) => billing.end === other.billing.end),
    );
    const fields = { ...this.#timesOf(periods), ...gapFields(this.#gapsOf(related)) };
    const shared = { fields, quotaPeriod: this.#quotaPeriodOf(periods) };
    this.#sharedFields.set(id, shared);
    return shared;
  }

  /** A quota says nothing about units of another kind, or of a longer time. */
  #quotaPeriodOf(periods: readonly ListedPeriod[]): Period | undefined {
    const { limit, isMoney } = this.#contents;
    if (this.grouping !== 'key' || limit === undefined) return undefined;
    if (countsMoney(limit) !== isMoney) return undefined;

    const billing = periods[0]?.billing;
    assert(billing !== undefined, 'a key has usage in at least one period');
    const fits = (period: ListedPeriod): boolean =>
      isSamePeriod(period.billing, billing) && unitOf(period) === unitOf(billing);
    return periods.every(fits) ? billing : undefined;
  }

  /** An emptied Redis can look like a new one, so no row claims the time before counting began. */
  #timesOf(periods: readonly Period[]): Pick<UsageRow, 'from' | 'to'> {
    const start = Math.min(...periods.map((period) => period.start));
    const end = Math.max(...periods.map((period) => period.end));
    const since = this.#countedSince ?? start;
    return { from: inUtc(since < end ? Math.max(start, since) : start), to: inUtc(end) };
  }

  #gapsIn(completeness: UsageCompleteness): [name: string, gap: Gap][] {
    return this.#contents.periods.flatMap((period) => {
      const { name } = period;
      const isSplit = period.isSplit && !completeness.isAcknowledged(name, RENAMED);
      const gap = isSplit ? wholeOf(period) : completeness.gapIn(name, period);
      return gap === undefined ? [] : [[name, gap]];
    });
  }

  #gapsOf(periods: readonly ListedPeriod[]): Gap[] {
    return periods.flatMap(({ name }) => this.#gaps.get(name) ?? []);
  }

  /** Returns the fields that say what was used. */
  #usageFields(
    { name, units, estimatedUnits, estimatedRequests, adjustedUnits }: AdjustedPart,
    customerLabel = '',
  ): Omit<UsageRow, 'key' | 'label' | 'from' | 'to'> {
    const { grouping } = this;
    const money = this.isMoney ? moneyFields(units, estimatedUnits) : undefined;
    const counts = { units, estimatedUnits, estimatedRequests, adjustedUnits, ...money };
    if (!isDimension(grouping)) return grouping === 'model' ? { model: name, ...counts } : counts;

    const label = grouping === 'customer' && { customerLabel };
    return { [grouping]: name === REST ? OTHER : name, ...label, ...counts };
  }
}

/** Returns the fields that show one time span which covers all of these gaps. */
export function gapFields(gaps: readonly Gap[]): GapFields {
  if (gaps.length === 0) return {};
  return {
    incompleteSince: inUtc(Math.min(...gaps.map(({ from }) => from))),
    incompleteUntil: inUtc(Math.max(...gaps.map(({ to }) => to))),
  };
}

function wholeOf({ start, end }: Period): Gap {
  return { from: start, to: end };
}

/** The percentage is rounded down to two decimals, so that 100 means that nothing is left. */
function quotaFields(
  { units, estimatedUnits }: AdjustedPart,
  quota: number | undefined,
): Pick<UsageRow, 'quota' | 'percentUsed'> {
  if (quota === undefined) return {};
  if (quota === 0) return { quota, percentUsed: 100 };
  return { quota, percentUsed: Math.floor(((units + estimatedUnits) * 10_000) / quota) / 100 };
}

/** Amounts are decimal text, because programs read the numbers of JSON as binary fractions. */
function moneyFields(
  units: number,
  estimatedUnits: number,
): Pick<UsageRow, 'amount' | 'estimatedAmount' | 'currency'> {
  return {
    amount: decimalDollars(units),
    estimatedAmount: decimalDollars(estimatedUnits),
    currency: 'USD',
  };
}

/** Returns a Unix time in the format of the list. */
export function inUtc(time: number): string {
  return new Date(time).toISOString();
}
