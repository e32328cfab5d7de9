/** Merges the requests of several logs by time. */
import { Heap } from '../../../limiter/waiting/heap.ts';
import type { LoggedRequest } from './request-sorter.ts';

/** A log that has not been opened yet. */
export interface UnreadLog {
  /** The time of its first request in Unix milliseconds, or negative infinity if it is unknown. */
  readonly startMs: number;
  /** Yields the requests of each piece of the log. The first call of `next` opens the log. */
  readonly pieces: AsyncGenerator<NextRequest, undefined>;
}

/** Returns the next request of a piece, or undefined at its end. */
type NextRequest = () => LoggedRequest | undefined;

/** The position of the merge in one log. */
interface Cursor {
  readonly pieces: UnreadLog['pieces'];
  piece: NextRequest | undefined;
  /** The next request, which is undefined until it has been read. */
  request: LoggedRequest | undefined;
  atMs: number;
  /** Makes logs with the same time alternate, so that each is spread over a whole second. */
  sequence: number;
}

const BATCH_SIZE = 500;

/**
 * Yields the requests of all logs in batches, always continuing with the log whose next request is
 * the earliest. It does not change the order within a log.
 *
 * A log is opened only when the merge reaches its start. Memory and open files therefore grow with
 * the number of logs that overlap in time, and not with the number of rotated files.
 */
export async function* mergeLogs(logs: readonly UnreadLog[]): AsyncGenerator<LoggedRequest[]> {
  const cursors = new Heap<Cursor>((a, b) =>
    a.atMs === b.atMs ? a.sequence - b.sequence : a.atMs - b.atMs,
  );
  let sequence = 0;
  for (const { pieces, startMs: atMs } of logs) {
    cursors.put({ pieces, piece: undefined, request: undefined, atMs, sequence: sequence++ });
  }

  let batch: LoggedRequest[] = [];
  try {
    for (let cursor = cursors.first; cursor !== undefined; cursor = cursors.first) {
      if (cursor.request !== undefined) batch.push(cursor.request);
      cursor.request = cursor.piece?.();
      if (cursor.request === undefined || batch.length >= BATCH_SIZE) {
        yield batch;
        batch = [];
      }

      if (cursor.request === undefined) {
        cursor.piece = (await cursor.pieces.next()).value;
        if (cursor.piece === undefined) cursors.delete(cursor);
      } else {
        cursor.atMs = cursor.request.entry.atMs;
        cursor.sequence = sequence++;
        // This moves the cursor to its new place in the heap.
        if (cursors.size > 1) cursors.put(cursor);
      }
    }
  } finally {
    await Promise.all(logs.map(({ pieces }) => pieces.return(undefined)));
  }
}
