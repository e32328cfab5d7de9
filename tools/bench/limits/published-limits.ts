/** Stores two runs of the comparison of limits, and shows them as tables and as a picture. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PUBLISHED_FILES } from '../published.ts';
import { writeResults } from '../results.ts';
import type { LimitsRun } from './counts.ts';
import { findDisagreements } from './counts.ts';
import { describePicture, drawPicture } from './picture.ts';
import { formatComparison } from './tables.ts';

const STORED = join(import.meta.dirname, 'published.json');
const ROOT = join(import.meta.dirname, '../../..');
const README = join(ROOT, 'README.md');
const PICTURE = 'docs/images/limits.svg';
/** Invisible link definitions enclose the generated part of a page. */
const GENERATED = /(?<=^\[limits-start\]: .*\n)[\s\S]*?(?=^\[limits-end\]: )/m;

/**
 * Stores the runs in these JSON files, and updates the pages.
 *
 * @throws Error unless the files hold two runs whose counts agree.
 */
export function publishLimits(files: readonly string[]): void {
  const runs = files.map(readRun);
  const [first, second] = runs;
  assert(first && second && runs.length === 2, 'name the JSON files of two consecutive runs');
  const disagreements = findDisagreements(first, second).join('\n');
  assert(disagreements === '', `the runs disagree; find the cause first:\n${disagreements}`);

  const pages = filesWithLimits(runs);
  writeResults(STORED, runs);
  for (const [path, text] of pages) writeFileSync(path, text);
}

/** Returns the two runs that the pages show. */
export function readPublishedLimits(): [LimitsRun, LimitsRun] {
  return JSON.parse(readFileSync(STORED, 'utf8'));
}

/** Returns the text of each page and of the picture for these runs, by its path. */
export function filesWithLimits(runs: readonly LimitsRun[]): [path: string, text: string][] {
  const { page } = PUBLISHED_FILES;
  return [
    [page, withGenerated(page, formatComparison(runs))],
    [README, withGenerated(README, `![${describePicture(runs)}](${PICTURE})`)],
    [join(ROOT, PICTURE), drawPicture(runs)],
  ];
}

function readRun(file: string): LimitsRun {
  const run: LimitsRun = JSON.parse(readFileSync(file, 'utf8'));
  assert(run.fleets !== undefined, `${file} is not a result of npm run bench -- limits`);
  return run;
}

function withGenerated(path: string, markdown: string): string {
  const text = readFileSync(path, 'utf8');
  assert(GENERATED.test(text), `${path} needs [limits-start] and [limits-end]`);
  return text.replace(GENERATED, () => `\n${markdown}\n\n`);
}
