/** Plays a history in virtual time, and records what happened to each request. */

import assert from 'node:assert/strict';
import { periodAt } from '../../../src/base/calendar.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { reasonOf } from '../../../src/base/errors.ts';
import { hash } from '../../../src/base/hash.ts';
import type { DecisionTrace } from '../../../src/base/vocabulary/telemetry.ts';
import type { Config } from '../../../src/config/config.ts';
import type { ClientRecordId } from '../../../src/customers/records/record.ts';
import type { PeersStatus } from '../../../src/extensions/peers/peers-status.ts';
import type { Passed, RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import { Evaluation } from '../../../src/limiter/evaluation.ts';
import type { KeyCounterView, QuotaView } from '../../../src/limiter/inspection/key-admin.ts';
import { totalName, usageUnitOf } from '../../../src/limiter/plans/usage-periods.ts';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import { MAX_RECONNECT_MS } from '../../../src/redis/recovery-timing.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { loadSharing } from '../../../src/runtime/limiter/instance-limiter.ts';
import { readUsage } from '../stand-ins/stored-usage.ts';
import { Disks } from './disks.ts';
import type { Disturbance, History, Limits, RequestEvent } from './history.ts';
import { configOfHistory, retrySecondsOf } from './history.ts';
import { Instance } from './instance.ts';
import type { SimulatedPeers } from './instance-peers.ts';
import { PeerNetwork } from './peer-network.ts';
import { PeerRegistry } from './peer-registry.ts';
import type { RedisNode } from './redis-node.ts';
import { SimulatedUpstream } from './upstream.ts';
import { World } from './world.ts';

/** What happened to a request. Times are in milliseconds, infinite if it did not happen. */
export interface PlayedRequest {
  readonly instance: Instance;
  readonly client: number;
  readonly cost: number;
  readonly sentAt: number;
  decidedAt: number;
  decision: RequestDecision | undefined;
  /** When the end of the request was reported to the limiter, and the units that it has used. */
  settledAt: number;
  /** When the instance has crashed. */
  lostAt: number;
  /** When the client has disconnected without a response. */
  leftAt: number;
  /** The status of the upstream, if its response has reached the client. */
  upstreamStatus: number | undefined;
  readonly units: number;
  /** What was charged in the meantime. */
  readonly estimates: readonly number[];
  /** Limits whose failure policy has decided. Redis may have charged the request, too. */
  readonly fallbacks: Set<string>;
  /** The name of a limit for each decision that was reported to the metrics. */
  readonly reports: string[];
  /** The denied request that this one repeats. */
  readonly retryOf: PlayedRequest | undefined;
}
/** A time span in which something happened to the counters of a client. */
export interface PlayedAction {
  readonly limit: string;
  readonly client: number;
  readonly from: number;
  to: number;
  /** For reads. */
  counters?: readonly QuotaView[] | undefined;
}
/** A block that an operator has set or lifted. */
export interface PlayedBlock {
  readonly client: number;
  readonly reason: string | undefined;
  readonly sentAt: number;
  /** When the operator was told the result. It is infinite if the instance has crashed before. */
  answeredAt: number;
  /** Whether the operator was told that the change is stored. */
  isConfirmed: boolean;
}
/** The usage for invoices, as an operator has read it. */
export interface PlayedUsage {
  /** The units of each key in each period. */
  readonly rows: readonly (readonly [key: string, units: number])[];
  /** Whether any of the periods is marked as incomplete. */
  readonly isIncomplete: boolean;
}
/** What was observed while a history was played. */
export interface PlayedHistory {
  readonly requests: readonly PlayedRequest[];
  readonly reads: readonly PlayedAction[];
  readonly resets: readonly PlayedAction[];
  readonly blocks: readonly PlayedBlock[];
  readonly usage: PlayedUsage | undefined;
  readonly endedAt: number;
  /** The last process of each instance, with what it had in memory at the end. */
  readonly instances: readonly Instance[];
  /** The peers and leaders that each running instance saw at the end. */
  readonly reports: readonly PeersStatus[];
  /** Each configuration with the time of its activation. */
  readonly configs: readonly { readonly from: number; readonly config: Config }[];
  readonly problems: ReadonlySet<string>;
  readonly network: PeerNetwork | undefined;
}

const NEVER = Number.POSITIVE_INFINITY;
/** After the last event, everything ends within this time. */
const END_MS = 10_000;
/** A slow process runs for this long between two of its pauses. */
const TIME_SLICE_MS = 5;

/** The modules of the sharing strategies. Importing them takes real time. */
type Modules = Awaited<ReturnType<typeof loadSharing>>;
const loading = loadSharing(configOfHistory({ instances: 1, nodes: 1 }, {}), false, systemClock);

/** The address of a client. */
export function addressOfClient(client: number): string {
  const host = client + 1;
  return `10.0.${host >> 8}.${host & 255}`;
}

/** The record that blocks a client. */
export function recordOf(client: number): ClientRecordId<'block'> {
  return { kind: 'block', client: `ip=${addressOfClient(client)}` };
}

/**
 * Plays a history with real limiters.
 * @param trace receives one line for each thing that happens
 */
export async function playHistory(
  history: History,
  trace?: (line: string) => void,
): Promise<PlayedHistory> {
  const modules = await loading;
  return new Promise((resolve, reject) => {
    // Promises settle in virtual time only outside of promise callbacks.
    systemClock.endOfIteration(() => {
      try {
        resolve(new Player(history, modules, trace).play());
      } catch (error) {
        reject(error);
      }
    });
  });
}

/** Returns the instances that start later than the others. */
function newcomersOf({ events }: History): readonly number[] {
  return events.flatMap((event) => (event.do === 'grow' ? event.all : []));
}

/** Returns whether Redis restarts with all its data, which takes an append-only file. */
function needsAof({ events }: History): boolean {
  return events.some((event) => event.do === 'redis crashes' && !event.losesData);
}

/** Leaders require TCP. The replicated strategies meet more faults with UDP, which loses messages. */
function transportOf({ limits }: Config): 'tcp' | 'udp' {
  const hasLeaders = limits
    .values()
    .some(({ sharing }) => sharing === 'leader' || sharing === 'random-leaders');
  return hasLeaders ? 'tcp' : 'udp';
}

/** Corrects the charges of a request in progress to this many units. */
function correct({ decision, settledAt }: PlayedRequest, units: number): void {
  const charges = decision?.charges;
  if (settledAt !== NEVER || !(charges instanceof Evaluation)) return;

  for (const applied of charges.limits) charges.correct(applied, units);
}

/** Shows the meter of a chat completion a whole response, which reports the units as its output. */
function reportUsage({ decision, units }: PlayedRequest): void {
  const meter = decision?.charges?.meter;
  if (meter === undefined) return;

  const usage = { prompt_tokens: 0, completion_tokens: units };
  meter.begin(200, ['Content-Type', 'application/json']);
  meter.data(Buffer.from(JSON.stringify({ choices: [], usage })));
  meter.end();
}

class Player {
  readonly #history: History;
  readonly #modules: Modules;
  readonly #world: World;
  readonly #upstream: SimulatedUpstream;
  readonly #peers: SimulatedPeers | undefined;
  readonly #disks: Disks | undefined;
  readonly #instances: Instance[] = [];
  readonly #requests: PlayedRequest[] = [];
  readonly #reads: PlayedAction[] = [];
  readonly #resets: PlayedAction[] = [];
  readonly #blocks: PlayedBlock[] = [];
  readonly #configs: { from: number; config: Config }[];
  #usage: PlayedUsage | undefined;
  #started = 0;

  constructor(history: History, modules: Modules, trace?: (line: string) => void) {
    this.#history = history;
    this.#modules = modules;
    this.#world = new World({ ...history, hasAof: needsAof(history), trace });
    this.#upstream = new SimulatedUpstream(this.#world.clock, history.upstream);
    const config = configOfHistory(history, history.limits);
    this.#peers = history.peers && {
      network: new PeerNetwork(this.#world, {
        ...history.peers,
        instances: history.instances,
        unlisted: newcomersOf(history),
        transport: history.peers.transport ?? transportOf(config),
      }),
      registry: new PeerRegistry(this.#world),
      canFail: history.events.some((event) => event.do !== 'request' && event.do !== 'read'),
    };
    this.#disks = history.hasData ? new Disks() : undefined;
    this.#configs = [{ from: 0, config }];
    if (history.customers !== undefined) this.#importCustomers(history.customers, config);
  }

  #importCustomers(count: number, { redis }: Config): void {
    assert(redis !== undefined, 'customers are imported into Redis');
    const { recordIds, records } = redisKeys(redis.keyPrefix);
    const { nodes } = this.#world;
    const node = nodes[hashSlot(records) % nodes.length];

    const head = [0, '', 'older', 0, '', 0, 0];
    const writes = Array.from({ length: count }, (_, i) => [`c:${i}`, i + 1, '{}', 0]);
    node?.data.run(loadScript('records'), [recordIds, records], [...head, ...writes.flat()]);
  }

  get #now(): number {
    return this.#world.clock.monotonic();
  }

  play(): PlayedHistory {
    if (this.#disks === undefined) return this.#playEvents();
    return this.#disks.replaceFileSystem(() => this.#playEvents());
  }

  #playEvents(): PlayedHistory {
    const { instances, events, restMs = END_MS } = this.#history;
    const { clock, problems } = this.#world;
    const newcomers = newcomersOf(this.#history);
    for (let on = 0; on < instances; on++) if (!newcomers.includes(on)) this.#start(on);
    for (const event of events) {
      clock.after(event.at, () => {
        if (event.do === 'request') this.#receive(event);
        else this.#disturb(event);
      });
    }
    this.#world.run((events.at(-1)?.at ?? 0) + restMs);

    const running = Object.values(this.#instances).filter(({ clock }) => !clock.isDead);
    const reports = running.flatMap(({ limiter }) => limiter.sharing.peers?.status() ?? []);
    for (const instance of running) instance.kill();
    return {
      requests: this.#requests,
      reads: this.#reads,
      resets: this.#resets,
      blocks: this.#blocks,
      usage: this.#usage,
      endedAt: this.#now,
      instances: this.#instances,
      reports,
      configs: this.#configs,
      problems,
      network: this.#peers?.network,
    };
  }

  #start(on: number): void {
    const config = this.#configs.at(-1)?.config;
    if (config === undefined) return;
    const { redis } = this.#modules;
    const instance = new Instance({
      world: this.#world,
      name: `${String.fromCharCode(97 + on)}${this.#started++}`,
      on,
      peers: this.#peers,
      disks: this.#disks,
      config,
      sharing: {
        ...this.#modules,
        redis: redis && config.redis && { ...redis, config: config.redis },
      },
      // Between peers, differences of clocks are disturbances.
      driftPpm: this.#peers === undefined ? ((on * 71 + this.#history.seed) % 401) - 200 : 0,
    });
    this.#instances[on] = instance;
    const hasRecords = this.#history.events.some((event) => event.do === 'block');
    this.#watch(instance.start(hasRecords));
  }

  /**
   * Starts the successor of a process that has ended, unless an overlapping crash or stop has done
   * so. A second successor would take the address of a running process, which no machine allows.
   */
  #restart(on: number, ended: Instance | undefined): void {
    if (this.#instances[on] === ended) this.#start(on);
  }

  #watch(work: Promise<unknown>): void {
    work.catch((error: unknown) => this.#world.problems.add(`rejected: ${reasonOf(error)}`));
  }

  #receive(event: RequestEvent, retryOf?: PlayedRequest): void {
    const instance = this.#instances[event.on];
    if (instance === undefined || !instance.isReady || instance.clock.isDead) return;
    const { client, cost = 1, units = cost, estimates = [] } = event;
    const request: PlayedRequest = {
      instance,
      client,
      cost,
      units,
      estimates,
      sentAt: this.#now,
      decidedAt: NEVER,
      decision: undefined,
      settledAt: NEVER,
      lostAt: NEVER,
      leftAt: NEVER,
      upstreamStatus: undefined,
      fallbacks: new Set(),
      reports: [],
      retryOf,
    };
    this.#requests.push(request);

    const connection = new AbortController();
    if (event.leavesAfterMs !== undefined) {
      this.#world.clock.after(event.leavesAfterMs, () => this.#leave(request, connection));
    }
    const trace: DecisionTrace = {
      decided: (limit) => request.reports.push(limit),
      roundTrip: () => {},
      fallback: (limit) => request.fallbacks.add(limit),
    };
    instance.clock.receive(() => {
      const decision = instance.decide(addressOfClient(client), event, trace, connection.signal);
      const decided = (decision: RequestDecision): void => this.#decided(request, decision, event);
      if (decision instanceof Promise) this.#watch(decision.then(decided));
      else decided(decision);
    });
  }

  /** Disconnects the client of a request. As in the proxy, this ends its wait and its permits. */
  #leave(request: PlayedRequest, connection: AbortController): void {
    if (request.settledAt !== NEVER || request.decision?.response !== undefined) return;

    request.leftAt = this.#now;
    request.instance.clock.receive(() => {
      connection.abort('the client has left');
      if (request.decision !== undefined) this.#settle(request);
    });
  }

  /** Sends an allowed request to the upstream, which works on it for `ms` milliseconds. */
  #forward(request: PlayedRequest, decision: Passed, ms: number): void {
    const { instance, estimates } = request;
    for (const [i, estimate] of estimates.entries()) {
      const at = (ms * (i + 1)) / (estimates.length + 1);
      this.#world.clock.after(at, () => instance.clock.receive(() => correct(request, estimate)));
    }

    this.#upstream.serve(ms, (response) =>
      instance.clock.receive(() => {
        if (request.settledAt !== NEVER) return;

        request.upstreamStatus = response.status;
        if (response.status === 429) decision.upstreamThrottled?.(response.fields).end();
        this.#settle(request);
      }),
    );
  }

  /** Reports the end of a request to the limiter, unless that has happened. */
  #settle(request: PlayedRequest): void {
    if (request.settledAt !== NEVER) return;

    correct(request, request.units);
    reportUsage(request);
    request.settledAt = this.#now;
    request.decision?.charges?.settle();
  }

  #decided(request: PlayedRequest, decision: RequestDecision, event: RequestEvent): void {
    const { response } = decision;
    request.decision = decision;
    request.decidedAt = this.#now;
    const what =
      `${request.instance.name}: ` +
      `client ${request.client}, cost ${request.cost}, sent at ${request.sentAt.toFixed(1)}`;
    const decider = request.fallbacks.size > 0 ? ' by onFailure' : '';
    this.#world.trace(`${what}: ${response?.status ?? 'allowed'}${decider}`);
    if (response === undefined) {
      if (request.leftAt === NEVER) this.#forward(request, decision, event.ms ?? 0);
      else this.#settle(request);
      return;
    }

    if (event.retries === true && response.status === 429) {
      const again = { ...event, retries: false };
      const waitMs = retrySecondsOf(decision) * 1_000 + 1;
      this.#world.clock.after(waitMs, () => this.#receive(again, request));
    }
  }

  #disturb(event: Disturbance): void {
    this.#world.trace(`*** ${JSON.stringify(event)}`);
    const end = this.#begin(event);
    if (end !== undefined && 'ms' in event) this.#world.clock.after(event.ms, end);
  }

  /** Begins a disturbance, and returns what ends it. */
  #begin(event: Disturbance): (() => void) | undefined {
    const world = this.#world;
    const instance = 'on' in event ? this.#instances[event.on] : undefined;
    const node = 'node' in event ? world.nodes[event.node] : undefined;
    switch (event.do) {
      case 'crash':
        if (instance !== undefined) this.#crash(instance);
        return () => this.#restart(event.on, instance);
      case 'stop':
        return this.#stop(event.on, instance);
      case 'pause':
        instance?.clock.pause();
        return () => instance?.clock.resume();
      case 'partition':
        instance?.links[event.node]?.cut();
        return () => instance?.links[event.node]?.heal();
      case 'late calls':
        return instance?.links[event.node]?.holdUpCalls();
      case 'slow':
        return instance && this.#slowDown(instance, event.by);
      case 'machine fails':
        return instance && this.#failMachine(event.on, instance);
      case 'isolate':
        return this.#isolate(event.all);
      case 'one-way partition':
        return this.#peers?.network.blockOneWay(event.from, event.to, event.rejects);
      case 'grow':
        this.#peers?.network.list(event.all);
        for (const on of event.all) this.#start(on);
        break;
      case 'etcd hangs':
        this.#peers?.registry.hang();
        return () => this.#peers?.registry.resume();
      case 'slow network':
        world.extraDelayMs = event.by;
        return () => {
          world.extraDelayMs = 0;
        };
      case 'redis crashes':
        node?.crash();
        if (event.losesData) node?.data.delete();
        return () => node?.restart();
      case 'failover':
        node?.crash();
        node?.data.undoSince(node.now - event.lag);
        return () => node?.failOver();
      case 'takeover':
        return node && this.#failPrimary(node, event);
      case 'redis hangs':
        node?.hang();
        return () => node?.resume();
      case 'set clock':
        instance?.clock.stepWall(event.by);
        break;
      case 'evict':
        node?.data.delete(addressOfClient(event.client));
        break;
      case 'flush':
        node?.data.delete();
        break;
      case 'set redis clock':
        if (node !== undefined) node.skewMs += event.by;
        break;
      case 'reload':
        this.#reload(event.limits);
        break;
      case 'block':
        if (instance?.isReady === true) instance.clock.receive(() => this.#block(event, instance));
        break;
      case 'read usage':
        instance?.clock.receive(() => this.#watch(this.#readUsage(event.limit, instance)));
        break;
      case 'read':
      case 'reset':
        if (instance?.isReady === true)
          instance.clock.receive(() => this.#useAdmin(event, instance));
    }
    return undefined;
  }

  /** Fails a primary, and returns what promotes its replica. */
  #failPrimary(node: RedisNode, event: Extract<Disturbance, { do: 'takeover' }>): () => void {
    if (event.after === 'crash') node.crash();
    else node.hang();
    node.data.undoSince(node.now - event.lag);

    return () => {
      node.promoteReplica();
      // Each instance learns of the takeover with its own next refresh of the slot map.
      for (const { name, clock, links } of this.#instances) {
        const refreshMs = hash(name + node.name, this.#history.seed) % MAX_RECONNECT_MS;
        clock.after(refreshMs, () => links[event.node]?.followTakeover());
      }
    };
  }

  /** Disconnects instances from everything but each other, and returns what ends that. */
  #isolate(all: readonly number[]): () => void {
    const links = all.flatMap((on) => this.#instances[on]?.links ?? []);
    for (const link of links) link.cut();
    const reconnectPeers = this.#peers?.network.isolate(all);
    return () => {
      for (const link of links) link.heal();
      reconnectPeers?.();
    };
  }

  /** Pauses an instance again and again, and returns what ends that. */
  #slowDown({ clock }: Instance, pauseMs: number): () => void {
    const trueClock = this.#world.clock;
    const pause = (): void => {
      clock.pause();
      timer = trueClock.after(pauseMs, resume);
    };
    const resume = (): void => {
      clock.resume();
      timer = trueClock.after(TIME_SLICE_MS, pause);
    };
    let timer = trueClock.after(0, pause);
    return () => {
      timer.cancel();
      clock.resume();
    };
  }

  /** Kills an instance without a sign to its peers, and returns what restarts it. */
  #failMachine(on: number, instance: Instance): () => void {
    const reconnect = this.#isolate([on]);
    this.#crash(instance);
    return () => {
      reconnect();
      this.#restart(on, instance);
    };
  }

  /** Kills an instance, which loses its requests in progress. */
  #crash(instance: Instance): void {
    instance.kill();
    for (const request of this.#requests) {
      if (request.instance === instance && request.settledAt === NEVER)
        request.lostAt = Math.min(request.lostAt, this.#now);
    }
  }

  /** Begins the orderly stop of the instance with the number `on`, and returns what ends it. */
  #stop(on: number, instance: Instance | undefined): () => void {
    if (instance !== undefined && (this.#peers !== undefined || this.#disks !== undefined)) {
      // A process needs its address for peers, and its files, until it has ended.
      instance.isReady = false;
      return () => this.#watch(instance.close().then(() => this.#restart(on, instance)));
    }
    // The next instance starts at once, and requests in progress end first.
    this.#start(on);
    return () => instance && this.#watch(instance.close());
  }

  #reload(limits: Limits): void {
    const config = configOfHistory(this.#history, limits);
    this.#configs.push({ from: this.#now, config });
    for (const each of this.#instances) if (!each.clock.isDead) each.reload(config);
  }

  #block({ client, reason }: Extract<Disturbance, { do: 'block' }>, { limiter }: Instance): void {
    const block: PlayedBlock = {
      client,
      reason,
      sentAt: this.#now,
      answeredAt: NEVER,
      isConfirmed: false,
    };
    this.#blocks.push(block);

    const value = reason === undefined ? null : { reason };
    const answer = (isConfirmed: boolean): void => {
      block.answeredAt = this.#now;
      block.isConfirmed = isConfirmed;
    };
    const confirm = async (): Promise<void> => {
      const saveFailure = await limiter.saveRecords();
      answer(saveFailure === undefined);
    };
    // Fails if Redis is unavailable.
    limiter.records.put([{ ...recordOf(client), value }]).then(confirm, () => answer(false));
  }

  /** Reads the period in which the history began, and the current period. */
  async #readUsage(name: string, { limiter: { usage } }: Instance): Promise<void> {
    const limit = this.#configs.at(-1)?.config.limits.get(name);
    const unit = limit && usageUnitOf(limit);
    if (limit === undefined || unit === undefined || usage === undefined) return;

    const calendar = { timeZone: 'UTC', firstDay: 1, ...limit.calendar };
    const now = this.#world.clock.now();
    const periods = [now - this.#now, now].map((at) => periodAt(at, unit, calendar));
    const byName = new Map(periods.map((period) => [totalName(limit, period), period]));
    const totals = await Promise.all(byName.keys().map((total) => readUsage(usage, total)));
    const losses = await usage.completeness();

    this.#usage = {
      rows: totals.flatMap((rows) => Array.from(rows, ({ key, units }) => [key, units] as const)),
      isIncomplete: [...byName].some(([total, period]) => {
        return losses.gapIn(total, period) !== undefined;
      }),
    };
  }

  #useAdmin(
    event: Extract<Disturbance, { readonly do: 'read' | 'reset' }>,
    instance: Instance,
  ): void {
    const { limit, client } = event;
    const action: PlayedAction = { limit, client, from: this.#now, to: NEVER };
    (event.do === 'read' ? this.#reads : this.#resets).push(action);
    const { keys } = instance.limiter.limits;
    const address = addressOfClient(client);
    const done = (counters?: readonly KeyCounterView[]): void => {
      action.to = this.#now;
      action.counters = counters?.map((counter) => {
        assert('policy' in counter, 'simulated limits have no plans, so each quota is certain');
        return counter;
      });
    };
    const work =
      event.do === 'read'
        ? keys.peek(limit, address).then(done)
        : keys.reset(limit, address).then(() => done());
    // Fails if Redis is unavailable.
    work.catch(() => {});
  }
}
