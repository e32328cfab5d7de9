/**
 * A Redis Cluster and leaders decide like one Redis. The test draws limits with one key, and sends
 * the same bursts to a fleet on each store. All windows are so long that no unit returns meanwhile.
 */
import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import fc from 'fast-check';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import { ENDLESS } from '../../support/time/endless-window.ts';
import { Bursts, countStatuses, times } from './bursts.ts';
import type { PairWithStore, StoreName } from './fleets.ts';
import { startPairWithStore } from './fleets.ts';

const MOST_REQUESTS = 24;
const BAN_AFTER = 3;
/** Each instance counts its own denials, so each of the two gets enough requests for a ban. */
const FLOOD = 2 * (MOST_REQUESTS + BAN_AFTER);
/** The windows are far apart, because Sluice rejects a rate that can never deny first. */
const WINDOWS = ['1d', '30d', '900d'];

const drawnLimit = fc.record({
  algorithm: fc.constantFrom(
    'sliding-window',
    'sliding-window',
    'token-bucket',
    'fixed-window',
    'concurrency',
  ),
  windows: fc.subarray(WINDOWS, { minLength: 1 }),
  cost: fc.constantFrom(1, 1, 2),
  ban: fc.constantFrom(undefined, { for: '2h' }, { for: '3d' }, { for: '3d', after: BAN_AFTER }),
});

const drawnScenario = fc.record({
  limits: fc.array(drawnLimit, { minLength: 1, maxLength: 3 }),
  // No two rates allow the same number of requests. Otherwise, the wait and the bans would depend
  // on which of their denials an instance has cached.
  capacities: fc.uniqueArray(fc.integer({ min: 1, max: MOST_REQUESTS }), {
    minLength: 3 * WINDOWS.length,
    maxLength: 3 * WINDOWS.length,
  }),
  earlierRequests: fc.nat(MOST_REQUESTS),
});

interface Scenario {
  /** The path of its route, and the key of its client. */
  readonly name: string;
  readonly limits: Readonly<Record<string, object>>;
  /** The number of requests in each burst. Only the last burst exceeds a limit. */
  readonly bursts: readonly number[];
}

type Drawn<T> = T extends fc.Arbitrary<infer Value> ? Value : never;

/** Returns the settings of a limit whose rates allow these numbers of requests. */
function settingsOf(limit: Drawn<typeof drawnLimit>, capacities: readonly number[]): object {
  const { algorithm, windows, cost, ban } = limit;
  const common = { key: 'header:x-key', match: { method: 'POST' }, algorithm, onFailure: 'deny' };
  if (algorithm === 'concurrency') return { ...common, max: capacities[0] };

  const rate = capacities.map((requests, index) => {
    const window = algorithm === 'fixed-window' ? ENDLESS : windows[index];
    return `${requests * cost}/${window}`;
  });
  return { ...common, rate, cost, ban };
}

function scenarioOf(drawn: Drawn<typeof drawnScenario>, index: number): Scenario {
  const name = `client-${index}`;
  const unused = [...drawn.capacities];
  const limits: Record<string, object> = {};
  let allowed = MOST_REQUESTS;
  for (const [position, limit] of drawn.limits.entries()) {
    const hasOneCounter = limit.algorithm === 'concurrency' || limit.algorithm === 'fixed-window';
    const capacities = unused.splice(0, hasOneCounter ? 1 : limit.windows.length);
    capacities.sort((a, b) => a - b);
    limits[`${name}-limit-${position}`] = settingsOf(limit, capacities);
    allowed = Math.min(allowed, ...capacities);
  }
  return { name, limits, bursts: [drawn.earlierRequests % allowed, FLOOD] };
}

const SCENARIOS = fc
  .sample(drawnScenario, { numRuns: randomRuns(200), unbiased: true })
  .map(scenarioOf);

/** Each scenario has a route with all of its limits, and each limit has a route of its own. */
function routesOf({ name, limits }: Scenario): object[] {
  const names = Object.keys(limits);
  return [
    { match: { path: `/${name}` }, upstream: 'app', limits: names },
    ...names.map((limit) => ({ match: { path: `/${limit}` }, upstream: 'app', limits: [limit] })),
  ];
}

interface Result {
  /** For each burst, how often each status occurs. */
  readonly statuses: readonly Readonly<Record<number, number>>[];
  /** The limits that have banned the client. */
  readonly bans: readonly string[];
  /** The values of `Retry-After`. */
  readonly waits: readonly number[];
}

async function play({ apps }: PairWithStore, bursts: Bursts, scenario: Scenario): Promise<Result> {
  const key = scenario.name;
  const outcomes = [];
  for (const size of scenario.bursts) {
    outcomes.push(await bursts.send(apps, times(size, { method: 'POST', path: `/${key}`, key })));
  }

  // The limits count only POST, so nothing but a ban denies a GET.
  const bans = [];
  for (const limit of Object.keys(scenario.limits)) {
    const probes = await bursts.send(apps, times(apps.length, { path: `/${limit}`, key }));
    if (probes.some(({ status }) => status !== 200)) bans.push(limit);
  }
  await bursts.finish();

  const waits = outcomes.flat().flatMap(({ waitSeconds }) => waitSeconds ?? []);
  return { statuses: outcomes.map(countStatuses), bans, waits };
}

async function playAll(store: StoreName): Promise<Result[]> {
  await using bursts = await Bursts.start();
  await using fleet = await startPairWithStore(store, {
    upstreams: bursts.upstreams,
    routes: SCENARIOS.flatMap(routesOf),
    limits: Object.fromEntries(SCENARIOS.flatMap(({ limits }) => Object.entries(limits))),
  });
  const results = [];
  for (const scenario of SCENARIOS) results.push(await play(fleet, bursts, scenario));
  return results;
}

describe('bursts of one client under drawn limits', () => {
  let expected: readonly Result[];
  let startedAt: number;
  before(async () => {
    startedAt = performance.now();
    expected = await playAll('one Redis');
  });

  it('get 200 and 429 from one Redis', () => {
    for (const { statuses } of expected) {
      assert.deepEqual(Object.keys(statuses.at(-1) ?? {}), ['200', '429']);
    }
  });

  for (const store of ['three shards', 'leaders'] as const) {
    it(`get the same statuses, bans and waits from ${store}`, async () => {
      const results = await playAll(store);
      const elapsedSeconds = Math.ceil((performance.now() - startedAt) / 1_000);

      for (const [index, actual] of results.entries()) {
        const reference = expected[index];
        assert.ok(reference);
        const scenario = SCENARIOS[index];
        const summary = ({ statuses, bans }: Result): object => ({ scenario, statuses, bans });
        assert.deepEqual(summary(actual), summary(reference));

        for (const extreme of [Math.min, Math.max]) {
          const wait = extreme(...actual.waits);
          const expectedWait = extreme(...reference.waits);
          assert.ok(
            Math.abs(wait - expectedWait) <= elapsedSeconds,
            `a wait of ${wait} s instead of ${expectedWait} s in ${JSON.stringify(scenario)}`,
          );
        }
      }
    });
  }
});
