/** Tests how the comparison of limits counts, and that the pages show its stored results. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { it } from 'node:test';
import type { LimitsRun, Outcome } from '../limits/counts.ts';
import { countOutcomes, findDisagreements, resultOf } from '../limits/counts.ts';
import { GUIDE_SETTINGS } from '../limits/failover-cluster.ts';
import { FLEETS, INSTANCES, LIMIT } from '../limits/fleets.ts';
import { describePicture, drawPicture } from '../limits/picture.ts';
import { filesWithLimits, readPublishedLimits } from '../limits/published-limits.ts';
import type { ClientKind } from '../limits/schedule.ts';
import { FLEET_OFFSET_MS, MINUTE_MS, OUTAGE, PHASES } from '../limits/schedule.ts';
import { formatComparison } from '../limits/tables.ts';

const NO_OUTCOMES = { healthy: [], failover: [], crash: [], hang: [] };

function outcome(client: ClientKind, sentMs: number, status = 200, waitMs = 1): Outcome {
  const answeredMs = sentMs + waitMs;
  return { client, plannedMs: sentMs, sentMs, answeredMs, status, isDecided: status < 500 };
}

/** Returns a run in which each fleet has this many equal outcomes in one phase. */
function runWith(length: number, repeated = outcome('flood', 0), phase = 'hang'): LimitsRun {
  const result = countOutcomes({ ...NO_OUTCOMES, [phase]: Array.from({ length }, () => repeated) });
  const fleets = Object.fromEntries(Object.values(FLEETS).map(({ title }) => [title, result]));
  return { machine: 'a machine', versions: [], fleets, takeoversMs: [3_000] };
}

it('the busiest minute of a flood can start at any time, and excludes its end', () => {
  const flood = [0, 10_000, 10_001, 65_000, 69_999, 70_000].map((ms) => outcome('flood', ms));
  const others = [
    outcome('flood', 20_000, 429),
    outcome('burst', 20_000),
    outcome('batch', 0, 429),
  ];

  assert.deepEqual(countOutcomes({ ...NO_OUTCOMES, healthy: [...flood, ...others] }).healthy, {
    floodBusiestMinute: 4,
    floodLastMinute: 3,
    burstFailed: 0,
    batchFailed: 1,
  });
});

it('an error or a 429 is a failure, but a slow response is not', () => {
  const crash = [
    outcome('flood', 11_000, 500, 9_000),
    outcome('newFlood', 19_999),
    outcome('newFlood', 20_000),
    outcome('steady', 11_000, 200, 3_000),
    outcome('steady', 12_000, 500),
    outcome('steady', 13_000, 429),
    outcome('burst', 15_000, 429),
    // The client near its limit counts only from the start of the outage.
    outcome('nearLimit', 9_999, 429),
    outcome('nearLimit', 10_000, 429),
    outcome('nearLimit', 69_000, 500),
  ];
  const result = countOutcomes({ ...NO_OUTCOMES, crash });

  assert.deepEqual(result.crash, {
    floodAllowed: 0,
    newFloodAllowed: 2,
    newFloodAllowedInOutage: 1,
    steadyFailed: 2,
    steadyErrors: 1,
    burstFailed: 1,
    burstErrors: 0,
    nearLimitFailed: 2,
    nearLimitErrors: 1,
  });
  assert.deepEqual(result.longestWaitMs, { failover: 0, crash: 3_000, hang: 0 });
});

it('the table of the empty restart has the flood and the second batch, and lacks nginx', () => {
  const tableOf = (repeated: Outcome) =>
    formatComparison([runWith(7, repeated, 'crash')])
      .split('\n\n')
      .find((table) => table.startsWith('| After that empty restart')) ?? assert.fail('no table');
  const rowOf = (repeated: Outcome) => /^\| Sluice .*/m.exec(tableOf(repeated))?.[0];

  assert.equal(rowOf(outcome('returningFlood', 1_000)), '| Sluice | 7 | 0 |');
  assert.equal(rowOf(outcome('job', 26_000, 429)), '| Sluice | 0 | 7 throttled |');
  assert.equal(rowOf(outcome('job', 26_000, 500)), '| Sluice | 0 | 7 errors |');
  assert.equal(rowOf(outcome('job', -37_000, 429)), '| Sluice | 0 | 0 |');
  assert.doesNotMatch(tableOf(outcome('job', 0)), /nginx/);
});

it('requests without a decision are reported only if Redis was healthy', () => {
  const reportAt = (ms: number) => formatComparison([runWith(2, outcome('steady', ms, 500))]);

  assert.match(reportAt(9_000), /2 with "Envoy, failing closed"/);
  assert.match(reportAt(11_000), /no request got an error/);
  assert.match(reportAt(-45_000), /no request got an error/);
});

it('two counts agree within five requests or a tenth', () => {
  const compare = (a: number, b: number) => findDisagreements(runWith(a), runWith(b))[0];

  assert.equal(compare(0, 5), undefined);
  assert.equal(compare(220, 200), undefined);
  assert.equal(compare(0, 6), 'Sluice: hang.floodAllowed is 0 and 6');
  assert.equal(compare(221, 200), 'Sluice: hang.floodAllowed is 221 and 200');
});

it('two failovers need not agree, and their table shows both', () => {
  const runWithFlood = (allowed: number) => runWith(allowed, outcome('flood', 0), 'failover');
  const runs = [runWithFlood(100), runWithFlood(200)] as const;

  assert.deepEqual(findDisagreements(...runs), []);
  assert.match(formatComparison(runs), /replica takes over.*\n.*\n.*\n\| Sluice \| 100 to 200 \|/);
});

it('no flood gets a new fixed window during a phase with an outage', () => {
  const lastOffsetMs = (Object.keys(FLEETS).length - 1) * FLEET_OFFSET_MS;
  for (const { startMs, clients } of [PHASES.failover, PHASES.crash, PHASES.hang]) {
    const floods = clients.filter(({ kind }) => /flood$/i.test(kind));
    const durationMs = Math.max(...floods.flatMap(({ timesMs }) => timesMs));
    assert.ok((startMs % MINUTE_MS) + lastOffsetMs + durationMs < MINUTE_MS);
  }
});

it('the client on one connection has used 95% of its limit when the outage begins', () => {
  const client = PHASES.failover.clients.find(({ hasOneConnection }) => hasOneConnection);
  const countInMinuteFrom = (startMs: number) =>
    client?.timesMs.filter((ms) => ms >= startMs && ms < startMs + MINUTE_MS).length;

  assert.equal(countInMinuteFrom(OUTAGE.startMs - MINUTE_MS), 95);
  assert.equal(countInMinuteFrom(OUTAGE.startMs), 95);
});

it('the job stays within the limit, even if the limit is divided among the instances', () => {
  const job = PHASES.crash.clients.find(({ kind }) => kind === 'job') ?? assert.fail('no job');
  const requests = job.timesMs.map((ms, i) => ({ ms, instance: job.instanceOf?.(i) }));

  for (const first of requests) {
    const inMinute = requests.filter(({ ms }) => ms >= first.ms && ms < first.ms + MINUTE_MS);
    for (const ofInstance of Map.groupBy(inMinute, ({ instance }) => instance).values()) {
      assert.ok(ofInstance.length <= LIMIT / INSTANCES);
    }
  }
});

it('the Cluster of the failover has the settings of the guide, except for its credentials', () => {
  const guide = new URL('../../../docs/guides/make-redis-highly-available.md', import.meta.url);
  const block = /^cluster-enabled [^`]*/m.exec(readFileSync(guide, 'utf8'))?.[0] ?? '';
  const lines = block.trim().split('\n');
  const settings = lines.filter((line) => !/^(#|requirepass|masterauth|user) /.test(line));

  assert.deepEqual(GUIDE_SETTINGS, Object.fromEntries(settings.map((line) => line.split(' '))));
});

it('in the published failovers, Sluice limits the floods and serves all other clients', () => {
  for (const run of readPublishedLimits()) {
    const { failover } = resultOf(run, FLEETS.sluice.title);

    assert.ok(Math.max(failover.floodAllowed, failover.newFloodAllowed) <= 110);
    assert.equal(failover.burstFailed + failover.nearLimitFailed + failover.steadyFailed, 0);
  }
});

it('the picture and its text alternative show a range if the runs differ', () => {
  const runs = [100, 200].map((count) => runWith(count, outcome('newFlood', 0), 'failover'));

  assert.match(drawPicture(runs), />100 to 200</);
  assert.match(describePicture(runs), /out of 800: Sluice 100 to 200, .* The ideal is 100\./);
});

it('only the chart without a failure shows nginx, which has no Redis', () => {
  const [healthy = '', ...failovers] = describePicture([runWith(1)]).split('The ideal is');

  assert.match(healthy, /nginx/);
  assert.doesNotMatch(failovers.join(''), /nginx/);
});

it('the published runs support the notes in the picture, and the sentence below it', () => {
  const { sluice, envoyLocal, traefik, nginxDivided } = FLEETS;
  for (const run of readPublishedLimits()) {
    for (const { title } of [sluice, envoyLocal, traefik, nginxDivided]) {
      assert.ok(Math.abs(resultOf(run, title).healthy.floodLastMinute - 100) <= 2, title);
    }
    assert.ok(resultOf(run, traefik.title).failover.nearLimitFailed > 0);
    assert.ok(resultOf(run, sluice.title).crash.burstFailed > 0);
    assert.equal(resultOf(run, envoyLocal.title).crash.burstFailed, 0);
    assert.ok(
      resultOf(run, envoyLocal.title).crash.newFloodAllowed >
        resultOf(run, sluice.title).crash.newFloodAllowed,
    );
  }
});

it('the pages and the picture show the published runs, which agree', () => {
  const runs = readPublishedLimits();

  assert.deepEqual(findDisagreements(...runs), []);
  for (const [path, text] of filesWithLimits(runs)) {
    assert.equal(readFileSync(path, 'utf8'), text, `${path}: see npm run bench -- publish`);
  }
});
