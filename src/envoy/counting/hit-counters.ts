import type { RateLimitSettings } from '../../config/config.ts';
import { Deadlines } from '../../core/clock.ts';
import type { StoreError } from '../../core/errors.ts';
import { OutageLog } from '../../core/logger.ts';
import type { StoreErrorKind } from '../../core/telemetry.ts';
import type { CounterEntry } from '../../sharing/counter-map.ts';
import { CounterMap } from '../../sharing/counter-map.ts';
import { loadScript } from '../../sharing/redis/lua-script.ts';
import type { RedisAccess } from '../../sharing/redis/redis-access.ts';
import { kindOf } from '../../sharing/remote/store-errors.ts';

/** The units that one descriptor of a request adds to its counter. */
export interface Hits {
  /** `domain_key_value_`, without the start of the window. */
  readonly counter: string;
  readonly limit: number;
  readonly windowMs: number;
  readonly units: number;
  readonly isRefund: boolean;
  /** The descriptor has its own cost, which is charged even above the limit. */
  readonly isForced: boolean;
  /** Whether the descriptor does not deny the others: shadow mode, or a quota. */
  readonly shadow: boolean;
}

export interface Counted {
  /** Units of the window, including these. The descriptor is over its limit if they exceed it. */
  readonly count: number;
  /** Time until the window ends. */
  readonly resetMs: number;
}

export type HitCounter = Pick<HitCounters, 'add'>;

/** What this instance knows about a counter. It expires with its window. */
interface Counter extends CounterEntry {
  readonly key: string;
  /** In the last reply. */
  count: number;
  /** Units that Redis certainly has not received. */
  unsent: number;
  /** Whether the counter has expired or was evicted. Its units are then not sent again. */
  isGone: boolean;
}

type Reply = readonly number[] | StoreErrorKind;

/** A script call for counters of one slot. */
interface Call extends PromiseWithResolvers<Reply> {
  readonly keys: string[];
  readonly args: number[];
}

const COUNTER_BYTES = 200;
const MAX_KEYS = 256;
const MIN_WAIT_MS = 10;
const SWEEP_MS = 100;
const SWEEP_STEPS = 2_000;

/**
 * Counts in fixed windows, in the keys of envoyproxy/ratelimit, so that both can run side by side.
 * While Redis is unavailable, continues with the last known counts, and sends the units afterwards.
 */
export class HitCounters {
  readonly close: () => void;
  protected readonly settings: Pick<RateLimitSettings, 'onFailure' | 'keyPrefix'>;
  protected readonly options: RedisAccess;
  readonly #script = loadScript('count');
  readonly #log: OutageLog;
  readonly #deadlines: Deadlines;
  readonly #counters: CounterMap<Counter>;
  readonly #unsent = new Set<Counter>();
  /** The next ones, by slot. */
  #calls = new Map<number, Call>();
  #timeoutMs: number | undefined;
  /** Moving average of the time until Redis replies, also if that is too late. */
  #replyMs: number | undefined;

  constructor(settings: HitCounters['settings'], options: RedisAccess) {
    this.settings = settings;
    this.options = options;
    const { clock, maxKeys, memory } = options;
    this.#log = new OutageLog({
      ...options,
      failing: 'redis: counting failed',
      working: 'redis: counting works',
    });
    this.#deadlines = new Deadlines(clock);
    const onGone = (counter: Counter): void => {
      counter.isGone = true;
      this.#unsent.delete(counter);
    };
    this.#counters = new CounterMap(maxKeys, () => {}, onGone, memory);
    const sweeper = clock.every(SWEEP_MS, () => {
      this.#counters.dropExpired(clock.now(), SWEEP_STEPS);
      for (const counter of [...this.#unsent.values().take(SWEEP_STEPS)])
        void this.#add(counter, 0);
    });
    this.close = () => sweeper.cancel();
  }

  /**
   * Never rejects. Returns one result for each entry.
   * @param timeoutMs how long the caller waits; undefined: unknown
   */
  add(hits: readonly Hits[], timeoutMs?: number): Promise<readonly Counted[]> {
    this.#timeoutMs = timeoutMs;
    return Promise.all(hits.map((each) => this.#count(each)));
  }

  /** When a client that waits for `timeoutMs` needs a reply of Redis, on the monotonic clock. */
  protected deadline(timeoutMs = this.options.timeoutMs): number {
    const waitMs = Math.max(MIN_WAIT_MS, 2 * (this.#replyMs ?? timeoutMs));
    return this.options.clock.monotonic() + Math.min(waitMs, 0.75 * timeoutMs);
  }

  async #count({ counter: name, limit, windowMs, units, isRefund }: Hits): Promise<Counted> {
    const { onFailure, keyPrefix = '' } = this.settings;
    const now = this.options.clock.now();
    const start = now - (now % windowMs);
    const expiresAt = start + windowMs;
    const resetMs = expiresAt - now;
    const key = `${keyPrefix}${name}${start / 1_000}`;
    const counter = this.#counters.get(key) ?? this.#createCounter(key, expiresAt);
    const { count, isCounted } = await this.#add(counter, isRefund ? -units : units);
    if (isCounted || onFailure === 'local') return { count, resetMs };
    return { count: onFailure === 'deny' ? limit + Math.max(1, units) : 0, resetMs };
  }

  #createCounter(key: string, expiresAt: number): Counter {
    // The map counts one byte for each character of the key, but V8 may need two.
    const bytes = COUNTER_BYTES + key.length;
    const counter = {
      key,
      count: 0,
      unsent: 0,
      isGone: false,
      expiresAt,
      used: true,
      pinned: false,
      bytes,
    };
    this.#counters.add(key, counter);
    return counter;
  }

  /**
   * Adds units and what Redis has not received before. Without a reply in time, estimates the
   * count.
   */
  async #add(
    counter: Counter,
    units: number,
  ): Promise<{ readonly count: number; readonly isCounted: boolean }> {
    const sent = units + counter.unsent;
    counter.unsent = 0;
    this.#unsent.delete(counter);
    const { keys, args, promise } = this.#callFor(counter.key);
    const now = this.options.clock.now();
    // Some minutes more, because clocks differ, and so that not all counters expire at once.
    args.push(Math.ceil((counter.expiresAt - now) / 1_000) + 60 + (now % 240), sent);
    const index = keys.push(counter.key) - 1;
    const reply = await promise;
    const count = typeof reply === 'string' ? -1 : (reply[index] ?? -1);
    if (count >= 0) {
      counter.count = count;
      return { count, isCounted: true };
    }
    // After a timeout, Redis may still count the units.
    if (reply === 'timeout') counter.count += sent;
    else {
      counter.unsent += sent;
      if (!counter.isGone) this.#unsent.add(counter);
    }
    const alone = counter.unsent * this.options.liveInstances();
    return { count: Math.max(0, counter.count + alone), isCounted: false };
  }

  #callFor(key: string): Call {
    const { clock, runner } = this.options;
    const slot = runner.slotOf(key);
    const known = this.#calls.get(slot);
    if (known !== undefined && known.keys.length < MAX_KEYS) return known;
    if (known !== undefined) this.#send(known);
    else if (this.#calls.size === 0) clock.endOfTurn(this.#flush);
    const call = { keys: [], args: [], ...Promise.withResolvers<Reply>() };
    this.#calls.set(slot, call);
    return call;
  }

  readonly #flush = (): void => {
    const calls = this.#calls;
    this.#calls = new Map();
    this.options.runner.together(() => {
      for (const call of calls.values()) this.#send(call);
    });
  };

  #send({ keys, args, resolve }: Call): void {
    const { clock, runner, telemetry } = this.options;
    const sentAt = clock.monotonic();
    const failed = (kind: StoreErrorKind): void => {
      telemetry.storeError(kind);
      resolve(kind);
    };
    const late = (): void => failed('timeout');
    this.#deadlines.add(late, this.deadline(this.#timeoutMs));
    const replied = (counts: unknown): void => {
      const ms = clock.monotonic() - sentAt;
      this.#replyMs = ((this.#replyMs ?? ms) * 15 + ms) / 16;
      this.#log.works();
      if (!this.#deadlines.remove(late)) return;
      telemetry.storeRoundtrip(ms / 1_000, keys.length);
      resolve(counts as readonly number[]);
    };
    runner.run(this.#script, keys, args).then(replied, (error: StoreError) => {
      const reason = error.message.replace(
        /(grant ~.*)?see docs.redis/,
        'see docs/envoy-rate-limit',
      );
      if (kindOf(error) === 'reply') this.#log.failed(reason);
      if (this.#deadlines.remove(late)) failed(kindOf(error));
    });
  }
}
