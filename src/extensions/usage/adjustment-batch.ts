/** Checks and stores the adjustments of one request to the admin API. */

import assert from 'node:assert/strict';
import { yieldingPages } from '../../base/pages.ts';
import type { LimitConfig } from '../../config/config.ts';
import { countsMoney } from '../../config/config.ts';
import type { Problem } from '../../http/problems/problem-error.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { countsByTeam } from '../../limiter/plans/team-months.ts';
import { totalName } from '../../limiter/plans/usage-periods.ts';
import type { Check } from '../../sharing/strategy.ts';
import type { Adjustment, LedgerResult } from './adjustment-ledger.ts';
import { totalNamed } from './adjustment-ledger.ts';
import type {
  AdjustmentOutcome,
  AdjustmentRefusal,
  RequestedAdjustment,
} from './adjustment-schema.ts';
import { formatUnits, readUnits } from './adjustment-units.ts';
import { KeyPeriods } from './key-periods.ts';
import { contentsOf } from './list-contents.ts';
import type { UsageRoutesDeps } from './list-query.ts';
import { parsePeriod } from './list-query.ts';
import type { WantedPeriod } from './period-selection.ts';
import type { PendingQuota } from './usage-corrections.ts';
import type { UsageKey } from './usage-keys.ts';
import { UsageKeys } from './usage-keys.ts';
import { inUtc } from './usage-list.ts';
import { USAGE_LIFETIME_MS } from './usage-tables.ts';

/** An adjustment whose client and period are known. */
interface Entry {
  /** The position in the request. */
  readonly index: number;
  readonly adjustment: Adjustment;
  readonly wanted: WantedPeriod;
  /** Without a stated period, a repeat in the next month is still the same adjustment. */
  readonly statesPeriod: boolean;
  readonly isRegistered: boolean;
}

/** What has become of the adjustments of a request, or would become of them. */
export interface BatchResult {
  readonly adjustments: AdjustmentOutcome[];
  readonly errors: AdjustmentRefusal[];
}

/** Finding the clients and periods of this many adjustments takes a few milliseconds. */
const ENTRIES_PER_ITERATION = 25;

const UNUSED_CLIENT: Problem = {
  status: 404,
  detail: 'this client has no record, and no usage in this period',
  hint: 'check the spelling and the period, or add the customer first',
};
const UNEXPECTED_DOLLARS: Problem = {
  status: 400,
  detail: 'the units are dollars, but this limit does not count money',
  hint: 'write a whole number, such as -200',
};
const MISSING_SIGN: Problem = {
  status: 400,
  detail: 'the units look like dollars, but a plain number means millionths of a dollar',
  hint: "write dollars with their sign, as in '$20.00', or millionths without a decimal point",
};
const FUTURE_PERIOD: Problem = {
  status: 400,
  detail: 'this period has not begun',
  hint: 'adjust the current period or an earlier one',
};
const DELETED_PERIOD: Problem = {
  status: 404,
  detail: 'the usage of this period is no longer kept',
  hint: 'usage can be adjusted for 100 days after the end of its period',
};

/**
 * Call {@link check}, and then {@link store} if it has found no errors. Both throw a StoreError if
 * Redis is unavailable.
 */
export class AdjustmentBatch {
  readonly #limit: LimitConfig;
  readonly #usage: NonNullable<UsageRoutesDeps['usage']>;
  readonly #deps: UsageRoutesDeps;
  readonly #now: number;
  readonly #periods: KeyPeriods;
  readonly #entries: Entry[] = [];

  constructor(limit: LimitConfig, deps: UsageRoutesDeps) {
    assert(deps.usage !== undefined, 'the route refuses adjustments without Redis');
    this.#limit = limit;
    this.#usage = deps.usage;
    this.#deps = deps;
    this.#now = Math.floor(deps.clock.now());
    this.#periods = new KeyPeriods(limit, deps.records, this.#now);
  }

  /** Returns what storing these adjustments would do, with all refusals in their order. */
  async check(requested: readonly RequestedAdjustment[]): Promise<BatchResult> {
    const errors: AdjustmentRefusal[] = [];
    const entries: Entry[] = [];
    const keys = new UsageKeys(this.#limit, this.#deps);
    const pages = yieldingPages(this.#deps.clock, requested.entries(), ENTRIES_PER_ITERATION);
    for await (const page of pages) {
      for (const [index, each] of page) {
        let client: UsageKey | undefined;
        try {
          client = keys.find(each.client);
          entries.push(this.#entryOf(each, index, client));
        } catch (error) {
          if (!(error instanceof ProblemError)) throw error;
          errors.push(refusalOf(index, error.problem, client));
        }
      }
    }

    for (const [wanted, group] of Map.groupBy(entries, (entry) => entry.wanted)) {
      const { found, unused } = await this.#findRows(group, wanted);
      this.#entries.push(...found, ...unused.filter(({ isRegistered }) => isRegistered));
      const unknown = unused.filter(({ isRegistered }) => !isRegistered);
      errors.push(
        ...unknown.map((entry) => refusalOf(entry.index, UNUSED_CLIENT, clientOf(entry))),
      );
    }
    this.#entries.sort((a, b) => a.index - b.index);

    const result = this.#resultOf(await this.#usage.ledger.check(this.#adjustments()));
    return { ...result, errors: [...errors, ...result.errors].sort((a, b) => a.index - b.index) };
  }

  /**
   * Stores and logs the adjustments, and changes their quotas. The result has errors only if
   * another request has changed the same usage since the check.
   *
   * @param by the name of the admin token
   */
  async store(by: string | undefined): Promise<BatchResult> {
    const { corrections } = this.#usage;
    const results = await corrections.add(this.#adjustments());
    const result = this.#resultOf(results);
    if (results.some(({ kind }) => kind === 'negative')) return result;

    const stored = this.#adjustments().map((adjustment, i) => {
      const found = results[i];
      if (found?.kind === 'known') {
        return { adjustment: found.stored, isNew: false, isPending: found.isQuotaPending };
      }
      return { adjustment, isNew: true, isPending: totalNamed(adjustment.period).end > this.#now };
    });
    const pending: PendingQuota[] = [];
    for await (const page of yieldingPages(this.#deps.clock, stored, ENTRIES_PER_ITERATION)) {
      for (const { adjustment, isNew, isPending } of page) {
        // A repeat is logged, too, because the reply to the first attempt may have been lost.
        // The logger redacts a field named `key`, but this key contains no credential.
        const { at: _, key: client, ...fields } = adjustment;
        const event = isNew ? 'usage adjusted' : 'usage adjustment repeated';
        this.#deps.logger.info({ by, limit: this.#limit.name, client, ...fields }, event);
        if (isPending) pending.push({ adjustment, check: this.#quotaCheckOf(adjustment) });
      }
    }
    await corrections.changeQuotas(pending);

    const [first] = stored;
    if (first !== undefined) await corrections.waitForCopy(first.adjustment);
    return result;
  }

  #adjustments(): Adjustment[] {
    return this.#entries.map(({ adjustment }) => adjustment);
  }

  #quotaCheckOf({ key, period }: Adjustment): Check | undefined {
    const { name, sharing } = this.#limit;
    const total = totalNamed(period);
    // The unit of the limit can change between an adjustment and its repeat.
    if (sharing !== 'redis' || total.isMoney !== countsMoney(this.#limit)) return undefined;
    return this.#deps.keys().quotaCheckOf(name, key, total);
  }

  /** @throws ProblemError if the units or the period are invalid */
  #entryOf(requested: RequestedAdjustment, index: number, { key, isRegistered }: UsageKey): Entry {
    const { id, reason } = requested;
    const units = this.#unitsOf(requested.units);
    const wanted = parsePeriod(requested.period);

    const stored = this.#periods.storedPeriodOf(key, wanted);
    if (this.#periods.realStartOf(key, stored) > this.#now) throw new ProblemError(FUTURE_PERIOD);
    if (stored.end + USAGE_LIFETIME_MS <= this.#now) throw new ProblemError(DELETED_PERIOD);

    const period = totalName(this.#limit, stored);
    const adjustment = { period, key, id, units, reason, at: this.#now };
    return {
      index,
      adjustment,
      wanted,
      statesPeriod: requested.period !== undefined,
      isRegistered,
    };
  }

  #unitsOf(written: number | string): number {
    const text = String(written);
    const reading = readUnits(text, 'the field units');
    if ('error' in reading) {
      const { message, hint } = reading.error;
      throw new ProblemError({ status: 400, detail: message, hint });
    }
    const parsed = reading.value;
    const isBudget = countsMoney(this.#limit);
    if (parsed.isMoney && !isBudget) throw new ProblemError(UNEXPECTED_DOLLARS);
    if (!parsed.isMoney && isBudget && text.includes('.')) throw new ProblemError(MISSING_SIGN);
    return parsed.units;
  }

  /**
   * Finds the entries whose key has a row in the usage list of the wanted period, and gives them
   * the period of that row. It can be another period than the key's record says today: the key may
   * have been removed, or have had another billing day.
   */
  async #findRows(
    entries: readonly Entry[],
    wanted: WantedPeriod,
  ): Promise<{ readonly found: Entry[]; readonly unused: Entry[] }> {
    const found: Entry[] = [];
    const unused = new Set(entries);
    const search = async (period: string, candidates: readonly Entry[]): Promise<void> => {
      const keys = candidates.map(({ adjustment }) => adjustment.key);
      const used = await this.#usage.tables.keysWithUsage(period, keys);
      for (const entry of candidates.filter(({ adjustment }) => used.has(adjustment.key))) {
        found.push({ ...entry, adjustment: { ...entry.adjustment, period } });
        unused.delete(entry);
      }
    };
    for (const [period, group] of Map.groupBy(entries, ({ adjustment }) => adjustment.period)) {
      await search(period, group);
    }

    // A running period has today's day, and the history of a team gives each date its month.
    const isDateOfTeam = typeof wanted === 'number' && countsByTeam(this.#limit);
    const mayHaveMoved = ({ isRegistered, adjustment }: Entry): boolean =>
      !isRegistered || (!isDateOfTeam && totalNamed(adjustment.period).end <= this.#now);
    if (unused.values().some(mayHaveMoved)) {
      const query = { limit: this.#limit.name, period: wanted, isMoney: countsMoney(this.#limit) };
      const { periods } = await contentsOf(query, this.#usage.tables, this.#deps);
      const latestFirst = periods.filter(({ isInUse }) => isInUse).sort((a, b) => b.end - a.end);
      for (const { name } of latestFirst) {
        await search(name, [...unused].filter(mayHaveMoved));
      }
    }
    return { found, unused: [...unused] };
  }

  #resultOf(results: readonly LedgerResult[]): BatchResult {
    const batch: BatchResult = { adjustments: [], errors: [] };
    for (const [i, entry] of this.#entries.entries()) {
      const result = results[i];
      assert(result !== undefined, 'the ledger has a result for each adjustment');

      const problem = this.#problemOf(entry, result);
      if (problem === undefined) batch.adjustments.push(this.#outcomeOf(entry, result));
      else batch.errors.push(refusalOf(entry.index, problem, clientOf(entry)));
    }
    return batch;
  }

  #problemOf({ adjustment, statesPeriod }: Entry, result: LedgerResult): Problem | undefined {
    if (result.kind === 'new') return undefined;
    if (result.kind === 'negative') {
      const total = formatUnits(result.total, countsMoney(this.#limit));
      return {
        status: 409,
        detail: `the credit exceeds the ${total} of this client in this period`,
        hint: 'credit less, or select the period in which the units were used',
      };
    }

    const { units, reason, period } = result.stored;
    const isSamePeriod = !statesPeriod || period === adjustment.period;
    if (units === adjustment.units && reason === adjustment.reason && isSamePeriod)
      return undefined;

    const { isMoney, end } = totalNamed(period);
    const otherReason = reason === adjustment.reason ? '' : ', with another reason';
    return {
      status: 409,
      detail:
        `this ID is already used for ${formatUnits(units, isMoney)} of this client in the period ` +
        `until ${inUtc(end)}${otherReason}`,
      hint: 'a new ID adds another adjustment, so to correct that one, send only the difference',
    };
  }

  #outcomeOf({ adjustment }: Entry, result: LedgerResult): AdjustmentOutcome {
    const { key, id, units, period } = result.kind === 'known' ? result.stored : adjustment;
    const stored = totalNamed(period);
    const times = { from: inUtc(this.#periods.realStartOf(key, stored)), to: inUtc(stored.end) };
    if (result.kind === 'known') return { key, id, units, ...times, isNew: false };
    return { key, id, units, ...times, isNew: true, total: Math.max(0, result.total) };
  }
}

function clientOf({ adjustment, isRegistered }: Entry): UsageKey {
  return { key: adjustment.key, isRegistered };
}

/** A refusal names only a registered client, because any other name may be a misplaced secret. */
function refusalOf(
  index: number,
  { status, detail, hint }: Problem,
  client: UsageKey | undefined,
): AdjustmentRefusal {
  return {
    index,
    ...(client?.isRegistered && { key: client.key }),
    status,
    detail,
    ...(hint !== undefined && { hint }),
  };
}
