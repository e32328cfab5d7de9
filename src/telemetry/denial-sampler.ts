/**
 * Selects the denials for the access log, so that a flood of denials cannot fill the disk. A second
 * sampler treats malformed requests and other errors of clients like denials.
 */

import { BoundedCache } from '../base/bounded-cache.ts';
import type { Clock, Timer } from '../base/clock.ts';
import { detached } from '../base/text/detached.ts';
import type { RequestEvent } from '../base/vocabulary/telemetry.ts';

/** The denials of one second that have no line in the access log. */
export interface LeftOutDenials {
  /** Counts each request once, whether several limits have denied it or none, as for a block. */
  readonly total: number;
  readonly byLimit: ReadonlyMap<string, number>;
}

/** The settings and dependencies of a {@link DenialSampler}. */
export interface DenialSamplerOptions {
  readonly maxPerSecond: number;
  readonly clock: Pick<Clock, 'now' | 'after'>;
  /** Returns the line of a denial that happened at `atMs`, in Unix milliseconds. */
  readonly lineOf: (event: RequestEvent, atMs: number) => string;
  readonly write: (line: string) => void;
  readonly writeSummary: (leftOut: LeftOutDenials) => void;
}

/** A denial that is logged at the end of its second if lines remain. */
interface HeldDenial {
  /** A copy of the line. The event itself would keep the header of its request in memory. */
  readonly line: string;
  readonly violated: readonly string[];
  readonly atMs: number;
  /** The number of earlier denials of the same key. The lowest rank is logged first. */
  readonly rank: number;
}

interface KeyHistory {
  denials: number;
  lastAtMs: number;
}

const SECOND_MS = 1_000;
/** A key counts as new again after this time without a denial. */
const FORGET_AFTER_MS = 60_000;
/** Bounds the memory, because clients choose their keys. */
const MAX_REMEMBERED_KEYS = 20_000;
/**
 * The part of a second's lines that repeated denials may take at once, unless a flood is already
 * known. Ordinary traffic is thus logged in order, and a new flood leaves lines for other keys.
 */
const IMMEDIATE_SHARE = 0.5;

/**
 * Logs up to `maxPerSecond` denials in each second of the clock, and then one summary of the rest.
 * A second with no more denials than that loses none.
 *
 * The first denial of a key is logged at once. Repeated denials are held until the second ends,
 * and the keys with the fewest denials get the remaining lines. A flood in which every key is new
 * cannot be told from other first denials, and takes their lines.
 */
export class DenialSampler {
  readonly #options: DenialSamplerOptions;
  /** Only keys that were logged or held are added, so a flood of new keys evicts few others. */
  readonly #histories = new BoundedCache<string, KeyHistory>(MAX_REMEMBERED_KEYS);
  /** The current second, in Unix time. */
  #second = Number.NEGATIVE_INFINITY;
  /** The last second in which denials were left out, in Unix time. */
  #floodedSecond = Number.NEGATIVE_INFINITY;
  #written = 0;
  /** Sorted by rank, and never longer than the number of lines that remain in this second. */
  #held: HeldDenial[] = [];
  #leftOut = 0;
  #leftOutByLimit = new Map<string, number>();
  /** Runs only while something waits for the end of the second. */
  #timer: Timer | undefined;

  constructor(options: DenialSamplerOptions) {
    this.#options = options;
  }

  /** Logs a denial now or at the end of the second, or counts it for the summary. */
  add(event: RequestEvent): void {
    const { clock, maxPerSecond, lineOf, write } = this.#options;
    const atMs = clock.now();
    this.#advanceTo(atMs);

    const key = identityOf(event);
    const history = this.#histories.get(key);
    const rank = history === undefined ? 0 : countDenial(history, atMs);
    if (this.#written >= maxPerSecond) {
      this.#leaveOut(event.violated);
      return;
    }
    if (history === undefined) this.#histories.set(key, { denials: 1, lastAtMs: atMs });

    const isFlooded = this.#floodedSecond >= this.#second - 1;
    const hasSpareLines = !isFlooded && this.#written < maxPerSecond * IMMEDIATE_SHARE;
    if (rank === 0 || hasSpareLines) {
      this.#written += 1;
      write(lineOf(event, atMs));
    } else {
      this.#hold(event, atMs, rank);
    }

    const isOverfull = this.#written + this.#held.length > maxPerSecond;
    const displaced = isOverfull ? this.#held.pop() : undefined;
    if (displaced !== undefined) this.#leaveOut(displaced.violated);
  }

  /** Writes the held denials and the summary without waiting for the end of the second. */
  flush(): void {
    const { write, writeSummary } = this.#options;
    this.#timer?.cancel();
    this.#timer = undefined;

    this.#held.sort((a, b) => a.atMs - b.atMs);
    for (const { line } of this.#held) write(line);
    this.#written += this.#held.length;
    this.#held = [];

    if (this.#leftOut === 0) return;
    writeSummary({ total: this.#leftOut, byLimit: this.#leftOutByLimit });
    this.#leftOut = 0;
    this.#leftOutByLimit = new Map();
  }

  /** Ends the current second if `nowMs` lies in another one, also if the clock was set back. */
  #advanceTo(nowMs: number): void {
    const second = Math.floor(nowMs / SECOND_MS);
    if (second === this.#second) return;

    this.flush();
    if (second < this.#second) this.#floodedSecond = Number.NEGATIVE_INFINITY;
    this.#second = second;
    this.#written = 0;
  }

  #hold(event: RequestEvent, atMs: number, rank: number): void {
    const { maxPerSecond, lineOf } = this.#options;
    const { violated } = event;
    // The search starts at the end, where the denials of a flooding key belong.
    const position = this.#held.findLastIndex((held) => held.rank <= rank) + 1;
    // Most denials of a flood end here, without the cost of a line.
    if (this.#written + position >= maxPerSecond) {
      this.#leaveOut(violated);
      return;
    }

    this.#held.splice(position, 0, { line: detached(lineOf(event, atMs)), violated, atMs, rank });
    this.#flushAtEndOfSecond();
  }

  #leaveOut(violated: readonly string[]): void {
    this.#floodedSecond = this.#second;
    this.#leftOut += 1;
    for (const limit of violated) {
      this.#leftOutByLimit.set(limit, (this.#leftOutByLimit.get(limit) ?? 0) + 1);
    }
    this.#flushAtEndOfSecond();
  }

  #flushAtEndOfSecond(): void {
    if (this.#timer !== undefined) return;

    const { clock } = this.#options;
    const endMs = (this.#second + 1) * SECOND_MS;
    const remainingMs = Math.max(0, endMs - clock.now());
    this.#timer = clock.after(remainingMs, () => {
      this.#timer = undefined;
      this.#advanceTo(clock.now());
      // A timer can fire a millisecond before the clock shows the next second.
      if (this.#held.length > 0 || this.#leftOut > 0) this.#flushAtEndOfSecond();
    });
  }
}

/** Adds a denial to the history of its key, and returns the number of earlier denials. */
function countDenial(history: KeyHistory, atMs: number): number {
  const earlier = atMs - history.lastAtMs < FORGET_AFTER_MS ? history.denials : 0;
  history.denials = earlier + 1;
  history.lastAtMs = atMs;
  return earlier;
}

/**
 * Returns a text that is equal for denials of the same keys, or of the same address if the request
 * has no key. It includes the status, so that the 429s of a key do not hide its first 503, and the
 * code of an error for the same reason.
 */
function identityOf({ status, keys = [], clientIp, error = '' }: RequestEvent): string {
  if (keys.length === 0) return `${status} ${clientIp} ${error}`;

  let identity = String(status);
  for (const { limit, hashed } of keys) identity += ` ${limit} ${hashed}`;
  return identity;
}
