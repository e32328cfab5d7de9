/** The results that the documentation shows, each with the machine on which it was measured. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Report } from './results.ts';
import { formatTable } from './results.ts';

const ROOT = join(import.meta.dirname, '../..');

export const PUBLISHED_FILES = {
  reports: join(ROOT, 'tools/bench/published.json'),
  page: join(ROOT, 'docs/concepts/benchmarks.md'),
  suite: join(ROOT, 'tools/bench/README.md'),
  chart: join(ROOT, 'docs/images/benchmark.svg'),
};

/** Invisible link definitions enclose the table of all scenarios in the suite's README. */
const GENERATED = /(?<=^\[results-start\]: .*\n\n).*(?:\n.*)*?(?=\n\n\[results-end\]: )/m;

/** Returns the published results in the order of the table. */
export function readPublished(): Report[] {
  return JSON.parse(readFileSync(PUBLISHED_FILES.reports, 'utf8'));
}

/**
 * Returns the text of the suite's README with the table of all these results.
 *
 * @throws Error if the README has lost the markers around its table.
 */
export function suiteWith(reports: readonly Report[]): string {
  const suite = readFileSync(PUBLISHED_FILES.suite, 'utf8');
  if (!GENERATED.test(suite)) {
    throw new Error(`${PUBLISHED_FILES.suite} needs [results-start] and [results-end]`);
  }
  return suite.replace(GENERATED, () => formatTable(reports));
}
