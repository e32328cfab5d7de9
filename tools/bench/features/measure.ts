/** Measures a row with both sizes of its input. */
import { rmSync } from 'node:fs';
import { seededRandom } from '../../../src/base/random.ts';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import type { Row } from './row.ts';
import { LARGE_FACTOR } from './row.ts';

/** How all rows of a run are measured. */
export interface Method {
  /** The bundled `main.js` of Sluice. */
  readonly main: string;
  readonly seed: number;
  readonly rounds: number;
  readonly sampleMs: number;
  /** The time for which a feature, and then its baseline, runs before the first sample. */
  readonly warmUpMs: number;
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
export async function checkRow(row: Row, main: string, seed: number): Promise<void> {
  const method = { main, seed, rounds: 1, sampleMs: 0, warmUpMs: 0 };
  await measureSize(row, row.quickSize ?? row.size, method);
}

/** The feature and the baseline alternate, so that a slow period of the machine affects both. */
async function measureSize(row: Row, size: number, method: Method): Promise<Samples> {
  await using cleanup = new AsyncDisposableStack();
  const dir = temporaryFolder('features');
  cleanup.defer(() => rmSync(dir, { recursive: true, force: true }));
  const random = seededRandom(method.seed);
  const comparison = await row.prepare({ size, random, dir, cleanup, main: method.main });

  const sides = ['feature', 'baseline'] as const;
  if (!row.isCold && method.warmUpMs > 0) {
    for (const side of sides) await comparison[side](method.warmUpMs);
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
