/**
 * Random histories with the replicated strategies. Instances may exceed the limit by what
 * docs/concepts/sharing.md permits, and agree in the end. To start with a given history:
 *
 *     SLUICE_SEED=17 npm run test:files -- test/simulation/peers.system-test.ts
 */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Random } from '../../src/base/random.ts';
import { seededRandom } from '../../src/base/random.ts';
import { REPLICATED_SHARINGS } from '../../src/base/vocabulary/sharings.ts';
import { randomSeeds } from '../support/inputs/random-runs.ts';
import type { Disturbance, History, HistoryEvent } from '../support/simulator/history.ts';
import type { PlayedHistory, PlayedRequest } from '../support/simulator/play-history.ts';
import { playHistory } from '../support/simulator/play-history.ts';
import { staleness } from '../support/time/staleness.ts';

const START_MS = 4_000;
const REQUESTS_MS = 6_000;
/** In this time, each of up to 8 instances has synced with all others, one every 10 s. */
const REST_MS = 75_000;
const DELAYS = { minMs: 0.2, maxMs: 2, slowShare: 0.05, slowMs: 30 };
const MAX_DELAY_MS = 32.125;

interface Drawn {
  readonly history: History;
  readonly sharing: (typeof REPLICATED_SHARINGS)[number];
  readonly intervalMs: number;
  readonly limit: number;
  readonly windowMs: number;
}

function draw(seed: number): Drawn {
  const random = seededRandom(seed);
  const sharing = pick(random, REPLICATED_SHARINGS);
  const instances = 2 + random.below(7);
  const intervalMs = pick(random, [50, 100, 250]);
  const limit = pick(random, [5, 20, 100]);
  // A long window shows whether all instances know all counts in the end.
  const windowMs = pick(random, [1_000, 2_000, 3_600_000]);
  const perSecond = Math.min(
    300,
    (limit / Math.min(windowMs, 5_000)) * 1_000 * pick(random, [0.5, 1, 2, 10]),
  );
  const loss = pick(random, [0, 0, 0.05]);
  const events: HistoryEvent[] = [];
  for (let at = 0; at < REQUESTS_MS; at += (1_000 / perSecond) * -Math.log(1 - random.next())) {
    events.push({ at: START_MS + at, do: 'request', on: random.below(instances), client: 0 });
  }
  if (random.next() < 0.5) events.push(disturbance(random, instances));
  const end = START_MS + REQUESTS_MS + REST_MS;
  for (let on = 0; on < instances; on++)
    events.push({ at: end, do: 'read', on, limit: 'limit', client: 0 });
  const history = {
    seed,
    instances,
    nodes: 0,
    delays: DELAYS,
    restMs: 100,
    peers: { settings: { interval: `${intervalMs}ms` }, loss },
    limits: { limit: { rate: `${limit}/${windowMs}ms`, algorithm: 'fixed-window', sharing } },
    events: events.sort((a, b) => a.at - b.at),
  };
  return { history, sharing, intervalMs, limit, windowMs };
}

function disturbance(random: Random, instances: number): Disturbance {
  const on = random.below(instances);
  const times = { at: START_MS + random.below(REQUESTS_MS), ms: 100 + random.below(3_000) };
  return pick<Disturbance>(random, [
    { ...times, do: 'crash', on },
    { ...times, do: 'pause', on },
    { ...times, do: 'isolate', all: [on] },
    { ...times, do: 'etcd hangs' },
  ]);
}

function pick<T>(random: Random, choices: readonly T[]): T {
  return choices[random.below(choices.length)] as T;
}

/** The most requests that were sent within a time span of this length. */
function mostWithin(requests: readonly PlayedRequest[], spanMs: number): number {
  let first = 0;
  let most = 0;
  for (const [i, { sentAt }] of requests.entries()) {
    while ((requests[first]?.sentAt ?? sentAt) < sentAt - spanMs) first += 1;
    most = Math.max(most, i + 1 - first);
  }
  return most;
}

function violationsOf(
  { history, sharing, intervalMs, limit, windowMs }: Drawn,
  played: PlayedHistory,
) {
  const { instances, peers, events } = history;
  const violations = [...played.problems];
  const failure = events.find((event) => event.do !== 'request' && event.do !== 'read');
  // Each lost message adds an interval. Four in a row are lost once in 160,000 times.
  const lostMs = peers?.loss === 0 ? 0 : 4 * intervalMs;
  const tauMs = staleness({ sharing, instances, intervalMs, delayMs: MAX_DELAY_MS }) + lostMs;
  const usual = mostWithin(played.requests, tauMs) + (sharing.includes('leader') ? 2 : 0);
  // During a failure, each instance may allow the whole limit. A restarted one may do so again.
  const alone = limit * (failure === undefined ? instances - 1 : instances);
  const excess = failure === undefined ? Math.min(usual, alone) : alone;
  const allowed = played.requests.filter(
    ({ decision }) => decision !== undefined && decision.response === undefined,
  );
  for (const [index, all] of Map.groupBy(allowed, ({ sentAt }) => Math.floor(sentAt / windowMs))) {
    if (all.length > limit + excess)
      violations.push(`${all.length} allowed in window ${index}, at most ${limit + excess}`);
  }
  // What a crashed instance had not sent is lost, and it may have sent some of it to a part of the
  // others.
  const counts = played.reads.map(({ counters }) => counters?.[0]?.remaining);
  if (failure?.do !== 'crash' && new Set(counts).size > 1)
    violations.push(`instances see ${counts.join(', ')} units left`);
  return violations;
}

it('mesh spreads what an instance has counted during a short network partition', async () => {
  const instances = 8;
  const reads = Array.from({ length: instances }, (_, on): HistoryEvent => {
    return { at: START_MS + REST_MS, do: 'read', on, limit: 'limit', client: 0 };
  });
  for (let seed = 1; seed <= 8; seed++) {
    const played = await playHistory({
      seed,
      instances,
      nodes: 0,
      delays: DELAYS,
      restMs: 100,
      peers: { settings: {}, loss: 0 },
      limits: { limit: { rate: '5/1h', algorithm: 'fixed-window', sharing: 'mesh' } },
      events: [
        { at: START_MS, do: 'isolate', all: [5], ms: 1_000 },
        { at: START_MS + 100, do: 'request', on: 5, client: 0 },
        ...reads,
      ],
    });

    const counts = played.reads.map(({ counters }) => counters?.[0]?.remaining);
    assert.deepEqual(counts, Array(instances).fill(4), `seed ${seed}`);
  }
});

it('replicated strategies keep their bounds, and all instances agree in the end', async () => {
  const problems: string[] = [];
  for (const seed of randomSeeds(400)) {
    const drawn = draw(seed);
    const violations = violationsOf(drawn, await playHistory(drawn.history));
    problems.push(...violations.map((violation) => `seed ${seed}, ${drawn.sharing}: ${violation}`));
  }
  assert.deepEqual(problems, []);
});
