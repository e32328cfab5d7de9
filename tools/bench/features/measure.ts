/** Measures a row with both sizes of its input. */
import { rmSync } from 'node:fs';
import { seededRandom } from '../../../src/base/random.ts';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { cpuTimeOfEverything } from './cpu-time.ts';
import type { Row, Sampler } from './row.ts';
import { LARGE_FACTOR } from './row.ts';

const DEFAULT_WARM_UP_MS = 800;

/** A baseline that several rows share needs only one warm-up. */
const warmSamplers = new WeakSet<Sampler>();

/** How all rows of a run are measured. */
export interface Method {
  /** The bundled `main.js` of Sluice. */
  readonly main: string;
  /** Stops the servers that several rows share, at the end of the run. */
  readonly runCleanup: AsyncDisposableStack;
  readonly seed: number;
  readonly rounds: number;
  readonly sampleMs: number;
  /** Replaces the `warmUpMs` of all rows. */
  readonly warmUpMs?: number | undefined;
}

/** The microseconds of one operation, with one entry for each round. */
export interface Samples {
  readonly feature: readonly number[];
  readonly baseline: readonly number[];
}

/** The samples of a row. */
export interface Result {
  readonly row: Row;
  readonly usual: Samples;
  readonly large: Samples;
}

/** Measures the usual input, and then the large input. */
export async function measureRow(row: Row, method: Method): Promise<Result> {
  const usual = await measureSize(row, row.size, method);
  const large = await measureSize(row, row.size * LARGE_FACTOR, method);
  return { row, usual, large };
}

/** Runs the feature and its baseline once with a small input. Rejects if either fails. */
export async function checkRow(row: Row, method: Method): Promise<void> {
  const once = { ...method, rounds: 1, sampleMs: 0, warmUpMs: 0 };
  await measureSize(row, row.quickSize ?? row.size, once);
}

/** The feature and the baseline alternate, so that a slow period of the machine affects both. */
async function measureSize(row: Row, size: number, method: Method): Promise<Samples> {
  await using cleanup = new AsyncDisposableStack();
  const dir = temporaryFolder('features');
  cleanup.defer(() => rmSync(dir, { recursive: true, force: true }));
  const random = seededRandom(method.seed);
  const { main, runCleanup } = method;
  const comparison = await row.prepare({ size, random, dir, cleanup, runCleanup, main });

  const sides = ['feature', 'baseline'] as const;
  if (!row.isCold) {
    const warmUpMs = method.warmUpMs ?? row.warmUpMs ?? DEFAULT_WARM_UP_MS;
    for (const side of sides) await warmUp(comparison[side], warmUpMs, method.sampleMs);
  }

  const samples: Record<keyof Samples, number[]> = { feature: [], baseline: [] };
  const rounds = Math.min(method.rounds, row.maxRounds ?? method.rounds);
  for (let round = 0; round < rounds; round++) {
    for (const side of round % 2 === 0 ? sides : sides.toReversed()) {
      samples[side].push(await comparison[side](method.sampleMs));
    }
  }
  return samples;
}

/** V8 compiles code after a number of calls, so a busy machine needs a longer warm-up. */
async function warmUp(sample: Sampler, warmUpMs: number, sampleMs: number): Promise<void> {
  if (warmSamplers.has(sample)) return;
  warmSamplers.add(sample);

  let usedMs = 0;
  while (usedMs < warmUpMs) usedMs += (await cpuTimeOfEverything(() => sample(sampleMs))) / 1_000;
}
