/** Measures the memory of this process, as a backstop for the estimates of what clients hold. */
import { memoryUsage } from 'node:process';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Clock } from '../core/clock.ts';
import { availableMemory } from './memory-budget.ts';

/** Below this share, memory is plentiful. */
export const PLENTIFUL_SHARE = 0.7;
/** Garbage counts as used. Above this share, the gauge collects it to see what remains. */
const COLLECT_SHARE = 0.8;
/** The next collection waits for this much growth, unless the caller asks for it. */
const COLLECT_STEP = 0.03;
/** The pause after a collection is this many times as long as the collection has blocked. */
const PAUSE_FACTOR = 3;
/** However much the process needs for itself, clients may use this share of the memory. */
const MIN_CLIENT_SHARE = 1 / 8;
/** V8's heap limit includes three semi-spaces for new objects, which hold nothing for long. */
const YOUNG_BYTES = 3 * 16 * 1024 ** 2;
/** With up to this much memory, a semi-space has 1 MiB instead of 16 MiB, which is negligible. */
const SMALL_MEMORY_BYTES = 512 * 1024 ** 2;

/** The memory that Node.js needs outside of the heap and the buffers. */
const NATIVE_BYTES = 64 * 1024 ** 2;
/** This much of the resident memory is program code, which the system can drop and read again. */
const CODE_BYTES = 32 * 1024 ** 2;
/** Reading the resident memory takes system calls, so a result is used for this long. */
const RESIDENT_MAX_AGE_MS = 10;

/** The memory of a process, and its garbage collector. */
export interface ProcessMemory {
  /** Returns the used share of each kind of memory that can run out, including garbage. */
  shares(): readonly number[];
  /** A minor collection frees only new objects, in milliseconds. A major one frees all garbage. */
  collect(type: 'minor' | 'major'): void;
}

/** A result of {@link MemoryGauge.read}. */
export interface MemoryReading {
  /** How much of the memory is in use. At 1, the process is about to end. */
  readonly share: number;
  /** Whether the garbage was collected. Otherwise the share is only an upper bound. */
  readonly isExact: boolean;
}

/**
 * Measures how close the memory in use comes to ending the process.
 *
 * V8 does not report how much is garbage, and an idle process may keep its garbage for minutes. So
 * the gauge forces a collection when memory seems to run out. A collection blocks the process for
 * up to a second, and collections take at most a quarter of the time.
 */
export class MemoryGauge {
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #memory: ProcessMemory;
  /** The share that each kind of memory has without clients, until that kind is plentiful. */
  readonly #baselines = new Map<number, number>();
  /** The lowest share since the last collection. */
  #liveShare = 0;
  /** The monotonic time before which no major collection is forced. */
  #pausedUntil = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, 'monotonic'>, memory: ProcessMemory) {
    this.#clock = clock;
    this.#memory = memory;
    // What is loaded at the start, such as a GeoIP database, must not cause any refusals.
    const isFull = this.#share() > PLENTIFUL_SHARE && this.read(true).share > PLENTIFUL_SHARE;
    if (isFull) this.acceptAsBaseline();
  }

  /**
   * Measures the memory. While it is plentiful, this takes about a microsecond.
   *
   * @param wantsExact whether to collect the garbage even if the memory has not grown
   */
  read(wantsExact: boolean): MemoryReading {
    const mark = wantsExact ? 0 : Math.max(COLLECT_SHARE, this.#liveShare + COLLECT_STEP);
    let share = this.#share();
    if (share > mark) {
      this.#memory.collect('minor');
      share = this.#share();
    }

    const startedAt = this.#clock.monotonic();
    if (share <= mark || startedAt < this.#pausedUntil) {
      this.#liveShare = Math.min(this.#liveShare, share);
      return { share, isExact: false };
    }

    this.#memory.collect('major');
    const endedAt = this.#clock.monotonic();
    this.#pausedUntil = endedAt + (endedAt - startedAt) * PAUSE_FACTOR;
    this.#liveShare = this.#share();
    return { share: this.#liveShare, isExact: true };
  }

  /**
   * Stops counting what is in use now, until memory is plentiful. Shares then refer to the
   * remaining room. Call it only after an exact reading, and while clients hold nothing.
   */
  acceptAsBaseline(): void {
    for (const [kind, share] of this.#memory.shares().entries()) this.#baselines.set(kind, share);
    this.#liveShare = 0;
  }

  /** Returns the highest share of any kind of memory. */
  #share(): number {
    let highest = 0;
    for (const [kind, share] of this.#memory.shares().entries()) {
      if (share < PLENTIFUL_SHARE) this.#baselines.delete(kind);
      const baseline = this.#baselines.get(kind) ?? 0;
      highest = Math.max(highest, (share - baseline) / Math.max(1 - baseline, MIN_CLIENT_SHARE));
    }
    return highest;
  }
}

/**
 * Returns the memory of this process, which has three kinds: the heap, the heap together with the
 * buffers, and the resident memory.
 *
 * Only the resident memory shows TLS sessions. It also includes freed buffers that the allocator
 * keeps, which shedding cannot release. Its share therefore rises late: it is 0 when the process
 * uses half of its memory, and 1 when it uses all of it.
 *
 * @param processes the number of processes that share the container or machine
 */
export function processMemory(clock: Pick<Clock, 'monotonic'>, processes: number): ProcessMemory {
  const available = availableMemory();
  const half = available / processes / 2;
  const youngBytes = available > SMALL_MEMORY_BYTES ? YOUNG_BYTES : 0;
  const maxHeapBytes = getHeapStatistics().heap_size_limit - youngBytes;
  const maxTotalBytes = Math.max(2 * half - NATIVE_BYTES, half);
  let collector: NodeJS.GCFunction | undefined;
  let residentShare = 0;
  let residentReadAt = Number.NEGATIVE_INFINITY;
  return {
    shares() {
      if (clock.monotonic() - residentReadAt > RESIDENT_MAX_AGE_MS) {
        residentShare = (memoryUsage.rss() - CODE_BYTES - half) / half;
        residentReadAt = clock.monotonic();
      }
      const { used_heap_size: heap, external_memory: buffers } = getHeapStatistics();
      return [heap / maxHeapBytes, (heap + buffers) / maxTotalBytes, residentShare];
    },
    collect(type) {
      collector ??= exposeCollector();
      // Only a collection of last resort returns free pages to the system. It takes thrice as long.
      const flavor = residentShare > PLENTIFUL_SHARE ? 'last-resort' : 'regular';
      if (type === 'major') collector({ type, flavor, execution: 'sync' });
      // V8 frees buffers in the background, and subtracts them only at its next collection.
      collector({ type: 'minor' });
      residentReadAt = Number.NEGATIVE_INFINITY;
    },
  };
}

/** Returns V8's garbage collector. A process whose memory stays plentiful never sets the flags. */
function exposeCollector(): NodeJS.GCFunction {
  // By default, V8 ends the process after four collections in a row that leave 80% of the heap.
  setFlagsFromString('--no-detect-ineffective-gcs-near-heap-limit');
  setFlagsFromString('--expose-gc');
  return runInNewContext('gc');
}
