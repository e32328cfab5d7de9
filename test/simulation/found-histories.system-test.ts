/** Histories that random seeds have found, as plain data that does not depend on the drawing. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { checkFailover } from '../support/simulator/check-failover.ts';
import { checkFleet } from '../support/simulator/check-fleet.ts';
import { checkHistory } from '../support/simulator/check-history.ts';
import { isAllowed } from '../support/simulator/check-quota.ts';
import { checkData } from '../support/simulator/data-scenario.ts';
import { CLIENTS, EPOCH, NODES } from '../support/simulator/draw-failover.ts';
import { drawPartition, HEALING_MS } from '../support/simulator/draw-fleet.ts';
import type { History, HistoryEvent } from '../support/simulator/history.ts';
import { configOfHistory } from '../support/simulator/history.ts';
import { playHistory } from '../support/simulator/play-history.ts';
import {
  checkSteadyClient,
  withOnlySteadyClient,
  withSteadyClient,
} from '../support/simulator/steady-client.ts';
import { checkWaiting } from '../support/simulator/waiting-scenario.ts';

const delays = { minMs: 0.1, maxMs: 0.5, slowShare: 0, slowMs: 0 };
const WITH_REDIS = { seed: 1, instances: 3, nodes: 1, delays };
const WITH_PEERS = { ...WITH_REDIS, nodes: 0, peers: { settings: {}, loss: 0 } };

/** One request for each millisecond from `from` on, by `clients` clients in rotation. */
function requests(on: number, from: number, count: number, clients = 1): HistoryEvent[] {
  return Array.from({ length: count }, (_, i) => ({
    at: from + i,
    do: 'request',
    on,
    client: i % clients,
  }));
}

describe('a request whose estimate falls and rises again', () => {
  const historyFrom = (at: number): History => ({
    ...WITH_REDIS,
    limits: { a: { algorithm: 'fixed-window', rate: '30/5s', cost: 'header:x-cost' } },
    events: [
      { at, do: 'request', on: 0, client: 0, ms: 4_000, units: 1, estimates: [0, 1, 0] },
      { at: 19_900, do: 'read', on: 0, limit: 'a', client: 0 },
    ],
  });

  it('may be charged for each increase after its window has ended', async () => {
    const history = historyFrom(13_500);
    const played = await playHistory(history);

    assert.equal(played.reads[0]?.counters?.[0]?.remaining, 28);
    assert.deepEqual(checkHistory(history, played), []);
  });

  it('must be charged only once within its window', async () => {
    const history = historyFrom(15_500);
    const played = await playHistory(history);
    assert.deepEqual(checkHistory(history, played), []);

    const { reads } = await playHistory(historyFrom(13_500));
    assert.match(checkHistory(history, { ...played, reads }).join(), /2 units .* at most 1/);
  });
});

describe('checks that time out, and that Redis runs when it wakes', () => {
  it('may each cost a steady client one request, but no more', async () => {
    const history = withOnlySteadyClient({
      ...WITH_REDIS,
      instances: 2,
      limits: { a: { rate: '14/10s' } },
      events: [{ at: 19_615, do: 'redis hangs', node: 0, ms: 4_000 }, ...requests(0, 40_000, 1)],
    });
    assert.ok(history);
    const played = await playHistory(history);
    assert.deepEqual(checkSteadyClient(history, played), []);

    const firstTimeout = played.requests.find(({ fallbacks }) => fallbacks.size > 0);
    const withOneTimeout = played.requests.filter(
      (request) => request === firstTimeout || request.fallbacks.size === 0,
    );
    const violations = checkSteadyClient(history, { ...played, requests: withOneTimeout });
    assert.match(violations.join(), /is denied 1 times/);
  });
});

describe('requests that wait in a paused instance, and all count when it continues', () => {
  const history = withOnlySteadyClient({
    ...WITH_REDIS,
    instances: 2,
    limits: { a: { rate: '26/5s' } },
    events: [{ at: 15_854, do: 'pause', on: 0, ms: 4_000 }, ...requests(0, 25_000, 1)],
  });
  assert.ok(history);

  it('may each cost a steady client one request', async () => {
    const played = await playHistory(history);
    assert.ok(!played.requests.every(isAllowed));
    assert.deepEqual(checkSteadyClient(history, played), []);
  });

  it('explain no denial if they were sent to another instance', async () => {
    const played = await playHistory(history);
    const others = played.requests.filter(({ instance, sentAt }) => {
      return instance.on === 1 || sentAt > 19_854;
    });
    assert.match(checkSteadyClient(history, { ...played, requests: others }).join(), /is denied/);
  });
});

describe('leased units that are returned after the clock of Redis was set back', () => {
  const limit = { rate: '269/2s', lease: 'auto' };
  const history = withOnlySteadyClient({
    ...WITH_REDIS,
    seed: 429,
    instances: 2,
    limits: { a: { ...limit, algorithm: 'fixed-window', wait: '1s' }, b: limit },
    events: [{ at: 4_907, do: 'set redis clock', node: 0, by: -1_000 }, ...requests(0, 10_000, 1)],
  });
  assert.ok(history);

  it('may each cost a steady client one request, but no more', async () => {
    const played = await playHistory(history);
    assert.deepEqual(checkSteadyClient(history, played), []);

    for (const instance of played.instances) instance.returnedLeases.length = 0;
    played.instances[0]?.returnedLeases.push({ limit: 'b', at: 5_000, units: 1 });
    assert.match(checkSteadyClient(history, played).join(), /^b .* is denied 1 times/);
  });

  it('explain no denial after they have expired', async () => {
    const played = await playHistory(history);
    const delayed = played.requests.map((request) => ({
      ...request,
      sentAt: request.sentAt + 200,
    }));
    assert.match(checkSteadyClient(history, { ...played, requests: delayed }).join(), /is denied/);
  });
});

describe('a small limit whose client uses three instances in turn', () => {
  it('denies no request within the limit after Redis has restarted empty', async () => {
    const played = await playHistory({
      ...WITH_REDIS,
      // With this seed, the instance that has dated a unit too late is the first to restore.
      seed: 910_000,
      delays: { minMs: 0.3, maxMs: 3, slowShare: 0.02, slowMs: 10 },
      limits: { a: { rate: '4/10s' } },
      events: [
        ...requests(0, 5_902, 1),
        ...requests(2, 9_027, 1),
        { at: 11_402, do: 'redis crashes', node: 0, ms: 250, losesData: true },
        ...requests(1, 12_152, 1),
        ...requests(0, 15_277, 1),
        ...requests(2, 18_402, 1),
      ],
      restMs: 500,
    });

    assert.deepEqual(played.requests.map(isAllowed), [true, true, true, true, true]);
  });
});

describe('a token bucket with a burst of 1, behind a network with jitter', () => {
  const historyWith = (burst: number) =>
    withOnlySteadyClient({
      ...WITH_REDIS,
      seed: 1_054,
      instances: 2,
      delays: { minMs: 0.3, maxMs: 3, slowShare: 0.02, slowMs: 10 },
      limits: { a: { algorithm: 'token-bucket', rate: '235/1s', burst } },
      events: requests(0, 10_000, 1),
    });

  it('serves a steady client that leaves room for the jitter', async () => {
    const history = historyWith(1);
    assert.ok(history);
    assert.deepEqual(checkSteadyClient(history, await playHistory(history)), []);
  });

  it('gets the full load of a steady client once its burst absorbs the jitter', async () => {
    const history = historyWith(4);
    assert.ok(history);
    assert.equal(history.events.length, historyWith(235)?.events.length);
    assert.deepEqual(checkSteadyClient(history, await playHistory(history)), []);
  });
});

describe('instances that join a recovery just after its timer has ended', () => {
  const instances = 24;
  /** The requests go to one instance after the other. */
  const flood = (from: number, count: number) =>
    Array.from({ length: count }, (_, i): HistoryEvent => {
      return { at: from + 5 * i, do: 'request', on: i % instances, client: CLIENTS.spreadFlood };
    });
  const history: History = {
    seed: 965,
    instances,
    nodes: NODES,
    delays,
    epoch: EPOCH,
    limits: { a: { rate: '100/10s' } },
    events: [
      { at: 12_000, do: 'takeover', node: 0, after: 'crash', ms: 3_099, lag: 0 },
      ...flood(12_010, 105),
      { at: 15_282, do: 'request', on: 2, client: CLIENTS.job },
      ...flood(16_790, instances),
    ],
    restMs: 2_000,
  };

  it('let a flood get their requests of the outage again, but no more', async () => {
    const played = await playHistory(history);
    const allowed = played.requests.filter(
      (request) => request.client === CLIENTS.spreadFlood && isAllowed(request),
    );
    // Three instances are late, and each of them has allowed four requests in the outage.
    assert.equal(allowed.length, 112);
    assert.deepEqual(checkFailover(history, played), []);

    const withOneMore = [...played.requests, ...allowed.slice(-1)];
    const violations = checkFailover(history, { ...played, requests: withOneMore });
    assert.match(violations.join(), /more than 112 units .* of a failover/);
  });
});

describe('a leader that crashes while its backup is cut off', () => {
  /** The key of this client has instance 0 as its leader, and instance 2 as its backup. */
  const ofClient = (events: HistoryEvent[]) => events.map((event) => ({ ...event, client: 2 }));

  it('may lose the counts of the split, but no earlier ones', async () => {
    const history: History = {
      ...WITH_PEERS,
      instances: 4,
      limits: { b: { sharing: 'random-leaders', onFailure: 'deny', rate: '20/20s' } },
      events: [
        ...ofClient(requests(0, 5_000, 8)),
        { at: 7_780, do: 'isolate', all: [2], ms: 4_000 },
        ...ofClient(requests(0, 9_500, 3)),
        { at: 11_129, do: 'crash', on: 0, ms: 1_000 },
        ...ofClient(requests(1, 15_000, 20)),
      ],
      restMs: 200,
    };
    const played = await playHistory(history);

    assert.equal(played.requests.filter(isAllowed).length, 23);
    assert.deepEqual(checkHistory(history, played), []);
  });
});

describe('a leader whose clock is set back by one window', () => {
  const limitsWith = (rate: string) => ({ a: { sharing: 'random-leaders', rate } });
  const history: History = {
    ...WITH_PEERS,
    instances: 1,
    limits: limitsWith('10/20s'),
    events: [
      ...requests(0, 8_000, 10),
      { at: 9_000, do: 'set clock', on: 0, by: -20_000 },
      ...requests(0, 42_000, 1),
      ...requests(0, 50_000, 11),
    ],
  };

  it('may keep units for that much longer, but no longer', async () => {
    const played = await playHistory(history);
    const denied = played.requests.filter(({ decision }) => decision?.response !== undefined);
    assert.deepEqual(
      denied.map(({ sentAt }) => sentAt),
      [42_000, 50_010],
    );
    assert.deepEqual(checkHistory(history, played), []);

    const configs = [{ from: 0, config: configOfHistory(history, limitsWith('15/20s')) }];
    assert.match(checkHistory(history, { ...played, configs }).join(), /false denial at 50010/);
  });
});

describe('a leader whose clock is ahead by one window, and which crashes', () => {
  it('may leave units that count for that much longer', async () => {
    const history: History = {
      ...WITH_PEERS,
      instances: 4,
      limits: { a: { sharing: 'random-leaders', onFailure: 'deny', rate: '10/20s' } },
      events: [
        { at: 5_000, do: 'set clock', on: 2, by: 20_000 },
        ...requests(0, 15_000, 10),
        { at: 15_800, do: 'crash', on: 2, ms: 1_000 },
        ...requests(0, 43_000, 1),
        ...requests(0, 61_000, 10),
      ],
      restMs: 200,
    };
    const played = await playHistory(history);

    const denied = played.requests.filter(({ decision }) => decision?.response !== undefined);
    assert.deepEqual(
      denied.map(({ sentAt }) => sentAt),
      [43_000],
    );
    assert.deepEqual(checkHistory(history, played), []);
  });
});

describe('a check for a permit that times out in a short network partition', () => {
  it('reaches the leader before its release, and so leaves no permit behind', async () => {
    const request = { do: 'request', on: 0, client: 1 } as const;
    const history: History = {
      ...WITH_PEERS,
      limits: {
        a: { algorithm: 'concurrency', sharing: 'random-leaders', max: 4, leaseTime: '10s' },
      },
      events: [
        { at: 3_633, do: 'isolate', all: [0], ms: 250 },
        { ...request, at: 3_738, ms: 153 },
        ...[9_700, 9_800, 9_900, 10_000].map((at) => ({ ...request, at, ms: 1_000 })),
      ],
      restMs: 200,
    };
    const played = await playHistory(history);

    assert.equal(played.requests[0]?.fallbacks.size, 1);
    assert.deepEqual(checkHistory(history, played), []);
  });
});

describe('a leader whose link to its backup breaks, and which chooses another backup', () => {
  it('is followed by a leader that has the counts of the new backup', async () => {
    const history = drawPartition(1052);
    assert.ok(history);
    const failures = history.events.filter((event) => event.do === 'one-way partition');
    assert.equal(failures.length, 2, 'the seed still draws a link that breaks in both directions');

    assert.deepEqual(checkFleet(history, await playHistory(history)), []);
  });
});

/** Returns the history of the scenario `partitions`, and asserts the failure that it draws. */
function partitionOfSeed(seed: number, failure: HistoryEvent): History {
  const history = drawPartition(seed);
  assert.ok(history);
  const failures = history.events.filter((event) => event.do !== 'request');
  assert.deepEqual(failures, [failure], 'the seed still draws the same failure');
  return withSteadyClient(history);
}

describe('a report of a former leader that arrives when a network partition heals', () => {
  const split: HistoryEvent = { at: 6_924, do: 'isolate', all: [3, 0, 1], ms: 7_000 };

  it('does not hide the counts of its successor, which has stepped down', async () => {
    const history = partitionOfSeed(731_000_649, split);
    assert.deepEqual(checkFleet(history, await playHistory(history)), []);
  });

  it('does not hide these counts if an instance crashes at that moment', async () => {
    const drawn = partitionOfSeed(731_000_649, split);
    const crash: HistoryEvent = { at: 13_944, do: 'crash', on: 2, ms: 500 };
    const history = { ...drawn, events: [...drawn.events, crash].sort((a, b) => a.at - b.at) };
    assert.deepEqual(checkFleet(history, await playHistory(history)), []);
  });
});

describe('leaders whose connections still back off after a network partition', () => {
  it('may deny a steady client until they have healed, but no longer', async () => {
    const [at, ms] = [5_631, 20_000];
    const history = partitionOfSeed(731_000_694, {
      at,
      do: 'one-way partition',
      from: [2, 0],
      to: [1],
      ms,
      rejects: true,
    });
    const played = await playHistory(history);
    assert.deepEqual(checkFleet(history, played), []);
    assert.deepEqual(checkSteadyClient(history, played), []);

    const requests = played.requests.map((each) => ({ ...each, sentAt: each.sentAt + HEALING_MS }));
    assert.match(checkSteadyClient(history, { ...played, requests }).join(), /is denied/);
  });
});

describe('a leader that hears no peer, but still reaches its backup', () => {
  it('copies the charges of its last moments before it stops leading', async () => {
    const request = { do: 'request', client: 16 } as const;
    const history: History = {
      ...WITH_PEERS,
      seed: 812_279_008,
      epoch: 1_704_888_000_000,
      limits: { a: { sharing: 'leader', onFailure: 'deny', rate: '6/1d' } },
      events: [
        { at: 5_697, do: 'one-way partition', from: [0, 1], to: [2], ms: 20_000 },
        // Instance 2 takes both links for broken before the last of these, and withdraws at 13 s.
        ...[10_555, 11_154, 12_601].map((at) => ({ ...request, at, on: 2 })),
        ...[16_461, 19_771, 21_024, 21_236].map((at) => ({ ...request, at, on: 1 })),
      ],
      restMs: 200,
    };
    const played = await playHistory(history);

    assert.deepEqual(checkFleet(history, played), []);
    assert.equal(played.requests.filter(isAllowed).length, 6);
  });
});

describe('an instance that waits for the counters of a partition', () => {
  it('gets no new share when it replies for another partition', async () => {
    const request = { do: 'request', on: 1, client: 7 } as const;
    const history: History = {
      ...WITH_PEERS,
      seed: 133,
      instances: 6,
      epoch: 1_704_888_000_000,
      peers: { settings: { forgetAfter: '10m' }, loss: 0 },
      limits: { a: { sharing: 'leader', onFailure: 'local', rate: '24/1d' } },
      events: [
        { at: 5_429, do: 'isolate', all: [4, 0], ms: 20_000 },
        ...[5_645, 11_119].map((at) => ({ ...request, at })),
        { ...request, at: 14_690, client: 5 },
        ...[15_439, 15_654, 15_745].map((at) => ({ ...request, at })),
      ],
      restMs: 200,
    };
    assert.deepEqual(checkFleet(history, await playHistory(history)), []);
  });
});

describe('an instance that reaches all peers, while its leader stops deciding repeatedly', () => {
  it('may get a new share each time, but allows only one share above the quota', async () => {
    const drawn = drawPartition(3_101_002);
    assert.ok(drawn);
    const history = withSteadyClient(drawn);
    const played = await playHistory(history);
    const alone = played.requests.filter((request) => {
      const { instance, client, fallbacks } = request;
      return instance.on === 3 && client === 21 && fallbacks.size > 0 && isAllowed(request);
    });
    assert.equal(alone.length, 5, 'the seed still exceeds one share of 4');
    assert.deepEqual(checkFleet(history, played), []);

    const violations = checkFleet(history, { ...played, requests: [...played.requests, ...alone] });
    assert.match(violations.join(), /client 21: d3 has allowed \d+ units alone, its share is 4/);
  });
});

describe('restarts of simulated peers', () => {
  for (const disturbance of ['stop', 'crash'] as const) {
    it(`start one successor if a ${disturbance} overlaps with another`, async () => {
      const history: History = {
        ...WITH_PEERS,
        limits: { a: { sharing: 'random-leaders', rate: '100/10s' } },
        events: [
          { at: 2_000, do: disturbance, on: 2, ms: 1_000 },
          { at: 2_600, do: disturbance, on: 2, ms: 1_000 },
          ...requests(2, 3_500, 200, 40),
        ],
        restMs: 200,
      };
      const played = await playHistory(history);

      const successors = new Set(played.requests.map(({ instance }) => instance));
      assert.equal(successors.size, 1);
      assert.equal(played.requests.length, 200);
      assert.deepEqual(checkHistory(history, played), []);
    });
  }

  it('register a new instance before it serves, so that it finds the next leaders', async () => {
    // The delays of the seed decide whether a peer connects before the instance has joined.
    for (let seed = 1; seed <= 6; seed++) {
      const history: History = {
        ...WITH_PEERS,
        seed,
        limits: { a: { sharing: 'leader', rate: '100/10s' } },
        events: [
          { at: 1_000, do: 'stop', on: 2, ms: 1_000 },
          { at: 1_600, do: 'stop', on: 0, ms: 1_000 },
          ...requests(2, 2_650, 40, 40),
        ],
        restMs: 200,
      };
      const played = await playHistory(history);

      assert.equal(played.requests.length, 40, `seed ${seed}`);
      assert.deepEqual(checkHistory(history, played), [], `seed ${seed}`);
    }
  });
});

describe('data files after a crash of all instances', () => {
  it('keep quotas while claims wait for the registration of an absent instance', async () => {
    const clients = 12;
    const history: History = {
      ...WITH_PEERS,
      epoch: Date.parse('2024-01-10T12:00Z'),
      hasData: true,
      limits: { a: { sharing: 'leader', rate: '1/1d' } },
      events: [
        ...requests(0, 9_314, clients, clients),
        { at: 15_858, do: 'crash', on: 0, ms: 100 },
        { at: 15_858, do: 'crash', on: 1, ms: 100 },
        { at: 15_858, do: 'crash', on: 2, ms: 12_000 },
        ...requests(1, 35_918, clients, clients),
      ],
      seed: 912_290_195,
      restMs: 200,
    };
    const played = await playHistory(history);

    assert.deepEqual(checkData(history, played), []);
    assert.equal(played.requests.filter(isAllowed).length, clients);
  });
});

describe('a reload during a check that times out', () => {
  async function play(wait: string) {
    const limitsWith = (rate: string) => ({ a: { rate, onFailure: 'deny', wait } });
    const history: History = {
      ...WITH_REDIS,
      limits: limitsWith('10/2s'),
      events: [
        { at: 2_911, do: 'redis hangs', node: 0, ms: 1_000 },
        ...requests(0, 3_083, 1),
        { at: 3_084, do: 'reload', limits: limitsWith('17/2s') },
      ],
      restMs: 6_000,
    };
    const played = await playHistory(history);
    assert.deepEqual(checkWaiting(history, played), []);
    return played.requests.map(isAllowed);
  }

  it('starts no second check for a request whose wait is over', async () => {
    assert.deepEqual(await play('30ms'), [false]);
  });

  it('lets a request with time left wait until Redis is back', async () => {
    assert.deepEqual(await play('5s'), [true]);
  });
});

describe('a leader that stops gracefully', () => {
  const CLIENTS = 12;
  const QUOTA = 3;
  const STOP_AT = 5_000;

  it('counts each request once, even if it is slow to answer after its goodbye', async () => {
    // These calls leave before the goodbye arrives, and wait for the end of the pause.
    const lastCalls = requests(1, 0, CLIENTS, CLIENTS).map((each) => ({
      ...each,
      at: STOP_AT + 0.02,
    }));
    const played = await playHistory({
      ...WITH_PEERS,
      limits: { a: { sharing: 'random-leaders', rate: `${QUOTA}/1h` } },
      events: [
        { at: STOP_AT, do: 'stop', on: 0, ms: 0 },
        // A call is slow after 30 ms, and times out after 50 ms.
        { at: STOP_AT + 0.01, do: 'pause', on: 0, ms: 40 },
        ...lastCalls,
        ...requests(2, STOP_AT + 5_000, CLIENTS * QUOTA, CLIENTS),
      ],
      restMs: 200,
    });

    assert.equal(played.requests.filter(isAllowed).length, CLIENTS * QUOTA);
    assert.equal(played.requests.filter(({ fallbacks }) => fallbacks.size > 0).length, 0);
  });
});

describe('a member of a team that waits for its own holds', () => {
  const call = (at: number, on: number, client: number, maximum: number): HistoryEvent => {
    return { at, do: 'request', on, client, chat: { max_tokens: maximum }, ms: 20_000 };
  };

  it('does not keep a teammate waiting whose checks always follow its own', async () => {
    const { requests } = await playHistory({
      ...WITH_REDIS,
      delays: { ...delays, minMs: 3, maxMs: 3 },
      limits: {
        member: { rate: '100000/1d', cost: 'llm-tokens' },
        team: { rate: '140000/1d', cost: 'llm-tokens', key: 'global' },
      },
      events: [
        call(1_000, 0, 0, 50_000),
        call(1_010, 0, 0, 50_000),
        // Each check of this call holds the rest of the team's budget for one round trip.
        call(2_000, 0, 0, 50_000),
        call(2_002, 1, 1, 500),
      ],
    });

    const teammate = requests.at(-1);
    assert(teammate !== undefined && isAllowed(teammate));
    assert(teammate.decidedAt < 2_250, `allowed at ${teammate.decidedAt}`);
  });
});
