/** The log of the process: lines of JSON, and the buffer through which they are written. */
import { closeSync, constants, fstatSync, openSync, write, writeSync } from 'node:fs';
import type { Logger } from 'pino';
import { pino, stdTimeFunctions } from 'pino';
import type { Clock, Timer } from '../core/clock.ts';
import { systemClock } from '../core/clock.ts';
import { codeOf, reasonOf } from '../core/errors.ts';

/** Says which lines {@link createLogger} writes, and where to. */
export interface LoggerOptions {
  readonly level: 'debug' | 'info' | 'warn' | 'error' | 'silent';
  /** A file descriptor or a file's path. Default 1, standard output. */
  readonly destination?: number | string;
  readonly clock?: Clock;
}

/** The loggers of the process, and control over the buffer that they share. */
export interface LogSink {
  readonly logger: Logger;
  /** Writes a line of the access log, which ends with a newline, at any level but `silent`. */
  readonly writeAccess: ((line: string) => void) | undefined;
  /** Writes the buffer synchronously. Waits up to a second for a slow reader. */
  flush(): void;
  /** Flushes, and drops all further lines. */
  close(): void;
  /** Number of lines lost: the reader was too slow or has left, or the disk was full. */
  dropped(): number;
}

/**
 * Fields that are redacted at the top of a line and one level below, in case they are logged by
 * mistake.
 */
const SECRETS = ['authorization', 'cookie', 'password', 'secret', 'token', 'headers', 'key'];

/**
 * Creates the loggers of the process, which write lines of JSON. The buffer is also written when
 * the process exits.
 */
export function createLogger(options: LoggerOptions): LogSink {
  const writer = new LogWriter(options.destination ?? 1, options.clock ?? systemClock);
  const logger = pino(
    {
      base: null,
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label: string) => ({ level: label }) },
      level: options.level,
      redact: { paths: [...SECRETS, ...SECRETS.map((name) => `*.${name}`)], censor: '[redacted]' },
      serializers: { err: describeError, error: describeError },
    },
    writer,
  );
  return {
    logger,
    writeAccess: options.level === 'silent' ? undefined : (line) => writer.write(line),
    flush: writer.flush,
    close: () => writer.close(),
    dropped: () => writer.dropped,
  };
}

/** Name, code and a one-line reason, without stack and without passwords in URLs. */
function describeError(error: unknown): object {
  const reason = reasonOf(error).replace(/\/\/[^/@\s]*@/g, '//[redacted]@');
  if (!(error instanceof Error)) return { reason };
  return { type: error.name, code: codeOf(error), reason };
}

/**
 * Maximum size of a write: about 13 or 100 lines of the access log. Workers share the destination,
 * and Linux never mixes writes of up to 4,096 bytes to a pipe, and of up to 32 KiB to a socket or
 * file.
 */
const PIPE_BATCH = 4_000;
const BATCH = 32_000;
/** Maximum time that a line stays in the buffer. */
const FLUSH_MS = 250;
/** Lines that do not fit into the buffer are dropped. */
const MAX_CHARACTERS = 16 * 1024 * 1024;
/** How long a synchronous flush waits for a slow reader. */
const TIMEOUT_MS = 1_000;
const RETRY_MS = 10;

/**
 * Writes lines in batches: on a thread of libuv, or at once to a pipe that has space. A slow reader
 * or a full disk costs lines, but never blocks the gateway.
 *
 * Pino's own writer (sonic-boom 4) retries its last flush forever if the disk is full or the reader
 * of a pipe has left, so that `sluice | head` would not end. A line of the access log costs the
 * event loop 2.2 µs here, and 4.3 µs there.
 */
class LogWriter {
  readonly #clock: Clock;
  readonly #fd: number;
  readonly #ownsFd: boolean;
  readonly #isPipe: boolean;
  readonly #timer: Timer;
  /** Waiting for their write. The last one still takes lines. */
  readonly #batches: string[] = [];
  #characters = 0;
  /** The monotonic time at which the current write started, if a write is in progress. */
  #writingSince: number | undefined;
  #ended = false;
  #dropped = 0;

  /**
   * @param destination a file descriptor, or the path of a file to append to
   * @throws if the file cannot be opened
   */
  constructor(destination: number | string, clock: Clock) {
    this.#clock = clock;
    this.#isPipe = typeof destination === 'number' && isPipe(destination);
    if (typeof destination === 'string') this.#fd = openSync(destination, 'a');
    else this.#fd = this.#isPipe ? reopenNonBlocking(destination) : destination;
    this.#ownsFd = this.#fd !== destination;
    this.#timer = clock.every(FLUSH_MS, () => this.#start());
    process.on('exit', this.flush);
  }

  get dropped(): number {
    return this.#dropped;
  }

  /** @param line with its newline */
  write(line: string): void {
    if (this.#ended || this.#characters + line.length > MAX_CHARACTERS) {
      this.#dropped++;
      return;
    }
    this.#characters += line.length;
    const last = this.#batches.at(-1);
    if (last === undefined || last.length + line.length > (this.#isPipe ? PIPE_BATCH : BATCH)) {
      this.#batches.push(line);
      if (last !== undefined) this.#start();
    } else this.#batches[this.#batches.length - 1] = last + line;
  }

  readonly flush = (): void => {
    const now = this.#clock.monotonic();
    if (this.#writingSince !== undefined && now - this.#writingSince > TIMEOUT_MS) return;
    let bytes = this.#take();
    while (bytes.length > 0) {
      try {
        bytes = bytes.subarray(writeSync(this.#fd, bytes));
        if (bytes.length === 0) bytes = this.#take();
      } catch (error) {
        if (!isBusy(error) || this.#clock.monotonic() - now > TIMEOUT_MS) {
          this.#lost(error, bytes.toString() + this.#batches.splice(0).join(''));
          this.#characters = 0;
          return;
        }
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_MS);
      }
    }
  };

  close(): void {
    this.flush();
    this.#ended = true;
    this.#timer.cancel();
    process.off('exit', this.flush);
    if (this.#ownsFd && this.#writingSince === undefined) closeSync(this.#fd);
  }

  #start(): void {
    if (this.#writingSince !== undefined || this.#ended) return;
    const bytes = this.#take();
    if (bytes.length === 0) return;
    const written =
      this.#isPipe && this.#ownsFd && this.#batches.length < 2 ? this.#writeAtOnce(bytes) : 0;
    if (written === bytes.length) return;
    this.#writingSince = this.#clock.monotonic();
    this.#write(bytes.subarray(written));
  }

  /**
   * A pipe takes a batch in less time than a thread needs to start.
   * @returns the number of bytes written
   */
  #writeAtOnce(bytes: Buffer): number {
    try {
      return writeSync(this.#fd, bytes);
    } catch {
      return 0;
    }
  }

  /** The next batch; empty if there is none. */
  #take(): Buffer {
    const text = this.#batches.shift() ?? '';
    this.#characters -= text.length;
    return Buffer.from(text);
  }

  #write(bytes: Buffer): void {
    write(this.#fd, bytes, (error, written) => {
      if (error !== null && isBusy(error)) this.#clock.after(RETRY_MS, () => this.#write(bytes));
      else if (error === null && written < bytes.length) this.#write(bytes.subarray(written));
      else {
        this.#writingSince = undefined;
        if (error !== null) this.#lost(error, bytes.toString());
        else if (this.#batches.length > 1) this.#start();
      }
    });
  }

  #lost(error: unknown, text: string): void {
    this.#dropped += text.split('\n').length - 1;
    // The reader has left, so no line can be written again. A full disk, in contrast, may have
    // space later.
    const code = codeOf(error);
    if (code === 'EPIPE' || code === 'EBADF' || code === 'ECONNRESET') this.#ended = true;
  }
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
