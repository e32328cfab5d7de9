/** Compares the table and the chart of the benchmarks with the stored results. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { it } from 'node:test';
import { formatPlot } from '../../tools/bench/plot.ts';
import { PUBLISHED_FILES, pageWith, readPublished } from '../../tools/bench/published.ts';

it('the page has the published results, and names the machine of each', () => {
  const reports = readPublished();
  const page = readFileSync(PUBLISHED_FILES.page, 'utf8');

  assert.equal(page, pageWith(reports));
  for (const { machine } of reports) assert.ok(page.includes(machine), machine);
});

it('the chart has the published results, and says which direction is better', () => {
  const chart = readFileSync(PUBLISHED_FILES.chart, 'utf8');

  assert.equal(chart, formatPlot(readPublished()));
  assert.match(chart, /<text[^>]*>[^<]*lower is better/);
});
