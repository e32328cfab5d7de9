/** Checks the table of the latency that proxies add. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { formatAddedLatency } from '../added-latency.ts';
import type { Sample } from '../measure.ts';

function sample(p50Ms: number, p99Ms: number): Sample {
  return { proxyMicros: 1, redisMicros: 0, requestsPerSecond: 1, residentMb: 1, p50Ms, p99Ms };
}

function tableOf(proxies: Record<string, (Sample | null)[]>): string {
  const scenarios = [{ id: 'latency', title: '', proxies }];
  return formatAddedLatency({ machine: 'a machine', seconds: 1, scenarios });
}

it('subtracts the latency without a proxy in the same round', () => {
  const decisionTime = { p50Ms: 0.1, p99Ms: 0.2 };
  const table = tableOf({
    'no proxy': [sample(1, 2), sample(3, 6)],
    Sluice: [sample(2, 5), sample(3.5, 7)].map((each) => ({ ...each, decisionTime })),
  });

  assert.equal(
    table.split('\n')[2],
    '| Sluice | 0.75 (0.50 to 1.00) | 2.00 (1.00 to 3.00) ' +
      '| 0.10 (0.10 to 0.10) | 0.20 (0.20 to 0.20) |',
  );
});

// The ranks are those of the published tables of the sign test.
for (const [rounds, cell, caption] of [
  [8, '4.50 (1.00 to 8.00)', 'their range'],
  [9, '5.00 (2.00 to 8.00)', 'its 95% confidence interval'],
  [15, '8.00 (4.00 to 12.00)', 'its 95% confidence interval'],
  [30, '15.50 (10.00 to 21.00)', 'its 95% confidence interval'],
] as const) {
  it(`shows the median of ${rounds} rounds with ${caption}`, () => {
    const times = Array.from({ length: rounds }, (_, i) => rounds - i);
    const table = tableOf({
      'no proxy': times.map(() => sample(0, 0)),
      nginx: times.map((ms) => sample(ms, ms)),
    });

    assert.equal(table.split('\n')[2], `| nginx | ${cell} | ${cell} |  |  |`);
    assert.match(table, new RegExp(`median of ${rounds} rounds, with ${caption}\\.`));
  });
}

it('a table of the medians has no p99', () => {
  const proxies = { 'no proxy': [sample(1, 2)], nginx: [sample(2, 5)] };
  const scenarios = [{ id: 'latency', title: '', proxies }];
  const table = formatAddedLatency({ machine: 'a machine', seconds: 1, scenarios }, ['p50Ms']);

  assert.equal(table.split('\n')[2], '| nginx | 1.00 (1.00 to 1.00) |  |');
  assert.doesNotMatch(table, /p99/);
});

it('refuses a run with a failed round', () => {
  assert.throws(() => tableOf({ 'no proxy': [null], Sluice: [sample(1, 2)] }), /has failed/);
});
