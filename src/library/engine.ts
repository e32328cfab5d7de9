/** Decides for applications, without HTTP. */

import { isDeepStrictEqual } from 'node:util';
import type { Decision, Key, Limiter } from '../../types/index.d.ts';
import { systemClock, withDeadline } from '../core/clock.ts';
import { reasonOf } from '../core/errors.ts';
import { keepAlive } from '../core/keep-alive.ts';
import { ErrorLog } from '../core/logger.ts';
import { memoryBudget } from '../core/memory-budget.ts';
import { systemRandom } from '../core/random.ts';
import { silentTelemetry } from '../core/telemetry.ts';
import { InstanceLimiter } from '../create-limiter.ts';
import type { LimitedRequest } from '../limiter/key.ts';
import { KeyReader } from '../limiter/key.ts';
import { MAX_COST } from '../limiter/limit.ts';
import type { CompiledLimits } from '../limiter/limiter.ts';
import type { LimitSet, RequestDecision } from '../limiter/request-decision.ts';
import type { LibraryConfig } from './options.ts';

/** Memory for counters. The rest belongs to the application. */
const MAX_COUNTER_BYTES = 32 * 1024 ** 2;
/** Maximum time that the first calls wait for Redis or peers. The start of a process takes seconds on a busy machine. */
const START_MS = 5_000;

/** Limiters with the same Redis or peers share a connection, and the part of a limit that applies during an outage. */
const instances = new Map<string | LibraryConfig, Instance>();
type Instance = ReturnType<typeof createInstance>;
type Call = NonNullable<LimitedRequest['call']>;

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
      return created.redis?.strategy.start();
    });
    await created.redis?.heartbeat.start();
    return created;
  };
  const started = limiter.then(start);
  const ready = withDeadline(systemClock, START_MS, started, () => new Error('late')).catch(() => limiter);
  return { users: new Set<LibraryConfig>(), started, ready };
}

export class KeyLimiter implements Pick<Limiter, 'take' | 'reserve' | 'reset' | 'close'> {
  readonly #settings: LibraryConfig;
  readonly #names: readonly string[];
  readonly #readers: ReadonlyMap<string, KeyReader>;
  readonly #instance: Instance;
  readonly #limits: Promise<CompiledLimits>;
  readonly #sets = new WeakMap<readonly string[], LimitSet>();

  /** @throws TypeError if another limiter has the same name and other rates */
  constructor(settings: LibraryConfig) {
    const { shared = settings, config } = settings;
    const instance = instances.get(shared) ?? createInstance(settings);
    const others = Array.from(instance.users, (user) => [...user.config.limits.values()]).flat();
    const other = others.find(({ name, rates }) => !isDeepStrictEqual(rates, config.limits.get(name)?.rates ?? rates));
    if (other) throw new TypeError(`${other.name}: another limiter has this name and other rates (rename or close it)`);
    instances.set(shared, instance);
    instance.users.add(settings);
    this.#settings = settings;
    this.#names = [...config.limits.keys()];
    const readers = Array.from(config.limits.values(), ({ key, ipv6Prefix }) => new KeyReader(key, ipv6Prefix));
    this.#readers = new Map(this.#names.map((name, i) => [name, readers[i] as KeyReader]));
    this.#instance = instance;
    this.#limits = keepAlive(instance.ready.then((limiter) => limiter.compile(config)));
  }

  /**
   * Decides on a request. Waits for the start. An outage never rejects it.
   * @param limits the same array for each request, because it is prepared once
   * @param key instead of those in the request. null: the request has none, so `whenMissing` applies
   * @throws TypeError for a wrong key
   */
  async decide(request: LimitedRequest, limits: readonly string[], key?: Key | null): Promise<RequestDecision> {
    if (key !== undefined) request.keys = key === null ? new Map() : this.#textsOf(key, limits);
    const known = this.#sets.get(limits);
    const set = known ?? (await this.#limits).set(limits.map((name) => ({ name, cost: undefined })));
    if (known === undefined) this.#sets.set(limits, set);
    return set.decide(request);
  }

  take: Limiter['take'] = async (key, { cost = 1 } = {}) => {
    const call: Call = { cost: whole(cost), isEstimate: false };
    const decision = await this.decide({ call } as LimitedRequest, this.#names, key ?? '');
    decision.charges?.settle();
    if (call.evaluation?.hasPermits) throw new TypeError('take: a concurrency limit needs reserve and settle');
    return describe(decision, call);
  };

  reserve: Limiter['reserve'] = async (key, { cost = 1 } = {}) => {
    const call: Call = { cost: whole(cost), isEstimate: true };
    const decision = await this.decide({ call } as LimitedRequest, this.#names, key ?? '');
    let open = decision.charges && call.evaluation;
    const settle = (units?: number): void => {
      for (const applied of units === undefined ? [] : (open?.limits ?? [])) open?.correct(applied, whole(units));
      open?.settle();
      open = undefined;
    };
    return { ...describe(decision, call), settle };
  };

  reset: Limiter['reset'] = async (key) => {
    const texts = this.#textsOf(key, this.#names);
    const { keys } = await this.#limits;
    await Promise.all(Array.from(texts, ([name, text]) => keys.reset(name, text)));
  };

  close: Limiter['close'] = async () => {
    const { users, started } = this.#instance;
    if (!users.delete(this.#settings) || users.size > 0) return;
    instances.delete(this.#settings.shared ?? this.#settings);
    await keepAlive(started.then((limiter) => limiter.close()));
  };

  /** The texts of a key, by limit. @throws TypeError */
  #textsOf(key: Key, names: readonly string[]): ReadonlyMap<string, string> {
    const named = typeof key === 'object' && !Array.isArray(key) ? (key as Record<string, string>) : undefined;
    const given = named ? Object.keys(named) : names.length === 1 ? names : [];
    // Other objects, such as a promise or a date, have no keys either.
    if (given.length === 0) throw new TypeError(`key: must be a text, or name limits, such as { '${names[0]}': key }`);
    const texts = new Map<string, string>();
    for (const name of given) {
      const reader = this.#readers.get(name);
      if (reader === undefined) throw new TypeError(`key: no limit is called ${name}`);
      const value = named ? named[name] : key;
      texts.set(name, reader.textOf(Array.isArray(value) ? value : [value]));
    }
    return texts;
  }
}

function whole(units = 0): number {
  if (Number.isInteger(units) && units >= 0 && units <= MAX_COST) return units;
  throw new TypeError(`cost: must be a whole number from 0 to ${MAX_COST}`);
}

function describe({ response, denied, shadowDenied }: RequestDecision, { evaluation }: Call): Decision {
  const allowed = response === undefined;
  let [remaining, retryAfterMs] = [Number.POSITIVE_INFINITY, 0];
  for (const { decision, shadow, planned, cost } of evaluation?.rates ?? []) {
    if (decision === undefined || shadow) continue;
    // If another limit denies the call, the cost is refunded.
    remaining = Math.min(remaining, decision.remaining + (decision.allowed && !allowed ? cost : 0));
    if (decision.allowed) continue;
    // For `concurrency`, the time until lost permits expire. Most calls end much earlier.
    const waitMs = planned.item.timed ? decision.retryAfterMs : 1_000;
    retryAfterMs = Math.max(retryAfterMs, cost > planned.capacity ? Number.POSITIVE_INFINITY : waitMs);
  }
  // A blocked key has no counter.
  if (!allowed) retryAfterMs ||= 60_000;
  return { allowed, retryAfterMs, remaining, denied: [...denied, ...shadowDenied] };
}
