/** Checks how the benchmark of the shipped bundle calculates and presents its figures. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Totals } from '../shipped/figures.ts';
import { countFullCollections, percentile, stolenPercentBetween } from '../shipped/figures.ts';
import type { ContestantId, Run, ShippedResults } from '../shipped/tables.ts';
import { formatRatios, formatShipped, withShipped } from '../shipped/tables.ts';

function run(id: ContestantId, round: number, proxyMicros: number, counts?: Partial<Totals>): Run {
  const totals = { requests: 10_000, errors: 0, ...counts };
  const rest = { requestsPerSecond: 3_000, workerMicros: [], peakMib: 200, stolenPercent: 0 };
  return { id, round, figures: { ...rest, proxyMicros, redisMicros: 100, totals } };
}

function resultsOf(...runs: Run[]): ShippedResults {
  return {
    machine: 'a machine',
    load: 'full',
    warmUpSeconds: 20,
    seconds: 15,
    workers: 1,
    memoryMib: 512,
    lacksControlGroup: false,
    maxStolenPercent: 1,
    runs,
  };
}

it('a percentile is the value at its rank', () => {
  const values = Float64Array.from({ length: 1_000 }, (_, i) => 1_000 - i);

  assert.equal(percentile(values, 0.5), 500);
  assert.equal(percentile(values, 0.999), 999);
});

it('stolen time is a share of all time between two readings', () => {
  const before = 'cpu  100 0 100 100 0 0 0 50 0 0\ncpu0 1';
  const after = 'cpu  200 0 150 144 0 0 0 56 30 0\ncpu0 1';

  assert.equal(stolenPercentBetween(before, after), 3);
});

it('full collections are counted for each process, even in interrupted lines', () => {
  const log = [
    '[7:0x2a3f000]      812 ms: Scavenge 30.1 (35.0) -> 29.3 (35.2) MB',
    '[8:0x2a3f000]      900 ms: Mark-Compact (reduce) 40.1 (45.0) -> 29.3 (35.2) MB',
    '[8:0x2a3f000]     1900 ms: {"msg":"request"}',
    'Mark-Compact 40.1 (45.0) -> 29.3 (35.2) MB',
  ].join('\n');

  assert.deepEqual(countFullCollections(log, [7, 8]), [0, 2]);
});

it('full collections are counted in the format of Node.js 26', () => {
  const log = '[7:0x2a3f000]      900 ms: Incremental Mark-Compact 40.1 (45.0) -> 29.3 (35.2) MB';

  assert.deepEqual(countFullCollections(log, [7]), [1]);
});

it('a repetition replaces its run, and is reported', () => {
  const runs = [run('sluice', 0, 900), run('sluice', 0, 300), run('sluice', 1, 200)];
  const table = formatShipped(resultsOf(...runs));

  assert.match(table, /per request, µs \| 350 \(300 to 400\)/);
  assert.match(table, /median of 2 runs.*repeated 1 of 2 runs/);
});

it('ratios include Redis, and compare runs of the same round', () => {
  const results = resultsOf(run('sluice', 0, 100), run('sluice', 1, 300), run('before', 1, 700));

  assert.deepEqual(formatRatios(results), ['- CPU time relative to "Sluice before": 0.50']);
});

it('a few fallback decisions are reported, and much skipped work gets a warning', () => {
  const tableWith = (counts: Partial<Totals>) =>
    formatShipped(resultsOf(run('sluice', 0, 300, counts)));

  assert.match(tableWith({ fallbackDecisions: 4 }), /made 4 decisions without Redis[^*]*$/);
  for (const counts of [{ fallbackDecisions: 11 }, { errors: 11 }, { logLines: 0 }]) {
    assert.match(tableWith(counts), /over 0.1% of the requests/);
  }
});

it('the result reports a failed run and a missing control group', () => {
  const results = resultsOf(run('sluice', 0, 300), { id: 'sluice', round: 1, error: 'crashed' });
  const table = formatShipped({ ...results, memoryMib: 0, lacksControlGroup: true });

  assert.match(table, /no memory limit, because no control group.*1 of the runs failed/);
});

it('a page gets the table between its markers, without the other checkout', () => {
  const results = resultsOf(run('sluice', 0, 300), run('before', 0, 700));
  const page = withShipped('A\n\n[shipped-start]: #\n\n[shipped-end]: #\n\nB\n', results);

  const table = formatShipped(resultsOf(run('sluice', 0, 300)));
  assert.equal(page, `A\n\n[shipped-start]: #\n\n${table}\n\n[shipped-end]: #\n\nB\n`);
  assert.equal(withShipped(page, results), page);
});

it('the terminal shows the decision time, but a page does not', () => {
  const results: ShippedResults = { ...resultsOf(run('sluice', 0, 300)), load: 'steady' };
  const page = withShipped('[shipped-start]: #\n\n[shipped-end]: #\n', results);

  assert.match(formatShipped(results), /decision time/);
  assert.match(page, /median, ms/);
  assert.doesNotMatch(page, /decision time/);
});
