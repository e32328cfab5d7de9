/** Knows in which periods usage may be missing. */
import type { Period } from '../../core/calendar.ts';
import type { Logger } from '../../core/logger.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import { DAY_MS } from '../../core/units.ts';
import type { QuestionCarrier } from '../../sharing/redis/heartbeat.ts';
import type { Fleet } from '../../sharing/redis/ioredis-client.ts';
import type { ScriptCall } from '../../sharing/redis/lua-script.ts';
import { loadScript } from '../../sharing/redis/lua-script.ts';
import type { RedisTopKeysOptions } from '../../sharing/redis/redis-top-keys.ts';

/** What the counting of usage depends on. */
export type UsageOptions = Pick<RedisTopKeysOptions, 'clock' | 'runner' | 'keys' | 'instance'> & {
  readonly logger: Logger;
  readonly telemetry: Pick<Telemetry, 'usageLost'>;
  /** While heartbeats look for losses, a process without new units makes no calls. */
  readonly heartbeat?: QuestionCarrier;
  /** Lets the processes of a large fleet take turns in repeating lost batches. */
  readonly fleet?: Fleet;
};

/** The reply of `usage_watch.lua`. */
type WatchReply = [
  calledAt: number,
  countedSince: number,
  finding: '' | 'new' | keyof typeof REASONS,
  aof: '' | '0' | '1',
  losses?: string[],
];

const REASONS = {
  rollback: 'Redis has lost writes that it had confirmed',
  restart: 'Redis has restarted without AOF, or another node has taken over',
};
/** Units of a period reach Redis shortly after its end, too, and clocks differ. */
const LATE_WRITES_MS = 60_000;
/** Redis keeps a loss for this long, as in `usage_watch.lua`. */
const LOSS_LIFETIME_MS = 132 * DAY_MS;

/**
 * Notices that Redis may have lost usage, and keeps a list of such losses in Redis. Each process
 * remembers the list, and writes it back if Redis loses the list, too.
 *
 * An empty Redis that no running process has seen before looks like a new Redis. Only
 * {@link countedSince} shows such a loss.
 */
export class UsageLosses {
  /** The time since which Redis holds usage, in Unix milliseconds. It is set by {@link check}. */
  countedSince: number | undefined;
  readonly #options: UsageOptions;
  readonly #script = loadScript('usage_watch');
  /** When each loss was noticed, by its member in `usage_watch.lua`. */
  readonly #losses = new Map<string, number>();
  /** The losses that Redis may not have. */
  readonly #unsaved = new Map<string, number>();
  #calledAt = 0;
  #hasWarnedOfAof = false;

  constructor(options: UsageOptions) {
    this.#options = options;
  }

  /** Whether Redis may lack a loss that this process knows. */
  get hasUnsaved(): boolean {
    return this.#unsaved.size > 0;
  }

  /** Marks the named period as incomplete. The next {@link check} stores the mark. */
  add(name: string, reason: string): void {
    const member = `period ${name}`;
    if (this.#losses.has(member)) return;

    const now = this.#options.clock.now();
    this.#losses.set(member, now);
    this.#unsaved.set(member, now);
    this.#report({ reason, period: name });
  }

  /** Returns when the first loss in a period was noticed, in Unix milliseconds, if there is one. */
  incompleteSince(name: string, { start, end }: Period): number | undefined {
    const affectsPeriod = (member: string): boolean => {
      const [kind, from, to] = member.split(' ');
      if (kind === 'period') return member === `period ${name}`;
      return start <= Number(to) && end + LATE_WRITES_MS > Number(from);
    };
    const times = [...this.#losses].filter(([member]) => affectsPeriod(member)).map(([, at]) => at);
    return times.length === 0 ? undefined : Math.min(...times);
  }

  /**
   * Looks for a new loss, and exchanges the known losses with Redis.
   *
   * @throws StoreError if Redis is unavailable
   */
  async check(): Promise<void> {
    await this.#exchange();
    if (this.#unsaved.size > 0) await this.#exchange();
  }

  async #exchange(): Promise<void> {
    const { keys, args, onReply } = this.nextCall();
    onReply(await this.#options.runner.run(this.#script, keys, args));
  }

  /** Returns one exchange with `usage_watch.lua`, which the caller sends at once. */
  nextCall(): ScriptCall {
    const { keys, instance, clock } = this.#options;
    const now = Math.floor(clock.now());
    const since = this.countedSince ?? now;
    const sent = [...this.#unsaved];
    return {
      keys: [keys.usageProcesses, keys.usageLosses, keys.usageSince, keys.usageServer],
      args: [instance, now, this.#calledAt, since, this.#losses.size, ...sent.flat()],
      onReply: (reply) => {
        for (const [member] of sent) this.#unsaved.delete(member);
        this.#replied(reply as WatchReply, now);
      },
    };
  }

  #replied([calledAt, countedSince, finding, aof, stored]: WatchReply, now: number): void {
    this.#calledAt = calledAt;
    this.countedSince = countedSince;
    if (stored !== undefined) this.#merge(stored, now);

    if (finding === 'new') this.#reportFirstUse();
    else if (finding !== '') this.#report({ reason: REASONS[finding] });
    if (aof === '0') this.#warnOfAof();
  }

  /** Learns the stored losses, given as members and times, and notes which losses Redis lacks. */
  #merge(stored: readonly string[], now: number): void {
    const missing = new Map(this.#losses);
    for (let i = 0; i < stored.length; i += 2) {
      const member = String(stored[i]);
      this.#losses.set(member, Number(stored[i + 1]));
      missing.delete(member);
    }

    for (const [member, noticedAt] of missing) {
      if (noticedAt <= now - LOSS_LIFETIME_MS) this.#losses.delete(member);
      else this.#unsaved.set(member, noticedAt);
    }
  }

  #report(fields: { readonly reason: string; readonly period?: string }): void {
    const { telemetry, logger } = this.#options;
    const hint = 'check invoices against the access log, see docs/guides/sell-plans.md';
    telemetry.usageLost();
    logger.warn({ ...fields, hint }, 'usage: marked as incomplete');
  }

  #reportFirstUse(): void {
    const hint = 'if usage was counted in this Redis before, it is lost';
    this.#options.logger.info({ hint }, 'usage: counting starts');
  }

  #warnOfAof(): void {
    if (this.#hasWarnedOfAof) return;
    this.#hasWarnedOfAof = true;

    const hint = 'set appendonly yes in Redis, or a restart of Redis loses usage for invoices';
    this.#options.logger.warn({ hint }, 'usage: counted in a Redis without AOF');
  }
}
