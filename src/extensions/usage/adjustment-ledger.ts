/** Keeps the adjustments of usage in Redis, as `usage_adjust.lua` describes them. */
import assert from 'node:assert/strict';
import { pagesOf } from '../../base/pages.ts';
import type { Total } from '../../limiter/plans/usage-periods.ts';
import { parseTotal } from '../../limiter/plans/usage-periods.ts';
import { loadScript } from '../../redis/lua-script.ts';
import { escapeValue } from '../../request/keys/key-text.ts';
import { scanSet } from './set-scan.ts';
import type { UsageOptions } from './usage-losses.ts';
import { USAGE_LIFETIME_MS } from './usage-tables.ts';

/** Units that an operator has added to the usage of a key, or credited. */
export interface Adjustment {
  /** The name of the period, which also names the limit: `monthly:1794006000-1796598000`. */
  readonly period: string;
  /** The key as the usage list shows it. It has no spaces and no credential. */
  readonly key: string;
  /** The operator's ID, which is unique for one limit and key, in all periods. */
  readonly id: string;
  /** A whole number, which is negative for a credit. */
  readonly units: number;
  readonly reason: string;
  /** When it was first stored, in Unix milliseconds. */
  readonly at: number;
}

/** How an adjustment compares with the ledger. A `total` is the counted and adjusted units. */
export type LedgerResult =
  | { readonly kind: 'new'; readonly total: number }
  | { readonly kind: 'known'; readonly stored: Adjustment; readonly isQuotaPending: boolean }
  | { readonly kind: 'negative'; readonly total: number };

/** The reply of `usage_adjust.lua` for one adjustment. */
type ResultReply =
  | [kind: 'new' | 'negative', total: number | string]
  | [kind: 'known', details: string, isQuotaPending: number | string];

type LedgerOptions = Pick<UsageOptions, 'clock' | 'runner' | 'keys'>;

/** One call takes this many adjustments, and then blocks Redis for a few milliseconds. */
export const MAX_ADJUSTMENTS_PER_CALL = 500;

/** Matches the name in front of the details of a member. */
const NAME = /^\S+ \S+ \S+ /;

/**
 * The list of all adjustments, and their sums for each key and period. It changes no quota. Methods
 * throw a StoreError if Redis is unavailable, and can then be called again.
 */
export class AdjustmentLedger {
  readonly #options: LedgerOptions;
  readonly #adjustScript = loadScript('usage_adjust');
  readonly #removeScript = loadScript('usage_remove');

  constructor(options: LedgerOptions) {
    this.#options = options;
  }

  /** Returns what {@link add} would return, and stores nothing. */
  check(adjustments: readonly Adjustment[]): Promise<LedgerResult[]> {
    return this.#run('check', adjustments);
  }

  /**
   * Stores the new adjustments, or none if a total would become negative. The quota of a running
   * period is pending until {@link finishQuotas} is called.
   */
  add(adjustments: readonly Adjustment[]): Promise<LedgerResult[]> {
    return this.#run('add', adjustments);
  }

  /**
   * Stores the adjustments of a backup whose IDs are new, even if a total becomes negative. Their
   * quotas are not pending, because the counters in the backup include them.
   */
  async restore(adjustments: readonly Adjustment[]): Promise<LedgerResult[]> {
    const results: LedgerResult[] = [];
    for (const page of pagesOf(adjustments, MAX_ADJUSTMENTS_PER_CALL)) {
      results.push(...(await this.#run('restore', page)));
    }
    return results;
  }

  /** Notes that these adjustments have changed their quotas. */
  finishQuotas(adjustments: readonly Adjustment[]): Promise<void> {
    return this.#remove(this.#options.keys.usagePending, adjustments.map(nameOf));
  }

  /** Yields pages with all adjustments that are still kept. An adjustment can appear twice. */
  async *pages(): AsyncGenerator<Adjustment[]> {
    const { runner, keys } = this.#options;
    for await (const { entries } of scanSet(runner, keys.usageLedger)) {
      yield entries.map(({ member }) => adjustmentIn(member)).filter((each) => this.#isKept(each));
    }
  }

  /** Deletes the adjustments of the periods whose usage is no longer kept. */
  async deleteExpired(): Promise<void> {
    const { runner, keys, clock } = this.#options;
    for await (const { entries } of scanSet(runner, keys.usageLedger)) {
      const members = entries.map(({ member }) => member);
      const expired = members.filter((member) => !this.#isKept(adjustmentIn(member)));
      await this.#remove(keys.usageLedger, expired);
    }
    for await (const { entries } of scanSet(runner, keys.usagePending)) {
      const ended = entries.filter(({ score }) => score <= clock.now()).map(({ member }) => member);
      await this.#remove(keys.usagePending, ended);
    }
  }

  #isKept({ period }: Adjustment): boolean {
    return keptUntil(period) > this.#options.clock.now();
  }

  async #remove(redisKey: string, members: readonly string[]): Promise<void> {
    for (const page of pagesOf(members, MAX_ADJUSTMENTS_PER_CALL)) {
      await this.#options.runner.run(this.#removeScript, [redisKey], page);
    }
  }

  async #run(
    mode: 'check' | 'add' | 'restore',
    adjustments: readonly Adjustment[],
  ): Promise<LedgerResult[]> {
    assert(adjustments.length <= MAX_ADJUSTMENTS_PER_CALL, 'the adjustments fit into one call');
    if (adjustments.length === 0) return [];

    const { runner, keys, clock } = this.#options;
    const now = Math.floor(clock.now());
    const periods = [...new Set(adjustments.map(({ period }) => period))];
    const argumentsOf = (adjustment: Adjustment): (string | number)[] => {
      const { period, key, id, units, reason, at } = adjustment;
      const { end } = totalNamed(period);
      const details = JSON.stringify({ period, key, id, units, reason, at });
      const pendingUntil = mode === 'add' && end > now ? end : 0;
      return [nameOf(adjustment), details, periods.indexOf(period) + 1, key, units, pendingUntil];
    };

    const lists = [keys.usageLedger, keys.usagePending, keys.usagePeriods, keys.usageLosses];
    const sets = periods.flatMap((period) => [keys.usage(period), keys.usageAdjusted(period)]);
    const expiries = periods.flatMap((period) => [period, keptUntil(period)]);
    const args = [mode, now, ...expiries, ...adjustments.flatMap(argumentsOf)];
    const reply = await runner.run(this.#adjustScript, [...lists, ...sets], args);
    return (reply as ResultReply[]).map(resultOf);
  }
}

/** Returns what identifies an adjustment: its limit, its key and its ID, with spaces between. */
export function nameOf({ period, key, id }: Adjustment): string {
  return `${totalNamed(period).limit} ${key} ${escapeValue(id)}`;
}

/** Returns the limit and the times of an adjustment's period. */
export function totalNamed(period: string): Total {
  const total = parseTotal(period);
  assert(total !== undefined, 'an adjustment has the name of a period');
  return total;
}

function keptUntil(period: string): number {
  return totalNamed(period).end + USAGE_LIFETIME_MS;
}

function adjustmentIn(member: string): Adjustment {
  return JSON.parse(member.replace(NAME, '')) as Adjustment;
}

function resultOf(reply: ResultReply): LedgerResult {
  if (reply[0] !== 'known') return { kind: reply[0], total: Number(reply[1]) };

  const stored = JSON.parse(reply[1]) as Adjustment;
  return { kind: 'known', stored, isQuotaPending: Number(reply[2]) === 1 };
}
