import type { Clock } from '../../core/clock.ts';
import { Deadlines, withDeadline } from '../../core/clock.ts';
import { reasonOf, StoreError } from '../../core/errors.ts';
import type { Logger } from '../../core/logger.ts';
import { ErrorLog, OutageLog } from '../../core/logger.ts';
import type { StoreErrorKind, Telemetry } from '../../core/telemetry.ts';
import type { BatchCall, Group } from '../redis/check-batch.ts';
import { encodeBatch } from '../redis/check-batch.ts';
import type { LuaScript, ScriptRunner } from '../redis/lua-script.ts';
import { RedirectedError, SlotMovingError } from '../redis/redis-errors.ts';
import type { RedisKeys } from '../redis/redis-keys.ts';
import type { Check, Reservation } from '../strategy.ts';
import type { CircuitState } from './circuit-breaker.ts';
import { CircuitBreaker } from './circuit-breaker.ts';

export interface StoreNodeOptions {
  readonly clock: Clock;
  readonly runner: ScriptRunner;
  readonly scripts: Readonly<Record<BatchCall['script'], LuaScript>>;
  readonly keys: RedisKeys;
  /** Maximum duration of a check, in milliseconds. */
  readonly timeoutMs: number;
  /** The section of the configuration, for messages. Default: redis */
  readonly section?: 'redis' | 'peers' | undefined;
  readonly telemetry: Telemetry;
  readonly logger: Logger;
}

interface StoreNodeOwner {
  /** Records the replies to a group. Returns the reservation to use. */
  readonly onReplies: (
    group: Group,
    replies: Reservation,
    sentAt: number,
    sentWall: number,
  ) => Reservation;
  /**
   * Decides without the node.
   * @param permits names of permits that it may have granted
   */
  readonly decideAlone: (
    checks: readonly Check[],
    error: StoreError,
    permits?: Group['permits'],
  ) => Reservation;
  /**
   * The node has decided after all, but too late.
   * @param alone what was decided without it
   */
  readonly onLate: (checks: readonly Check[], alone: Reservation, replies: Reservation) => void;
  /** Returns a key on this node for probes; undefined if the node no longer serves any slot. */
  readonly probeKey: () => string | undefined;
  readonly onState: () => void;
}

/** Maximum number of checks in one script call, which blocks Redis for about 6 µs per check. */
const MAX_CHECKS_PER_CALL = 256;
/** Maximum number of groups that wait for one node. Further checks fail immediately. */
const MAX_WAITING = 20_000;
const FAILURES_TO_OPEN = 3;
const PROBE_PAUSE_MS = 100;
const PROBE_PAUSE_MAX_MS = 1_000;

const PROBE: Check = {
  limit: '',
  counter: '',
  policy: { algorithm: 'sliding-window', limit: 1_000_000_000, windowMs: 1_000, buckets: 2 },
  cost: 1,
  shadow: false,
  onFailure: 'allow',
  lease: false,
};

// Shared, because creating an error with its stack trace takes longer than a decision.
const CIRCUIT_OPEN = new StoreError('SLUICE_STORE_CIRCUIT_OPEN', 'redis: circuit breaker open');
const OVERLOADED = new StoreError(
  'SLUICE_STORE_OVERLOADED',
  `redis: more than ${MAX_WAITING} checks pending`,
);

/** A group that is waiting for its decision. */
interface Waiting {
  readonly group: Group;
  readonly resolve: (reservation: Reservation) => void;
  readonly reject: (error: unknown) => void;
  /** What was decided without the node. */
  alone?: Reservation;
}

/**
 * Sends checks to one Redis node, with a circuit breaker. Batches the checks of one turn of the
 * event loop by slot.
 */
export class StoreNode {
  readonly #options: StoreNodeOptions & StoreNodeOwner;
  readonly #errors: ErrorLog;
  readonly #circuit: CircuitBreaker;
  readonly #deadlines: Deadlines;
  /** The groups of this turn of the event loop, by slot. */
  #turn = new Map<number, Waiting[]>();
  #waiting = 0;
  /** The number of groups in the last call. */
  #sent = 0;
  /** Settles when no group is waiting anymore, after {@link stop}. */
  #stopped: PromiseWithResolvers<void> | undefined;
  #lastFailure = '';
  /** How far the clock of the node is ahead of the monotonic clock of this instance. */
  #aheadMs: number | undefined;

  /** @param name the name of the node in logs */
  constructor(name: string, options: StoreNodeOptions & StoreNodeOwner) {
    this.#options = options;
    this.#errors = new ErrorLog(options.clock, options.logger);
    const { clock, logger, onState, section = 'redis' } = options;
    this.#deadlines = new Deadlines(clock);
    const log = new OutageLog({
      clock,
      logger,
      fields: { node: name },
      failing: `${section}: circuit breaker open, applying onFailure`,
      working: `${section}: circuit breaker closed`,
    });
    this.#circuit = new CircuitBreaker({
      clock,
      failures: FAILURES_TO_OPEN,
      pauseMs: PROBE_PAUSE_MS,
      maxPauseMs: PROBE_PAUSE_MAX_MS,
      probe: () => this.probe(),
      onState: (state) => {
        onState();
        if (state === 'open') log.failed(this.#lastFailure);
        if (state === 'closed') log.works();
      },
    });
  }

  get state(): CircuitState {
    return this.#circuit.state;
  }

  /** The estimated time of the node, in whole milliseconds. undefined: it has not replied yet. */
  get time(): number | undefined {
    return this.#aheadMs === undefined
      ? undefined
      : Math.floor(this.#options.clock.monotonic() + this.#aheadMs);
  }

  /**
   * Whether no other check is likely to follow in this turn, so that waiting for its end would only
   * cost time.
   */
  get isLone(): boolean {
    return this.#waiting === 0 && this.#sent === 1;
  }

  /**
   * Adds a group, whose counters are all in `slot`, to the batch of this turn. The caller sends it
   * with {@link flush}.
   */
  reserve(slot: number, group: Group): Reservation | Promise<Reservation> {
    const { telemetry, decideAlone } = this.#options;
    if (this.#circuit.state !== 'closed') {
      telemetry.storeError('circuit_open');
      return decideAlone(group.checks, CIRCUIT_OPEN);
    }
    if (this.#waiting >= MAX_WAITING) {
      telemetry.storeError('overloaded');
      return decideAlone(group.checks, OVERLOADED);
    }
    this.#waiting += 1;
    return new Promise((resolve, reject) => {
      const waiting = this.#turn.get(slot);
      if (waiting === undefined) this.#turn.set(slot, [{ group, resolve, reject }]);
      else waiting.push({ group, resolve, reject });
    });
  }

  flush(): void {
    if (this.#turn.size === 0) return;
    const turn = this.#turn;
    this.#turn = new Map();
    for (const waiting of turn.values()) {
      let from = 0;
      let checks = 0;
      for (let i = 0; i < waiting.length; i++) {
        checks += waiting[i]?.group.checks.length ?? 0;
        if (checks < MAX_CHECKS_PER_CALL && i < waiting.length - 1) continue;
        void this.#send(
          from === 0 && i === waiting.length - 1 ? waiting : waiting.slice(from, i + 1),
        );
        from = i + 1;
        checks = 0;
      }
    }
  }

  /** @param deadline monotonic time at which the checks fail, even if they need a second call */
  async #send(waiting: readonly Waiting[], deadline = this.#deadlineOf(waiting)): Promise<void> {
    const { clock, runner, scripts, keys, telemetry, onReplies, onLate, section } = this.#options;
    const batch = encodeBatch(
      waiting.map(({ group }) => group),
      keys.counters,
    );
    this.#sent = waiting.length;
    const sentAt = clock.monotonic();
    const sentWall = clock.now();
    const late = (): void => this.#failed(waiting, timeoutError(section), deadline);
    this.#deadlines.add(late, deadline);
    let replies: readonly Reservation[];
    try {
      replies = batch.decode(await runner.run(scripts[batch.script], batch.keys, batch.args));
    } catch (error) {
      this.#errors.reportIfBug(section ?? 'redis', error);
      if (this.#deadlines.remove(late)) this.#failed(waiting, asStoreError(error), deadline);
      return;
    }
    if (!this.#deadlines.remove(late)) {
      waiting.forEach(
        ({ group, alone }, i) =>
          void (alone && onLate(group.checks, alone, replies[i] as Reservation)),
      );
      return;
    }
    this.#ended(waiting.length);
    this.#circuit.succeeded();
    const now = clock.monotonic();
    telemetry.storeRoundtrip((now - sentAt) / 1_000, batch.keys.length);
    this.#aheadMs = (replies[0]?.decisions[0]?.at ?? now) - now;
    for (let i = 0; i < waiting.length; i++) {
      const { group, resolve } = waiting[i] as Waiting;
      const reply = replies[i] as Reservation;
      try {
        resolve(onReplies(group, reply, sentAt, sentWall));
      } catch (failure) {
        // The node has decided, even if a bug prevents recording it. The other requests of the
        // batch also need a decision.
        resolve({ ...reply, failure });
      }
    }
  }

  /** The earliest deadline of the groups. */
  #deadlineOf(waiting: readonly Waiting[]): number {
    let deadline = this.#options.clock.monotonic() + this.#options.timeoutMs;
    for (const { group } of waiting) {
      if (group.deadline !== undefined && group.deadline < deadline) deadline = group.deadline;
    }
    return deadline;
  }

  #failed(waiting: readonly Waiting[], error: StoreError, deadline: number): void {
    if (error instanceof SlotMovingError) {
      // Nothing was charged, because the keys are split between two nodes. Retry each key
      // separately.
      const byCounters = Map.groupBy(waiting, ({ group }) =>
        group.checks.map(({ counter }) => counter).join(' '),
      );
      if (byCounters.size > 1) {
        for (const part of byCounters.values()) void this.#send(part, deadline);
        return;
      }
    }
    this.#ended(waiting.length);
    this.#lastFailure = error.message;
    // The node to which the call was redirected has its own circuit breaker.
    if (!(error instanceof RedirectedError)) this.#circuit.failed();
    this.#options.telemetry.storeError(kindOf(error));
    for (const each of waiting) {
      const { group, resolve, reject } = each;
      try {
        each.alone = this.#options.decideAlone(group.checks, error, group.permits);
        resolve(each.alone);
      } catch (bug) {
        reject(bug);
      }
    }
  }

  #ended(groups: number): void {
    this.#waiting -= groups;
    if (this.#waiting === 0) this.#stopped?.resolve();
  }

  /**
   * Charges a test counter, because a node that replies may still reject writes, for example if it
   * is a replica or out of memory.
   */
  async probe(): Promise<void> {
    const { scripts, probeKey } = this.#options;
    const key = probeKey();
    if (key === undefined) return;
    const { script, keys, args } = encodeBatch(
      [{ checks: [PROBE], permits: undefined, leases: undefined, deadline: undefined }],
      key,
    );
    try {
      await runInTime(this.#options, scripts[script], keys, args);
    } catch (error) {
      // The node has replied.
      if (error instanceof RedirectedError) return;
      this.#lastFailure = reasonOf(error);
      throw error;
    }
  }

  /** Opens the circuit breaker until a probe succeeds. */
  assumeDown(): void {
    for (let i = 0; i < FAILURES_TO_OPEN; i++) this.#circuit.failed();
  }

  /** Waits for the pending replies. */
  async stop(): Promise<void> {
    this.#circuit.stop();
    this.#stopped = Promise.withResolvers();
    if (this.#waiting > 0) await this.#stopped.promise;
  }
}

/** Runs a script. Rejects after the timeout, but the node may still execute it. */
export function runInTime(
  {
    clock,
    runner,
    timeoutMs,
    section,
  }: Pick<StoreNodeOptions, 'clock' | 'runner' | 'timeoutMs' | 'section'>,
  ...call: Parameters<ScriptRunner['run']>
): Promise<unknown> {
  return withDeadline(clock, timeoutMs, runner.run(...call), () => timeoutError(section));
}

export function timeoutError(section = 'redis'): StoreError {
  return new StoreError('SLUICE_STORE_TIMEOUT', `${section}: no reply within ${section}.timeout`);
}

function asStoreError(error: unknown): StoreError {
  return error instanceof StoreError
    ? error
    : new StoreError('SLUICE_STORE_REPLY', reasonOf(error), { cause: error });
}

export function kindOf({ code }: StoreError): StoreErrorKind {
  if (code === 'SLUICE_STORE_TIMEOUT') return 'timeout';
  return code === 'SLUICE_STORE_CONNECTION' ? 'connection' : 'reply';
}
