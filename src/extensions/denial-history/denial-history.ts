/**
 * Keeps in Redis which limits have denied each customer, so that an operator can answer a ticket.
 *
 * The counters cannot answer it. A window of one minute has passed before the ticket arrives, and a
 * limit that counts by IP address does not know the customer at all. The log can, but it is spread
 * over all instances, and a rollout ends it.
 *
 * The history is a hint, and must not harm the limits that share its Redis. It therefore drops what
 * it cannot write easily, and never repeats a write, which Redis may have executed. Its counts can
 * be too low, but never too high.
 */
import type { Clock, Timer } from '../../base/clock.ts';
import { StoreError } from '../../base/errors.ts';
import { LogThrottle } from '../../base/log-throttle.ts';
import type { Logger } from '../../base/logger.ts';
import { detached } from '../../base/text/detached.ts';
import type { RecentDenials } from '../../base/vocabulary/denials.ts';
import { DENIAL_RETENTION_HOURS } from '../../base/vocabulary/denials.ts';
import type { DenialObserver } from '../../base/vocabulary/observers.ts';
import type { ScriptRunner } from '../../redis/lua-script.ts';
import { loadScript } from '../../redis/lua-script.ts';
import type { RedisKeys } from '../../redis/redis-keys.ts';
import { integerOf } from '../../redis/script-integer.ts';

/** A process collects denials for this long before it writes them. */
export const COLLECT_MS = 3_000;
/** A process collects the denials of this many customers, and drops those of additional ones. */
export const MAX_CUSTOMERS = 300;

const WARNING_INTERVAL_MS = 600_000;
const RETENTION_MS = DENIAL_RETENTION_HOURS * 3_600_000;

/** What a {@link DenialHistory} depends on. */
export interface DenialHistoryOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Must apply a deadline and report failed calls, but not to a circuit breaker. */
  readonly runner: ScriptRunner;
  readonly keys: RedisKeys;
}

/** The denials of one customer by one limit that are not written yet. Times are monotonic. */
interface UnsentDenials {
  count: number;
  readonly firstAt: number;
  lastAt: number;
  lastAddress: string;
}

/** Unsent denials by the ID of the customer, and then by the name of the limit. */
type Batch = Map<string, Map<string, UnsentDenials>>;

/** Writes the denials of this process in the background, and reads those of all processes. */
export class DenialHistory implements DenialObserver {
  readonly #options: DenialHistoryOptions;
  readonly #scripts = { add: loadScript('denials_add'), read: loadScript('denials_read') };
  readonly #warnings: LogThrottle;
  #collected: Batch = new Map();
  /** The customers that are left of the batch that is being written. */
  #writing: Batch = new Map();
  /** Is set from the first denial of a batch until the batch is written. */
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(options: DenialHistoryOptions) {
    this.#options = options;
    this.#warnings = new LogThrottle(options.clock, { intervalMs: WARNING_INTERVAL_MS });
  }

  countDenial(customer: string, limit: string, address: string): void {
    let byLimit = this.#collected.get(customer);
    if (byLimit === undefined) {
      if (this.#collected.size >= MAX_CUSTOMERS) return;
      byLimit = new Map();
      this.#collected.set(detached(customer), byLimit);
      this.#writeLater();
    }

    const now = this.#options.clock.monotonic();
    const unsent = byLimit.get(limit);
    if (unsent === undefined) {
      byLimit.set(limit, { count: 1, firstAt: now, lastAt: now, lastAddress: detached(address) });
      return;
    }

    unsent.count += 1;
    unsent.lastAt = now;
    if (unsent.lastAddress !== address) unsent.lastAddress = detached(address);
  }

  /**
   * Returns the limits that have denied a customer recently, the latest denial first.
   *
   * @param customer the ID of the customer, such as `credential=sha256=…`
   * @throws StoreError if Redis is unavailable
   */
  async read(customer: string): Promise<RecentDenials[]> {
    const { runner, keys } = this.#options;
    const reply = await runner.run(this.#scripts.read, [keys.denials(customer)], [RETENTION_MS]);
    if (!Array.isArray(reply)) throw unexpectedReply();
    return reply.map(parseEntry).sort((a, b) => b.lastAt.localeCompare(a.lastAt));
  }

  /** Sends what is left, without waiting for replies. Later denials are not written. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    for (const [customer, byLimit] of [...this.#writing, ...this.#collected]) {
      void this.#write(customer, byLimit);
    }
    this.#writing.clear();
    this.#collected.clear();
  }

  #writeLater(): void {
    if (this.#isStopped) return;
    this.#timer ??= this.#options.clock.after(COLLECT_MS, () => void this.#writeCollected());
  }

  /**
   * Writes one customer after the other. A shared limit denies many customers on all instances at
   * the same moment. If 100 processes then sent 300 calls each, the checks behind those calls could
   * time out, and open circuit breakers.
   */
  async #writeCollected(): Promise<void> {
    if (this.#collected.size === MAX_CUSTOMERS) this.#warnOfDrops();
    this.#writing = this.#collected;
    this.#collected = new Map();
    for (const [customer, byLimit] of this.#writing) {
      this.#writing.delete(customer);
      await this.#write(customer, byLimit);
    }

    this.#timer = undefined;
    if (this.#collected.size > 0) this.#writeLater();
  }

  #warnOfDrops(): void {
    if (!this.#warnings.tryAcquire('drops')) return;
    const hint = 'sluice quota may miss denials of this time, so search the log for them';
    const fields = { maxCustomers: MAX_CUSTOMERS, hint };
    this.#options.logger.warn(
      fields,
      'denial history: too many customers were denied to record all',
    );
  }

  /** Adds denials to the history of a customer. Never rejects. */
  async #write(customer: string, byLimit: ReadonlyMap<string, UnsentDenials>): Promise<void> {
    const { clock, runner, keys } = this.#options;
    const now = clock.monotonic();
    // Redis turns these ages into times, so the history does not depend on the clocks of instances.
    const ageOf = (at: number): number => Math.round(now - at);
    const values = [...byLimit].flatMap(([limit, { count, firstAt, lastAt, lastAddress }]) => [
      limit,
      count,
      ageOf(firstAt),
      ageOf(lastAt),
      lastAddress,
    ]);

    // The runner has already counted and logged a failure.
    const ignoreFailure = (): void => {};
    const args = [RETENTION_MS, ...values];
    await runner.run(this.#scripts.add, [keys.denials(customer)], args).catch(ignoreFailure);
  }
}

/** @throws StoreError if the value is not an entry of the reply of `denials_read.lua` */
function parseEntry(entry: unknown): RecentDenials {
  const values: unknown[] = Array.isArray(entry) ? entry : [];
  const [limit, count, firstAt, lastAt, lastAddress] = values;
  return {
    limit: String(limit),
    count: parseInteger(count),
    firstAt: new Date(parseInteger(firstAt)).toISOString(),
    lastAt: new Date(parseInteger(lastAt)).toISOString(),
    lastAddress: String(lastAddress),
  };
}

function parseInteger(value: unknown): number {
  const integer = integerOf(value);
  if (integer === undefined) throw unexpectedReply();
  return integer;
}

function unexpectedReply(): StoreError {
  return new StoreError('SLUICE_STORE_REPLY', 'unexpected reply for the history of denials', {
    store: 'redis',
  });
}
