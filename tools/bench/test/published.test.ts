/** Compares the table and the chart of the benchmarks with the stored results. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { it } from 'node:test';
import { formatPlot } from '../plot.ts';
import { PUBLISHED_FILES, readPublished, suiteWith } from '../published.ts';
import type { Report } from '../results.ts';
import { formatTable, reportsOf } from '../results.ts';

/** Returns the reports of one round, from the CPU time of each proxy in each scenario. */
function reportsFrom(micros: Record<string, Record<string, number>>): Report[] {
  const rest = { redisMicros: 0, requestsPerSecond: 1_000, p50Ms: 0.5, p99Ms: 2, residentMb: 1 };
  const scenarios = Object.entries(micros).map(([id, proxies]) => ({
    id,
    title: id,
    proxies: Object.fromEntries(
      Object.entries(proxies).map(([name, proxyMicros]) => [name, [{ ...rest, proxyMicros }]]),
    ),
  }));
  return reportsOf({ machine: 'a machine', seconds: 1, scenarios });
}

it("the suite's README has all published results, and names the machine of each", () => {
  const reports = readPublished();
  const suite = readFileSync(PUBLISHED_FILES.suite, 'utf8');

  assert.equal(suite, suiteWith(reports));
  for (const { machine } of reports) assert.ok(suite.includes(machine), machine);
});

it('the table of all scenarios has the median and the p99 of the latency', () => {
  const table = formatTable(reportsFrom({ 'redis-ordinary': { nginx: 200 } }));

  assert.match(table, /\| ratio \| median in ms \| p99 in ms \|/);
  assert.match(table, /\| 200\.0 \| 1 \| 0\.50 \| 2\.0 \|/);
});

it('the chart has the published results, and says which direction is better', () => {
  const chart = readFileSync(PUBLISHED_FILES.chart, 'utf8');

  assert.equal(chart, formatPlot(readPublished()));
  assert.match(chart, /<text[^>]*>[^<]*lower is better/);
});
