/** Decides for applications, without HTTP. */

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
import { MAX_COST } from '../limiter/request-cost.ts';
import type { LimitSet, RequestDecision } from '../limiter/request-decision.ts';
import type { LimitedRequest } from '../request/limited-request.ts';
import type { KeyTexts } from './key-texts.ts';
import { KeyTextReader } from './key-texts.ts';
import type { LibraryConfig } from './options.ts';
import type { Decision, Key, Limiter } from './types/index.d.ts';

/** Memory for counters. The rest belongs to the application. */
const MAX_COUNTER_BYTES = 32 * 1024 ** 2;
/**
 * Maximum time that the first calls wait for Redis or peers. The start of a process takes seconds
 * on a busy machine.
 */
const START_MS = 5_000;
/** The wait after a denial without a counter, such as the denial of a blocked key. */
const DEFAULT_RETRY_MS = 60_000;

/**
 * Limiters with the same Redis or peers share a connection, and the part of a limit that applies
 * during an outage.
 */
const instances = new Map<string | LibraryConfig, Instance>();
type Instance = ReturnType<typeof createInstance>;

function createInstance({ config, logger }: LibraryConfig) {
  const limiter = InstanceLimiter.create(config, {
    clock: systemClock,
    random: systemRandom,
    telemetry: silentTelemetry,
    logger,
    instance: systemRandom.hex(8),
    counterBytes: Math.min(memoryBudget().counters, MAX_COUNTER_BYTES),
  });
  const start = async (created: InstanceLimiter): Promise<InstanceLimiter> => {
    // Only customers need records, and the first calls would wait for them.
    await created.start(config.customers !== undefined).catch((error: unknown) => {
      new ErrorLog(systemClock, logger).reportIfBug('start', error);
      logger.error({ reason: reasonOf(error) }, 'limits are not shared, applying onFailure');
      return created.sharing.redis?.strategy.start();
    });
    await created.sharing.redis?.heartbeat.start();
    return created;
  };
  const started = limiter.then(start);
  const ready = withDeadline(systemClock, START_MS, started, () => new Error('late')).catch(
    () => limiter,
  );
  return { users: new Set<LibraryConfig>(), started, ready };
}

export class KeyLimiter implements Pick<Limiter, 'take' | 'reserve' | 'reset' | 'close'> {
  readonly keyTexts: KeyTextReader;
  readonly #settings: LibraryConfig;
  readonly #names: readonly string[];
  readonly #instance: Instance;
  readonly #limits: Promise<CompiledLimits>;
  readonly #sets = new WeakMap<readonly string[], LimitSet>();
  /** All limits, for `take` and `reserve`. The first call prepares them. */
  #keyLimits: KeyLimits | undefined = undefined;

  /** @throws TypeError if another limiter has the same name and other rates */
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
   * @param limits the same array for each request, because it is prepared once
   * @param keys replace the keys in the request. For a limit without one, `whenMissing` applies
   */
  async decide(
    request: LimitedRequest,
    limits: readonly string[],
    keys?: KeyTexts,
  ): Promise<RequestDecision> {
    let set = this.#sets.get(limits);
    if (set === undefined) {
      set = (await this.#limits).set(limits.map((name) => ({ name, cost: undefined })));
      this.#sets.set(limits, set);
    }
    return keys === undefined ? set.decide(request) : set.decideWithKeys(request, keys);
  }

  take: Limiter['take'] = async (key, { cost = 1 } = {}) => {
    const evaluation = await this.#evaluate(key, { units: whole(cost), isEstimate: false });
    if (evaluation.isAllowed) evaluation.settle();
    if (evaluation.hasPermits) {
      throw new TypeError('take: a concurrency limit needs reserve and settle');
    }
    return describe(evaluation);
  };

  reserve: Limiter['reserve'] = async (key, { cost = 1 } = {}) => {
    const evaluation = await this.#evaluate(key, { units: whole(cost), isEstimate: true });

    let unsettled = evaluation.isAllowed ? evaluation : undefined;
    const settle = (units?: number): void => {
      if (unsettled === undefined) return;
      if (units !== undefined) {
        for (const applied of unsettled.limits) unsettled.correct(applied, whole(units));
      }
      unsettled.settle();
      unsettled = undefined;
    };
    return { ...describe(evaluation), settle };
  };

  reset: Limiter['reset'] = async (key) => {
    const texts = this.keyTexts.read(key, this.#names);
    const { keys } = await this.#limits;
    await Promise.all(Array.from(texts, ([name, text]) => keys.reset(name, text)));
  };

  close: Limiter['close'] = async () => {
    const { users, started } = this.#instance;
    if (!users.delete(this.#settings) || users.size > 0) return;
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

function whole(units = 0): number {
  if (Number.isInteger(units) && units >= 0 && units <= MAX_COST) return units;
  throw new TypeError(`cost: must be a whole number from 0 to ${MAX_COST}`);
}

function describe(evaluation: Evaluation): Decision {
  const { isAllowed, remaining, denied, shadowDenied } = evaluation;
  return {
    allowed: isAllowed,
    retryAfterMs: retryTimeOf(evaluation),
    remaining,
    denied: [...denied, ...shadowDenied],
  };
}

function retryTimeOf({ isAllowed, canRetry, retryAfterMs }: Evaluation): number {
  if (isAllowed) return 0;
  if (!canRetry) return Number.POSITIVE_INFINITY;
  return retryAfterMs > 0 ? retryAfterMs : DEFAULT_RETRY_MS;
}
