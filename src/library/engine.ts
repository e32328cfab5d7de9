/**
 * The limiter behind `createLimiter`. It decides on the calls of an application and on the requests
 * of adapters, with the limiter of the gateway running in the application's process.
 */

import { isDeepStrictEqual } from 'node:util';
import { systemClock, withDeadline } from '../core/clock.ts';
import { reasonOf } from '../core/errors.ts';
import { keepAlive } from '../core/keep-alive.ts';
import { ErrorLog } from '../core/logger.ts';
import { memoryBudget } from '../core/memory-budget.ts';
import { systemRandom } from '../core/random.ts';
import { silentTelemetry } from '../core/telemetry.ts';
import { InstanceLimiter } from '../limiter/create-limiter.ts';
import type { KeyCost } from '../limiter/demands.ts';
import type { Evaluation } from '../limiter/evaluation.ts';
import type { KeyLimits } from '../limiter/key-limits.ts';
import type { CompiledLimits } from '../limiter/limiter.ts';
import type { LimitSet, RequestDecision } from '../limiter/request-decision.ts';
import type { GivenSender } from '../limiter/subject.ts';
import { usageUnitOf } from '../limiter/usage-periods.ts';
import type { LimitedRequest } from '../request/limited-request.ts';
import { checkedCost, costOf } from './call-options.ts';
import { decisionOf } from './decision.ts';
import { KeyTextReader } from './key-texts.ts';
import type { LibraryConfig } from './options.ts';
import type { Key, Limiter } from './types/index.d.ts';

/** Memory for counters. The rest belongs to the application. */
const MAX_COUNTER_BYTES = 32 * 1024 ** 2;
/**
 * Maximum time that the first calls wait for Redis or peers. The start of a process takes seconds
 * on a busy machine.
 */
const START_MS = 5_000;

/** The connections and counters that one or more limiters use. */
interface Instance {
  /** The settings of the open limiters. The last limiter to close also closes the instance. */
  readonly users: Set<LibraryConfig>;
  /** Resolves when the start has ended, even if Redis or the peers were unreachable. */
  readonly started: Promise<InstanceLimiter>;
  /** Resolves like `started`, but after {@link START_MS} at the latest. */
  readonly ready: Promise<InstanceLimiter>;
}

/**
 * Limiters with the same Redis or peers share a connection, and the part of a limit that applies
 * during an outage. The key is `LibraryConfig.shared`, or the settings of a limiter that counts
 * alone.
 */
const instances = new Map<string | LibraryConfig, Instance>();

function createInstance(settings: LibraryConfig): Instance {
  const created = InstanceLimiter.create(settings.config, {
    clock: systemClock,
    random: systemRandom,
    telemetry: silentTelemetry,
    logger: settings.logger,
    instance: systemRandom.hex(8),
    counterBytes: Math.min(memoryBudget().counters, MAX_COUNTER_BYTES),
  });

  const started = created.then((limiter) => start(limiter, settings));
  const startedInTime = withDeadline(systemClock, START_MS, started, () => new Error('late'));
  // After the deadline, calls are decided by `onFailure` while the start goes on.
  const ready = startedInTime.catch(() => created);
  return { users: new Set(), started, ready };
}

/**
 * Connects to Redis or the peers. A failure is logged, because it must not stop the application.
 */
async function start(limiter: InstanceLimiter, settings: LibraryConfig): Promise<InstanceLimiter> {
  const { config, logger } = settings;
  // The first calls wait for records, which are only needed for plans and for `firstDay`.
  const hasCalendar = config.limits.values().some((limit) => usageUnitOf(limit) !== undefined);
  const needsRecords = config.customers !== undefined || hasCalendar;

  try {
    await limiter.start(needsRecords);
  } catch (error) {
    new ErrorLog(systemClock, logger).reportIfBug('start', error);
    logger.error({ reason: reasonOf(error) }, 'limits are not shared, applying onFailure');
    await limiter.sharing.redis?.strategy.start();
  }

  await limiter.sharing.redis?.heartbeat.start();
  return limiter;
}

/**
 * Applies the limits of one `createLimiter` call. `take`, `reserve`, `reset` and `close` are
 * properties, so that applications can pass them on without binding them.
 */
export class KeyLimiter implements Pick<Limiter, 'take' | 'reserve' | 'reset' | 'close'> {
  /** Validates the keys that an application passes, and converts them to text. */
  readonly keyTexts: KeyTextReader;
  readonly #settings: LibraryConfig;
  readonly #names: readonly string[];
  readonly #instance: Instance;
  readonly #limits: Promise<CompiledLimits>;
  /** The prepared limits of each middleware, by its array of names. */
  readonly #sets = new WeakMap<readonly string[], LimitSet>();
  /** All limits, for `take` and `reserve`. The first call prepares them. */
  #keyLimits: KeyLimits | undefined = undefined;

  /**
   * Joins the instance with the same Redis or peers, or starts a new instance in the background.
   *
   * @throws TypeError if another limiter has the same name and other rates
   */
  constructor(settings: LibraryConfig) {
    const { shared = settings, config } = settings;
    const instance = instances.get(shared) ?? createInstance(settings);
    checkSameRates(settings, instance.users);
    instances.set(shared, instance);
    instance.users.add(settings);

    this.#settings = settings;
    this.#names = [...config.limits.keys()];
    this.keyTexts = new KeyTextReader(config.limits);
    this.#instance = instance;
    this.#limits = keepAlive(instance.ready.then((limiter) => limiter.compile(config)));
  }

  /**
   * Decides on a request. Waits for the start. An outage never rejects it.
   *
   * @param limits the names of the limits. Each array is prepared once, so callers should reuse it
   * @param given replaces the keys and the plan in the request
   */
  async decide(
    request: LimitedRequest,
    limits: readonly string[],
    given: GivenSender,
  ): Promise<RequestDecision> {
    let set = this.#sets.get(limits);
    if (set === undefined) {
      set = (await this.#limits).set(limits.map((name) => ({ name, cost: undefined })));
      this.#sets.set(limits, set);
    }
    return set.decideWith(request, given);
  }

  /**
   * Charges a known cost to all limits, or to none if a limit denies the call.
   *
   * @throws TypeError for an invalid key or cost, or a concurrency limit
   */
  take: Limiter['take'] = async (key, options = {}) => {
    const evaluation = await this.#evaluate(key, { ...costOf(options), isEstimate: false });
    if (evaluation.isAllowed) evaluation.settle();
    if (evaluation.hasPermits) {
      throw new TypeError('take: a concurrency limit needs reserve and settle');
    }
    return decisionOf(evaluation);
  };

  /**
   * Charges an estimate. The first call of `settle` corrects it and releases concurrency permits.
   *
   * @throws TypeError for an invalid key or cost
   */
  reserve: Limiter['reserve'] = async (key, options = {}) => {
    const evaluation = await this.#evaluate(key, { ...costOf(options), isEstimate: true });

    let unsettled = evaluation.isAllowed ? evaluation : undefined;
    const settle = (units?: number): void => {
      if (unsettled === undefined) return;
      if (units !== undefined) {
        for (const applied of unsettled.limits) unsettled.correct(applied, checkedCost(units));
      }
      unsettled.settle();
      unsettled = undefined;
    };
    return { ...decisionOf(evaluation), settle };
  };

  /**
   * Resets the counters of a key in all limits.
   *
   * @throws TypeError for an invalid key
   */
  reset: Limiter['reset'] = async (key) => {
    const texts = this.keyTexts.read(key, this.#names);
    const { keys } = await this.#limits;
    await Promise.all(Array.from(texts, ([name, text]) => keys.reset(name, text)));
  };

  /** Leaves the instance, and closes its connections if no other limiter uses them. */
  close: Limiter['close'] = async () => {
    const { users, started } = this.#instance;
    const wasOpen = users.delete(this.#settings);
    if (!wasOpen || users.size > 0) return;

    instances.delete(this.#settings.shared ?? this.#settings);
    await keepAlive(started.then((limiter) => limiter.close()));
  };

  /** @throws TypeError for an invalid key */
  async #evaluate(key: Key, cost: KeyCost): Promise<Evaluation> {
    const keys = this.keyTexts.read(key, this.#names);
    this.#keyLimits ??= (await this.#limits).forKeys(this.#names);
    return this.#keyLimits.decide(keys, cost);
  }
}

/** @throws TypeError if another limiter has a limit with the same name and other rates */
function checkSameRates({ config }: LibraryConfig, others: Iterable<LibraryConfig>): void {
  for (const other of others) {
    for (const [name, { rates }] of other.config.limits) {
      const own = config.limits.get(name);
      if (own === undefined || isDeepStrictEqual(own.rates, rates)) continue;

      const hint = 'rename or close it';
      throw new TypeError(`${name}: another limiter has this name and other rates (${hint})`);
    }
  }
}
