/** What a row of the benchmark declares, and what the benchmark gives it. */
import type { Random } from '../../../src/base/random.ts';

/** The large input of each row is this many times its usual input. */
export const LARGE_FACTOR = 10;

/**
 * Takes one sample, and resolves with the CPU time of one operation in microseconds. A short
 * operation is repeated for about `durationMs`, and a long one runs once. Rejects if an operation
 * has a wrong result, so that a fast failure never counts as a success.
 */
export type Sampler = (durationMs: number) => Promise<number>;

/** A feature and its baseline, ready to be measured with one input. */
export interface Comparison {
  readonly feature: Sampler;
  readonly baseline: Sampler;
}

/** The surroundings of one row with one size of its input. */
export interface Context {
  /** The size of the input, in the unit of the row. */
  readonly size: number;
  /** The only source of the input. Its numbers follow from `--seed`. */
  readonly random: Random;
  /** An empty directory, which is removed after the measurement. */
  readonly dir: string;
  /** Stops the servers that are added to it, after the measurement. */
  readonly cleanup: AsyncDisposableStack;
  /** Stops the servers that several rows share, after the last row. */
  readonly runCleanup: AsyncDisposableStack;
  /** The bundled `main.js` of the Sluice that is measured. The library is in the same directory. */
  readonly main: string;
}

/** The highest acceptable values. */
export interface Target {
  /** The feature's time divided by the baseline's time, with the usual input. */
  readonly usual?: number;
  /** The same ratio with the large input. */
  readonly large?: number;
  /** The feature's time with the large input, divided by its time with the usual input. */
  readonly growth?: number;
}

/** One feature, which is measured beside a baseline with a usual and a large input. */
export interface Row {
  /** A unique name such as `proxy/routes`. `--only` selects rows by the start of their names. */
  readonly name: string;
  /** What the feature is compared with, such as `a plain GET`. */
  readonly baseline: string;
  /** The size of the usual input. */
  readonly size: number;
  /** What `size` counts, in the plural, such as `lines`. */
  readonly unit: string;
  /** The size with `--quick`, which only checks that the row works. The default is `size`. */
  readonly quickSize?: number;
  readonly target?: Target;
  /** The highest number of samples, for a row whose operation takes seconds. */
  readonly maxRounds?: number;
  /** Each sample starts a new process, so a warm-up would have no effect. */
  readonly isCold?: boolean;
  /**
   * The CPU time of the warm-up of each side, including its clients. An operation that runs much
   * code for a few microseconds needs more than the default.
   */
  readonly warmUpMs?: number;
  /** Creates the input and starts the servers. Its CPU time does not count. */
  prepare(context: Context): Comparison | Promise<Comparison>;
}
