import type {
  CounterDecision,
  LuaArguments,
  Policy,
  WindowedPolicy,
  WindowedState,
} from '../../algorithms/algorithm.ts';
import type { ConcurrencyPolicy } from '../../algorithms/concurrency.ts';
import { algorithmOf, policyOf } from '../../algorithms/registry.ts';
import type { Clock, Timer } from '../../core/clock.ts';
import { WireError } from '../../core/errors.ts';
import { hash } from '../../core/hash.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import type { SharingName } from '../../core/types.ts';
import type { CounterEntry, CounterMemory } from '../counter-map.ts';
import { CounterMap } from '../counter-map.ts';
import type { LeaseRequest } from '../remote/lease.ts';
import type { Json, SavedCounter } from './types.ts';
import { PARTITIONS } from './types.ts';

export interface LedgerOptions {
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  /** For telemetry. */
  readonly sharing: SharingName;
  /** Maximum number of counters. The key of an evicted counter gets a new quota. */
  readonly maxKeys: number;
  readonly memory: CounterMemory | undefined;
}

/**
 * The end of the lease of each permit, Unix milliseconds. Ascending, because a renewed permit moves
 * to the end.
 */
type Permits = Map<string, number>;

/** undefined after a reset. */
type State = WindowedState | Permits | undefined;

interface Partition {
  readonly entries: Set<Entry>;
  changed: Set<Entry>;
  /** How many times this instance has released the partition. */
  releases: number;
}

interface Entry extends CounterEntry {
  readonly counter: string;
  readonly partition: Partition;
  policy: Policy;
  state: State;
  /**
   * {@link Partition.releases} when this instance last decided on the counter. If it is lower, this
   * is a copy.
   */
  decided: number;
}

/** `next` is undefined for permits. */
type Result = Omit<CounterDecision<WindowedState | undefined>, 'at'>;

/** Added to the remaining units of a new counter, as by `lua/check.lua`. */
const NEW = 2 ** 52;
/** Permits that end this much later than a new one were granted by a wrong clock. */
const WRONG_CLOCK_MS = 3_600_000;
/** Heap size of a counter without its name, as measured. */
const COUNTER_BYTES = 310;
const PERMITS_BYTES = 570;
const SWEEP_MS = 250;
const SWEEP_STEPS = 5_000;

/**
 * The same for all counters of a key, so that a request with several limits usually needs one call.
 */
export function partitionOf(counter: string): number {
  // `limit:state:key`
  return hash(counter.slice(counter.indexOf(':', counter.indexOf(':') + 1) + 1), 0) % PARTITIONS;
}

/**
 * The counters of this instance: those that it decides on, and copies of others. Executes the calls
 * of the Redis strategy like the scripts in `lua/`, whose headers describe arguments and replies.
 * Only a reset differs: it leaves a counter without units, because instances that have not heard of
 * it would take a missing counter for a loss of data.
 */
export class Ledger {
  readonly #clock: Clock;
  readonly #counters: CounterMap<Entry>;
  readonly #partitions: readonly Partition[];
  /** By their arguments, so that counters share them. */
  readonly #policies = new Map<string, Policy>();
  readonly #sweeper: Timer;

  constructor({ clock, telemetry, sharing, maxKeys, memory }: LedgerOptions) {
    this.#clock = clock;
    this.#partitions = Array.from({ length: PARTITIONS }, () => ({
      entries: new Set(),
      changed: new Set(),
      releases: 0,
    }));
    const onEvict = (entry: Entry): void => {
      if (isDecidedHere(entry)) telemetry.evicted(sharing);
    };
    const onGone = (entry: Entry): void => {
      entry.partition.entries.delete(entry);
      entry.partition.changed.delete(entry);
    };
    this.#counters = new CounterMap(maxKeys, onEvict, onGone, memory);
    this.#sweeper = clock.every(SWEEP_MS, () =>
      this.#counters.dropExpired(clock.now(), SWEEP_STEPS),
    );
  }

  /** Number of counters in memory. */
  get size(): number {
    return this.#counters.size;
  }

  close(): void {
    this.#sweeper.cancel();
  }

  /**
   * Executes a call like the Lua script of this name. All keys are in one partition.
   * @throws WireError if the call is malformed; nothing is charged then
   */
  run(script: string, keys: readonly string[], args: readonly (string | number)[]): Json {
    const now = this.#clock.now();
    const input = new Reader(args);
    switch (script) {
      case 'check':
        return this.#check(keys, input, now);
      case 'check_single':
        return this.#checkSingle(keys, input, now);
      case 'settle':
        return this.#settle(keys, input, now);
      case 'restore':
        return this.#restore(keys, input, now);
      case 'recover':
        // After a crash, the next leader has a copy, so instances need not wait for each other.
        return [0, 0];
      case 'peek':
        return this.#peek(keys[0] ?? '', policyAt(this.#readPolicies(input), 1), now);
      case 'reset':
        return this.#reset(keys[0] ?? '', now);
      default:
        throw new WireError(`has an unknown script, ${script}`);
    }
  }

  #check(keys: readonly string[], input: Reader, now: number): Json {
    const policies = this.#readPolicies(input);
    const checks = keys.map((key) => {
      const head = input.count();
      const flags = head % 16;
      const policy = policyAt(policies, (head - flags) / 16);
      return {
        key,
        policy,
        cost: (flags & 4) > 0 ? input.count() : 1,
        permit: policy.algorithm === 'concurrency' ? input.text() : '',
        lease:
          (flags & 8) > 0
            ? { units: input.count(), parts: input.count(), share: input.count() }
            : undefined,
        isShadow: (flags & 1) > 0,
        isLast: (flags & 2) > 0,
      };
    });
    const reply = [now];
    /** Charges the allowed checks of the group. */
    let charges: (() => void)[] = [];
    let passes = true;
    for (const { key, policy, cost, permit, lease, isShadow, isLast } of checks) {
      const entry = this.#find(key, now);
      const { allowed, remaining, retryAfterMs, resetMs, next } = decide(
        entry,
        policy,
        cost,
        permit,
        now,
      );
      if (allowed) {
        const length = reply.push(entry === undefined ? remaining + NEW : remaining, resetMs);
        if (lease !== undefined) reply.push(0);
        charges.push(() => {
          if (policy.algorithm === 'concurrency') this.#hold(key, policy, permit, now);
          else this.#store(key, policy, next, now);
          if (lease !== undefined) reply[length] = this.#lease(key, policy, lease, now);
        });
      } else {
        reply.push(-1 - remaining, resetMs, retryAfterMs);
        if (!isShadow) passes = false;
      }
      if (!isLast) continue;
      if (passes) for (const charge of charges) charge();
      charges = [];
      passes = true;
    }
    return reply;
  }

  /** Charges units ahead of demand. Returns their number. */
  #lease(
    key: string,
    policy: Policy,
    { units: wanted, parts, share }: LeaseRequest,
    now: number,
  ): number {
    const entry = this.#find(key, now);
    const { remaining } = decide(entry, policy, 0, '', now);
    const units = Math.min(
      wanted,
      Math.max(Math.min(remaining, share), Math.floor(remaining / parts)),
    );
    if (units > 0) this.#store(key, policy, decide(entry, policy, units, '', now).next, now);
    return units;
  }

  #checkSingle(keys: readonly string[], input: Reader, now: number): Json {
    const policy = this.#policy(['s', input.count(), input.count(), input.count()]);
    const reply = [now];
    const resets: number[] = [];
    for (const key of keys) {
      const entry = this.#find(key, now);
      const { allowed, remaining, retryAfterMs, resetMs, next } = decide(entry, policy, 1, '', now);
      if (allowed) {
        reply.push(entry === undefined ? remaining + NEW : remaining);
        this.#store(key, policy, next, now);
      } else {
        reply.push(-retryAfterMs);
        resets.push(resetMs);
      }
    }
    return reply.concat(resets);
  }

  #settle(keys: readonly string[], input: Reader, now: number): Json {
    const policies = this.#readPolicies(input);
    const operations = keys.map((key): (() => void) => {
      const name = input.text();
      if (name === 'r') {
        const permit = input.text();
        return () => this.#release(key, permit, now);
      }
      const policy = policyAt(policies, input.count());
      if (policy.algorithm === 'concurrency') {
        if (name !== 'n') throw new WireError('settles units of a permit');
        const permit = input.text();
        return () => this.#hold(key, policy, permit, now);
      }
      const units = input.count();
      const chargedAt = input.count();
      if (name === 'u') return () => this.#charge(key, policy, units, chargedAt, now);
      if (name !== 'g') throw new WireError(`has an unknown operation, ${name}`);
      return () => this.#refund(key, policy, units, chargedAt, now);
    });
    for (const operation of operations) operation();
    // Callers do not use the number of counters that were found.
    return null;
  }

  /** Charges units even above the limit. */
  #charge(
    key: string,
    policy: WindowedPolicy,
    units: number,
    chargedAt: number,
    now: number,
  ): void {
    const state = stateIn(this.#find(key, now), policy);
    this.#store(
      key,
      policy,
      algorithmOf(policy).decide(policy, state, units, now, chargedAt).next,
      now,
    );
  }

  #refund(
    key: string,
    policy: WindowedPolicy,
    units: number,
    chargedAt: number,
    now: number,
  ): void {
    const entry = this.#find(key, now);
    const state = stateIn(entry, policy);
    if (entry === undefined || state === undefined) return;
    const { expiresAt } = entry;
    this.#store(key, policy, algorithmOf(policy).refund(policy, state, units, chargedAt), now);
    entry.expiresAt = expiresAt;
  }

  /**
   * Grants or renews a permit. Registers a lost one again, even above the limit, because its
   * request is still running.
   */
  #hold(key: string, policy: ConcurrencyPolicy, permit: string, now: number): void {
    const permits = permitsIn(this.#find(key, now), policy, now) ?? new Map();
    permits.delete(permit);
    permits.set(permit, now + policy.leaseMs);
    this.#store(key, policy, permits, now);
  }

  #release(key: string, permit: string, now: number): void {
    const entry = this.#find(key, now);
    if (entry?.state instanceof Map && entry.state.delete(permit))
      this.#store(key, entry.policy, entry.state, now);
  }

  #restore(keys: readonly string[], input: Reader, now: number): Json {
    const policies = this.#readPolicies(input);
    const counters = keys.map((key) => {
      const policy = policyAt(policies, input.count());
      if (policy.algorithm === 'concurrency') throw new WireError('restores permits');
      return {
        key,
        policy,
        units: input.count(),
        known: input.count(),
        numbers: input.integers(input.count()),
      };
    });
    const reply = [now];
    for (const { key, policy, units, known, numbers } of counters) {
      const algorithm = algorithmOf(policy);
      const state = stateIn(this.#find(key, now), policy);
      const isLost =
        state === undefined || algorithm.decide(policy, state, 0, now).remaining > known;
      const restored = numbers.length > 0 && isLost ? algorithm.stateOf(numbers) : state;
      const { remaining, resetMs, next } = algorithm.decide(policy, restored, units, now, now);
      if (restored !== state || units > 0) this.#store(key, policy, next, now);
      reply.push(remaining, resetMs);
    }
    return reply;
  }

  #peek(
    key: string,
    policy: Policy,
    now: number,
  ): readonly [present: number, remaining: number, resetMs: number] {
    const { remaining, resetMs } = decide(this.#find(key, now), policy, 0, '', now);
    return remaining < algorithmOf(policy).capacity(policy)
      ? [1, remaining, resetMs]
      : [0, remaining, 0];
  }

  #reset(key: string, now: number): Json {
    const policy = this.#find(key, now)?.policy;
    if (policy === undefined || this.#peek(key, policy, now)[0] === 0) return 0;
    this.#store(key, policy, undefined, now);
    return 1;
  }

  /** All counters of a partition that have not expired. */
  *read(partition: number): Iterable<SavedCounter> {
    const now = this.#clock.now();
    for (const entry of this.#partition(partition).entries)
      if (entry.expiresAt > now) yield savedOf(entry);
  }

  /** The counters that have changed since the last call. */
  takeChanged(partition: number): readonly SavedCounter[] {
    const of = this.#partition(partition);
    const { changed } = of;
    if (changed.size === 0) return [];
    of.changed = new Set();
    return Array.from(changed, savedOf);
  }

  /**
   * Adds counters of a peer or a file. Of two states, the one with more units wins. Exception: if
   * the sender has decided on the partition until now (`isHolder`), its counters replace copies.
   */
  merge(partition: number, counters: readonly SavedCounter[], isHolder: boolean): void {
    const now = this.#clock.now();
    for (const saved of counters) {
      const input = new Reader(saved);
      const key = input.text();
      if (partitionOf(key) !== partition) throw new WireError('has a counter of another partition');
      const policy = this.#readPolicy(input);
      const state = input.state(policy);
      const entry = this.#find(key, now);
      const isCompared = entry !== undefined && (!isHolder || isDecidedHere(entry));
      const next = isCompared ? higherOf(entry, policy, state, now) : state;
      // Counters of a file may have expired.
      if (this.#put(key, policy, next, now).expiresAt <= now) this.#counters.delete(key);
    }
  }

  /** From now on, the counters of the partition are copies. */
  release(partition: number): void {
    const of = this.#partition(partition);
    of.releases += 1;
    of.changed = new Set();
  }

  #partition(partition: number): Partition {
    const found = this.#partitions[partition];
    if (found === undefined) throw new WireError(`has an unknown partition, ${partition}`);
    return found;
  }

  #find(key: string, now: number): Entry | undefined {
    const entry = this.#counters.get(key);
    return entry !== undefined && entry.expiresAt > now ? entry : undefined;
  }

  /** Stores what this instance has decided. */
  #store(key: string, policy: Policy, state: State, now: number): void {
    const entry = this.#put(key, policy, state, now);
    entry.decided = entry.partition.releases;
  }

  #put(key: string, policy: Policy, state: State, now: number): Entry {
    let expiresAt = now + (policy.algorithm === 'concurrency' ? policy.leaseMs : policy.windowMs);
    let bytes = policy.algorithm === 'concurrency' ? PERMITS_BYTES : COUNTER_BYTES;
    if (policy.algorithm !== 'concurrency' && state !== undefined) {
      const algorithm = algorithmOf(policy);
      expiresAt = algorithm.expiresAt(policy, state as WindowedState);
      bytes += algorithm.extraBytes?.(state as WindowedState) ?? 0;
    }
    let entry = this.#counters.get(key);
    if (entry === undefined) {
      const partition = this.#partition(partitionOf(key));
      entry = {
        counter: key,
        partition,
        policy,
        state,
        decided: -1,
        expiresAt,
        used: false,
        pinned: false,
        bytes,
      };
      this.#counters.add(key, entry);
      partition.entries.add(entry);
    } else {
      entry.policy = policy;
      entry.state = state;
      entry.expiresAt = expiresAt;
      if (bytes > entry.bytes) this.#counters.resize(key, bytes);
    }
    entry.partition.changed.add(entry);
    return entry;
  }

  #readPolicies(input: Reader): readonly Policy[] {
    const policies: Policy[] = [];
    for (let left = input.count(); left > 0; left--) policies.push(this.#readPolicy(input));
    return policies;
  }

  #readPolicy(input: Reader): Policy {
    return this.#policy([input.text(), input.count(), input.count(), input.count()]);
  }

  #policy(args: LuaArguments): Policy {
    const name = args.join(' ');
    const known = this.#policies.get(name);
    if (known !== undefined) return known;
    const policy = policyOf(args);
    if (policy === undefined) throw new WireError(`has an invalid policy, ${name}`);
    this.#policies.set(name, policy);
    return policy;
  }
}

/**
 * Reads the arguments of a call, or a saved counter. All methods throw a WireError if the next
 * value is different.
 */
class Reader {
  readonly #values: readonly (string | number)[];
  #at = 0;

  constructor(values: readonly (string | number)[]) {
    if (!Array.isArray(values)) throw new WireError('has a value that is not a list');
    this.#values = values;
  }

  text(): string {
    const value = this.#values[this.#at++];
    if (typeof value !== 'string') throw new WireError(`has ${value} instead of a text`);
    return value;
  }

  /** A whole number that is not negative. */
  count(): number {
    const value = this.#values[this.#at++];
    if (typeof value !== 'number' || !Number.isSafeInteger(value) || value < 0) {
      throw new WireError(`has ${value} instead of a count`);
    }
    return value;
  }

  /** @param count default: all that are left */
  integers(count = this.#values.length - this.#at): readonly number[] {
    const values = this.#values.slice(this.#at, this.#at + count);
    this.#at += count;
    // Each state consists of pairs.
    if (count % 2 !== 0 || values.length < count || !values.every(Number.isSafeInteger)) {
      throw new WireError('has an invalid state of a counter');
    }
    return values as number[];
  }

  /** The rest of the values. */
  state(policy: Policy): State {
    if (this.#at === this.#values.length) return undefined;
    if (policy.algorithm !== 'concurrency') return algorithmOf(policy).stateOf(this.integers());
    const permits: Permits = new Map();
    while (this.#at < this.#values.length) permits.set(this.text(), this.count());
    return permits;
  }
}

/** @param number 1-based, like tables in Lua */
function policyAt(policies: readonly Policy[], number: number): Policy {
  const policy = policies[number - 1];
  if (policy === undefined) throw new WireError(`has no policy ${number}`);
  return policy;
}

function decide(
  entry: Entry | undefined,
  policy: Policy,
  cost: number,
  permit: string,
  now: number,
): Result {
  if (policy.algorithm !== 'concurrency') {
    return algorithmOf(policy).decide(policy, stateIn(entry, policy), cost, now);
  }
  const { limit, leaseMs } = policy;
  const permits = permitsIn(entry, policy, now);
  const isHeld = permits?.has(permit) === true;
  const left = limit - (permits?.size ?? 0) - (isHeld ? 0 : cost);
  if (isHeld || left >= 0) {
    return {
      allowed: true,
      remaining: Math.max(0, left),
      retryAfterMs: 0,
      resetMs: leaseMs,
      next: undefined,
    };
  }
  // When enough leases have ended. After the limit was lowered, that may be more than one.
  const end = [...(permits?.values() ?? [])].at((permits?.size ?? 0) - limit) ?? now;
  return {
    allowed: false,
    remaining: 0,
    retryAfterMs: end - now,
    resetMs: leaseMs,
    next: undefined,
  };
}

/** The state of a counter; undefined if it has another algorithm. */
function stateIn(entry: Entry | undefined, policy: WindowedPolicy): WindowedState | undefined {
  return entry?.policy.algorithm === policy.algorithm
    ? (entry.state as WindowedState | undefined)
    : undefined;
}

/** The permits whose lease has not ended. */
function permitsIn(
  entry: Entry | undefined,
  { leaseMs }: ConcurrencyPolicy,
  now: number,
): Permits | undefined {
  if (entry === undefined || !(entry.state instanceof Map)) return undefined;
  for (const [permit, end] of entry.state) {
    if (end > now && end <= now + leaseMs + WRONG_CLOCK_MS) break;
    entry.state.delete(permit);
  }
  return entry.state;
}

function isDecidedHere({ decided, partition }: Entry): boolean {
  return decided === partition.releases;
}

/** The state with more units. Of permits, all. */
function higherOf(entry: Entry, policy: Policy, state: State, now: number): State {
  if (policy.algorithm !== 'concurrency') {
    const known = stateIn(entry, policy);
    if (known === undefined || state === undefined) return known ?? state;
    const { used } = algorithmOf(policy);
    return used(policy, known, now) >= used(policy, state as WindowedState, now) ? known : state;
  }
  const permits = new Map(state as Permits | undefined);
  for (const [permit, end] of permitsIn(entry, policy, now) ?? []) {
    permits.set(permit, Math.max(end, permits.get(permit) ?? 0));
  }
  return new Map([...permits].sort(([, a], [, b]) => a - b));
}

function savedOf({ counter, policy, state }: Entry): SavedCounter {
  const head = [counter, ...algorithmOf(policy).luaArguments(policy)] as const;
  if (state === undefined) return head;
  if (state instanceof Map) return [...head, ...[...state].flat()];
  return policy.algorithm === 'concurrency'
    ? head
    : [...head, ...algorithmOf(policy).luaState(state)];
}
