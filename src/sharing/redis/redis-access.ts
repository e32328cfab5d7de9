/** What a service needs to keep counters of its own in the Redis of this instance. */
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import type { Telemetry } from '../../base/vocabulary/telemetry.ts';
import type { ScriptRunner } from '../../redis/lua-script.ts';
import type { CounterMemory } from '../counter-map.ts';
import type { RemoteStrategy } from '../remote/remote-strategy.ts';

/** The connection, the strategy and the memory, all of which a service shares with the limits. */
export interface RedisAccess {
  /** Runs the scripts of the service. */
  readonly runner: ScriptRunner;
  /** Decides on checks as for a limit with `sharing: redis`. */
  readonly strategy: RemoteStrategy;
  /** The setting `redis.timeout`. */
  readonly timeoutMs: number;
  /** The maximum number of counters in one map. */
  readonly maxKeys: number;
  /** The memory budget of all counters of this process. */
  readonly memory: CounterMemory;
  /** Returns the number of processes that share limits, including this one. */
  readonly liveProcesses: () => number;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly telemetry: Telemetry;
}
