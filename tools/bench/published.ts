/** The results that the documentation shows, each with the machine on which it was measured. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Report } from './results.ts';
import { formatTable } from './results.ts';

const ROOT = join(import.meta.dirname, '../..');

export const PUBLISHED_FILES = {
  reports: join(ROOT, 'tools/bench/published.json'),
  page: join(ROOT, 'docs/concepts/benchmarks.md'),
  chart: join(ROOT, 'docs/images/benchmark.svg'),
};

/** Invisible link definitions enclose the part of the page that is generated. */
const GENERATED = /(?<=^\[results-start\]: .*\n\n).*(?:\n.*)*?(?=\n\n\[results-end\]: )/m;

/** Returns the published results in the order of the page. */
export function readPublished(): Report[] {
  return JSON.parse(readFileSync(PUBLISHED_FILES.reports, 'utf8'));
}

/**
 * Returns the text of the page with a table of these results.
 *
 * @throws Error if the page has lost the markers around its table.
 */
export function pageWith(reports: readonly Report[]): string {
  const page = readFileSync(PUBLISHED_FILES.page, 'utf8');
  if (!GENERATED.test(page)) {
    throw new Error(`${PUBLISHED_FILES.page} needs [results-start] and [results-end]`);
  }
  return page.replace(GENERATED, () => formatTable(reports));
}
