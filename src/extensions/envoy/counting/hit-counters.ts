/**
 * The counters of Envoy's service in Redis, which `count.lua` increments. Envoy asks this rate
 * limit service about each request, which it describes by descriptors: lists of keys and values.
 * Each descriptor that matches a limit adds units, which Envoy calls hits, to the counter of a
 * fixed window.
 */

import { Deadlines } from '../../../base/clock.ts';
import { CoalescedRuns } from '../../../base/coalesced-runs.ts';
import type { StoreError } from '../../../base/errors.ts';
import { reasonOf } from '../../../base/errors.ts';
import { OutageLog } from '../../../base/logger.ts';
import { pagesOf } from '../../../base/pages.ts';
import { kindOf, mayHaveBeenExecuted } from '../../../base/vocabulary/store-errors.ts';
import type { RateLimitSettings } from '../../../config/config.ts';
import { loadScript } from '../../../redis/lua-script.ts';
import type { CounterEntry } from '../../../sharing/counter-map.ts';
import { CounterMap } from '../../../sharing/counter-map.ts';
import type { RedisAccess } from '../../../sharing/redis/redis-access.ts';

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
  /** Whether exceeding the limit does not deny the request, as in shadow mode or for a quota. */
  readonly shadow: boolean;
}

/** The state of a counter after the units of a descriptor were added. */
export interface Counted {
  /** The units in the window, including the new units. A count above the limit means a denial. */
  readonly count: number;
  /** Time until the window ends. */
  readonly resetMs: number;
}

/** What the service needs of its counters. */
export type HitCounter = Pick<HitCounters, 'add'>;

/** What this instance knows about a counter. It expires with its window. */
interface Counter extends CounterEntry {
  readonly key: string;
  /** The count in the last reply of Redis. */
  count: number;
  /** Units that Redis certainly has not received. */
  unsent: number;
  /** Units that were unsent, and are now in a call without a reply. Estimates still need them. */
  resending: number;
  /** Whether the counter has expired or was evicted. Its units are then not sent again. */
  isGone: boolean;
}

interface Total {
  readonly count: number;
  /** Whether Redis has confirmed the count. Otherwise, the count is an estimate. */
  readonly isCounted: boolean;
}

/**
 * The count of each key, which is negative if that key failed, or how the whole call failed. Redis
 * may have executed an `unanswered` call, or may still do so.
 */
type Reply = readonly number[] | 'refused' | 'unanswered';

/** A script call for counters of one slot. */
interface Call extends PromiseWithResolvers<Reply> {
  readonly slot: number;
  readonly keys: string[];
  readonly args: number[];
}

/** The memory of a counter without its key. */
const COUNTER_BYTES = 200;
const MAX_KEYS_PER_CALL = 256;
const NO_COUNT = -1;

/** A call waits for Redis this many times as long as replies take on average. */
const WAIT_FACTOR = 2;
const MIN_WAIT_MS = 10;
/** The rest of the client's timeout is left for the response to reach the client. */
const MAX_WAIT_FRACTION = 0.75;
/** The number of replies over which their duration is smoothed. */
const AVERAGED_REPLIES = 16;

/** Keys outlive their window, because the clocks of instances differ. */
const TTL_MARGIN_SECONDS = 60;
/** The lifetimes of keys vary, so that Redis does not expire all counters at once. */
const TTL_JITTER_SECONDS = 240;

/**
 * No client waits for units that are sent again. After a deadline, their call would still occupy
 * Redis, so the next page waits for the reply, or until the connection to a silent node is closed.
 */
const NO_DEADLINE = Number.POSITIVE_INFINITY;

const SWEEP_MS = 100;
/** The maximum number of counters that one sweep examines for expiry, or sends again. */
const SWEEP_STEPS = 2_000;
const SEE_ENVOY_GUIDE = 'see docs/guides/replace-envoys-rate-limit-service.md';

/**
 * Counts in fixed windows, in the keys of envoyproxy/ratelimit, so that both can run side by side.
 * While Redis is unavailable, continues with the last known counts, and sends the units afterwards.
 */
export class HitCounters {
  protected readonly settings: Pick<RateLimitSettings, 'onFailure' | 'keyPrefix'>;
  protected readonly options: RedisAccess;
  readonly #script = loadScript('count');
  readonly #log: OutageLog;
  readonly #deadlines: Deadlines;
  readonly #counters: CounterMap<Counter>;
  /** The counters with unsent units, in the order in which sweeps examine them. */
  readonly #unsent = new Set<Counter>();
  /** The runs of {@link #resend}, by node. */
  readonly #resends = new CoalescedRuns();
  readonly #sweeper: { cancel(): void };
  /** The calls that are sent at the end of this iteration of the event loop, by slot. */
  #calls = new Map<number, Call>();
  /** How long the most recent client waits, if it has said so. */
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
    this.#deadlines = new Deadlines(clock, options.timeoutMs);
    const onGone = (counter: Counter): void => {
      counter.isGone = true;
      this.#unsent.delete(counter);
    };
    this.#counters = new CounterMap(maxKeys, () => {}, onGone, memory);
    this.#sweeper = clock.every(SWEEP_MS, () => this.#sweep());
  }

  /** Stops the background work. Units that Redis has not received yet are lost. */
  close(): void {
    this.#sweeper.cancel();
    this.#unsent.clear();
  }

  /**
   * Adds the units of each descriptor, and returns the counts in the same order. Never rejects.
   *
   * @param timeoutMs how long the client waits, if that is known
   */
  add(hits: readonly Hits[], timeoutMs?: number): Promise<readonly Counted[]> {
    this.#timeoutMs = timeoutMs;
    return Promise.all(hits.map((each) => this.#count(each)));
  }

  /** When a client that waits for `timeoutMs` needs a reply of Redis, on the monotonic clock. */
  protected deadline(timeoutMs = this.options.timeoutMs): number {
    const waitMs = Math.max(MIN_WAIT_MS, WAIT_FACTOR * (this.#replyMs ?? timeoutMs));
    return this.options.clock.monotonic() + Math.min(waitMs, MAX_WAIT_FRACTION * timeoutMs);
  }

  /** Drops expired counters, and sends the units that Redis has missed. */
  #sweep(): void {
    const { clock, runner } = this.options;
    this.#counters.dropExpired(clock.now(), SWEEP_STEPS);

    // These counters move to the end, so that a hung node's counters cannot fill every sweep.
    const behind = this.#unsent.values().take(SWEEP_STEPS).toArray();
    for (const counter of behind) {
      this.#unsent.delete(counter);
      this.#unsent.add(counter);
    }

    const byNode = Map.groupBy(behind, ({ key }) => runner.nodeOf(runner.slotOf(key)) ?? '');
    for (const [node, counters] of byNode) {
      void this.#resends.request(node, () => this.#resend(counters));
    }
  }

  /**
   * Sends the unsent units of counters on one node, one page at a time, so that the calls of
   * requests never wait behind more than one page of this instance.
   */
  async #resend(counters: readonly Counter[]): Promise<void> {
    const { runner } = this.options;
    // Requests and earlier runs may send some of the counters before their page is due.
    const stillUnsent = counters.values().filter((counter) => this.#unsent.has(counter));

    for (const page of pagesOf(stillUnsent, MAX_KEYS_PER_CALL)) {
      const totals: Promise<Total>[] = [];
      runner.together(() => {
        for (const [slot, ofSlot] of Map.groupBy(page, ({ key }) => runner.slotOf(key))) {
          const call = createCall(slot);
          for (const counter of ofSlot) totals.push(this.#add(counter, 0, call));
          this.#send(call, NO_DEADLINE);
        }
      });
      await Promise.all(totals);
    }
  }

  async #count({ counter: name, limit, windowMs, units, isRefund }: Hits): Promise<Counted> {
    const { onFailure, keyPrefix = '' } = this.settings;
    const now = this.options.clock.now();
    const start = now - (now % windowMs);
    const expiresAt = start + windowMs;
    const resetMs = expiresAt - now;

    const key = `${keyPrefix}${name}${start / 1_000}`;
    const counter = this.#counters.get(key) ?? this.#createCounter(key, expiresAt);
    const call = this.#callFor(key);
    const { count, isCounted } = await this.#add(counter, isRefund ? -units : units, call);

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
      resending: 0,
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
   * Adds units to a call, together with what Redis has not received before. Without a reply in
   * time, estimates the count.
   */
  async #add(counter: Counter, units: number, { keys, args, promise }: Call): Promise<Total> {
    const missed = counter.unsent;
    const sent = units + missed;
    counter.unsent = 0;
    counter.resending += missed;
    this.#unsent.delete(counter);

    const now = this.options.clock.now();
    const secondsLeft = Math.ceil((counter.expiresAt - now) / 1_000);
    const ttlSeconds = secondsLeft + TTL_MARGIN_SECONDS + (now % TTL_JITTER_SECONDS);
    const index = keys.length;
    keys.push(counter.key);
    args.push(ttlSeconds, sent);

    const reply = await promise;
    counter.resending -= missed;
    const count = typeof reply === 'string' ? NO_COUNT : (reply[index] ?? NO_COUNT);
    if (count >= 0) {
      counter.count = count;
      return { count, isCounted: true };
    }

    if (reply === 'unanswered') {
      // Redis may count the units, so they must not be sent again.
      counter.count += sent;
    } else {
      counter.unsent += sent;
      if (!counter.isGone) this.#unsent.add(counter);
    }
    // The other instances have probably failed to send as many units.
    const unsentByFleet = (counter.unsent + counter.resending) * this.options.liveProcesses();
    return { count: Math.max(0, counter.count + unsentByFleet), isCounted: false };
  }

  /** Returns a call that has room for the key. A full call is sent at once. */
  #callFor(key: string): Call {
    const { clock, runner } = this.options;
    const slot = runner.slotOf(key);
    const known = this.#calls.get(slot);
    if (known !== undefined && known.keys.length < MAX_KEYS_PER_CALL) return known;

    if (known !== undefined) this.#send(known, this.deadline(this.#timeoutMs));
    else if (this.#calls.size === 0) clock.endOfIteration(this.#flush);
    const call = createCall(slot);
    this.#calls.set(slot, call);
    return call;
  }

  readonly #flush = (): void => {
    const calls = this.#calls;
    this.#calls = new Map();
    this.options.runner.together(() => {
      for (const call of calls.values()) this.#send(call, this.deadline(this.#timeoutMs));
    });
  };

  /** @param deadline when the call counts as unanswered, on the monotonic clock */
  #send({ slot, keys, args, resolve }: Call, deadline: number): void {
    const { clock, runner, telemetry } = this.options;
    const sentAt = clock.monotonic();

    const reply = runner.run(this.#script, keys, args);
    const late = (): void => {
      telemetry.storeError('timeout');
      resolve('unanswered');
    };
    const watched = this.#deadlines.add(late, deadline);

    const replied = (counts: unknown): void => {
      const ms = clock.monotonic() - sentAt;
      const averageMs = this.#replyMs ?? ms;
      this.#replyMs = (averageMs * (AVERAGED_REPLIES - 1) + ms) / AVERAGED_REPLIES;
      this.#log.works();
      if (!this.#deadlines.remove(watched)) return;
      telemetry.storeRoundtrip(ms / 1_000, keys.length, runner.nodeOf(slot));
      resolve(counts as readonly number[]);
    };

    reply.then(replied, (error: StoreError) => {
      if (kindOf(error) === 'reply') this.#log.failed(reasonOf(explainForEnvoy(error)));
      if (!this.#deadlines.remove(watched)) return;
      telemetry.storeError(kindOf(error));
      resolve(mayHaveBeenExecuted(error) ? 'unanswered' : 'refused');
    });
  }
}

function createCall(slot: number): Call {
  return { slot, keys: [], args: [], ...Promise.withResolvers<Reply>() };
}

/** This service needs other permissions than ordinary limits, and its own guide lists them. */
function explainForEnvoy({ kind, message }: StoreError): string {
  if (kind === 'key-permission') {
    return `redis: missing permission for the keys (NOPERM): ${SEE_ENVOY_GUIDE}`;
  }
  if (kind === 'other-permission') {
    return `${message}; for the rate limit service, ${SEE_ENVOY_GUIDE}`;
  }
  return message;
}
