/** Notices that a node of the store has restarted or gone back in time. */
import type { Timer } from '../../core/clock.ts';
import type { Mark, MarkReply } from './counter-store.ts';
import { heartbeatIntervalMs } from './fleet-timing.ts';
import type { TimedStore } from './store-errors.ts';
import { replyInTime } from './store-errors.ts';

/** A node may have lost its latest writes. */
export interface Rollback {
  readonly node: string;
  /** The node has all writes before this time of its clock, in Unix ms. It is 0 if unknown. */
  readonly since: number;
  /** The time of the last mark that the node had confirmed before it failed. */
  readonly until: number;
  /** Whether writes are known to be lost. Otherwise, only the server is not the same anymore. */
  readonly isCertain: boolean;
}

/** The settings and dependencies of {@link RollbackWatch}. */
export interface RollbackWatchOptions extends TimedStore {
  /** A name that no other process has, not even an earlier run of this instance. */
  readonly process: string;
  readonly liveInstances: () => number;
  /** Returns the names of the nodes to watch. */
  readonly nodes: () => Iterable<string>;
  readonly onRollback: (rollback: Rollback) => void;
}

const TICK_MS = 1_000;
/** The mark on an unused node is renewed this often, because `mark.lua` removes it after a day. */
const IDLE_INTERVAL_MS = 60 * 60 * 1_000;
const NO_MARK: Mark = { at: 0, run: '' };

/**
 * Leaves a mark with the time on each node. A snapshot or a replica has all writes up to some
 * moment, so the mark that a node still has shows since when writes may be missing. Each process
 * has its own mark, because other processes would renew a shared mark and hide the loss.
 *
 * A node gets a mark in each heartbeat interval in which this process has written to it, and before
 * the first write after a pause. An unused node needs no new mark, because its last mark follows
 * all writes. The owner calls {@link check} if it has a reason to doubt a node, as at a reconnect.
 *
 * Marks cannot show the loss of writes after the last mark, so a restart or a failover counts as a
 * rollback to that mark. A node that hands its slots over without failing has passed on all writes.
 */
export class RollbackWatch {
  readonly #options: RollbackWatchOptions;
  /** The confirmed marks by their place, which stays the same if a replica replaces the node. */
  readonly #marks = new Map<number, Mark>();
  /** The node that has confirmed the last mark of each place, unless a call has failed since. */
  readonly #healthyNodes = new Map<number, string>();
  /** The nodes with writes that no confirmed mark follows. */
  readonly #unmarked = new Set<string>();
  /** The monotonic time at which the last mark was sent, by place. */
  readonly #sentAt = new Map<number, number>();
  #timer: Timer | undefined;

  constructor(options: RollbackWatchOptions) {
    this.#options = options;
  }

  /** Starts to mark the nodes that are used, if the store keeps marks. */
  start(): void {
    const { clock, store } = this.#options;
    if (store.marks === undefined) return;
    store.marks.beforeWrite((node) => this.#beforeWrite(node));
    this.#timer = clock.every(TICK_MS, () => {
      for (const node of this.#watchedNodes()) if (this.#isDue(node)) void this.check(node);
    });
  }

  /** Includes the successors of nodes, of which an idle process learns from no check. */
  #watchedNodes(): ReadonlySet<string> {
    const { store, nodes } = this.#options;
    const watched = new Set(nodes());
    for (const place of this.#marks.keys()) {
      const node = store.marks?.nodeOf(place);
      if (node !== undefined) watched.add(node);
    }
    return watched;
  }

  /** After a pause, a mark goes first, so that no reply of an outdated node lowers an account. */
  #beforeWrite(node: string): void {
    if (this.#unmarked.has(node)) return;
    const place = this.#options.store.marks?.placeOn(node);
    if (place === undefined) return;

    if (this.#msSinceMark(place) > this.#intervalMs()) void this.check(node);
    this.#unmarked.add(node);
  }

  #isDue(node: string): boolean {
    const place = this.#options.store.marks?.placeOn(node);
    if (place === undefined) return false;

    const isSettled = !this.#unmarked.has(node) && this.#healthyNodes.get(place) === node;
    const intervalMs = isSettled ? IDLE_INTERVAL_MS : this.#intervalMs();
    // The next tick would be too late.
    return this.#msSinceMark(place) + TICK_MS >= intervalMs;
  }

  #intervalMs(): number {
    return heartbeatIntervalMs(this.#options.liveInstances());
  }

  #msSinceMark(place: number): number {
    return this.#options.clock.monotonic() - (this.#sentAt.get(place) ?? Number.NEGATIVE_INFINITY);
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Renews the mark on a node, and reports a rollback. Resolves within one timeout. */
  async check(node: string): Promise<void> {
    const { clock, store, process } = this.#options;
    const { marks } = store;
    const place = marks?.placeOn(node);
    if (marks === undefined || place === undefined) return;

    this.#sentAt.set(place, clock.monotonic());
    this.#unmarked.delete(node);

    // The reply is handled at once, before the replies to later checks can lower the accounts.
    const confirmed = this.#markIn(place);
    const handled = marks.renew({ place, process, confirmed }).then((reply) => {
      // The call may have been redirected to a node that has taken over the place.
      this.#replied(marks.nodeOf(place) ?? node, place, confirmed, reply);
    });
    // The checks of requests report a node that fails.
    await replyInTime(this.#options, handled).catch(() => this.#healthyNodes.delete(place));
  }

  #markIn(place: number): Mark {
    return this.#marks.get(place) ?? NO_MARK;
  }

  /** Returns whether another node has passed the place on to `node` without failing. */
  #isHandover(place: number, node: string): boolean {
    const previousNode = this.#healthyNodes.get(place);
    if (previousNode === undefined || previousNode === node) return false;

    // In a large fleet, a node can fail and be replaced between two marks.
    const hadUnmarkedWrites = this.#unmarked.delete(previousNode);
    const marksAtEveryTick = this.#intervalMs() === TICK_MS;
    return !hadUnmarkedWrites || marksAtEveryTick;
  }

  /**
   * Records a mark, and reports a rollback of `node`, under whose name the counters are found now.
   *
   * Another node may have replied: the slot map lags during a migration, and after a failover, a
   * node that has not heard of it yet can set the map back. Only the replying node shows whether
   * another run is a restart or a handover.
   */
  #replied(node: string, place: number, confirmed: Mark, reply: MarkReply): void {
    const { foundAt, mark, replyingNode = node } = reply;
    const isCertain = foundAt < confirmed.at;
    const isOtherRun = mark.run !== confirmed.run && mark.run !== '' && confirmed.run !== '';
    const isHandover = this.#isHandover(place, replyingNode);
    const isRollback = isCertain || (isOtherRun && !isHandover);
    const isRenewed = mark.at > foundAt;
    if (!isRenewed) this.#unmarked.add(node);

    // Calls that overlap find the same rollback.
    if (isRollback && this.#markIn(place) !== confirmed) return;

    this.#marks.set(place, mark);
    this.#healthyNodes.set(place, replyingNode);
    if (!isRollback) return;
    this.#options.onRollback({ node, since: foundAt, until: confirmed.at, isCertain });
  }
}
