/** Runs the shipped limiter in the simulated world, as one process of a history. */

import { hash } from '../../../src/base/hash.ts';
import type { Logger } from '../../../src/base/logger.ts';
import { ErrorLog } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { DecisionTrace } from '../../../src/base/vocabulary/telemetry.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { Config } from '../../../src/config/config.ts';
import type { RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import type { LimitSet } from '../../../src/limiter/limit-set.ts';
import type { ManagedConnection } from '../../../src/redis/connections/connect.ts';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import type { loadSharing } from '../../../src/runtime/limiter/instance-limiter.ts';
import { InstanceLimiter } from '../../../src/runtime/limiter/instance-limiter.ts';
import { post } from '../instances/limiter.ts';
import type { Disks } from './disks.ts';
import type { RequestEvent } from './history.ts';
import { KEY_HEADER } from './history.ts';
import { InstanceClock } from './instance-clock.ts';
import type { SimulatedPeers } from './instance-peers.ts';
import { connectSimulatedPeers, peerModules } from './instance-peers.ts';
import { RedisLink } from './redis-link.ts';
import type { World } from './world.ts';

/** The place of an instance in the simulated world. */
export interface InstanceOptions {
  readonly world: World;
  readonly name: string;
  /** Its number. */
  readonly on: number;
  readonly peers: SimulatedPeers | undefined;
  /** Where it has its `data` directory, if it has one. */
  readonly disks?: Disks | undefined;
  readonly config: Config;
  /** The modules of the sharing strategies. Importing them takes real time. */
  readonly sharing: Awaited<ReturnType<typeof loadSharing>>;
  readonly driftPpm: number;
}

/** Maximum wait for Redis at startup. */
const START_WAIT_MS = 3_000;

/** One instance of Sluice with the shipped limiter, without its proxy. */
export class Instance {
  readonly name: string;
  /** Its number. */
  readonly on: number;
  readonly clock: InstanceClock;
  readonly limiter: InstanceLimiter;
  /** One connection for each node of Redis. */
  readonly links: readonly RedisLink[];
  /** Whether it receives requests. */
  isReady = false;
  /** The number of charges that it has reported as uncertain. */
  uncertainCharges = 0;
  /** The number of counters that it has reported as lost and restored. */
  restoredCounters = 0;
  /** The unused leased units that it has returned to the store, with the time of the history. */
  readonly returnedLeases: { limit: string; at: number; units: number }[] = [];
  #limits: LimitSet;
  #reconnected: (node: string) => void = () => {};
  /** Nodes to which it has tried to connect. */
  readonly #attempted = new Set<number>();
  #isStarted = false;

  constructor({ world, name, on, peers, disks, config, sharing, driftPpm }: InstanceOptions) {
    const clock = new InstanceClock({ base: world.clock, driftPpm });
    const timeoutMs = config.redis?.timeoutMs ?? 0;
    this.name = name;
    this.on = on;
    this.clock = clock;
    this.links = world.nodes.map((node, i) => {
      const onAttempt = (isReconnected: boolean): void => {
        if (isReconnected && this.#isStarted) this.#reconnected(node.name);
        this.#attempted.add(i);
      };
      return new RedisLink({ world, clock, node, instance: name, timeoutMs, onAttempt });
    });
    const random = seededRandom(hash(name, world.seed));
    const error: Logger['error'] = (fields, message) => {
      world.problems.add(`logged error: ${message} ${JSON.stringify(fields)}`);
    };
    const logger = { debug() {}, info() {}, warn() {}, error };
    this.limiter = new InstanceLimiter(
      { ...config, data: disks?.mount(on, clock) },
      {
        clock,
        random,
        telemetry: {
          ...silentTelemetry,
          uncertainCharges: (_reason, count) => {
            this.uncertainCharges += count;
          },
          counterRestored: () => {
            this.restoredCounters += 1;
          },
          leaseUnits: (limit, result, units) => {
            if (result !== 'returned') return;
            this.returnedLeases.push({ limit, at: world.clock.monotonic(), units });
          },
        },
        logger,
        errors: new ErrorLog(clock, logger, () => {}),
        instance: name,
        counterBytes: 1e9,
        connect: () => this.#connect(world),
        connectPeers: peers && ((self) => connectSimulatedPeers(peers, on, self, clock)),
      },
      { ...sharing, peers: peerModules(config, on) },
    );
    this.#limits = this.limiter.limits.set([...config.limits.values()]);
  }

  #connect(world: World): ManagedConnection {
    const { nodes } = world;
    const slotOf = (key: string): number => (nodes.length === 1 ? 0 : hashSlot(key));
    const indexOf = (slot: number): number => slot % nodes.length;
    return {
      slotOf,
      nodeOf: (slot) => this.links[indexOf(slot)]?.nodeName,
      run: (script, keys, args) => {
        const link = this.links[indexOf(slotOf(keys[0] ?? ''))];
        return link?.run(script, keys, args) ?? Promise.reject(new RangeError('no node'));
      },
      onReconnect: (listener) => {
        this.#reconnected = listener;
      },
      together: (send) => send(),
      start: async () => {
        for (const link of this.links) link.connect();
        const until = this.clock.monotonic() + START_WAIT_MS;
        while (this.#attempted.size < nodes.length && this.clock.monotonic() < until) {
          await new Promise<void>((resolve) => void this.clock.after(1, resolve));
        }
        this.#isStarted = true;
      },
      close: () => {
        for (const link of this.links) link.close();
      },
    };
  }

  /** @param hasRecords whether operators change records in this history */
  async start(hasRecords = false): Promise<void> {
    // The lab counts the messages for counters, so peers only exchange records if there are some.
    const needsRecords = hasRecords || this.limiter.sharing.peers === undefined;
    await this.limiter.start(needsRecords);
    await this.limiter.sharing.redis?.heartbeat.start();
    this.isReady = true;
  }

  /** Decides on a request, which may wait until `signal` reports that its client has left. */
  decide(
    clientIp: string,
    { cost = 1, chat }: Pick<RequestEvent, 'cost' | 'chat'>,
    trace: DecisionTrace,
    signal: AbortSignal,
  ): RequestDecision | Promise<RequestDecision> {
    const headers: Record<string, string> = { 'x-cost': String(cost), [KEY_HEADER]: clientIp };
    const request = {
      method: 'GET',
      path: '/',
      spellings: { forward: '/', match: '/', decoded: '/', loose: undefined },
      host: 'api.example',
      route: 'api',
      clientIp,
      peerIp: clientIp,
      isPeerTrusted: true,
      header: (name: string) => headers[name],
      cookie: () => undefined,
      query: () => undefined,
      paramValues: () => [],
      sentParam: () => undefined,
      queryField: () => undefined,
      queryValues: () => [],
      sentValues: () => [],
    };
    const waiting = this.#limits.mayWait ? { signal, current: () => this.#limits } : undefined;
    const sent = chat === undefined ? request : { ...post(this.#limits, chat), clientIp };
    return this.#limits.decide(sent, { trace, waiting });
  }

  reload(config: Config): void {
    this.limiter.apply(config, this.limiter.compile(config));
    this.#limits = this.limiter.limits.set([...config.limits.values()]);
  }

  /** Ends like after SIGTERM: the process stops when its counters are on other instances. */
  async close(): Promise<void> {
    await this.limiter.close();
    this.kill();
  }

  kill(): void {
    this.clock.kill();
    for (const link of this.links) link.close();
  }
}
