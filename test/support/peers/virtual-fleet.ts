/** Instances with SWIM membership on a virtual network. Runs with the same seed are identical. */

import type { Clock, Timer } from '../../../src/base/clock.ts';
import { repeating } from '../../../src/base/clock.ts';
import { PeerError, WireError } from '../../../src/base/errors.ts';
import type { Logger } from '../../../src/base/logger.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { Random } from '../../../src/base/random.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { Swim } from '../../../src/extensions/peers/membership/swim.ts';
import type { Channel, Peer, Receiver } from '../../../src/extensions/peers/peer.ts';
import { errorLogOf } from '../stand-ins/error-log.ts';
import { Agenda } from './agenda.ts';

export interface FleetOptions {
  readonly seed: number;
  /** Initial {@link VirtualFleet.loss}. */
  readonly loss?: number;
  /** Probability that a message arrives twice. Default 0. */
  readonly duplication?: number;
  /** Average one-way latency in milliseconds, ±50% for each message. Default 2. */
  readonly latencyMs?: number;
  readonly maxPayload?: number;
  readonly maxExchange?: number;
  readonly forgetAfterMs?: number;
  readonly logger?: (address: string) => Logger;
}

const REQUEST_TIMEOUT_MS = 1_500;
/** Messages that fit into the socket buffer of a paused process. */
const SOCKET_BUFFER = 256;
const EPOCH = 1_700_000_000_000;
const MEMBERSHIP = 'membership';

type Reach = (from: string, to: string) => boolean;

export class VirtualFleet {
  readonly agenda = new Agenda();
  readonly random: Random;
  readonly options: FleetOptions;
  readonly instances = new Map<string, VirtualInstance>();
  /** Aliases of instances. */
  readonly aliases = new Map<string, string>();
  reaches: Reach = () => true;
  /** Selects one-way messages that are lost although their link works. */
  drops: (from: string, subject: string) => boolean = () => false;
  /** Addresses that no instance can connect to. Responses to their own requests arrive. */
  readonly closed = new Set<string>();
  /** Probability that a message is lost. */
  loss: number;
  /**
   * Probability that a request fails. The reliable transport retransmits lost packets, so the
   * default is 0.
   */
  requestLoss = 0;
  messages = 0;
  bytes = 0;
  largest = 0;
  requests = 0;

  constructor(options: FleetOptions) {
    this.options = options;
    this.random = seededRandom(options.seed);
    this.loss = options.loss ?? 0;
  }

  /** Adds `count` machines, without starting a process. */
  machines(count: number): VirtualInstance[] {
    return Array.from({ length: count }, () => {
      const instance = new VirtualInstance(this, addressOf(this.instances.size));
      this.instances.set(instance.address, instance);
      return instance;
    });
  }

  /** Starts `count` instances with all addresses as seeds, within a second. */
  async start(count: number): Promise<VirtualInstance[]> {
    const instances = this.machines(count);
    const list = instances.map(({ address }) => address);
    for (const instance of instances)
      this.agenda.at(this.agenda.now + this.random.below(1_000), () => instance.start(list));
    await this.run(1_000);
    return instances;
  }

  run(ms: number): Promise<void> {
    return this.agenda.run(ms);
  }

  /** Advances the clock in steps of 100 ms until `look` returns true. Returns the elapsed time. */
  async until(what: string, look: () => boolean, withinMs: number): Promise<number> {
    const start = this.agenda.now;
    while (!look()) {
      if (this.agenda.now - start >= withinMs) {
        const seen = [...this.instances.values()]
          .slice(0, 8)
          .map((instance) => instance.describe());
        throw new Error(`not within ${withinMs} ms: ${what}\n${seen.join('\n')}`);
      }
      await this.run(100);
    }
    return this.agenda.now - start;
  }

  /** Whether each running instance sees exactly the running ones, all of them alive. */
  agrees(): boolean {
    const running = [...this.instances.values()].filter((instance) => instance.swim !== undefined);
    return running.every((instance) => instance.sees(running));
  }

  /** Separates the groups by a network partition. */
  partition(...groups: readonly (readonly VirtualInstance[])[]): void {
    const side = new Map(
      groups.flatMap((group, i) => group.map(({ address }) => [address, i] as const)),
    );
    this.reaches = (from, to) => side.get(from) === side.get(to);
  }

  heal(): void {
    this.reaches = () => true;
  }

  send(from: Peer, name: string, payload: Uint8Array, subject: string): void {
    const { duplication = 0, maxPayload = 1_300 } = this.options;
    const to = this.aliases.get(name) ?? name;
    if (subject === MEMBERSHIP && payload.length > maxPayload)
      throw new Error(`a message of ${payload.length} bytes`);
    this.messages++;
    this.bytes += payload.length;
    this.largest = Math.max(this.largest, payload.length);
    if (this.drops(from.address, subject)) return;
    for (let copies = this.random.next() < duplication ? 2 : 1; copies > 0; copies--) {
      if (this.random.next() < this.loss || !this.reaches(from.address, to) || this.closed.has(to))
        continue;
      this.agenda.at(this.agenda.now + this.latency(), () =>
        this.instances.get(to)?.deliver(from, payload, subject),
      );
    }
  }

  exchange(
    from: VirtualInstance,
    self: Peer,
    name: string,
    payload: Uint8Array,
    subject = MEMBERSHIP,
  ): Promise<Uint8Array> {
    const { maxExchange = 65_536 } = this.options;
    const to = this.aliases.get(name) ?? name;
    if (subject === MEMBERSHIP && payload.length > maxExchange)
      throw new Error(`a request of ${payload.length} bytes`);
    this.requests++;
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    // A pending request ends with the process that sent it.
    const generation = from.generation;
    let isSettled = false;
    const settle = (after: number, how: () => void): void => {
      this.agenda.at(this.agenda.now + after, () =>
        from.whenRunning(() => {
          if (from.generation !== generation || isSettled) return;
          isSettled = true;
          this.agenda.settling = true;
          how();
        }),
      );
    };
    settle(REQUEST_TIMEOUT_MS, () => reject(new PeerError('no response', false)));
    const instance = this.instances.get(to);
    const isLost = this.random.next() < this.requestLoss;
    if (
      instance === undefined ||
      !instance.isOn ||
      !this.reaches(from.address, to) ||
      this.closed.has(to) ||
      isLost
    )
      return promise;
    this.agenda.at(this.agenda.now + 2 * this.latency(), () => {
      if (instance.swim === undefined)
        return settle(this.latency(), () => reject(new PeerError('refused', true)));
      instance.whenRunning(() => {
        const response = instance.ask(self, payload, subject);
        if (response === undefined || !this.reaches(to, from.address)) return;
        if (subject === MEMBERSHIP && response.length > maxExchange)
          throw new Error(`a response of ${response.length} bytes`);
        settle(this.latency(), () => resolve(response));
      });
    });
    return promise;
  }

  latency(): number {
    return (this.options.latencyMs ?? 2) * (0.5 + this.random.next());
  }
}

export function addressOf(i: number): string {
  return `10.0.${i >> 8}.${i & 255}:7946`;
}

export class VirtualInstance {
  readonly address: string;
  readonly #fleet: VirtualFleet;
  swim: Swim | undefined;
  /** Whether the machine is on. If it is off, connections time out instead of being refused. */
  isOn = true;
  /** Number of process starts and stops. */
  generation = 0;
  malformed = 0;
  /** Of the running process. */
  clock: Clock | undefined;
  readonly #receivers = new Map<string, Receiver>();
  readonly #states = new Map<string, string>();
  #observed: readonly unknown[] = [];
  #pausedUntil = 0;
  #waiting: (() => void)[] = [];
  /** `address state` for each state change that this instance saw, oldest first. */
  readonly seen: string[] = [];

  constructor(fleet: VirtualFleet, address: string) {
    this.#fleet = fleet;
    this.address = address;
  }

  start(list: readonly string[], aliases: readonly string[] = []): Swim {
    const { agenda, options, random } = this.#fleet;
    this.isOn = true;
    const generation = ++this.generation;
    const self = { address: this.address, incarnation: EPOCH + Math.floor(agenda.now) };
    this.clock = new InstanceClock(this.#fleet, this, generation);
    const logger = options.logger?.(this.address) ?? silentLogger;
    const swim = new Swim({
      self,
      aliases,
      channel: this.channel(
        self,
        MEMBERSHIP,
        options.maxPayload ?? 1_300,
        options.maxExchange ?? 65_536,
      ),
      clock: this.clock,
      random: seededRandom(random.below(2 ** 31)),
      logger,
      errors: errorLogOf(logger),
      telemetry: { peerMessageRejected: () => this.malformed++ },
      forgetAfterMs: options.forgetAfterMs ?? 600_000,
    });
    this.#states.clear();
    this.swim = swim;
    swim.start();
    swim.discovered(list);
    return swim;
  }

  /** A channel of the running process. */
  channel(self: Peer, subject: string, maxPayload = 65_536, maxRequest = 4 << 20): Channel {
    return {
      maxPayload,
      maxRequest,
      send: (to, payload) => this.#fleet.send(self, to, payload, subject),
      request: (to, payload) => this.#fleet.exchange(this, self, to, payload, subject),
      receive: (receiver) => void this.#receivers.set(subject, receiver),
    };
  }

  /** Records state changes. */
  #observe(): void {
    const all = this.swim?.all ?? [];
    if (all === this.#observed) return;
    this.#observed = all;
    for (const { address, state } of all) {
      if (this.#states.get(address) === state) continue;
      this.#states.set(address, state);
      this.seen.push(`${address} ${state}`);
    }
  }

  /** Sends a goodbye and stops. */
  stop(): void {
    this.swim?.stop();
    this.crash();
  }

  /** kill -9. */
  crash(): void {
    this.swim = undefined;
    this.#receivers.clear();
    this.#pausedUntil = 0;
    this.#waiting = [];
    this.generation++;
  }

  powerOff(): void {
    this.crash();
    this.isOn = false;
  }

  /** SIGSTOP, then SIGCONT after `ms`. */
  pause(ms: number): void {
    const { agenda } = this.#fleet;
    const until = agenda.now + ms;
    this.#pausedUntil = until;
    const generation = this.generation;
    agenda.at(until, () => {
      if (this.generation !== generation || this.#pausedUntil !== until) return;
      this.#pausedUntil = 0;
      const waiting = this.#waiting;
      this.#waiting = [];
      for (const fn of waiting) fn();
    });
  }

  /**
   * Runs `fn` now, or when a paused process resumes. A process that stops first does not run it.
   */
  whenRunning(fn: () => void): void {
    if (this.#pausedUntil > this.#fleet.agenda.now) this.#waiting.push(fn);
    else {
      fn();
      this.#observe();
    }
  }

  deliver(from: Peer, payload: Uint8Array, subject: string): void {
    if (this.#pausedUntil > this.#fleet.agenda.now && this.#waiting.length >= SOCKET_BUFFER) return;
    this.whenRunning(() => {
      try {
        this.swim?.receivedFrom(from, true);
        this.#receivers.get(subject)?.message(from, payload);
      } catch (error) {
        if (!(error instanceof WireError)) throw error;
        this.malformed++;
      }
    });
  }

  ask(from: Peer, payload: Uint8Array, subject: string): Uint8Array | undefined {
    this.swim?.receivedFrom(from, true);
    return this.#receivers.get(subject)?.request(from, payload);
  }

  sees(running: readonly VirtualInstance[]): boolean {
    const peers = this.swim?.peers ?? [];
    if (peers.length !== running.length - (running.includes(this) ? 1 : 0)) return false;
    const incarnations = new Map(
      running.map((instance) => [instance.address, instance.swim?.self.incarnation]),
    );
    return peers.every(
      (peer) => peer.state === 'alive' && incarnations.get(peer.address) === peer.incarnation,
    );
  }

  stateOf(other: VirtualInstance): string | undefined {
    return this.swim?.all.find(({ address }) => address === other.address)?.state;
  }

  describe(): string {
    const all = this.swim?.all.map(
      ({ address, state, incarnation }) => `${address} ${state} ${incarnation - EPOCH}`,
    );
    if (all === undefined) return `  ${this.address}: not running`;
    return `  ${this.address}: ${all.slice(0, 12).join(', ')} (${all.length})`;
  }
}

class InstanceClock implements Clock {
  readonly #fleet: VirtualFleet;
  readonly #instance: VirtualInstance;
  readonly #generation: number;
  readonly #bornAt: number;

  constructor(fleet: VirtualFleet, instance: VirtualInstance, generation: number) {
    this.#fleet = fleet;
    this.#instance = instance;
    this.#generation = generation;
    this.#bornAt = fleet.agenda.now;
  }

  now(): number {
    return EPOCH + Math.floor(this.#fleet.agenda.now);
  }
  monotonic(): number {
    return this.#fleet.agenda.now - this.#bornAt;
  }
  after(ms: number, fn: () => void): Timer {
    let isCancelled = false;
    this.#fleet.agenda.at(this.#fleet.agenda.now + ms, () =>
      this.#instance.whenRunning(() => {
        if (!isCancelled && this.#instance.generation === this.#generation) fn();
      }),
    );
    return {
      cancel: () => {
        isCancelled = true;
      },
    };
  }
  every(ms: number, fn: () => void): Timer {
    return repeating(this, ms, fn);
  }
  endOfIteration(fn: () => void): void {
    this.after(0, fn);
  }
}
