/** Several instances on a real Redis, and load on them. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { WindowedPolicy } from '../../src/algorithms/policy.ts';
import { systemClock } from '../../src/base/clock.ts';
import { ErrorLog, silentLogger } from '../../src/base/logger.ts';
import { systemRandom } from '../../src/base/random.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import { RedisConnection } from '../../src/redis/connections/redis-connection.ts';
import { redisKeys } from '../../src/redis/redis-keys.ts';
import { RedisStore } from '../../src/sharing/redis/redis-store.ts';
import { RedisStrategy } from '../../src/sharing/redis/redis-strategy.ts';
import type { Check, Reservation } from '../../src/sharing/strategy.ts';
import type { Redis } from '../../test/support/servers/redis.ts';

const TIMEOUT_MS = 2_000;

/** One of the instances that share a Redis, reduced to its sharing strategy. */
export interface Member {
  readonly strategy: RedisStrategy;
  /** Checks that reached Redis. */
  checks: number;
  close(): Promise<void>;
}

/** Connects an instance to Redis, as one of `live` instances. */
export async function member(redis: Pick<Redis, 'port'>, live: number): Promise<Member> {
  const connection = new RedisConnection({
    address: { host: '127.0.0.1', port: redis.port, database: 0 },
    access: { username: undefined, password: undefined, tls: undefined },
    timeoutMs: TIMEOUT_MS,
    clientName: 'test',
    clock: systemClock,
    logger: silentLogger,
  });
  const strategy = new RedisStrategy({
    clock: systemClock,
    random: systemRandom,
    store: new RedisStore(connection, redisKeys('test')),
    timeoutMs: TIMEOUT_MS,
    instance: 'test',
    liveProcesses: () => live,
    telemetry: {
      ...silentTelemetry,
      storeRoundtrip: (_seconds, checks) => {
        made.checks += checks;
      },
    },
    logger: silentLogger,
    errors: new ErrorLog(systemClock, silentLogger, () => {}),
  });
  const made: Member = {
    strategy,
    checks: 0,
    close: async () => {
      await strategy.close();
      connection.close();
    },
  };
  await connection.start();
  await strategy.start();
  return made;
}

/** What the instances have allowed of a load. */
export interface Pressed {
  readonly admitted: number;
}

/**
 * Sends checks for one key to all members in round-robin order, evenly, `perSecond` per second in
 * total, for `ms`.
 */
export async function pressure(
  members: readonly Member[],
  check: Check & { readonly policy: WindowedPolicy },
  perSecond: number,
  ms: number,
): Promise<Pressed> {
  const open: Promise<unknown>[] = [];
  let offered = 0;
  let admitted = 0;
  const note = ({ allowed }: Reservation): void => {
    if (allowed) admitted += check.cost;
  };
  const startedAt = performance.now();
  for (;;) {
    const passed = performance.now() - startedAt;
    if (passed >= ms) break;
    // Skips requests that are late after a stall, because they would form an artificial burst.
    const due = Math.floor((passed * perSecond) / 1_000);
    if (due - offered > 200) offered = due - 200;
    for (; offered < due; offered++) {
      const answer = members[offered % members.length]?.strategy.reserve([check]);
      if (answer instanceof Promise) open.push(answer.then(note));
      else if (answer !== undefined) note(answer);
    }
    await sleep(1);
  }
  await Promise.all(open);
  return { admitted };
}
