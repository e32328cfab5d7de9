/** The buffer through which the lines of the log are written. */
import assert from 'node:assert/strict';
import { closeSync, constants, fstatSync, openSync, write, writeSync } from 'node:fs';
import type { Clock, Timer } from '../base/clock.ts';
import { codeOf } from '../base/errors.ts';

/**
 * Maximum size of a write: about 13 or 100 lines of the access log. Workers share the destination,
 * and Linux never mixes writes of up to 4,096 bytes to a pipe, and of up to 32 KiB to a socket or
 * file.
 */
const PIPE_BATCH_BYTES = 4_000;
const BATCH_BYTES = 32_000;
/** Maximum time that a line stays in the buffer. */
const FLUSH_INTERVAL_MS = 250;
/** Lines that do not fit into the buffer are dropped. */
const MAX_BUFFERED_BYTES = 16 * 1024 * 1024;
/** How long a synchronous flush waits for a slow reader. */
const FLUSH_TIMEOUT_MS = 1_000;
const RETRY_MS = 10;
/** With more than one write for each new batch, a backlog shrinks even in a busy process. */
const WRITES_PER_NEW_BATCH = 2;
/** Bounds the time that a timer spends on a backlog before requests are served again. */
const WRITES_PER_TIMER = 64;
const NEWLINE = 0x0a;

/**
 * Writes lines in batches. A slow reader or a full disk costs lines, but never blocks the gateway.
 *
 * A non-blocking pipe is written synchronously, because it takes a batch in less time than a thread
 * needs to start. Any other destination could block, so a thread of libuv writes to it. That thread
 * gets only one batch in each iteration of the event loop, which keeps the lines in order.
 *
 * Pino's own writer (sonic-boom 4) retries its last flush forever if the disk is full or the reader
 * of a pipe has left, so that `sluice | head` would not end. A line of the access log costs the
 * event loop 2.2 µs with this class, and 4.3 µs with sonic-boom.
 */
export class LogWriter {
  readonly #clock: Clock;
  readonly #fd: number;
  readonly #ownsFd: boolean;
  readonly #isNonBlocking: boolean;
  readonly #maxBatchBytes: number;
  readonly #timer: Timer;
  #retryTimer: Timer | undefined;
  /** The latest lines, which do not fill a batch yet. */
  #openBatch = '';
  /**
   * The batches that wait to be written, oldest first. They are bytes, because a joined string
   * keeps its parts in memory, and the path of a request keeps the whole header.
   */
  readonly #batches: Buffer[] = [];
  #waitingBytes = 0;
  /** The write that a thread is working on, with its start on the monotonic clock. */
  #backgroundWrite: { readonly startedAt: number; onEnd?: () => void } | undefined;
  #isEnded = false;
  #dropped = 0;

  /**
   * @param destination a file descriptor, or the path of a file to append to
   * @throws if the file cannot be opened
   */
  constructor(destination: number | string, clock: Clock) {
    this.#clock = clock;
    const writesToPipe = typeof destination === 'number' && isPipe(destination);
    if (typeof destination === 'string') this.#fd = openSync(destination, 'a');
    else this.#fd = writesToPipe ? reopenNonBlocking(destination) : destination;
    this.#ownsFd = this.#fd !== destination;
    this.#isNonBlocking = writesToPipe && this.#ownsFd;
    this.#maxBatchBytes = writesToPipe ? PIPE_BATCH_BYTES : BATCH_BYTES;
    this.#timer = clock.every(FLUSH_INTERVAL_MS, () => {
      // Behind a backlog, the open batch can still fill up.
      if (this.#batches.length === 0) this.#closeBatch();
      this.#writeBatches(WRITES_PER_TIMER);
    });
    process.on('exit', this.flush);
  }

  get dropped(): number {
    return this.#dropped;
  }

  /** Adds a line, which must end with a newline. Drops the line if the buffer is full. */
  write(line: string): void {
    // Counting bytes would copy each line. `#closeBatch` handles characters of several bytes.
    const openLength = this.#openBatch.length + line.length;
    if (this.#isEnded || this.#waitingBytes + openLength > MAX_BUFFERED_BYTES) {
      this.#dropped++;
      return;
    }

    if (openLength <= this.#maxBatchBytes) {
      this.#openBatch += line;
      return;
    }

    const newBatches = this.#closeBatch();
    this.#openBatch = line;
    this.#writeBatches(newBatches * WRITES_PER_NEW_BATCH);
  }

  /** Writes all lines synchronously. Gives up if the reader takes longer than a second. */
  readonly flush = (): void => {
    const now = this.#clock.monotonic();
    if (this.#backgroundWrite && now - this.#backgroundWrite.startedAt >= FLUSH_TIMEOUT_MS) return;

    this.#closeBatch();
    while (this.#batches.length > 0) {
      if (this.#writeSynchronously()) continue;
      if (this.#clock.monotonic() - now > FLUSH_TIMEOUT_MS) this.#dropAll();
      else blockThread(RETRY_MS);
    }
  };

  /** Waits up to a second for the write of a thread, which a flush could overtake, and flushes. */
  async drain(): Promise<void> {
    const backgroundWrite = this.#backgroundWrite;
    if (backgroundWrite !== undefined) {
      await new Promise<void>((resolve) => {
        backgroundWrite.onEnd = resolve;
        this.#clock.after(FLUSH_TIMEOUT_MS, resolve);
      });
    }
    if (this.#backgroundWrite === undefined) this.flush();
  }

  close(): void {
    this.flush();
    this.#isEnded = true;
    this.#timer.cancel();
    process.off('exit', this.flush);
    if (this.#ownsFd && this.#backgroundWrite === undefined) closeSync(this.#fd);
  }

  /** Queues the open batch as bytes, and returns the number of batches that they fill. */
  #closeBatch(): number {
    if (this.#openBatch === '') return 0;

    // `Buffer.from` would use a pool of 64 KiB, and keep all other data in that pool in memory.
    const bytes = Buffer.allocUnsafeSlow(Buffer.byteLength(this.#openBatch));
    bytes.write(this.#openBatch);
    this.#openBatch = '';

    const batches = splitBetweenLines(bytes, this.#maxBatchBytes);
    this.#batches.push(...batches);
    this.#waitingBytes += bytes.length;
    return batches.length;
  }

  /** Writes up to `maxWrites` of the oldest batches, and arranges for the others to follow. */
  #writeBatches(maxWrites: number): void {
    if (this.#isEnded || this.#batches.length === 0) return;
    if (!this.#isNonBlocking) {
      if (this.#backgroundWrite === undefined) this.#writeInBackground();
      return;
    }

    for (let i = 0; i < maxWrites && this.#batches.length > 0; i++) {
      if (!this.#writeSynchronously()) break;
    }
    if (this.#batches.length > 0) this.#retryLater();
  }

  #retryLater(): void {
    this.#retryTimer ??= this.#clock.after(RETRY_MS, () => {
      this.#retryTimer = undefined;
      this.#writeBatches(WRITES_PER_TIMER);
    });
  }

  /** Writes the oldest batch, or drops it on an error. Returns false if the reader has no room. */
  #writeSynchronously(): boolean {
    const batch = this.#takeBatch();
    try {
      this.#putBack(batch, writeSync(this.#fd, batch));
      return true;
    } catch (error) {
      this.#handleFailedWrite(batch, error);
      return !isBusy(error);
    }
  }

  #writeInBackground(): void {
    const batch = this.#takeBatch();
    this.#backgroundWrite = { startedAt: this.#clock.monotonic() };
    write(this.#fd, batch, (error, writtenBytes) => {
      const onEnd = this.#backgroundWrite?.onEnd;
      this.#backgroundWrite = undefined;
      if (error === null) this.#putBack(batch, writtenBytes);
      else this.#handleFailedWrite(batch, error);

      // If `drain` is waiting, it writes the remaining batches itself.
      if (onEnd !== undefined) onEnd();
      else if (isBusy(error)) this.#retryLater();
      else this.#writeBatches(1);
    });
  }

  #takeBatch(): Buffer {
    const batch = this.#batches.shift();
    assert(batch !== undefined, 'a write starts only if a batch waits');
    this.#waitingBytes -= batch.length;
    return batch;
  }

  /** Returns the part of a batch that was not written to the front of the queue. */
  #putBack(batch: Buffer, writtenBytes: number): void {
    if (writtenBytes === batch.length) return;
    this.#batches.unshift(batch.subarray(writtenBytes));
    this.#waitingBytes += batch.length - writtenBytes;
  }

  #handleFailedWrite(batch: Buffer, error: unknown): void {
    if (isBusy(error)) {
      this.#putBack(batch, 0);
      return;
    }

    this.#dropped += countLines(batch);
    // The reader has left, so no line can be written again. A full disk, in contrast, may have
    // space later.
    const code = codeOf(error);
    if (code === 'EPIPE' || code === 'EBADF' || code === 'ECONNRESET') {
      this.#isEnded = true;
      this.#dropAll();
    }
  }

  #dropAll(): void {
    this.#closeBatch();
    for (const batch of this.#batches.splice(0)) this.#dropped += countLines(batch);
    this.#waitingBytes = 0;
  }
}

/** Splits lines into pieces of up to `maxBytes`. A longer line becomes a piece of its own. */
function splitBetweenLines(lines: Buffer, maxBytes: number): Buffer[] {
  const pieces: Buffer[] = [];
  let rest = lines;
  while (rest.length > maxBytes) {
    const end = Math.max(rest.lastIndexOf(NEWLINE, maxBytes - 1), rest.indexOf(NEWLINE)) + 1;
    assert(end > 0, 'each line ends with a newline');
    pieces.push(rest.subarray(0, end));
    rest = rest.subarray(end);
  }
  if (rest.length > 0) pieces.push(rest);
  return pieces;
}

function countLines(bytes: Buffer): number {
  let count = 0;
  for (let at = bytes.indexOf(NEWLINE); at !== -1; at = bytes.indexOf(NEWLINE, at + 1)) count++;
  return count;
}

/** Sleeps without returning to the event loop, which no longer runs when the process exits. */
function blockThread(ms: number): void {
  const neverNotified = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  Atomics.wait(neverNotified, 0, 0, ms);
}

function isPipe(fd: number): boolean {
  try {
    return fstatSync(fd).isFIFO();
  } catch {
    return false;
  }
}

/**
 * Opens a pipe again in non-blocking mode, because a blocked write would keep the process from
 * exiting. Other processes that share the pipe are not affected. Linux only; elsewhere, and without
 * permission, the descriptor stays as it is.
 */
function reopenNonBlocking(fd: number): number {
  try {
    return openSync(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_NONBLOCK);
  } catch {
    return fd;
  }
}

/** Whether a non-blocking pipe or terminal is full. */
function isBusy(error: unknown): boolean {
  const code = codeOf(error);
  return code === 'EAGAIN' || code === 'EBUSY' || code === 'EINTR';
}
