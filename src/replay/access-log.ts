/**
 * Reads access logs from files or standard input, and yields their requests in the order of time.
 */
import type { Stats } from 'node:fs';
import { createReadStream, statSync } from 'node:fs';
import { pipeline } from 'node:stream';
import { StringDecoder } from 'node:string_decoder';
import { createGunzip } from 'node:zlib';
import { unreadableReason } from '../config/pem-files.ts';
import { SluiceError } from '../core/errors.ts';
import type { LogEntry } from './log-entry.ts';
import { parseLogLine } from './log-formats.ts';
import { showCount } from './numbers.ts';
import type { Progress } from './progress.ts';

/** A request with its place in the log. */
interface LoggedRequest {
  readonly entry: LogEntry;
  readonly file: string;
  readonly line: number;
}

/** A logged request with the time at which it is replayed. */
export interface TimedRequest extends LoggedRequest {
  /** Unix milliseconds, whole. Never less than that of the request before. */
  readonly at: number;
}

interface BadLine {
  readonly file: string;
  readonly line: number;
  readonly reason: string;
  /** Its beginning. */
  readonly text: string;
}

const BAD_LINES_SHOWN = 5;
const BAD_TEXT_SHOWN = 80;

/**
 * Reads access logs, compressed or not, in bounded memory, and sorts their requests by start time:
 * servers log requests in the order in which they end.
 */
export class AccessLog {
  readonly #files: readonly string[];
  readonly #sorter = new RequestSorter();
  /** At most two. */
  readonly #clients = new Set<string>();
  #isForwarded = false;
  #bytesRead = 0;
  /** What the logs contain. Complete once everything was read. */
  readonly report;

  /** @param files `-` is standard input */
  constructor(files: readonly string[]) {
    this.#files = files;
    this.report = {
      logs: files,
      lines: {
        read: 0,
        requests: 0,
        /** Lines that should be requests but cannot be parsed. */
        bad: 0,
        /** Empty lines, comments, and JSON without a request. */
        other: 0,
        firstBad: [] as BadLine[],
        /** Files that ended early. */
        broken: [] as { readonly file: string; readonly reason: string }[],
      },
      /** Unix milliseconds of the first and the last request. */
      fromMs: 0,
      untilMs: 0,
      order: this.#sorter.disorder,
      /** Requests logged with whole seconds only. */
      wholeSeconds: 0,
      /** Requests for which the log has no host. */
      withoutHost: 0,
      /** Requests with status 429 in the log. */
      loggedDenials: 0,
      /** All requests come from one address and have an X-Forwarded-For field. */
      behindOneProxy: false,
    };
  }

  /**
   * Yields all requests in order, in batches.
   * @throws SluiceError SLUICE_USAGE if a file cannot be read, or there is no request
   */
  async *read(progress: Progress): AsyncGenerator<readonly TimedRequest[]> {
    const size = sizeOf(this.#files);
    for (const file of this.#files) {
      const splitter = new LineSplitter();
      let number = 0;
      const parse = (lines: readonly string[]) =>
        lines.flatMap((line) => this.#parse(line, file, ++number));
      for await (const piece of this.#unzip(file)) {
        yield this.#timed(parse(splitter.push(piece)));
        progress(
          size && Math.min(1, this.#bytesRead / size),
          `${showCount(this.report.lines.read)} lines`,
        );
      }
      yield this.#timed(parse(splitter.end()));
    }
    yield this.#timed(this.#sorter.end());
    if (this.report.lines.requests === 0) throw new SluiceError('SLUICE_USAGE', this.#whyEmpty());
    this.report.behindOneProxy = this.#clients.size === 1 && this.#isForwarded;
  }

  /** The content of the file. If gzip is damaged or truncated, what comes before. */
  async *#unzip(file: string): AsyncGenerator<Buffer> {
    const pieces = this.#readFile(file);
    let { value: head } = await pieces.next();
    // A pipe may deliver a single byte.
    while (head?.length === 1) {
      const { value: more } = await pieces.next();
      if (more === undefined) break;
      head = Buffer.concat([head, more]);
    }
    if (head === undefined) return;
    if (head[0] !== 0x1f || head[1] !== 0x8b) {
      yield head;
      yield* pieces;
      return;
    }
    const compressed = async function* (first: Buffer): AsyncGenerator<Buffer> {
      yield first;
      yield* pieces;
    };
    try {
      // The error reaches the loop, too.
      for await (const piece of pipeline(compressed(head), createGunzip(), () => {}))
        yield piece as Buffer;
    } catch (error) {
      if (error instanceof SluiceError) throw error;
      this.report.lines.broken.push({
        file,
        reason: `truncated or damaged gzip: ${unreadableReason(error)}`,
      });
    }
  }

  async *#readFile(file: string): AsyncGenerator<Buffer, undefined> {
    try {
      for await (const piece of file === '-' ? process.stdin : createReadStream(file)) {
        this.#bytesRead += (piece as Buffer).length;
        yield piece as Buffer;
      }
    } catch (error) {
      throw unreadable(file, error);
    }
  }

  /** Returns the requests that are next in order, if any. */
  #parse(text: string, file: string, line: number): readonly TimedRequest[] {
    const { report } = this;
    const { lines } = report;
    lines.read += 1;
    const parsed =
      text.length > MAX_LINE ? { error: `longer than ${MAX_LINE / 1024} KiB` } : parseLogLine(text);
    if (parsed === 'other') {
      lines.other += 1;
      return NONE;
    }
    if ('error' in parsed) {
      lines.bad += 1;
      if (lines.firstBad.length < BAD_LINES_SHOWN) {
        // Control characters could change the terminal that shows the report.
        const plain = text.slice(0, BAD_TEXT_SHOWN).replace(/[^\P{C}]/gu, '?');
        lines.firstBad.push({
          file,
          line,
          reason: parsed.error,
          text: text.length > BAD_TEXT_SHOWN ? `${plain}…` : plain,
        });
      }
      return NONE;
    }
    const { entry } = parsed;
    lines.requests += 1;
    if (entry.wholeSecond) report.wholeSeconds += 1;
    if (entry.host === undefined) report.withoutHost += 1;
    if (entry.status === 429) report.loggedDenials += 1;
    if (this.#clients.size < 2) this.#clients.add(entry.client);
    if (entry.headers['x-forwarded-for'] !== undefined) this.#isForwarded = true;
    return this.#sorter.push({ entry, file, line });
  }

  #timed(requests: readonly TimedRequest[]): readonly TimedRequest[] {
    this.report.fromMs ||= requests[0]?.at ?? 0;
    this.report.untilMs = requests.at(-1)?.at ?? this.report.untilMs;
    return requests;
  }

  #whyEmpty(): string {
    const { read, firstBad } = this.report.lines;
    const names = this.#files.map((file) => (file === '-' ? 'standard input' : file)).join(', ');
    const [bad] = firstBad;
    if (bad === undefined)
      return `${names}: no request in ${read === 1 ? '1 line' : `${read} lines`}`;
    return `${names}: no line is a valid request (line ${bad.line}: ${bad.reason})`;
  }
}

const NONE: readonly never[] = [];

/** Bytes of all files together; undefined if one is a stream. */
function sizeOf(files: readonly string[]): number | undefined {
  let sum = 0;
  for (const file of files) {
    if (file === '-') return undefined;
    const stats = statOf(file);
    if (stats.isDirectory()) throw new SluiceError('SLUICE_USAGE', `${file} is a directory`);
    if (!stats.isFile()) return undefined;
    sum += stats.size;
  }
  return sum;
}

function statOf(file: string): Stats {
  try {
    return statSync(file);
  } catch (error) {
    throw unreadable(file, error);
  }
}

function unreadable(file: string, error: unknown): SluiceError {
  const name = file === '-' ? 'standard input' : file;
  return new SluiceError('SLUICE_USAGE', `${name} cannot be read: ${unreadableReason(error)}`, {
    cause: error,
  });
}

/** Longest line that is parsed, in characters. The rest of a longer one is dropped. */
export const MAX_LINE = 64 * 1024;

/**
 * Splits UTF-8 text that arrives in pieces into lines, without their line ends and without a byte
 * order mark.
 */
export class LineSplitter {
  readonly #decoder = new StringDecoder('utf8');
  #rest = '';
  #hasBegun = false;

  /** Returns the lines that are complete. */
  push(piece: Buffer): string[] {
    return this.#take(this.#decoder.write(piece));
  }

  /** Returns what is left: at most one line. */
  end(): string[] {
    const lines = this.#take(this.#decoder.end());
    const last = this.#rest;
    this.#rest = '';
    return last === '' ? lines : [...lines, withoutReturn(last)];
  }

  #take(decoded: string): string[] {
    const text = this.#hasBegun || !decoded.startsWith('\uFEFF') ? decoded : decoded.slice(1);
    if (decoded !== '') this.#hasBegun = true;
    const lines = text.split('\n');
    const head = lines[0] ?? '';
    // One character above the maximum marks the line as too long.
    lines[0] = this.#rest + head.slice(0, Math.max(0, MAX_LINE + 1 - this.#rest.length));
    this.#rest = (lines.pop() ?? '').slice(0, MAX_LINE + 1);
    return lines.map(withoutReturn);
  }
}

function withoutReturn(line: string): string {
  return line.endsWith('\r') ? line.slice(0, -1) : line;
}

/** Size of the sorting buffer: two minutes at a few hundred requests per second. */
const HELD = 20_000;
/** Maximum number of requests that are distributed over the same second together. */
const SECOND = 50_000;

/**
 * Sorts requests by time if no more than {@link HELD} lie between their places. Spreads those with
 * a time in whole seconds evenly over the second, in the order of the log, because as a burst they
 * would exceed limits.
 */
export class RequestSorter {
  readonly #held: number;
  #waiting: LoggedRequest[] = [];
  #latest = Number.NEGATIVE_INFINITY;
  #released = Number.NEGATIVE_INFINITY;
  #now = Number.NEGATIVE_INFINITY;
  /** Requests of the same whole second. */
  #second: LoggedRequest[] = [];
  readonly disorder = {
    /** Requests that were logged after later ones. */
    outOfOrder: 0,
    /**
     * Those of them that were too late to be sorted. They are replayed at the time of the previous
     * request.
     */
    late: 0,
    /** Maximum delay of these, in milliseconds. */
    latestMs: 0,
  };

  constructor(held = HELD) {
    this.#held = held;
  }

  /** Returns the requests that are next, if any. */
  push(request: LoggedRequest): readonly TimedRequest[] {
    const { atMs } = request.entry;
    if (atMs < this.#latest) this.disorder.outOfOrder += 1;
    else this.#latest = atMs;
    this.#waiting.push(request);
    // A quarter more is held, because sorting for each request would be slow.
    return this.#waiting.length > this.#held * 1.25
      ? this.#release(this.#waiting.length - this.#held)
      : NONE;
  }

  /** Returns the remaining requests. */
  end(): readonly TimedRequest[] {
    return [...this.#release(this.#waiting.length), ...this.#spreadSecond()];
  }

  #release(count: number): readonly TimedRequest[] {
    this.#waiting.sort((a, b) => a.entry.atMs - b.entry.atMs);
    return this.#waiting.splice(0, count).flatMap((request) => this.#next(request));
  }

  #next(request: LoggedRequest): readonly TimedRequest[] {
    const { atMs, wholeSecond } = request.entry;
    if (atMs < this.#released) {
      this.disorder.late += 1;
      this.disorder.latestMs = Math.max(this.disorder.latestMs, this.#released - atMs);
    } else this.#released = atMs;
    const isSameSecond =
      wholeSecond && atMs === this.#second[0]?.entry.atMs && this.#second.length < SECOND;
    const before = isSameSecond ? NONE : this.#spreadSecond();
    if (!wholeSecond) return [...before, this.#timed(request, atMs)];
    this.#second.push(request);
    return before;
  }

  #spreadSecond(): readonly TimedRequest[] {
    const requests = this.#second;
    this.#second = [];
    return requests.map((request, i) =>
      this.#timed(request, request.entry.atMs + (i * 1_000) / requests.length),
    );
  }

  #timed(request: LoggedRequest, at: number): TimedRequest {
    this.#now = Math.max(this.#now, Math.floor(at));
    return { ...request, at: this.#now };
  }
}
