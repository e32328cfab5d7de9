/**
 * Ends the connections to an upstream whose host has died, for example in a power failure.
 *
 * Silence proves nothing, because a healthy server may need minutes for one response. A new
 * connection proves nothing either: a busy server with a full accept queue ignores it, and the
 * probe takes a place in that queue. But the kernel of a living host acknowledges what it gets on
 * an open connection, whatever its application does. So the evidence comes from each connection:
 *
 * - If all data is acknowledged, TCP keep-alive notices the death (see `upstream-socket.ts`).
 * - Otherwise, TCP sends no keep-alive probes, and Linux retransmits for 15 minutes. If a
 *   connection has sent data and then received nothing for 10 s, this file looks it up in the
 *   kernel's table, and ends it if several retransmissions in a row are unanswered.
 *
 * Requests cause no work here, because one timer compares the byte counts of the sockets. Each
 * lookup settles all connections, so healthy servers cause at most one lookup in 10 s.
 */
import type { Socket } from 'node:net';
import type { Linked } from '../base/active-list.ts';
import { ActiveList } from '../base/active-list.ts';
import type { Clock, Timer } from '../base/clock.ts';
import type { TcpId, TcpState } from '../base/network/tcp-table.ts';
import { isUnanswered, readTcpStates, tcpIdOf } from '../base/network/tcp-table.ts';
import type { Steps } from '../base/steps.ts';
import { guardOf, runGuarded } from './guard.ts';

const TICK_MS = 1_000;
/** With one tick, and 2 s for a retry that cannot connect, a request ends within 15 s. */
const SILENT_MS = 10_000;
/** The steps of a lookup in one iteration of the event loop, which take about 2 ms together. */
const STEPS_PER_ITERATION = 30;

interface WatchedConnection extends Linked<WatchedConnection> {
  readonly socket: Socket;
  readonly onLost: () => void;
  /** `bytesWritten` of the socket when the host had last acknowledged everything. */
  acknowledgedBytes: number;
  /** `bytesRead` of the socket when `dueAt` was set. */
  bytesRead: number;
  /** When a lookup is needed, in monotonic milliseconds; undefined if nothing is outstanding. */
  dueAt: number | undefined;
}

/** A connection at the start of a lookup. */
interface Candidate {
  readonly connection: WatchedConnection;
  readonly id: TcpId;
  /** The bytes that the kernel has got; undefined if Node.js still holds some. */
  readonly flushedBytes: number | undefined;
}

/** The table lists the sockets of all upstreams, so they share a watch, also across reloads. */
const watches = new WeakMap<Clock, ConnectionWatch>();

/**
 * Watches an established connection until it closes.
 *
 * @param onLost is called under the guard of the socket, and has to destroy it
 */
export function watchConnection(socket: Socket, clock: Clock, onLost: () => void): void {
  let watch = watches.get(clock);
  if (watch === undefined) {
    watch = new ConnectionWatch(clock);
    watches.set(clock, watch);
  }
  watch.add(socket, onLost);
}

class ConnectionWatch {
  readonly #clock: Clock;
  readonly #connections = new ActiveList<WatchedConnection>();
  /** Runs while there are connections. */
  #timer: Timer | undefined;
  #isLookingUp = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(socket: Socket, onLost: () => void): void {
    const connection: WatchedConnection = {
      socket,
      onLost,
      acknowledgedBytes: 0,
      bytesRead: 0,
      dueAt: undefined,
      previous: undefined,
      next: undefined,
    };
    socket.on('close', () => this.#remove(connection));
    this.#connections.add(connection);
    this.#timer ??= this.#clock.every(TICK_MS, () => this.#tick());
  }

  #remove(connection: WatchedConnection): void {
    this.#connections.remove(connection);
    if (this.#connections.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #tick(): void {
    if (this.#isLookingUp) return;

    const now = this.#clock.monotonic();
    let isDue = false;
    this.#connections.each((connection) => {
      const { socket, dueAt } = connection;
      if (socket.destroyed) this.#remove(connection);
      else if (socket.bytesWritten === connection.acknowledgedBytes) return;
      else if (dueAt === undefined || socket.bytesRead !== connection.bytesRead) {
        connection.bytesRead = socket.bytesRead;
        connection.dueAt = now + SILENT_MS;
      } else if (now >= dueAt) isDue = true;
    });
    if (isDue) this.#run(this.#lookUp(now));
  }

  #run(steps: Steps<void>): void {
    for (let i = 0; i < STEPS_PER_ITERATION; i++) {
      this.#isLookingUp = steps.next().done !== true;
      if (!this.#isLookingUp) return;
    }
    this.#clock.endOfIteration(() => this.#run(steps));
  }

  *#lookUp(now: number): Steps<void> {
    const candidates: Candidate[] = [];
    for (const connection of this.#connections.oldestFirst()) {
      const { socket } = connection;
      const id = tcpIdOf(socket);
      const flushedBytes = socket.writableLength === 0 ? socket.bytesWritten : undefined;
      if (id === undefined) this.#remove(connection);
      else candidates.push({ connection, id, flushedBytes });
      if (candidates.length % STEPS_PER_ITERATION === 0) yield;
    }

    const states = yield* readTcpStates(candidates.map(({ id }) => id));
    const answering = new Set<string>();
    for (const { id } of candidates) {
      if (isAnswering(states.get(id.connection))) answering.add(id.remote);
    }
    for (const candidate of candidates) {
      const { connection, id } = candidate;
      const state = states.get(id.connection);
      if (state === undefined || state.retransmissions === 0) settle(candidate, state, now);
      else if (isLost(connection, state, answering.has(id.remote), now)) {
        runGuarded(guardOf(connection.socket), connection.onLost);
        yield;
      }
    }
  }
}

/** Whether the host answers on a connection. One probe of TCP keep-alive may be on its way. */
function isAnswering(state: TcpState | undefined): boolean {
  return state?.unacknowledgedBytes === 0 && state.unansweredProbes <= 1;
}

/** Leaves a connection without retransmissions to keep-alive, or postpones its next lookup. */
function settle(candidate: Candidate, state: TcpState | undefined, now: number): void {
  const { connection, flushedBytes } = candidate;
  if (state?.unacknowledgedBytes === 0 && flushedBytes !== undefined) {
    connection.acknowledgedBytes = flushedBytes;
    connection.dueAt = undefined;
  } else if (connection.dueAt !== undefined) connection.dueAt = now + SILENT_MS;
}

/** @param isHostAnswering whether another connection to the same address and port is intact */
function isLost(
  { socket, dueAt }: WatchedConnection,
  state: TcpState,
  isHostAnswering: boolean,
  now: number,
): boolean {
  if (dueAt === undefined || now < dueAt) return false;
  // If its accept queue fills up during a handshake, a living host drops the packets of that new
  // connection until it has room.
  if (isHostAnswering && socket.bytesRead === 0) return false;
  return isUnanswered(state);
}
