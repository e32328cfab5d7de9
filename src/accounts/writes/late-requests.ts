/**
 * Recognizes a request that may have been sent before a block or a removal that it would undo.
 *
 * TCP can deliver a request long after its caller has given up, and has revoked the key elsewhere.
 * The caller's disconnect arrives even later, so it comes too late to stop the request. But no
 * request is older than its connection. The admin listener therefore serves one request on each
 * connection, and a request may undo only revocations that are older than its connection.
 *
 * A request whose connection is late too, as through a proxy, looks new. Only `If-Match` stops it.
 */
import assert from 'node:assert/strict';
import type { Server } from 'node:http';
import type { Socket } from 'node:net';
import { RedirectError } from '../../admin/problems.ts';
import type { Clock } from '../../base/clock.ts';
import type { RecordVersion } from '../../customers/records/record-format.ts';
import { parseRecordId } from '../../customers/records/record-format.ts';
import type { UpdateCaller } from '../../customers/records/record-updates.ts';
import type { Records } from '../../customers/records/records.ts';
import { isRevocation } from '../../customers/records/revocation-rules.ts';
import type { ProblemError } from '../../http/problems/problem-error.ts';

declare module 'fastify' {
  interface FastifyInstance {
    lateRequests: LateRequests;
  }
}

/** If the time of a revocation is unknown, a request is late if it has taken longer than this. */
const PROMPT_MS = 1_000;
/** Clocks are read in whole milliseconds. */
const ROUNDING_MS = 1;

/** When a connection was accepted. */
interface Start {
  /** The time on the monotonic clock. */
  readonly at: number;
  /** The number of revocations that had arrived at this instance. */
  readonly arrivals: number;
}

/** Compares the connections of one server with the revocations in the records. */
export class LateRequests {
  readonly #records: Records;
  readonly #clock: Clock;
  readonly #starts = new WeakMap<Socket, Start>();
  /** The position of each revocation in the order of arrival, from 1. */
  readonly #positions = new WeakMap<RecordVersion, number>();
  #arrivals = 0;

  constructor(server: Server, records: Records, clock: Clock) {
    this.#records = records;
    this.#clock = clock;

    server.on('connection', (socket) => {
      this.#starts.set(socket, { at: clock.monotonic(), arrivals: this.#arrivals });
    });
    records.replica.onChange((changed) => {
      for (const record of changed) {
        const id = parseRecordId(record[0]);
        if (id && isRevocation(id, record[2], clock)) this.#positions.set(record, ++this.#arrivals);
      }
    });
  }

  /**
   * Describes the sender of a request for `Records.update`, which then sends nothing after the
   * sender has disconnected, and rejects with a 307 if the request may be late.
   *
   * After a pause of the network or of this process, a request can arrive together with the
   * disconnect of a caller that gave up long ago. Node.js reads that disconnect only in the next
   * iteration of the event loop, so this method waits until that iteration has ended.
   */
  async callerOf({ socket, url }: { socket: Socket; url: string }): Promise<UpdateCaller> {
    const clock = this.#clock;
    await new Promise<void>((resolve) => clock.endOfIteration(() => clock.endOfIteration(resolve)));

    return {
      isAbandoned: () => socket.readableEnded || socket.destroyed,
      requestedAt: this.#startOf(socket).at,
      beforeEndOf: async (revocation) => {
        if (await this.isRevokedSince(socket, revocation)) throw sendAgain(url);
      },
    };
  }

  /**
   * Resolves with whether a record is a revocation that was made after a connection was accepted.
   * @throws StoreError if the store is unavailable
   */
  async isRevokedSince(socket: Socket, record: RecordVersion): Promise<boolean> {
    const start = this.#startOf(socket);
    if ((this.#positions.get(record) ?? 0) <= start.arrivals) return false;

    // A revocation takes up to a second to arrive from another instance, so it may still be older.
    // Each age is measured on one clock, so an offset between the two clocks has no influence.
    const connectionAge = this.#clock.monotonic() - start.at;
    const revocationAge = await this.#records.ageOf(record);
    if (revocationAge === undefined) return true;

    // The version is from a clock that is ahead, such as the clock of a former primary.
    if (revocationAge < -ROUNDING_MS) return connectionAge > PROMPT_MS;
    return Math.max(0, revocationAge) + ROUNDING_MS < connectionAge;
  }

  #startOf(socket: Socket): Start {
    const start = this.#starts.get(socket);
    assert.ok(start !== undefined, 'a request belongs to a connection of this server');
    return start;
  }
}

/**
 * Creates the response to a request that may be late. It is a redirect to the same URL, because a
 * pool may have opened the connection in advance. Its HTTP client then repeats the request without
 * an error, whereas a caller that has given up repeats nothing.
 */
function sendAgain(url: string): ProblemError {
  // A relative reference also works behind a proxy that adds a prefix. It needs a path, because
  // Java resolves a bare query by RFC 2396, which drops the last segment.
  const lastSegmentAndQuery = url.replace(/^[^?]*\//, '');
  return new RedirectError(`./${lastSegmentAndQuery}`, {
    status: 307,
    detail:
      'the request was stopped, because it would undo a block or a removal that is newer than ' +
      'its connection',
    hint: 'if the change is still right, send it again on a new connection',
  });
}
