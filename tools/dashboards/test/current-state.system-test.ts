/** Evaluates the tiles of the overview with promtool, in which minutes pass without waiting. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { requireServer } from '../../../test/support/servers/servers.ts';
import { withAllFilters } from '../../demo/panels.ts';
import { overview } from '../overview.ts';

interface Instance {
  readonly job: string;
  readonly requestsPerSecond: number;
  /** Whether the scrapes fail from `OUTAGE_AT_SECONDS` on. */
  readonly dies: boolean;
}

/** The numbers of the tiles by title. A tile that is left out must show "No data". */
type Numbers = Readonly<Record<string, number>>;

const TILES = overview.rows.flatMap((row) => row.panels).filter(({ kind }) => kind === 'stat');
/** Grafana's `$__rate_interval` if the data source has the default scrape interval of 15 s. */
const DEFAULT_RATE_INTERVAL = '60s';
const OUTAGE_AT_SECONDS = 600;
const END_AT_SECONDS = 1_200;

const BUSY: Instance = { job: 'shop', requestsPerSecond: 20, dies: false };
const IDLE: Instance = { ...BUSY, requestsPerSecond: 0 };
const DYING: Instance = { ...BUSY, dies: true };
/** This instance is always running, but the dashboard's filter excludes it. */
const OTHER_RELEASE: Instance = { ...BUSY, job: 'blog' };

const ONE_IDLE_INSTANCE: Numbers = {
  Instances: 1,
  Requests: 0,
  Throttled: 0,
  'Fallback decisions': 0,
  'Slow upstreams': 0,
  'Unanswered requests': 0,
  'Waiting requests': 0,
  'Unique client IPs': 0,
};
const TWO_BUSY_INSTANCES: Numbers = {
  ...ONE_IDLE_INSTANCE,
  Instances: 2,
  Requests: 40,
  Throttled: 0.25,
  'Decision time (p99)': 0.000_99,
  'Unique client IPs': 20,
};

for (const scrapeSeconds of [15, 60]) {
  describe(`the tiles of the overview, with a scrape every ${scrapeSeconds} seconds`, () => {
    const assertTiles = (fleet: readonly Instance[], atSeconds: number, numbers: Numbers) =>
      runPromtool({
        interval: `${scrapeSeconds}s`,
        input_series: [...fleet, OTHER_RELEASE].flatMap((instance, i) =>
          seriesOf(instance, `pod-${i}`, scrapeSeconds),
        ),
        promql_expr_test: expectationsOf(numbers, atSeconds),
      });

    it('show all numbers of a healthy fleet', () =>
      assertTiles([BUSY, BUSY], OUTAGE_AT_SECONDS - 1, TWO_BUSY_INSTANCES));

    it('show zeros for an idle fleet, and no decision time', () =>
      assertTiles([IDLE], OUTAGE_AT_SECONDS - 1, ONE_IDLE_INSTANCE));

    it('still count the requests of an instance that has just ended', () =>
      assertTiles([BUSY, DYING], OUTAGE_AT_SECONDS + 1, { ...TWO_BUSY_INSTANCES, Instances: 1 }));

    it('show only 0 instances after the first failed scrape of a dead fleet', () =>
      assertTiles([DYING, DYING], OUTAGE_AT_SECONDS + 1, { Instances: 0 }));

    it('show only 0 instances six minutes later', () =>
      assertTiles([DYING, DYING], OUTAGE_AT_SECONDS + 360, { Instances: 0 }));
  });
}

/** Returns the series of an instance in promtool's notation. Each client sends once a second. */
function seriesOf({ job, requestsPerSecond, dies }: Instance, name: string, scrapeSeconds: number) {
  const requests = requestsPerSecond * scrapeSeconds;
  const steps = (dies ? OUTAGE_AT_SECONDS : END_AT_SECONDS) / scrapeSeconds - 1;
  const series = (metric: string, labels: string, start: number, increase = 0) => ({
    series: `${metric}{job="${job}",instance="${name}",${labels}}`,
    // Prometheus marks all series of a target as stale when a scrape fails.
    values: `${start}+${increase}x${steps} stale`,
  });

  return [
    series('sluice_build_info', '', 1),
    series('sluice_requests_total', 'outcome="allowed"', 0, requests * 0.75),
    series('sluice_requests_total', 'outcome="denied"', 0, requests * 0.25),
    series('sluice_decision_duration_seconds_bucket', 'sharing="redis",le="0.001"', 0, requests),
    series('sluice_decision_duration_seconds_bucket', 'sharing="redis",le="+Inf"', 0, requests),
    series('sluice_fallback_decisions_total', 'limit="per-key"', 0),
    series('sluice_upstream_slow', 'upstream="shop"', 0),
    series('sluice_upstream_unanswered_requests', 'upstream="shop"', 0),
    series('sluice_queue_length', 'limit="per-key"', 0),
    series('sluice_client_addresses', '', requestsPerSecond),
  ];
}

function expectationsOf(numbers: Numbers, atSeconds: number) {
  return TILES.map(({ title, queries: [query] }) => {
    assert.ok(query, title);
    const expr = query.expr
      .replaceAll('$job', BUSY.job)
      .replaceAll('$__rate_interval', DEFAULT_RATE_INTERVAL);
    const value = numbers[title];
    return {
      // The sum drops the labels, and the rounding is needed because promtool compares exactly.
      expr: `round(sum(${withAllFilters(expr)}) * 1e6) / 1e6`,
      eval_time: `${atSeconds}s`,
      exp_samples: value === undefined ? [] : [{ labels: '{}', value }],
    };
  });
}

function runPromtool(test: object): void {
  const folder = temporaryFolder('tiles');
  const file = join(folder, 'test.yaml');
  // JSON is valid YAML.
  writeFileSync(file, JSON.stringify({ evaluation_interval: '15s', tests: [test] }));
  const { status, stdout, stderr } = spawnSync(requireServer('promtool'), ['test', 'rules', file], {
    encoding: 'utf8',
  });
  assert.equal(status, 0, stdout + stderr);
}
