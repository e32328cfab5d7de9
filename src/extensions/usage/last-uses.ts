/**
 * Keeps in Redis when each registered customer has last sent a request, even a refused one.
 *
 * Operators retire keys by these times, so a used key must not look idle. Redis therefore also
 * stores since when no request is missing, and each time is read together with that one. It moves
 * to the present if the set is gone, if a watermark shows a loss, if another server has taken over
 * and no process can vouch for its data, and during a restore. See `last_use_add.lua`.
 *
 * Nothing notices the requests that a crashing process has not written yet.
 */
import type { LastUse } from '../../accounts/customers/last-use-schema.ts';
import type { Timer } from '../../base/clock.ts';
import { withDeadline } from '../../base/clock.ts';
import { CoalescedRuns } from '../../base/coalesced-runs.ts';
import { pagesOf } from '../../base/pages.ts';
import type { UseObserver } from '../../base/vocabulary/observers.ts';
import { timeoutError } from '../../base/vocabulary/store-errors.ts';
import { formatRecordId } from '../../customers/records/record-format.ts';
import type { Records } from '../../customers/records/records.ts';
import type { Evidence } from '../../redis/loss-detection/loss-status.ts';
import { lossStatusOf } from '../../redis/loss-detection/loss-status.ts';
import { loadScript, runCall } from '../../redis/lua-script.ts';
import { scanSet } from './set-scan.ts';
import { inUtc } from './usage-list.ts';
import type { UsageOptions } from './usage-losses.ts';

type LastUsesOptions = Pick<
  UsageOptions,
  'clock' | 'runner' | 'keys' | 'logger' | 'errors' | 'watermarks'
>;

/** The last request of a customer, given by its ID. `at` is in Unix milliseconds. */
export interface Use {
  readonly client: string;
  readonly at: number;
}

/**
 * The requests between two readings of the clock, which a request thus need not read. They all get
 * the time of the later reading, so that no use looks older than it is.
 */
interface Interval {
  /** In Unix milliseconds. It is 0 while the interval lasts. */
  end: number;
}

const TICK_MS = 5_000;
/** The pause after a write grows with its size, which bounds the share of Redis's CPU time. */
const PAUSE_MS_PER_CUSTOMER = 6;
const MAX_PAUSE_MS = 30_000;
/** A process without requests shows this often that it is watching. */
const IDLE_CALL_MS = 3_600_000;
/** This many customers block Redis for less than a millisecond. */
const CUSTOMERS_PER_CALL = 100;
/** A list does not wait longer for Redis, because the commands have timeouts. */
const READ_WAIT_MS = 2_000;
/** Times are shown to the minute, so a shorter gap after a request changes nothing. */
const PRECISION_MS = 60_000;
/** The members of the set that are not customers. */
const OWN_MEMBERS = ['since', 'called'];

/** Writes the last uses of this process in the background, and reads those of all processes. */
export class LastUses implements UseObserver {
  readonly #options: LastUsesOptions;
  readonly #records: Records;
  readonly #runs = new CoalescedRuns();
  /** The uses that Redis has not confirmed, by customer. Only records can add to its size. */
  readonly #unsent = new Map<string, Interval>();
  #interval: Interval = { end: 0 };
  /** The uses that Redis has confirmed after the last watermark, which cannot show their loss. */
  #uncovered: (readonly [client: string, Interval])[] = [];
  /** The Unix time up to which uses may be missing in Redis, as far as this process knows. */
  #gapEnd = 0;
  #storedGapEnd = 0;
  /** The `run_id` of the last server whose takeover the watermark of this process has seen. */
  #followedRun = '';
  /** The monotonic times of the next write, and of the next call even without uses. */
  #writeAt = Number.NEGATIVE_INFINITY;
  #callAt = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;

  constructor(options: LastUsesOptions, records: Records) {
    this.#options = options;
    this.#records = records;
    options.watermarks.onFleetEvidence((evidence) => this.#judge(evidence));
  }

  /** Whether this process knows uses or a gap that Redis may lack. */
  get hasUnsent(): boolean {
    return this.#unsent.size > 0 || this.#storedGapEnd < this.#gapEnd;
  }

  /** Starts to write. A process that has never had a customer makes no call. */
  start(): void {
    this.#timer ??= this.#options.clock.every(TICK_MS, () => this.#tick());
    this.#tick();
  }

  noteUse(customer: string): void {
    this.#unsent.set(customer, this.#interval);
  }

  /** Gives all noted uses their time. */
  #endInterval(): void {
    this.#interval.end = Math.ceil(this.#options.clock.now());
    this.#interval = { end: 0 };
  }

  #tick(): void {
    this.#endInterval();
    const dueAt = this.hasUnsent ? this.#writeAt : this.#callAt;
    if (this.#records.hasHadCustomers && this.#options.clock.monotonic() >= dueAt) {
      void this.deliver();
    }
  }

  #judge(evidence: Evidence): void {
    const { confirmed, found } = evidence;
    const isReplaced = confirmed.run.id !== '' && confirmed.run.id !== found.run.id;
    // A replaced server alone is not a loss, because the uses after the watermark are sent again.
    const isLost = lossStatusOf({ ...evidence, hasLaterWrites: false }).kind !== 'unchanged';
    const uncovered = this.#uncovered;
    this.#uncovered = [];
    if (!(isReplaced || isLost) || !this.#records.hasHadCustomers) return;

    if (isReplaced) this.#followedRun = found.run.id;
    if (isLost) this.#gapEnd = this.#options.clock.now();
    for (const [client, interval] of uncovered.toReversed()) {
      if (!this.#unsent.has(client)) this.#unsent.set(client, interval);
    }
    this.#writeAt = Number.NEGATIVE_INFINITY;
    // Other processes must learn of a gap now. The uses follow with the next tick.
    this.#store([]).catch(this.#reportIfBug);
  }

  /** The runner has reported an error of Redis, and the next tick tries again. */
  readonly #reportIfBug = (error: unknown): void =>
    this.#options.errors.reportIfBug('usage', error);

  /** Writes all uses that wait now. Never rejects: {@link hasUnsent} shows a failure. */
  deliver(): Promise<void> {
    return this.#runs.request('write', () => this.#writeUnsent()).catch(this.#reportIfBug);
  }

  /** Sends one page after the other, so that checks never wait behind more than one. */
  async #writeUnsent(): Promise<void> {
    const { clock } = this.#options;
    const startedAt = clock.monotonic();
    await this.#checkWatermark();
    const { size } = this.#unsent;
    if (size === 0) await this.#store([]);

    for (const page of pagesOf(this.#unsent.entries().take(size), CUSTOMERS_PER_CALL)) {
      this.#endInterval();
      await this.#store(page.map(([client, { end }]) => ({ client, at: end })));
      this.#uncovered.push(...page);
      // A customer that has sent another request meanwhile stays unsent.
      for (const [client, interval] of page) {
        if (this.#unsent.get(client) === interval) this.#unsent.delete(client);
      }
    }
    this.#writeAt = startedAt + Math.min(size * PAUSE_MS_PER_CUSTOMER, MAX_PAUSE_MS);
  }

  /** Writes what is left, and logs if Redis does not take it. */
  async stop(): Promise<void> {
    this.#timer?.cancel();
    if (this.hasUnsent) await this.deliver();
    if (!this.hasUnsent) return;

    const hint = 'before you retire a key that looks idle, search the access log of this instance';
    const fields = { customers: this.#unsent.size, hint };
    this.#options.logger.warn(fields, 'usage: last uses were not stored before the shutdown');
  }

  #checkWatermark(): Promise<void> {
    const { runner, watermarks } = this.#options;
    return runCall(runner, loadScript('watermark'), watermarks.fleetCall());
  }

  /** Stores uses and the known gap. Resolves with the Unix time since which no use is missing. */
  async #store(uses: readonly Use[]): Promise<number> {
    const { runner, keys, clock } = this.#options;
    const values = uses.flatMap(({ client, at }) => [at, client]);
    const gapEnd = this.#gapEnd;
    const since = await runner.run(
      loadScript('last_use_add'),
      [keys.lastUses, keys.lastUsesServer],
      [Math.ceil(gapEnd), this.#followedRun, ...values],
    );
    this.#storedGapEnd = gapEnd;
    this.#callAt = clock.monotonic() + IDLE_CALL_MS;
    return Number(since);
  }

  /** Resolves with the last use of each customer, or with none if Redis is unavailable. */
  async read(customers: readonly string[]): Promise<ReadonlyMap<string, LastUse>> {
    if (customers.length === 0) return new Map();

    const late = (): Error => timeoutError('redis');
    try {
      return await withDeadline(this.#options.clock, READ_WAIT_MS, this.#read(customers), late);
    } catch (error) {
      this.#reportIfBug(error);
      return new Map();
    }
  }

  async #read(customers: readonly string[]): Promise<Map<string, LastUse>> {
    const { runner, keys } = this.#options;
    const times = new Map<string, number>();
    for (const page of pagesOf(customers, CUSTOMERS_PER_CALL)) {
      this.#endInterval();
      const unsent = page.map((client) => this.#unsent.get(client)?.end ?? 0);
      const reply = await runner.run(loadScript('usage_scores'), [keys.lastUses], page);
      for (const [i, client] of page.entries()) {
        times.set(client, Math.max(Number((reply as unknown[])[i]), Number(unsent[i])));
      }
    }

    // This comes last, so that it covers a loss during the reading.
    await this.#checkWatermark();
    const since = await this.#store([]);
    return new Map(Array.from(times, ([client, at]) => [client, this.#useOf(client, at, since)]));
  }

  /** @param at the time of the last recorded use, or 0 */
  #useOf(client: string, at: number, since: number): LastUse {
    if (at > 0) {
      const mayBeOutdated = since > at + PRECISION_MS;
      return { lastUsedAt: inUtc(at), ...(mayBeOutdated && { watchedSince: inUtc(since) }) };
    }

    // A key is not watched before it is registered. Its record knows only its latest change.
    const storedId = formatRecordId({ kind: 'customer', client });
    const [, changedAt = 0] = this.#records.replica.get(storedId) ?? [];
    return { unusedSince: inUtc(Math.max(since, Math.min(changedAt, this.#options.clock.now()))) };
  }

  /**
   * Yields the uses that Redis has, after those of this process are written.
   *
   * @throws StoreError if Redis is unavailable
   */
  async *stored(): AsyncGenerator<Use[]> {
    const { runner, keys } = this.#options;
    if (this.hasUnsent) await this.deliver();
    for await (const { entries } of scanSet(runner, keys.lastUses, [], CUSTOMERS_PER_CALL)) {
      yield entries
        .filter(({ member }) => !OWN_MEMBERS.includes(member))
        .map(({ member, score }) => ({ client: member, at: score }));
    }
  }

  /**
   * Merges the uses of a backup. Requests since the backup may be missing, and so may those of the
   * customers that the restore has only just registered, so the time until now becomes a gap.
   *
   * @throws StoreError if Redis is unavailable
   */
  async restore(uses: readonly Use[]): Promise<void> {
    if (!this.#records.hasHadCustomers) return;

    this.#gapEnd = this.#options.clock.now();
    for (const page of uses.length === 0 ? [[]] : pagesOf(uses, CUSTOMERS_PER_CALL)) {
      // One timeout among many calls is likely.
      await this.#store(page).catch(() => this.#store(page));
    }
  }
}
