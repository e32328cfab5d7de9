/** Keeps bursts of TLS handshakes from blocking the event loop. */
import assert from 'node:assert/strict';
import type { Clock } from '../../core/clock.ts';

// The bounds of the time for handshakes in one turn of the event loop, in milliseconds.
const MIN_TURN_MS = 2;
const MAX_TURN_MS = 10;
/** Handshakes pause for at most this long while connections arrive in every turn. */
const MAX_PAUSE_MS = 10;

/** Lets OpenSSL answer a ClientHello before the next `process.nextTick`. It never throws. */
type BeginHandshake = () => void;

/**
 * Spreads the beginnings of TLS handshakes over the turns of the event loop. Answering a
 * ClientHello takes about a millisecond, so hundreds in one turn would stall all other clients.
 *
 * In each turn, handshakes get as much time as all other work took since their previous turn,
 * within bounds. Requests on a quiet gateway therefore hardly wait, and a busy gateway still admits
 * new clients. Addresses take turns, so a flood from one address delays mostly its own handshakes.
 *
 * The number of handshakes in progress is not limited, because stalled clients would take all
 * places. Later messages of a handshake are not queued: Node.js reads them without JavaScript.
 */
export class HandshakeQueue {
  readonly #clock: Clock;
  /** The address that is next comes first. No set is empty. */
  readonly #waiting = new Map<string, Set<BeginHandshake>>();
  #isScheduled = false;
  #hasNewConnection = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Reports a new connection, for which handshakes pause. Node.js accepts only one connection in
   * each turn. With a handshake in each turn, a burst would therefore wait in the backlog of the
   * kernel instead of this queue, and other addresses would wait behind all of it.
   */
  connectionAccepted(): void {
    this.#hasNewConnection = true;
    if (!this.#isScheduled) this.#schedule();
  }

  /** Calls `begin` when it is the turn of `address`, which is at once if the queue is idle. */
  add(address: string, begin: BeginHandshake): void {
    if (this.#isScheduled) {
      const handshakes = this.#waiting.get(address) ?? new Set();
      this.#waiting.set(address, handshakes.add(begin));
    } else {
      this.#schedule();
      begin();
    }
  }

  /** Abandons a handshake, if it is waiting. */
  remove(address: string, begin: BeginHandshake): void {
    const handshakes = this.#waiting.get(address);
    handshakes?.delete(begin);
    if (handshakes?.size === 0) this.#waiting.delete(address);
  }

  /** @param pausedAt the monotonic time since which no handshake has had a turn */
  #schedule(pausedAt = this.#clock.monotonic()): void {
    this.#isScheduled = true;
    const scheduledAt = this.#clock.monotonic();
    this.#clock.endOfTurn(() => {
      const now = this.#clock.monotonic();
      const keepsPausing = this.#hasNewConnection && now - pausedAt < MAX_PAUSE_MS;
      this.#hasNewConnection = false;
      if (keepsPausing) {
        this.#schedule(pausedAt);
        return;
      }

      const otherWorkMs = now - scheduledAt;
      this.#runUntil(now + Math.min(MAX_TURN_MS, Math.max(MIN_TURN_MS, otherWorkMs)));
    });
  }

  #runUntil(deadline: number): void {
    this.#takeNext()?.();
    // Node.js does the work in the next tick, so its duration is only known afterwards.
    process.nextTick(() => {
      if (this.#waiting.size === 0) this.#isScheduled = false;
      else if (this.#clock.monotonic() < deadline) this.#runUntil(deadline);
      else this.#schedule();
    });
  }

  /** Takes the oldest handshake of the first address, and moves that address to the end. */
  #takeNext(): BeginHandshake | undefined {
    const [first] = this.#waiting;
    if (first === undefined) return undefined;

    const [address, handshakes] = first;
    const [begin] = handshakes;
    assert(begin !== undefined, 'an address in the queue has a handshake');
    handshakes.delete(begin);
    this.#waiting.delete(address);
    if (handshakes.size > 0) this.#waiting.set(address, handshakes);
    return begin;
  }
}
