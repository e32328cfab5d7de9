/**
 * Creates limiters: for an instance, with all sharing strategies, and for commands that work
 * offline.
 */
import type { Config } from '../config/config.ts';
import type { Clock } from '../core/clock.ts';
import { reasonOf, StoreError } from '../core/errors.ts';
import type { Logger } from '../core/logger.ts';
import { ErrorLog, silentLogger } from '../core/logger.ts';
import type { Random } from '../core/random.ts';
import { SHARING_NAMES } from '../core/sharings.ts';
import type { Telemetry } from '../core/telemetry.ts';
import { silentTelemetry } from '../core/telemetry.ts';
import type { SharingName } from '../core/types.ts';
import { Callers } from '../customers/callers.ts';
import type { Tokens } from '../customers/jwt-verifier.ts';
import { ListedKinds } from '../customers/list-readers.ts';
import type { Entry } from '../customers/records/records.ts';
import { Records } from '../customers/records/records.ts';
import { CounterMemory } from '../sharing/counter-map.ts';
import { DataFile } from '../sharing/data-file.ts';
import type { SavedCounter } from '../sharing/leaders/types.ts';
import { LocalStrategy } from '../sharing/local/local-strategy.ts';
import type { PeerSharing } from '../sharing/peers/peer-sharing.ts';
import type { RedisSharing, RedisSharingOptions } from '../sharing/redis/redis-sharing.ts';
import type { Strategy } from '../sharing/strategy.ts';
import type { FleetTop, TopSummary } from '../telemetry/top-keys.ts';
import { mergeTops } from '../telemetry/top-keys.ts';
import type { CompiledLimits, Limiter } from './limiter.ts';
import { createLimiter } from './limiter.ts';

export interface InstanceLimiterOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Telemetry;
  readonly logger: Logger;
  /** Name of this instance, unique among those that share limits. */
  readonly instance: string;
  /** Memory limit for counters. */
  readonly counterBytes: number;
  /**
   * In a worker: the sharing strategies whose counters are in the supervisor. They replace `local`
   * and those of peers.
   */
  readonly supervisorStrategies?: ReadonlyMap<SharingName, Strategy> | undefined;
  /** Replaces the connection to Redis, for simulations. */
  readonly connect?: RedisSharingOptions['connect'];
}

/**
 * Loads only the modules that the configuration uses. Those for Redis, peers and etcd double the
 * start time.
 */
export async function loadSharing(config: Config, isWorker: boolean, clock: Clock) {
  const { redis, etcd, jwt } = config;
  const peers = isWorker ? undefined : config.peers;
  return {
    redis: redis && { config: redis, ...(await import('../sharing/redis/redis-sharing.ts')) },
    peers: peers && {
      config: peers,
      address: await (await import('../cluster/discovery/own-address.ts')).ownAddress(peers, clock),
      ...(await import('../sharing/peers/peer-sharing.ts')),
    },
    etcd: peers && etcd && { config: etcd, ...(await import('../cluster/etcd/etcd-client.ts')) },
    jwt: jwt && { config: jwt, ...(await import('../customers/jwt-verifier.ts')) },
  };
}

/** The limiter of an instance, with its sharing strategies. */
export class InstanceLimiter {
  /** Includes those that workers use through their supervisor. */
  readonly strategies: ReadonlyMap<SharingName, Strategy>;
  readonly redis: RedisSharing | undefined;
  readonly peers: PeerSharing | undefined;
  /** What operators change at run time. */
  readonly records: Records;
  /** The busiest keys of a limit on each worker. */
  topsOfWorkers: (limit: string) => readonly TopSummary[] = () => [];
  readonly #local: LocalStrategy;
  readonly #localFile: DataFile<SavedCounter> | undefined;
  readonly #recordsFile: DataFile<Entry> | undefined;
  readonly #listedKinds: ListedKinds;
  readonly tokens: Tokens | undefined;
  readonly #limiter: Limiter;
  readonly #logger: Logger;
  readonly #errors: ErrorLog;
  #config: Config;
  #limits: CompiledLimits;

  static async create(config: Config, options: InstanceLimiterOptions): Promise<InstanceLimiter> {
    const isWorker = options.supervisorStrategies !== undefined;
    return new InstanceLimiter(config, options, await loadSharing(config, isWorker, options.clock));
  }

  constructor(
    config: Config,
    options: InstanceLimiterOptions,
    { redis, peers, etcd, jwt }: Awaited<ReturnType<typeof loadSharing>>,
  ) {
    const { clock, telemetry, logger, supervisorStrategies = [] } = options;
    const { maxKeys } = config.memory;
    const memory = new CounterMemory(options.counterBytes);
    this.#local = new LocalStrategy({ clock, telemetry, maxKeys, memory });
    const records = new Records(clock);
    this.records = records;
    // The counters of workers are in their supervisor.
    const directory = options.supervisorStrategies === undefined ? config.data : undefined;
    if (directory !== undefined) {
      const { port } = config.listen;
      const common = { directory, clock, logger };
      const read = (): Iterable<SavedCounter> => this.#local.read();
      this.#localFile = new DataFile({
        ...common,
        content: 'counters',
        name: `local-${port}`,
        read,
      });
      this.#recordsFile = new DataFile({
        ...common,
        content: 'records',
        name: `records-${port}`,
        read: () => records.entries(),
        digest: () => records.digest,
      });
    }
    const strategies = new Map<SharingName, Strategy>([['local', this.#local]]);
    if (redis !== undefined) {
      this.redis = new redis.RedisSharing(redis.config, {
        ...options,
        // The supervisor updates those of its workers.
        records: options.supervisorStrategies === undefined ? records : undefined,
        liveInstances: () => this.liveInstances,
        maxKeys,
        memory,
        // Without the keys of workers, because each worker publishes its own keys to Redis.
        top: (limit) => this.#limits.top(limit),
      });
      strategies.set('redis', this.redis.strategy);
    }
    if (peers !== undefined) {
      this.peers = new peers.PeerSharing(peers.config, {
        ...options,
        address: peers.address,
        data: directory,
        records: redis === undefined ? records : undefined,
        etcd: etcd && {
          client: new etcd.EtcdClient({ access: etcd.config, clock }),
          prefix: etcd.config.prefix,
        },
        redisRegistry: this.redis?.registry,
        maxKeys,
        memory,
        startedAt: clock.now(),
        top: (limit) => this.top(limit),
      });
      for (const [sharing, strategy] of this.peers.strategies) strategies.set(sharing, strategy);
    }
    for (const [sharing, strategy] of supervisorStrategies) strategies.set(sharing, strategy);
    this.strategies = strategies;
    this.#listedKinds = new ListedKinds(records);
    this.tokens = jwt && new jwt.Tokens(jwt.config, clock, logger);
    this.#limiter = createLimiter({
      ...options,
      strategies,
      headers: config.headers,
      records: this.records,
      usage: this.redis?.usage,
    });
    this.#logger = logger;
    this.#errors = new ErrorLog(clock, logger);
    this.#config = config;
    this.#limits = this.compile(config);
  }

  /** The active limits. */
  get limits(): CompiledLimits {
    return this.#limits;
  }

  /** The busiest keys of a limit on this instance; undefined: unknown limit. */
  top(limit: string): TopSummary | undefined {
    const own = this.#limits.top(limit);
    return own && mergeTops([own, ...this.topsOfWorkers(limit)]);
  }

  /**
   * Collects the busiest keys of all instances through Redis, or from the peers if there is no
   * Redis or it fails. It is undefined if this instance has neither Redis nor peers.
   */
  get fleetTop(): { collect(limit: string): Promise<FleetTop> } | undefined {
    const { redis, peers } = this;
    if (redis === undefined || peers === undefined) return redis?.fleetTop ?? peers?.topKeys;
    return {
      collect: (limit) =>
        redis.fleetTop.collect(limit).catch((error: unknown) => {
          if (!(error instanceof StoreError)) throw error;
          return peers.topKeys.collect(limit);
        }),
    };
  }

  /** Number of known instances that share limits, including this one. */
  get liveInstances(): number {
    return Math.max(this.redis?.heartbeat.live ?? 1, this.peers?.instances ?? 1);
  }

  /** Number of counters in memory. */
  get size(): number {
    return this.#local.size + (this.peers?.size ?? 0);
  }

  /**
   * Connects to Redis and peers. Resolves even if they are unreachable.
   * @param needsRecords whether to wait for what operators have changed, and keep it up to date
   * @throws StoreError SLUICE_STORE_REFUSED if Redis does not permit the required commands;
   *   SluiceError SLUICE_LISTEN
   */
  async start(needsRecords = true): Promise<void> {
    await Promise.all([this.#local.start(), this.tokens?.start()]);
    await this.#localFile?.start(async (_, counters) => this.#local.restore(counters));
    await this.#recordsFile?.start(async (_, entries) => this.records.merge(entries));
    await this.redis?.start();
    // Receives the counters of peers before this instance accepts requests.
    await this.peers?.start(sharingsOf(this.#config));
    if (needsRecords) await this.records.start(this.#logger);
  }

  async close(): Promise<void> {
    this.tokens?.close();
    this.records.stop();
    await this.peers?.stop();
    await this.redis?.stop();
    await Promise.all([this.#localFile?.close(), this.#recordsFile?.close()]);
    await this.#local.close();
  }

  /** Prepares the limits of a configuration for {@link apply}. */
  compile(config: Config): CompiledLimits {
    const deps = { records: this.records, listedKinds: this.#listedKinds, tokens: this.tokens };
    return this.#limiter.compile(config.limits.values(), config.headers, new Callers(config, deps));
  }

  /** Activates compiled limits. */
  apply(config: Config, limits: CompiledLimits): void {
    // Until the full sync of a newly used strategy ends, it decides by the counts of this instance.
    void this.peers?.use(sharingsOf(config)).catch((error: unknown) => {
      this.#errors.reportIfBug('peers', error);
      this.#logger.error(
        { reason: reasonOf(error) },
        'peers: a sharing strategy could not be started',
      );
    });
    this.#config = config;
    this.#limits = limits;
  }
}

function sharingsOf(config: Config): readonly SharingName[] {
  return [...config.limits.values()].map((limit) => limit.sharing);
}

/** Creates a limiter for offline use. `strategy` replaces all sharing strategies. */
export function createOfflineLimiter(strategy: Strategy, clock: Clock): Limiter {
  return createLimiter({
    clock,
    telemetry: silentTelemetry,
    logger: silentLogger,
    strategies: new Map(SHARING_NAMES.map((sharing) => [sharing, strategy])),
    headers: 'none',
  });
}
