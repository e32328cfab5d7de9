/** Keeps usage for its 100 days, and deletes it afterward. */
import type { Timer } from '../../base/clock.ts';
import { pagesOf } from '../../base/pages.ts';
import type { Records } from '../../customers/records/records.ts';
import { loadScript } from '../../redis/lua-script.ts';
import { AdjustmentLedger } from './adjustment-ledger.ts';
import { scanSet } from './set-scan.ts';
import type { ExpiredLabels } from './usage-labels.ts';
import type { UsageOptions } from './usage-losses.ts';
import { redisKeyOf } from './usage-tables.ts';

type RetentionOptions = Pick<UsageOptions, 'clock' | 'runner' | 'keys' | 'instance' | 'errors'>;

const RUN_EVERY_MS = 3_600_000;
/** A run that has failed is repeated after this time. */
const RETRY_MS = 60_000;
/** The claim of a process ends before its next run is due. */
const CLAIM_MS = RUN_EVERY_MS - RETRY_MS;
/** Each of these amounts blocks Redis for about a millisecond. */
const SETS_PER_CALL = 200;
const DELETIONS_PER_CALL = 500;

/**
 * Usage and its labels have no TTL, because `volatile-lru`, the default policy of hosted services,
 * evicts the keys that have one. Instead, one process of the fleet looks after them once an hour,
 * even if no limit counts usage anymore.
 */
export class UsageRetention {
  readonly #options: RetentionOptions;
  readonly #labels: ExpiredLabels;
  readonly #records: Records;
  readonly #claimScript = loadScript('usage_claim');
  readonly #keepScript = loadScript('usage_keep');
  readonly #deleteScript = loadScript('usage_delete');
  #timer: Timer | undefined;
  /** The monotonic time of the next run. */
  #dueAt = Number.NEGATIVE_INFINITY;
  #isRunning = false;

  constructor(options: RetentionOptions, labels: ExpiredLabels, records: Records) {
    this.#options = options;
    this.#labels = labels;
    this.#records = records;
  }

  /** Starts the regular runs, of which the first is due in a minute. */
  start(): void {
    this.#timer ??= this.#options.clock.every(RETRY_MS, () => void this.runIfDue());
  }

  /** Stops the regular runs. Another process continues a deletion that is in progress. */
  stop(): void {
    this.#timer?.cancel();
  }

  /** Runs now, unless this process has done so in the last hour. Never rejects. */
  async runIfDue(): Promise<void> {
    const { runner, keys, clock, instance, errors } = this.#options;
    const startedAt = clock.monotonic();
    if (this.#isRunning || startedAt < this.#dueAt) return;

    this.#isRunning = true;
    try {
      const claimKeys = [keys.usageClaim, keys.usagePeriods, keys.usageExpiries];
      if (Number(await runner.run(this.#claimScript, claimKeys, [instance, CLAIM_MS])) === 1) {
        await this.#keepListedSets();
        await new AdjustmentLedger(this.#options).deleteExpired();
        await this.#deleteExpiredSets();
        await this.#labels.store(this.#records);
      }
      this.#dueAt = startedAt + RUN_EVERY_MS;
    } catch (error) {
      // The runner reports an error of Redis.
      errors.reportIfBug('usage', error);
    } finally {
      this.#isRunning = false;
    }
  }

  async #keepListedSets(): Promise<void> {
    const { runner, keys } = this.#options;
    for await (const { entries } of scanSet(runner, keys.usagePeriods)) {
      for (const page of pagesOf(entries, SETS_PER_CALL)) {
        const sets = page.map(({ member }) => redisKeyOf(member, keys));
        const args = page.flatMap(({ member, score }) => [member, score]);
        await runner.run(this.#keepScript, [keys.usageExpiries, ...sets], args);
      }
    }
  }

  async #deleteExpiredSets(): Promise<void> {
    const { runner, keys, clock } = this.#options;
    for await (const { entries } of scanSet(runner, keys.usageExpiries)) {
      for (const { member, score } of entries) {
        if (score <= clock.now()) await this.#deleteSet(member);
      }
    }
  }

  async #deleteSet(listedAs: string): Promise<void> {
    const { runner, keys } = this.#options;
    const scriptKeys = [redisKeyOf(listedAs, keys), keys.usagePeriods, keys.usageExpiries];
    let hasMore = true;
    while (hasMore) {
      const reply = await runner.run(this.#deleteScript, scriptKeys, [
        listedAs,
        DELETIONS_PER_CALL,
      ]);
      hasMore = Number(reply) === 1;
    }
  }
}
