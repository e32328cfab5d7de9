/**
 * Instances whose leaders decide, in virtual time, with the shipped membership, ledger and
 * messages.
 */
import { AssertionError } from 'node:assert';
import type { Policy } from '../../../../src/algorithms/policy.ts';
import type { Clock } from '../../../../src/base/clock.ts';
import { repeating } from '../../../../src/base/clock.ts';
import { listOf } from '../../../../src/base/json-readers.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import type { Candidates } from '../../../../src/extensions/peers/leaders/candidates/candidates.ts';
import { Leadership } from '../../../../src/extensions/peers/leaders/leadership.ts';
import { Ledger, partitionOf } from '../../../../src/extensions/peers/leaders/ledger.ts';
import { PARTITIONS } from '../../../../src/extensions/peers/leaders/wire/messages.ts';
import type { MessageKind } from '../../../../src/extensions/peers/leaders/wire/peer-link.ts';
import { PeerLink } from '../../../../src/extensions/peers/leaders/wire/peer-link.ts';
import type { Swim } from '../../../../src/extensions/peers/membership/swim.ts';
import type { VirtualInstance } from '../../../support/peers/virtual-fleet.ts';
import { VirtualFleet } from '../../../support/peers/virtual-fleet.ts';

export const LIMIT = 3;
export const POLICY: Policy = {
  algorithm: 'sliding-window',
  limit: LIMIT,
  windowMs: 3_600_000,
};

/** Checks one unit of a counter, and returns whether it is allowed. */
export function checkIn(ledger: Ledger | undefined, counter: string): boolean {
  const checks = [{ counter, policy: POLICY, cost: 1, shadow: false }];
  const replies = ledger?.check([{ checks, permits: undefined, leases: undefined }]);
  return replies?.[0]?.allowed === true;
}

export class LeaderFleet {
  readonly network: VirtualFleet;
  readonly instances: Leader[];
  /** The instances that are registered in etcd, or undefined if the fleet does not use etcd. */
  candidates: Candidates | undefined;

  constructor(count: number, seed = 1, latencyMs = 0.5) {
    this.network = new VirtualFleet({ seed, latencyMs });
    this.instances = this.network.machines(count).map((machine) => new Leader(this, machine));
  }

  /** Adds an instance without starting it. */
  add(): Leader {
    const leaders = this.network.machines(1).map((machine) => new Leader(this, machine));
    this.instances.push(...leaders);
    return leaders[0] as Leader;
  }

  get addresses(): readonly string[] {
    return this.instances.map(({ address }) => address);
  }
  get running(): readonly Leader[] {
    return this.instances.filter(({ isRunning }) => isRunning);
  }

  run(ms: number): Promise<void> {
    return this.network.run(ms);
  }

  /** Lets time pass until the promise is settled. */
  async wait<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const settle = (): void => {
      isSettled = true;
    };
    promise.then(settle, settle);
    for (let ms = 0; ms < 10_000; ms++) {
      await new Promise((resolve) => setImmediate(resolve));
      if (isSettled) return promise;
      await this.network.run(1);
    }
    throw new AssertionError({ message: 'not settled within 10 s' });
  }

  /** Starts the given instances together, and waits until they decide. */
  async start(...instances: readonly Leader[]): Promise<void> {
    await this.wait(Promise.all(instances.map((instance) => instance.start())));
    await this.run(500);
  }

  /** The instances that hold each partition. */
  leaders(): readonly (readonly Leader[])[] {
    return Array.from({ length: PARTITIONS }, (_, partition) =>
      this.running.filter(({ leadership }) => leadership?.leads(partition)),
    );
  }

  /**
   * Sends `times` checks of each counter, from all instances in round-robin order. Returns how many
   * each counter has allowed.
   */
  async check(
    counters: readonly string[],
    times: number,
    from = this.running,
  ): Promise<readonly number[]> {
    const allowed = counters.map(() => 0);
    for (let i = 0; i < times; i++) {
      const checks = counters.map((counter, n) => from[(i + n) % from.length]?.check(counter));
      for (const [n, isAllowed] of (await this.wait(Promise.all(checks))).entries()) {
        if (isAllowed) allowed[n] = (allowed[n] ?? 0) + 1;
      }
    }
    return allowed;
  }
}

export class Leader {
  readonly #fleet: LeaderFleet;
  readonly machine: VirtualInstance;
  leadership: Leadership | undefined;
  ledger: Ledger | undefined;
  link: PeerLink | undefined;
  takeovers = 0;
  /** Is called before each request, which fails if it throws. */
  beforeRequest: ((to: string, kind: MessageKind) => void) | undefined;
  /** Is called with each response. It can lose the response by throwing, or delay it. */
  afterRequest: ((to: string, kind: MessageKind) => Promise<void> | undefined) | undefined;

  constructor(fleet: LeaderFleet, machine: VirtualInstance) {
    this.#fleet = fleet;
    this.machine = machine;
  }

  get address(): string {
    return this.machine.address;
  }
  get isRunning(): boolean {
    return this.machine.swim !== undefined;
  }

  async start(seeds: readonly string[] = this.#fleet.addresses): Promise<void> {
    this.leadership = undefined;
    const swim = this.machine.start(seeds);
    await swim.joined(2_000);
    await this.lead(swim);
  }

  /**
   * Starts to take part in decisions.
   * @param isUsed false: no limit needs them yet
   */
  async lead(swim: Swim, isUsed = true): Promise<void> {
    const clock = new SettlingClock(this.#fleet.network, this.machine.clock);
    const channel = this.machine.channel(swim.self, 'leaders');
    const link = new PeerLink({
      ...channel,
      request: async (to, payload) => {
        const [kind] = JSON.parse(Buffer.from(payload).toString());
        this.beforeRequest?.(to, kind);
        if (this.afterRequest === undefined) return channel.request(to, payload);

        const response = await channel.request(to, payload);
        await this.afterRequest?.(to, kind);
        return response;
      },
    });
    const ledger = new Ledger({
      ...{
        clock,
        telemetry: silentTelemetry,
        sharing: 'random-leaders',
        maxKeys: 100_000,
        memory: undefined,
      },
    });
    const leadership = new Leadership({
      membership: swim,
      candidates: this.#fleet.candidates,
      link,
      ledger,
      clock,
      random: seededRandom(this.#fleet.instances.indexOf(this)),
      logger: silentLogger,
      onTakeover: () => this.takeovers++,
      runningPermits: () => undefined,
    });
    link.on('call', (_from, body) => {
      const counter = String(listOf(body)[0]);
      void leadership.claim(partitionOf(counter), true);
      return this.#decide(counter) ?? [leadership.leaderOf(partitionOf(counter)) ?? null];
    });
    Object.assign(this, { leadership, ledger, link, takeovers: 0 });
    if (isUsed) await leadership.start();
  }

  /** SIGTERM. */
  async stop(): Promise<void> {
    this.machine.swim?.stop();
    await this.leadership?.leave();
    this.machine.crash();
  }

  /** Resolves with whether the check is allowed, or with undefined if no instance has decided. */
  async check(counter: string): Promise<boolean | undefined> {
    const { leadership, link } = this;
    const partition = partitionOf(counter);
    for (let tries = 0; tries < 3; tries++) {
      await leadership?.claim(partition);
      const own = this.#decide(counter);
      if (own !== undefined) return own;
      const leader = leadership?.leaderOf(partition);
      if (leader === undefined || leader === this.address) continue;
      const answer = await link?.request(leader, 'call', [counter]).catch(() => undefined);
      if (typeof answer === 'boolean') return answer;
      if (answer === undefined) return void (await leadership?.verify(leader));
      const [next] = listOf(answer);
      if (typeof next === 'string') leadership?.redirected(partition, next);
    }
    return undefined;
  }

  #decide(counter: string): boolean | undefined {
    if (!this.leadership?.leads(partitionOf(counter))) return undefined;
    return checkIn(this.ledger, counter);
  }
}

/** Runs the callbacks of promises after each timer. */
class SettlingClock implements Clock {
  readonly #network: VirtualFleet;
  readonly #clock: Clock;

  constructor(network: VirtualFleet, clock: Clock | undefined) {
    if (clock === undefined) throw new Error('the machine is off');
    this.#network = network;
    this.#clock = clock;
  }
  now(): number {
    return this.#clock.now();
  }
  monotonic(): number {
    return this.#clock.monotonic();
  }
  after(ms: number, fn: () => void) {
    return this.#clock.after(ms, () => {
      this.#network.agenda.settling = true;
      fn();
    });
  }
  every(ms: number, fn: () => void) {
    return repeating(this, ms, fn);
  }
  endOfIteration(fn: () => void): void {
    this.after(0, fn);
  }
}
