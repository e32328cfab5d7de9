import { algorithmOf } from '../../algorithms/registry.ts';
import type { Timer } from '../../core/clock.ts';
import { withDeadline } from '../../core/clock.ts';
import { StoreError } from '../../core/errors.ts';
import type { Random } from '../../core/random.ts';
import type { SharingName } from '../../core/types.ts';
import type { CounterMemory } from '../counter-map.ts';
import type { Group } from '../redis/check-batch.ts';
import type { LuaScript } from '../redis/lua-script.ts';
import { loadScript } from '../redis/lua-script.ts';
import type { Check, CounterView, Decision, Reservation, Strategy } from '../strategy.ts';
import { decideWithoutCounters, NOT_COUNTED, UNAVAILABLE } from '../strategy.ts';
import { Accounts } from './accounts.ts';
import { Permits } from './permits.ts';
import { KEY_NUMBERS, keyOn, RECOVERY_MS, Repair } from './repair.ts';
import { SettleQueue } from './settle-queue.ts';
import type { StoreNodeOptions } from './store-node.ts';
import { runInTime, StoreNode, timeoutError } from './store-node.ts';

export interface RemoteStrategyOptions extends Omit<StoreNodeOptions, 'scripts'> {
  /** The strategy whose leaders decide in place of Redis. Default: redis */
  readonly sharing?: SharingName | undefined;
  readonly random: Random;
  /** Name of this instance, unique among those that share counters. */
  readonly instance: string;
  /** Number of instances that share counters, including this one. */
  readonly liveInstances: () => number;
  readonly maxKeys?: number;
  readonly memory?: CounterMemory | undefined;
  /**
   * Checks whether an operator has reset counters, and calls {@link RemoteStrategy.forget} if so.
   */
  readonly checkResets?: () => Promise<void>;
  /** Replaces scripts that ship with Sluice. */
  readonly scripts?: Partial<ReturnType<typeof loadScripts>> | undefined;
}

const DEFAULT_MAX_KEYS = 1_000_000;
const SWEEP_MS = 50;
/** Replaces the slot of checks that Redis cannot decide yet. */
const RECOVERING = -1;

// Shared, because creating an error with its stack trace takes longer than a decision.
const INCOMPLETE = new StoreError(
  'SLUICE_STORE_CONNECTION',
  'redis: restoring counters after an outage',
);
const CLOSED = new StoreError('SLUICE_STORE_CONNECTION', 'the gateway is shutting down');
const NO_NODE = new StoreError(
  'SLUICE_STORE_CONNECTION',
  'redis: no known node serves the slot of this key',
);

/**
 * Counts exactly, in Redis. All checks of one turn of the event loop whose counters share a hash
 * slot are sent in one script call, which decides them atomically by the clock of the node. Only a
 * lone check is sent earlier. {@link Accounts} decide without Redis if they can, and while it is
 * unavailable.
 *
 * A request with counters in several slots is charged in all of them at the same time, and refunded
 * if one of them denies it. This never exceeds a limit, but other requests may be denied until the
 * refund arrives.
 */
export class RemoteStrategy implements Strategy {
  readonly sharing: SharingName;
  readonly #options: RemoteStrategyOptions;
  readonly #scripts: ReturnType<typeof loadScripts>;
  /** By name. Failovers and resharding add and remove nodes. */
  readonly #nodes = new Map<string, StoreNode>();
  readonly #queue: SettleQueue;
  readonly #accounts: Accounts;
  readonly #permits: Permits;
  readonly #repair: Repair;
  /** Monotonic time of the last reconnect, by node. */
  readonly #reconnectedAt = new Map<string, number>();
  /** The wall clock replaces the time of Redis until the first reply. */
  readonly #aheadMs: number;
  #sweeper: Timer | undefined;
  #flushScheduled = false;
  #closed = false;

  constructor(options: RemoteStrategyOptions) {
    this.#options = options;
    this.sharing = options.sharing ?? 'redis';
    this.#scripts = { ...loadScripts(), ...options.scripts };
    const { clock, runner, keys, random, liveInstances, instance } = options;
    this.#aheadMs = clock.now() - clock.monotonic();
    const isUsable = (slot: number): boolean =>
      this.#nodeOf(slot)?.state === 'closed' || this.#hasReconnected(slot);
    const timeIn = (slot: number): number =>
      this.#nodeOf(slot)?.time ?? Math.floor(clock.monotonic() + this.#aheadMs);
    this.#queue = new SettleQueue({ ...options, script: this.#scripts.settle, isUsable });
    this.#permits = new Permits({
      clock,
      queue: this.#queue,
      prefix: `${instance}.${random.hex(4)}.`,
      liveInstances,
    });
    this.#accounts = new Accounts({
      maxKeys: DEFAULT_MAX_KEYS,
      memory: undefined,
      ...options,
      queue: this.#queue,
      seed: random.below(2 ** 32),
      slotOf: (counter) => runner.slotOf(keys.counters + counter),
      isUsable,
      timeIn,
      onLost: () => void this.#repair.send(),
      refill: (check, request) => {
        const refill: Check = { ...check, cost: 0, shadow: true, onFailure: 'allow' };
        void this.#send(this.#slotOf(check), {
          checks: [refill],
          permits: undefined,
          leases: [request],
          deadline: undefined,
        });
      },
    });
    this.#repair = new Repair({
      checkResets: async () => {},
      ...options,
      scripts: this.#scripts,
      accounts: this.#accounts,
      isUsable,
      timeIn,
      onLoss: () => this.#queue.forget(),
    });
    runner.onReconnect((node) => {
      this.#reconnectedAt.set(node, clock.monotonic());
      this.#available(node);
    });
  }

  /** Finds and probes all nodes. Never rejects. */
  async start(): Promise<void> {
    const { runner, keys, clock } = this.#options;
    for (let n = 0; n < KEY_NUMBERS; n++) this.#nodeOf(runner.slotOf(keys.probe(n)));
    // `recover.lua` leaves a key. If it is missing after an outage, the node has lost its data.
    const started = Array.from(this.#nodes, ([name, node]) => {
      // As for checks, one late reply does not mean that the node is down: a new process is slow at
      // first.
      const retry = (error: StoreError): Promise<void> =>
        error.code === 'SLUICE_STORE_TIMEOUT' ? node.probe() : Promise.reject(error);
      const probed = node.probe().catch(retry).catch(retry);
      return probed.then(
        () => this.#repair.join(name),
        () => node.assumeDown(),
      );
    });
    await Promise.all(started);
    this.#reportState();
    this.#sweeper = clock.every(SWEEP_MS, () => this.#accounts.sweep());
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#sweeper?.cancel();
    const { clock, timeoutMs } = this.#options;
    const inTime = (work: Promise<unknown>): Promise<unknown> =>
      withDeadline(clock, timeoutMs, work, timeoutError).catch(() => {});
    await inTime(Promise.all(Array.from(this.#nodes.values(), (node) => node.stop())));
    this.#accounts.close();
    this.#permits.close();
    await inTime(Promise.all([this.#queue.close(), this.#repair.close()]));
  }

  /**
   * @param deadline monotonic time by which the caller needs a decision; default: one timeout from
   *   now
   */
  reserve(checks: readonly Check[], deadline?: number): Reservation | Promise<Reservation> {
    if (this.#closed) return decideWithoutCounters(checks, CLOSED);
    const known = this.#accounts.reserve(checks);
    if (known !== undefined) return known;
    const lease = this.#accounts.pendingLease(checks);
    return lease === undefined
      ? this.#reserveInRedis(checks, deadline)
      : this.#reserveAfter(lease, checks);
  }

  /**
   * Waits for the lease of another request. If it does not suffice, both replies arrive within one
   * timeout.
   */
  async #reserveAfter(lease: Promise<void>, checks: readonly Check[]): Promise<Reservation> {
    const { clock, timeoutMs } = this.#options;
    const deadline = clock.monotonic() + timeoutMs;
    await lease;
    return this.#accounts.reserve(checks) ?? this.#reserveInRedis(checks, deadline);
  }

  #reserveInRedis(checks: readonly Check[], deadline?: number): Reservation | Promise<Reservation> {
    const slot = this.#slotOf(checks[0] as Check);
    for (let i = 1; i < checks.length; i++) {
      if (this.#slotOf(checks[i] as Check) !== slot) return this.#reserveInSlots(checks, deadline);
    }
    return this.#reserveInSlot(slot, checks, deadline);
  }

  /**
   * The hash slot of the counter, or {@link RECOVERING} if units or permits in that slot may be
   * missing.
   */
  #slotOf({ counter, policy, onFailure }: Check): number {
    const { runner, keys } = this.#options;
    const slot = runner.slotOf(keys.counters + counter);
    const isIncomplete =
      policy.algorithm === 'concurrency'
        ? this.#hasReconnected(slot)
        : onFailure === 'local' && this.#repair.isRecovering(slot);
    return isIncomplete ? RECOVERING : slot;
  }

  /**
   * Whether permits in the slot may be missing, because other instances may not have reconnected
   * yet.
   */
  #hasReconnected(slot: number): boolean {
    if (this.#reconnectedAt.size === 0) return false;
    const { clock, runner } = this.#options;
    const reconnectedAt = this.#reconnectedAt.get(runner.nodeOf(slot) ?? '');
    return reconnectedAt !== undefined && clock.monotonic() - reconnectedAt < RECOVERY_MS;
  }

  #reserveInSlot(
    slot: number,
    checks: readonly Check[],
    deadline?: number,
  ): Reservation | Promise<Reservation> {
    const leases = this.#accounts.leaseRequests(checks);
    return this.#send(slot, { checks, permits: this.#permits.namesFor(checks), leases, deadline });
  }

  /** Adds a group, whose counters are all in `slot`, to the batch of this turn. */
  #send(slot: number, group: Group): Reservation | Promise<Reservation> {
    if (slot === RECOVERING) return this.#decideAlone(group.checks, INCOMPLETE);
    const node = this.#nodeOf(slot);
    if (node === undefined) {
      this.#options.telemetry.storeError('connection');
      return this.#decideAlone(group.checks, NO_NODE);
    }
    if (!this.#flushScheduled) {
      this.#flushScheduled = true;
      // Corrections that wait for the end of this turn may concern the same counter. Fake timers of
      // tests would replace queueMicrotask.
      if (node.isLone && !this.#queue.isScheduled) void Promise.resolve().then(this.#flush);
      else this.#options.clock.endOfTurn(this.#flush);
    }
    return node.reserve(slot, group);
  }

  readonly #flush = (): void => {
    this.#flushScheduled = false;
    this.#options.runner.together(() => {
      for (const node of this.#nodes.values()) node.flush();
    });
  };

  /** Reserves in all slots at the same time, and refunds the charges if one denies the request. */
  async #reserveInSlots(checks: readonly Check[], deadline?: number): Promise<Reservation> {
    const slots = checks.map((check) => this.#slotOf(check));
    const parts = await Promise.all(
      Array.from(new Set(slots), async (slot) => {
        const isIn = (_: unknown, i: number): boolean => slots[i] === slot;
        return { isIn, ...(await this.#reserveInSlot(slot, checks.filter(isIn), deadline)) };
      }),
    );
    const allowed = parts.every((part) => part.allowed);
    // A denial by a counter is more accurate than a failure policy.
    const isDenied = parts.some((part) => !part.allowed && part.failure === undefined);
    const decisions: (Decision | undefined)[] = checks.map(() => undefined);
    let failure: unknown;
    for (const part of parts) {
      let next = 0;
      for (const [i, check] of checks.entries()) {
        if (!part.isIn(check, i)) continue;
        const decision = part.decisions[next++];
        if (!allowed && part.allowed && decision?.allowed === true) this.settle(check, decision, 0);
        if (!isDenied || part.failure === undefined) decisions[i] = decision;
      }
      failure ??= part.failure;
    }
    return { allowed, decisions, failure };
  }

  /** Records the replies to a group. Returns the reservation to use. */
  #onReplies(
    { checks, permits }: Group,
    replies: Reservation,
    sentAt: number,
    sentWall: number,
  ): Reservation {
    const reservation = this.#accounts.observe(checks, replies, sentAt, sentWall);
    if (permits === undefined || !replies.allowed) return reservation;
    for (const [i, check] of checks.entries()) {
      const permit = permits[i];
      if (permit === undefined || replies.decisions[i]?.allowed !== true) continue;
      if (reservation.allowed) this.#permits.keep(check, permit);
      else this.#permits.release(check, permit);
    }
    return reservation;
  }

  /**
   * Decides by the `onFailure` of the checks.
   * @param permits names of permits that Redis may have granted
   */
  #decideAlone(
    checks: readonly Check[],
    failure: StoreError,
    permits?: Group['permits'],
  ): Reservation {
    const isLate = failure.code === 'SLUICE_STORE_TIMEOUT';
    const decisions = checks.map((check, i): Decision => {
      const permit = permits?.[i];
      if (permit !== undefined) this.#permits.release(check, permit);
      if (check.onFailure === 'deny') return UNAVAILABLE;
      if (!('windowMs' in check.policy)) return this.#permits.decideAlone(check);
      if (check.onFailure === 'allow') return NOT_COUNTED.allow;
      return this.#accounts.decideAlone(check, check.policy, isLate);
    });
    const allowed = checks.every((check, i) => check.shadow || decisions[i]?.allowed === true);
    if (!allowed) {
      for (const [i, decision] of decisions.entries()) {
        if (decision.allowed) this.settle(checks[i] as Check, decision, 0);
      }
    }
    return { allowed, decisions, failure };
  }

  settle(check: Check, decision: Decision, units: number): void {
    if (decision.permit !== undefined) this.#permits.release(check, decision.permit);
    else this.#accounts.settle(check, decision, units);
  }

  /** The denial that a check would get without a call to Redis; undefined: none. */
  knownDenial(check: Check): Decision | undefined {
    return this.#accounts.knownDenial(check);
  }

  async peek(check: Check): Promise<CounterView> {
    const key = this.#options.keys.counters + check.counter;
    const policy = algorithmOf(check.policy).luaArguments(check.policy);
    const reply = await this.#run(this.#scripts.peek, [key], [1, ...policy]);
    const [present, remaining, resetMs] = Array.isArray(reply) ? (reply as unknown[]) : [];
    if (
      typeof present !== 'number' ||
      typeof remaining !== 'number' ||
      typeof resetMs !== 'number'
    ) {
      throw new StoreError('SLUICE_STORE_REPLY', 'unexpected reply to a peek');
    }
    return { present: present === 1, remaining, resetMs };
  }

  async reset({ counter }: Check): Promise<boolean> {
    const { keys } = this.#options;
    const announce = async (): Promise<void> => {
      await this.#run(this.#scripts.announceReset, [keys.resets, keys.resetCounters], [counter]);
      this.#accounts.forget(counter);
    };
    // Before, so that no instance restores the counter. After, because they may know new denials in
    // the meantime.
    await announce();
    const existed = await this.#run(this.#scripts.reset, [keys.counters + counter], []);
    await announce();
    return existed === 1;
  }

  /**
   * An operator has reset these counters.
   * @param counters undefined: unknown ones
   */
  forget(counters: readonly string[] | undefined): void {
    if (counters === undefined) this.#accounts.forgetAll();
    else for (const counter of counters) this.#accounts.forget(counter);
    // Requests in flight still hold the permits of a counter that was reset.
    this.#permits.renewAll();
  }

  /** Redis has lost its data without an outage, such as by `FLUSHALL`. */
  restore(): void {
    this.#available(...this.#nodes.keys());
  }

  /**
   * Sends what the successor of a leader may not have: units that were allowed alone, and permits
   * in use.
   */
  resend(): void {
    this.#permits.renewAll();
    void this.#repair.send();
  }

  #available(...nodes: readonly string[]): void {
    this.#permits.renewAll();
    for (const node of nodes) void this.#repair.recover(node);
  }

  #run(
    script: LuaScript,
    keys: readonly string[],
    args: readonly (string | number)[],
  ): Promise<unknown> {
    if (this.#closed) return Promise.reject(CLOSED);
    return runInTime(this.#options, script, keys, args);
  }

  /** The node that serves the slot; undefined if it is unknown. */
  #nodeOf(slot: number): StoreNode | undefined {
    const name = this.#options.runner.nodeOf(slot);
    return name === undefined ? undefined : (this.#nodes.get(name) ?? this.#addNode(name));
  }

  #addNode(name: string): StoreNode {
    const node: StoreNode = new StoreNode(name, {
      ...this.#options,
      scripts: this.#scripts,
      onReplies: (group, replies, sentAt, sentWall) =>
        this.#onReplies(group, replies, sentAt, sentWall),
      decideAlone: (checks, error, permits) => this.#decideAlone(checks, error, permits),
      onLate: (checks, alone, replies) => this.#accounts.charged(checks, alone, replies),
      probeKey: () => this.#probeKeyOn(name),
      onState: () => {
        this.#reportState();
        if (node.state === 'closed' && this.#repair.hasPending(name)) this.#available(name);
      },
    });
    // Failovers and rollouts replace nodes. At the start, all are new.
    if (this.#sweeper !== undefined)
      for (const known of this.#nodes.keys()) this.#probeKeyOn(known);
    this.#nodes.set(name, node);
    this.#reportState();
    return node;
  }

  /**
   * Finds a key on the node. Removes the node if there is none, because it no longer serves any
   * slot.
   */
  #probeKeyOn(name: string): string | undefined {
    const { runner, keys } = this.#options;
    const key = keyOn(runner, name, keys.probe);
    if (key !== undefined) return key;
    const node = this.#nodes.get(name);
    this.#nodes.delete(name);
    node?.flush();
    void node?.stop();
    this.#reportState();
    return undefined;
  }

  /** Reports the worst state of all nodes. Without a known node, Redis is unreachable. */
  #reportState(): void {
    const states = new Set(Array.from(this.#nodes.values(), ({ state }) => state));
    const worst =
      (['open', 'half_open', 'closed'] as const).find((state) => states.has(state)) ?? 'open';
    this.#options.telemetry.circuit(worst);
  }
}

function loadScripts() {
  return {
    check: loadScript('check'),
    checkSingle: loadScript('check_single'),
    settle: loadScript('settle'),
    restore: loadScript('restore'),
    recover: loadScript('recover'),
    peek: loadScript('peek'),
    reset: loadScript('reset'),
    announceReset: loadScript('announce_reset'),
  };
}
