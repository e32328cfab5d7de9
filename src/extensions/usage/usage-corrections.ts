/** Carries out what operators change about usage: adjustments, and the end of marks. */
import { pagesOf } from '../../base/pages.ts';
import { loadScript } from '../../redis/lua-script.ts';
import { waitForReplica } from '../../redis/replica-wait.ts';
import { hashText } from '../../request/keys/key-hash.ts';
import { PolicyTable } from '../../sharing/redis/policy-table.ts';
import type { Check } from '../../sharing/strategy.ts';
import type { Adjustment, AdjustmentLedger, LedgerResult } from './adjustment-ledger.ts';
import { nameOf, totalNamed } from './adjustment-ledger.ts';
import type { Gap, UsageLosses, UsageOptions } from './usage-losses.ts';
import type { UsageTables } from './usage-tables.ts';
import { ADJUSTED_PREFIX, USAGE_LIFETIME_MS } from './usage-tables.ts';

/** The parts of the stored usage that corrections use. */
interface StoredUsage {
  readonly ledger: AdjustmentLedger;
  readonly tables: UsageTables;
  /** Fetches the latest losses. */
  completeness(): Promise<unknown>;
}

/** An adjustment whose quota is pending, and the counter of that quota if Redis has one. */
export interface PendingQuota {
  readonly adjustment: Adjustment;
  readonly check: Check | undefined;
}

/** A period whose marks an operator acknowledges. */
interface MarkedPeriod {
  readonly name: string;
  readonly start: number;
  readonly end: number;
  readonly isSplit: boolean;
}

/** The gaps that an acknowledgment has ended, and those that can still grow or be cleared. */
interface Acknowledgment {
  readonly ended: readonly Gap[];
  readonly open: readonly Gap[];
}

/** The decisions on requests share the connection, and wait behind at most this many calls. */
const QUOTAS_IN_FLIGHT = 25;

/**
 * An adjustment takes two steps, because a cluster has the ledger and the counter of the quota in
 * different slots. Each step counts once, so the remedy for any failure is to send it again.
 *
 * Methods throw a StoreError if Redis is unavailable.
 */
export class UsageCorrections {
  readonly #options: UsageOptions;
  readonly #usage: StoredUsage;
  readonly #losses: UsageLosses;
  readonly #quotaScript = loadScript('usage_quota');
  readonly #announceScript = loadScript('announce_reset');

  constructor(options: UsageOptions, usage: StoredUsage, losses: UsageLosses) {
    this.#options = options;
    this.#usage = usage;
    this.#losses = losses;
  }

  /** Stores adjustments as {@link AdjustmentLedger.add} does. A loss marks their periods. */
  async add(adjustments: readonly Adjustment[]): Promise<LedgerResult[]> {
    await this.#usage.completeness();
    const results = await this.#usage.ledger.add(adjustments);
    await this.#losses.watchChanges(adjustments.map(({ period }) => period));
    return results;
  }

  /** Changes the quotas of stored adjustments. */
  async changeQuotas(pending: readonly PendingQuota[]): Promise<void> {
    for (const page of pagesOf(pending, QUOTAS_IN_FLIGHT)) {
      await Promise.all(page.map((each) => this.#changeQuota(each)));
    }
    await this.#usage.ledger.finishQuotas(pending.map(({ adjustment }) => adjustment));
  }

  async #changeQuota({ adjustment, check }: PendingQuota): Promise<void> {
    if (check === undefined || adjustment.units === 0) return;

    const { runner, keys } = this.#options;
    const { counter, policy } = check;
    const policies = new PolicyTable();
    policies.indexOf(policy);
    const note = keys.adjustedCounter(counter, hashText(nameOf(adjustment)));
    const args = [...policies.arguments, adjustment.units];
    const at = Number(await runner.run(this.#quotaScript, [keys.counter(counter), note], args));
    if (at === 0 || adjustment.units > 0) return;

    // As after a reset, instances must forget their cached denials, and the higher count that they
    // would restore. The counter gets no time of a reset, which would void pending refunds.
    await runner.run(this.#announceScript, [keys.resetLog, keys.resetTimes], [counter, at]);
  }

  /** Waits until a replica has a stored adjustment and all earlier writes, if there is one. */
  async waitForCopy({ period }: Adjustment): Promise<void> {
    const { runner, clock, keys } = this.#options;
    const score = totalNamed(period).end + USAGE_LIFETIME_MS;
    const write = { key: keys.usagePeriods, member: ADJUSTED_PREFIX + period, score };
    await waitForReplica(runner, clock, write);
  }

  /** Ends the lasting marks that these periods have now. A later loss marks them again. */
  async acknowledge(periods: readonly MarkedPeriod[]): Promise<Acknowledgment> {
    const losses = this.#losses;
    await this.#usage.completeness();
    await this.#usage.tables.forgetEvictedSets(periods.map(({ name }) => name));

    const ended = periods.flatMap(
      (period) => losses.acknowledgeMarks(period.name, period, period.isSplit) ?? [],
    );
    await losses.check();
    return { ended, open: periods.flatMap((period) => losses.openGapIn(period) ?? []) };
  }
}
