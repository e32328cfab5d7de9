/**
 * A history is plain data, so that it can be printed, shortened and kept as a test. Times are in
 * milliseconds.
 */
import type { Config } from '../../../src/config/config.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import type { RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import type { UpstreamOptions } from './upstream.ts';
import type { Delays } from './world.ts';

/** A deployment, its limits, and the requests and disturbances that it meets. */
export interface History {
  /** Determines the delays in the network and the randomness in the limiter. */
  readonly seed: number;
  readonly instances: number;
  /** The number of Redis nodes, which is 0 if the instances do not use Redis. */
  readonly nodes: number;
  /** Settings of `redis`, as in the configuration file. Default: a timeout of `TIMEOUT_MS`. */
  readonly redis?: object;
  readonly delays: Delays;
  /**
   * Redis needs this multiple of its measured time for each call. A Redis that is ten times as slow
   * is as busy with a tenth of the requests. Default: 0, so that calls take no time.
   */
  readonly serviceTimeScale?: number;
  /** The Unix time at which the history begins. Default: that of `VirtualClock`. */
  readonly epoch?: number;
  /** When the period of a quota ends. Only the check reads it. */
  readonly periodEndsAt?: number;
  /** The number of customers that Redis has when the history begins. Default: 0. */
  readonly customers?: number;
  /** Whether each instance has a `data` directory, which its next process finds again. */
  readonly hasData?: boolean;
  /** Needed if a limit uses a replicated strategy. */
  readonly peers?: {
    /** As in the configuration file, but the default of `timeout` is `TIMEOUT_MS`. */
    readonly settings: object;
    /** The part of the datagrams that are lost. */
    readonly loss: number;
    /** Default: TCP if a limit has leaders, and otherwise UDP. */
    readonly transport?: 'tcp' | 'udp';
    /** The time in which messages are counted. */
    readonly counted?: readonly [from: number, until: number];
  };
  /** Default: an upstream that serves all requests at once. */
  readonly upstream?: UpstreamOptions;
  /** By name, as in the configuration file. All apply to each request. */
  readonly limits: Limits;
  /** In order of their time. All instances have started by 1000, except those of `grow`. */
  readonly events: readonly HistoryEvent[];
  /** Time after the last event. Default: 10,000, in which all requests end. */
  readonly restMs?: number;
}
/** The settings of limits by their names, as in the configuration file. */
export type Limits = Readonly<Record<string, object>>;

/** Something that happens at the time `at` of a history. */
export type HistoryEvent = RequestEvent | Disturbance;
/** A client sends a request to an instance. */
export interface RequestEvent {
  readonly at: number;
  readonly do: 'request';
  /** Number of the instance. */
  readonly on: number;
  readonly client: number;
  /** Default: 1. */
  readonly cost?: number;
  /** Duration of an allowed request. Default: 0. */
  readonly ms?: number;
  /** The units that it has really used, known at its end. Default: `cost`. */
  readonly units?: number;
  /**
   * The units that it seems to use while its response streams, at equal intervals of `ms`. Default:
   * none.
   */
  readonly estimates?: readonly number[];
  /**
   * The JSON body of a chat completion, if the request is one. The shipped meter then reserves its
   * cost, and charges `units` as the output tokens that the response reports.
   */
  readonly chat?: object;
  /** Whether the client sends a denied request again after `Retry-After`. */
  readonly retries?: boolean;
  /** The client disconnects if it has no response after this time. Default: never. */
  readonly leavesAfterMs?: number;
}
/** Everything that is not a request. `ms` is how long it lasts. */
export type Disturbance = { readonly at: number } & (
  | { readonly do: 'crash' | 'stop' | 'pause'; readonly on: number; readonly ms: number }
  | { readonly do: 'set clock'; readonly on: number; readonly by: number }
  | { readonly do: 'partition'; readonly on: number; readonly node: number; readonly ms: number }
  /**
   * The calls on the current connection reach Redis only after `ms`, even if the instance has given
   * up that connection by then. A new connection works.
   */
  | { readonly do: 'late calls'; readonly on: number; readonly node: number; readonly ms: number }
  /** The process is starved of CPU: it runs only for a moment after each `by` milliseconds. */
  | { readonly do: 'slow'; readonly on: number; readonly by: number; readonly ms: number }
  /** The machine neither responds nor refuses connections, and returns with a new process. */
  | { readonly do: 'machine fails'; readonly on: number; readonly ms: number }
  /** These instances start only now, and discovery begins to list them. */
  | { readonly do: 'grow'; readonly all: readonly number[] }
  /** The instances `from` cannot connect to the instances `to`. All of them reach etcd. */
  | {
      readonly do: 'one-way partition';
      readonly from: readonly number[];
      readonly to: readonly number[];
      /** Whether a firewall refuses the connections, instead of dropping their packets. */
      readonly rejects?: boolean;
      readonly ms: number;
    }
  /** These instances reach only each other. */
  | { readonly do: 'isolate'; readonly all: readonly number[]; readonly ms: number }
  | { readonly do: 'etcd hangs'; readonly ms: number }
  | { readonly do: 'slow network'; readonly by: number; readonly ms: number }
  /** Redis restarts with a new run ID: empty, or with all data from its append-only file. */
  | {
      readonly do: 'redis crashes';
      readonly node: number;
      readonly ms: number;
      readonly losesData: boolean;
    }
  | { readonly do: 'redis hangs'; readonly node: number; readonly ms: number }
  /**
   * A replica takes over at the same address, without the writes of the last `lag` ms. A restart
   * from a snapshot has the same effect on the instances.
   */
  | { readonly do: 'failover'; readonly node: number; readonly ms: number; readonly lag: number }
  /**
   * A primary of a cluster crashes or hangs permanently. After `ms`, its replica takes over under
   * another name, without the writes of the last `lag` ms before the failure.
   */
  | {
      readonly do: 'takeover';
      readonly node: number;
      readonly after: 'crash' | 'hang';
      readonly ms: number;
      readonly lag: number;
    }
  | { readonly do: 'evict'; readonly node: number; readonly client: number }
  | { readonly do: 'flush'; readonly node: number }
  | { readonly do: 'set redis clock'; readonly node: number; readonly by: number }
  | { readonly do: 'reset'; readonly on: number; readonly limit: string; readonly client: number }
  /** An operator blocks a client for a reason, or lifts the block if there is no reason. */
  | {
      readonly do: 'block';
      readonly on: number;
      readonly client: number;
      readonly reason: string | undefined;
    }
  | { readonly do: 'reload'; readonly limits: Limits }
  /** An operator reads the usage of all periods so far, if the limit has a calendar. */
  | { readonly do: 'read usage'; readonly on: number; readonly limit: string }
  /** An operator reads the counters. */
  | { readonly do: 'read'; readonly on: number; readonly limit: string; readonly client: number }
);

/** The header in which each simulated client sends an API key, which is its address. */
export const KEY_HEADER = 'x-api-key';

/** How long a simulated instance waits for Redis or a leader. */
export const TIMEOUT_MS = 50;
/** The time by which timers are late because clocks drift. */
const DRIFT_MS = 5;

/** Returns how long a check can take. In a cluster, it can also wait for a substitute. */
export function longestCheckMs({ nodes }: History): number {
  return (nodes > 1 ? 2 : 1) * TIMEOUT_MS + DRIFT_MS;
}

/**
 * Returns the configuration of the instances of a history, with these limits.
 *
 * @throws Error if the configuration is invalid.
 */
export function configOfHistory(
  {
    instances,
    nodes,
    redis = { timeout: `${TIMEOUT_MS}ms` },
    peers,
  }: Pick<History, 'instances' | 'nodes' | 'redis' | 'peers'>,
  limits: Limits,
): Config {
  const text = JSON.stringify({
    ...(nodes > 0 && {
      redis: { url: 'redis://127.0.0.1', instances, ...redis },
    }),
    ...(peers && {
      peers: {
        listen: '127.0.0.1:7946',
        discovery: { dns: 'sluice.internal' },
        timeout: `${TIMEOUT_MS}ms`,
        ...peers.settings,
      },
      etcd: { endpoints: ['http://127.0.0.1:2379'], keyPrefix: 'lab' },
    }),
    upstreams: { api: { servers: ['http://127.0.0.1:3000'] } },
    routes: [{ upstream: 'api', limits: Object.keys(limits) }],
    limits: Object.fromEntries(
      Object.entries(limits).map(([name, limit]) => [name, { key: 'ip', ...limit }]),
    ),
  });
  const loaded = loadConfig(text, 'history', {});
  if ('config' in loaded) return loaded.config;
  throw new Error(loaded.errors.map(({ path, message }) => `${path}: ${message}`).join('; '));
}

/** Returns the `Retry-After` of a denial. */
export function retrySecondsOf({ headers }: RequestDecision): number {
  return Number(headers[headers.indexOf('Retry-After') + 1]);
}
