/** Finds out what a usage list consists of: which stored periods, and in which unit. */
import type { AdminDeps } from '../../admin/admin-deps.ts';
import { unknownLimit } from '../../admin/routes/limit-routes.ts';
import type { Period } from '../../base/calendar.ts';
import { yieldingPages } from '../../base/pages.ts';
import { HASHED } from '../../base/text/key-format.ts';
import { percentDecoded } from '../../base/text/percent-decoding.ts';
import type { LimitConfig } from '../../config/config.ts';
import { countsMoney } from '../../config/config.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { countsByTeam } from '../../limiter/plans/team-months.ts';
import type { Total } from '../../limiter/plans/usage-periods.ts';
import { formatTotal, storedLimitName, usageUnitOf } from '../../limiter/plans/usage-periods.ts';
import type { Schedule, WantedPeriod } from './period-selection.ts';
import { isSamePeriod, middleOf, PeriodSelection, scheduleOfStored } from './period-selection.ts';
import { StoredLimits } from './stored-limits.ts';
import type { UsageTables } from './usage-tables.ts';
import { USAGE_LIFETIME_MS } from './usage-tables.ts';

/** What a user asks for. */
export interface ListQuery {
  readonly limit: string;
  readonly period: WantedPeriod;
  /** Whether dollars or other units are wanted, if the user has chosen. */
  readonly isMoney: boolean | undefined;
}

/** A period whose usage a list has. It may have no usage. */
export interface ListedPeriod extends Period {
  /** The name under which its usage is stored. */
  readonly name: string;
  /** The period of today's calendar with which it is listed. */
  readonly billing: Period;
  /** Whether it is stored or a key can have it, so that a loss in it concerns the list. */
  readonly isInUse: boolean;
  /** Whether a rename may have left a part of its usage in the list of another name. */
  readonly isSplit: boolean;
}

/** What a list consists of. */
export interface ListContents {
  /** The settings of the limit, unless it was renamed or removed. */
  readonly limit: LimitConfig | undefined;
  readonly isMoney: boolean;
  /** The periods of today's calendar come last. */
  readonly periods: readonly ListedPeriod[];
  readonly wanted: WantedPeriod;
  /** The wanted period of the limit's own calendar. */
  readonly own: Period;
  /** The names of renamed or removed limits that have usage in the same time. */
  readonly formerLimits: readonly string[];
}

const MAX_FORMER_LIMITS = 20;
/** Finding the billing periods of this many stored periods takes a few milliseconds. */
const PERIODS_PER_ITERATION = 20;

/**
 * Returns the contents of a list.
 *
 * @param tables is undefined without Redis
 * @throws ProblemError if the list does not exist; StoreError if Redis is unavailable
 */
export async function contentsOf(
  query: ListQuery,
  tables: Pick<UsageTables, 'periodNames'> | undefined,
  deps: AdminDeps,
): Promise<ListContents> {
  const { clock } = deps;
  const limit = deps.config().limits.get(query.limit);
  // A long name is stored as a hash, so `formerLimits` can only show the hash.
  const storedName = HASHED.test(query.limit) ? query.limit : storedLimitName(query.limit);
  const configured = new Set(deps.config().limits.keys().map(storedLimitName));
  const limits = new StoredLimits(storedName, configured);
  for await (const name of tables?.periodNames() ?? []) limits.add(name);
  const totals = limits.totals();

  const now = clock.now();
  const schedule = tables && scheduleOf(limit, totals, deps);
  if (schedule === undefined) throw new ProblemError(noList(query.limit, limit, limits, deps));

  const selection = new PeriodSelection(schedule, query.period, now);
  const stored = [];
  for await (const page of yieldingPages(clock, totals, PERIODS_PER_ITERATION)) {
    stored.push(...page.map((total) => ({ ...total, billing: selection.billingPeriodOf(total) })));
  }
  const selected = selection.select(stored);
  if (limit === undefined && selected.length === 0) throwIfEnded(totals, selection.own);
  const isMoney = query.isMoney ?? isMoneyOf(selected, limit ?? totals);

  const periods = new Map<string, ListedPeriod>();
  const add = (period: Period, billing: Period, isInUse: boolean): void => {
    const { start, end } = period;
    const name = formatTotal({ limit: storedName, isMoney, start, end });
    if (periods.has(name)) return;
    periods.set(name, { name, start, end, billing, isInUse, isSplit: limits.isSplitIn(period) });
  };
  const inUnit = selected.filter((total) => total.isMoney === isMoney);
  const isOfToday = (total: (typeof selected)[number]) => isSamePeriod(total, total.billing);
  for (const total of inUnit.filter((each) => !isOfToday(each))) add(total, total.billing, true);
  for (const total of inUnit.filter(isOfToday)) add(total, total.billing, true);

  // Redis may have lost a period completely, or only its entry in the list of periods.
  const ofCustomers = schedule.otherFirstDays.map((day) => selection.billingPeriodFor(day));
  const inUse = [selection.own, ...ofCustomers];
  for (const period of selection.billingPeriods) {
    const isKnown = stored.some(
      (total) => total.isMoney === isMoney && isSamePeriod(total, period),
    );
    const isKept = period.end + USAGE_LIFETIME_MS > now;
    if (isKept && !isKnown) add(period, period, inUse.includes(period));
  }
  if (selected.length === 0 && periods.size === 0) throwIfExpired(selection, now);

  const { own } = selection;
  const formerLimits = shown(limits.formerNames(own));
  return {
    limit,
    isMoney,
    periods: [...periods.values()],
    wanted: query.period,
    own,
    formerLimits,
  };
}

function shown(storedNames: readonly string[]): string[] {
  return storedNames.slice(0, MAX_FORMER_LIMITS).map(percentDecoded);
}

/** Returns undefined if a limit neither counts usage nor has any. */
function scheduleOf(
  limit: LimitConfig | undefined,
  totals: readonly Total[],
  { clock, records }: AdminDeps,
): Schedule | undefined {
  const unit = limit && usageUnitOf(limit);
  if (limit === undefined || unit === undefined) {
    const latest = latestOf(totals);
    const otherFirstDays = [...records.firstDays, ...records.teams.firstDays];
    return latest && { ...scheduleOfStored(latest, clock.now()), otherFirstDays };
  }

  const otherFirstDays = [...(countsByTeam(limit) ? records.teams.firstDays : records.firstDays)];
  return { unit, timeZone: 'UTC', firstDay: 1, ...limit.calendar, otherFirstDays };
}

function latestOf(totals: readonly Total[]): Total | undefined {
  return totals.toSorted((a, b) => a.start - b.start).at(-1);
}

/**
 * Returns the unit of the selected usage. One row cannot have both units, and of two rows for one
 * key, a script may keep only one.
 *
 * @param otherwise gives the unit of an empty list
 */
function isMoneyOf(selected: readonly Total[], otherwise: LimitConfig | Total[]): boolean {
  const [first] = selected;
  if (first === undefined) {
    if (!Array.isArray(otherwise)) return countsMoney(otherwise);
    return latestOf(otherwise)?.isMoney === true;
  }
  if (selected.every(({ isMoney }) => isMoney === first.isMoney)) return first.isMoney;

  throw new ProblemError({
    status: 409,
    detail: 'this period has usage in dollars and in other units, which cannot be added',
    hint: 'export it twice, with currency=USD and with currency=none, and bill both lists',
  });
}

/** An empty list would let a script that still has the old name of a limit bill nothing. */
function throwIfEnded(totals: readonly Total[], wanted: Period): void {
  const latest = latestOf(totals);
  if (latest === undefined || middleOf(wanted) < latest.end) return;

  const day = new Date(middleOf(latest)).toISOString().slice(0, 'YYYY-MM-DD'.length);
  throw new ProblemError({
    status: 404,
    detail: 'this limit was renamed or removed before this period',
    hint: `GET /v1/limits lists the current names; the last usage of this name is in period=${day}`,
  });
}

function throwIfExpired(selection: PeriodSelection, now: number): void {
  if (selection.billingPeriods.some(({ end }) => end + USAGE_LIFETIME_MS > now)) return;

  throw new ProblemError({
    status: 404,
    detail: 'the usage of this period is no longer kept',
    hint: 'export usage within 100 days after the end of its period',
  });
}

function noList(
  name: string,
  limit: LimitConfig | undefined,
  limits: StoredLimits,
  deps: AdminDeps,
): ProblemError['problem'] {
  if (limit !== undefined) {
    const hint = 'the limit needs Redis and a rate that follows the calendar, such as 1000/1mo';
    return { status: 409, detail: 'the usage of this limit is not counted', hint };
  }

  const problem = unknownLimit(name, deps);
  const names = shown(limits.formerNames());
  if (names.length === 0) return problem;
  return { ...problem, hint: `${problem.hint} (former limits with usage: ${names.join(', ')})` };
}
