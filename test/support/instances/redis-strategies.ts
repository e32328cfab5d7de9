/**
 * The redis strategy of several instances in one process, each with its own connections, and load
 * on all of them.
 */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import type { Policy } from '../../../src/algorithms/policy.ts';
import type { Clock } from '../../../src/base/clock.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { StoreError } from '../../../src/base/errors.ts';
import type { Logger } from '../../../src/base/logger.ts';
import { systemRandom } from '../../../src/base/random.ts';
import type { StoreErrorKind } from '../../../src/base/vocabulary/telemetry.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { ServerAccess } from '../../../src/redis/connections/connection-options.ts';
import { RedisClusterConnection } from '../../../src/redis/connections/redis-cluster-connection.ts';
import type { PrimaryAddress } from '../../../src/redis/connections/redis-connection.ts';
import { RedisConnection } from '../../../src/redis/connections/redis-connection.ts';
import type { LuaScript, ScriptRunner } from '../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { RedisStore } from '../../../src/sharing/redis/redis-store.ts';
import { RedisStrategy } from '../../../src/sharing/redis/redis-strategy.ts';
import type { Check, Reservation } from '../../../src/sharing/strategy.ts';
import { NO_CREDENTIALS } from '../servers/redis.ts';
import type { RedisCluster } from '../servers/redis-cluster.ts';
import type { RedisSentinel } from '../servers/redis-sentinel.ts';
import { errorLogOf } from '../stand-ins/error-log.ts';
import { ENDLESS_MS } from '../time/endless-window.ts';
import { eventually } from '../time/eventually.ts';
import { StoppableClock } from '../time/stoppable-clock.ts';

/** A fixed window that never ends, so that all charges stay readable. */
export function forever(limit: number): Policy {
  return { algorithm: 'fixed-window', limit, windowMs: ENDLESS_MS };
}

/** Nothing is allowed without Redis, so that its counters can be compared with the decisions. */
export function checkOf(counter: string, policy: Policy): Check {
  return {
    limit: 'test',
    counter,
    policy,
    cost: 1,
    shadow: false,
    onFailure: 'deny',
    lease: false,
  };
}

export interface TestGateway extends AsyncDisposable {
  readonly strategy: RedisStrategy;
  readonly connection: ScriptRunner & { start(): Promise<void>; close(): void };
  /** Its log messages, oldest first. */
  readonly logs: string[];
  readonly errors: Map<StoreErrorKind, number>;
  /** Number of checks in each script call that got a reply. */
  readonly batches: number[];
}

export interface StrategyOptions {
  /** Of the strategy. By default, it is a real clock that stands still during the start. */
  readonly clock?: Clock;
  /** The clock of the connection, which is real by default. */
  readonly connectionClock?: Clock;
  /** Default 250, as in production. */
  readonly timeoutMs?: number;
  readonly access?: ServerAccess;
  /** The size of the fleet that the gateway believes in. Default 1. */
  readonly instances?: number;
  /** Each of these scripts runs instead of the shipped script that has the same `name`. */
  readonly scripts?: Readonly<Record<string, LuaScript>> | undefined;
}

export const PREFIX = 'team';
const KEYS = redisKeys(PREFIX);

/** The Redis key of a counter. */
export function redisKey(counter: string): string {
  return KEYS.counter(counter);
}

function withScripts(runner: ScriptRunner, scripts: Record<string, LuaScript>): ScriptRunner {
  const byName = new Map(Object.values(scripts).map((script) => [script.name, script]));
  return {
    slotOf: (key) => runner.slotOf(key),
    nodeOf: (slot) => runner.nodeOf(slot),
    onReconnect: (listener) => runner.onReconnect(listener),
    together: (send) => runner.together(send),
    run: (script, ...rest) => runner.run(byName.get(script.name) ?? script, ...rest),
  };
}

export async function startRedisStrategy(
  where: RedisCluster['addresses'] | PrimaryAddress,
  options: StrategyOptions = {},
): Promise<TestGateway> {
  const realClock = new StoppableClock();
  const { clock = realClock, timeoutMs = 250, access = NO_CREDENTIALS } = options;
  const logs: string[] = [];
  const log = (fields: object, text: string): void =>
    void logs.push(`${text} ${JSON.stringify(fields)}`);
  const logger: Logger = { debug: () => {}, info: log, warn: log, error: log };
  const fleet = { random: systemRandom, liveProcesses: () => options.instances ?? 1 };
  const { connectionClock = systemClock } = options;
  const common = { access, timeoutMs, clientName: 'test', clock: connectionClock, logger, fleet };
  const connection =
    'length' in where
      ? new RedisClusterConnection({ nodes: where, ...common })
      : new RedisConnection({ address: where, ...common });
  const errors = new Map<StoreErrorKind, number>();
  const batches: number[] = [];
  const strategy = new RedisStrategy({
    clock,
    store: new RedisStore(
      options.scripts ? withScripts(connection, options.scripts) : connection,
      KEYS,
    ),
    timeoutMs,
    random: systemRandom,
    instance: 'test',
    liveProcesses: fleet.liveProcesses,
    telemetry: {
      ...silentTelemetry,
      storeError: (kind) => void errors.set(kind, (errors.get(kind) ?? 0) + 1),
      storeRoundtrip: (_seconds, checks) => void batches.push(checks),
    },
    logger,
    errors: errorLogOf(logger),
  });
  await connection.start();
  await realClock.whileStopped(() => strategy.start());
  const close = async (): Promise<void> => {
    await strategy.close();
    connection.close();
  };
  return { strategy, connection, logs, errors, batches, [Symbol.asyncDispose]: close };
}

export function startRedisStrategies(
  count: number,
  where: Parameters<typeof startRedisStrategy>[0],
  options: StrategyOptions = {},
): Promise<TestGateway[]> {
  return Promise.all(Array.from({ length: count }, () => startRedisStrategy(where, options)));
}

export interface TestFleet extends AsyncDisposable {
  readonly gateways: readonly TestGateway[];
}

/** As {@link startRedisStrategies}; all end with the scope. */
export async function startStrategyFleet(
  ...args: Parameters<typeof startRedisStrategies>
): Promise<TestFleet> {
  const gateways = await startRedisStrategies(...args);
  return {
    gateways,
    [Symbol.asyncDispose]: async () => {
      await Promise.all(gateways.map((gateway) => gateway[Symbol.asyncDispose]()));
    },
  };
}

export function sentinelAddress(sentinel: RedisSentinel): PrimaryAddress {
  return {
    sentinel: {
      name: sentinel.name,
      nodes: sentinel.addresses,
      username: undefined,
      password: undefined,
    },
  };
}

/** The result of one check. */
export interface CheckResult {
  /** When it was sent and how long it took, in ms. */
  readonly at: number;
  readonly ms: number;
  readonly counter: string;
  /** The decision, or the error code. */
  readonly outcome: 'allowed' | 'denied' | (string & {});
}

export interface CheckLoad {
  readonly seen: CheckResult[];
  /** Stops sending; resolves when every check has ended. */
  stop(): Promise<void>;
}

export interface LoadOptions {
  readonly gateways: readonly TestGateway[];
  readonly policy: Policy;
  /** The counter of the nth check. */
  readonly counter: (n: number) => string;
  readonly perSecond: number;
}

const TICK_MS = 5;

/**
 * Sends checks to the instances in round-robin order, at a steady rate, even if earlier checks have
 * not ended.
 */
export function startCheckLoad({ gateways, policy, counter, perSecond }: LoadOptions): CheckLoad {
  const seen: CheckResult[] = [];
  const open = new Set<Promise<void>>();
  let n = 0;
  const startedAt = performance.now();
  const tick = setInterval(() => {
    // On a busy machine, timers fire late. Overdue checks are sent in small groups.
    const due = Math.min(((performance.now() - startedAt) * perSecond) / 1_000, n + 100);
    for (; n < due; n++) {
      const gateway = gateways[n % gateways.length];
      if (gateway === undefined) return;
      const pending = sendCheck(gateway, counter(n), policy, seen).finally(() =>
        open.delete(pending),
      );
      open.add(pending);
    }
  }, TICK_MS).unref();
  return {
    seen,
    stop: async () => {
      clearInterval(tick);
      await eventually('every check has ended', () => open.size === 0);
    },
  };
}

/** Sends one check, and adds its result to `seen`. */
export async function sendCheck(
  gateway: TestGateway,
  counter: string,
  policy: Policy,
  seen: CheckResult[],
): Promise<void> {
  const at = performance.now();
  const { allowed, failure } = await gateway.strategy.reserve([checkOf(counter, policy)]);
  const decision = allowed ? 'allowed' : 'denied';
  const outcome = failure === undefined ? decision : codeOf(failure);
  seen.push({ at, ms: performance.now() - at, counter, outcome });
}

function codeOf(failure: unknown): string {
  return failure instanceof StoreError ? failure.code : String(failure);
}

/**
 * Reserves the units of the checks.
 * @throws the error, if Redis has not decided
 */
export async function reserveIn(
  { strategy }: TestGateway,
  ...checks: readonly Check[]
): Promise<Reservation> {
  const reservation = await strategy.reserve(checks);
  if (reservation.failure !== undefined) throw reservation.failure;
  return reservation;
}

/** The units that Redis has counted, by counter. */
export async function stored(
  gateway: TestGateway,
  counters: Iterable<string>,
  policy: Policy,
): Promise<Map<string, number>> {
  const out = new Map<string, number>();
  for (const counter of new Set(counters)) {
    const { remaining } = await eventually('the counter can be read', () =>
      gateway.strategy.peek(checkOf(counter, policy)),
    );
    out.set(counter, policy.limit - remaining);
  }
  return out;
}

export function tally(seen: readonly CheckResult[], outcome: string): Map<string, number> {
  const out = new Map<string, number>();
  for (const each of seen)
    if (each.outcome === outcome) out.set(each.counter, (out.get(each.counter) ?? 0) + 1);
  return out;
}

export function sum(numbers: Iterable<number>): number {
  let total = 0;
  for (const each of numbers) total += each;
  return total;
}

/** The `p`-th quantile (0 to 1) of sorted durations, in ms. */
export function quantile(seen: readonly CheckResult[], p: number): number {
  const sorted = seen.map(({ ms }) => ms).sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * p))] ?? 0;
}

export interface CountDifferences {
  /** Allowed but not in Redis: lost charges. */
  readonly lost: number;
  /** In Redis but not allowed: charges of checks that had already timed out. */
  readonly extra: number;
}

/** Compares the decisions with the counters in Redis. */
export function compareCounts(
  seen: readonly CheckResult[],
  held: ReadonlyMap<string, number>,
): CountDifferences {
  const allowed = tally(seen, 'allowed');
  let lost = 0;
  let extra = 0;
  for (const [counter, count] of held) {
    const difference = (allowed.get(counter) ?? 0) - count;
    if (difference > 0) lost += difference;
    else extra -= difference;
  }
  return { lost, extra };
}

/** Every check got a decision or a documented error. */
export function assertDocumentedOutcomes(seen: readonly CheckResult[]): void {
  const strange = seen.filter(
    ({ outcome }) => !/^(allowed|denied|SLUICE_STORE_\w+)$/.test(outcome),
  );
  assert.deepEqual(strange, []);
}

/**
 * A one-line summary of an outage from `from` to `healedAt`: the outcomes of the checks, and how
 * long it lasted.
 */
export function summary(
  seen: readonly CheckResult[],
  from: number,
  limit: number,
  healedAt = from,
): string {
  const since = seen.filter(({ at }) => at >= from);
  const failed = since.filter(({ outcome }) => outcome.startsWith('SLUICE'));
  const last = Math.max(healedAt, ...failed.map(({ at, ms }) => at + ms));
  const kinds = new Map<string, number>();
  for (const { outcome } of since) kinds.set(outcome, (kinds.get(outcome) ?? 0) + 1);
  const most = Math.max(0, ...tally(seen, 'allowed').values());
  return [
    `outcomes: ${[...kinds].map(([outcome, n]) => `${outcome} ${n}`).join(', ')}`,
    `slowest ${quantile(since, 1).toFixed(0)} ms`,
    `at most ${most} of ${limit} allowed for a key`,
    `recovery time ${((last - healedAt) / 1_000).toFixed(1)} s`,
  ].join('; ');
}

export const COUNTERS = Array.from({ length: 60 }, (_, i) => `k${i}`);

/** The counter of the nth check: all in rotation, so that neighbors are far apart. */
export function counter(n: number): string {
  return COUNTERS[(n * 7) % COUNTERS.length] ?? '';
}

/** Waits until every instance gets a decision for every counter. */
export async function untilDecided(
  gateways: readonly TestGateway[],
  policy = forever(1),
): Promise<void> {
  await eventually(
    'every counter gets a decision',
    async () => {
      for (const gateway of gateways) {
        await Promise.all(
          COUNTERS.map((name) => reserveIn(gateway, checkOf(`ready:${name}`, policy))),
        );
      }
      return true;
    },
    { every: 20 },
  );
}

/**
 * Redis executes calls in their order, also if it does not know the script of the first one yet.
 */
export async function assertOrdered({ connection }: TestGateway): Promise<void> {
  const [read, write] = ['GET', 'INCR'].map((command) => {
    const source = `return redis.call('${command}', KEYS[1])`;
    return { name: command, source, sha: hash('sha1', source) };
  }) as [LuaScript, LuaScript];
  const run = (script: LuaScript): Promise<unknown> => connection.run(script, ['ordered'], []);
  await run(read);
  assert.deepEqual(await Promise.all([run(write), run(read)]), [1, '1']);
}
