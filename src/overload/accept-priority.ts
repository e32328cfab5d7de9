/** Keeps the queued work of open connections from locking out new connections. */
import type { Clock } from '../core/clock.ts';

/** Accepting this many connections takes about as long as the queued work of one turn. */
const MAX_PAUSED_TURNS = 128;
/** Turns can be long for other reasons, such as large transfers, so a pause also has a duration. */
const MAX_PAUSE_MS = 50;

/**
 * Decides when the queues of a process continue their work: at the end of the turn of the event
 * loop, unless new connections are arriving.
 *
 * Node.js accepts only one connection in each turn. If a queue worked for 25 ms in each turn, the
 * process would accept 40 connections per second. One address could then fill the backlog of the
 * kernel, where addresses do not take turns, and all visitors would wait behind it. The queues
 * therefore pause until a turn brings no new connection, which shows that the backlog is empty.
 *
 * A pause is bounded, so that a flood of new connections starves no open one. It costs no
 * throughput, because the process is busy with new connections for as long as the pause lasts.
 */
export class AcceptPriority {
  readonly #clock: Clock;
  #tasks: (() => void)[] = [];
  #hasNewConnection = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Reports a new connection on any listener of the process. */
  onAccepted(): void {
    this.#hasNewConnection = true;
  }

  /** Runs `task`, which must not throw, at the end of this turn or of the pause. */
  afterAccepts(task: () => void): void {
    this.#tasks.push(task);
    if (this.#tasks.length > 1) return;
    this.#clock.endOfTurn(() => this.#endTurn(0, this.#clock.monotonic()));
  }

  /** @param pausedAt the monotonic time at which the tasks would have run without a pause */
  #endTurn(pausedTurns: number, pausedAt: number): void {
    const keepsPausing =
      this.#hasNewConnection &&
      pausedTurns < MAX_PAUSED_TURNS &&
      this.#clock.monotonic() - pausedAt < MAX_PAUSE_MS;
    this.#hasNewConnection = false;
    if (keepsPausing) {
      this.#clock.endOfTurn(() => this.#endTurn(pausedTurns + 1, pausedAt));
      return;
    }

    const tasks = this.#tasks;
    this.#tasks = [];
    for (const task of tasks) task();
  }
}
