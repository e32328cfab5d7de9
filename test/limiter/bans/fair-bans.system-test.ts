/**
 * A counter can be full although its client is within the limit. The simulator plays such clients,
 * which must not be banned, and floods under the same conditions, which must.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DELAYS } from '../../support/simulator/draw-quota.ts';
import type { History, HistoryEvent, Limits } from '../../support/simulator/history.ts';
import type { PlayedRequest } from '../../support/simulator/play-history.ts';
import { playHistory } from '../../support/simulator/play-history.ts';

const INSTANCES = 3;
/** By then, peers know each other and have chosen their leaders. */
const START_AT = 10_000;
const BAN = { for: '1h', after: 1 };
const ALGORITHMS = ['sliding-window', 'fixed-window', 'token-bucket'];
const PEERS = { settings: {}, loss: 0 };

type Deployment = Pick<History, 'nodes' | 'peers'>;
const ONE_REDIS: Deployment = { nodes: 1 };
const ONLY_PEERS: Deployment = { nodes: 0, peers: PEERS };

/** Returns requests of one client, `gapMs` apart, to the instances that `on` selects. */
function requests(
  at: number,
  count: number,
  gapMs: number,
  on = (i: number): number => i % INSTANCES,
): HistoryEvent[] {
  return Array.from({ length: count }, (_, i) => {
    return { at: Math.floor(at + i * gapMs), do: 'request', on: on(i), client: 0 };
  });
}

const toFirst = (): number => 0;

async function play(
  deployment: Deployment,
  limits: Limits,
  ...events: HistoryEvent[][]
): Promise<readonly PlayedRequest[]> {
  const played = await playHistory({
    seed: 1,
    instances: INSTANCES,
    delays: DELAYS,
    ...deployment,
    limits,
    events: events.flat().sort((a, b) => a.at - b.at),
    restMs: 100,
  });
  assert.deepEqual([...played.problems], []);
  return played.requests;
}

function isBanned({ decision }: PlayedRequest): boolean {
  return decision?.response?.detail.includes('banned') === true;
}

function isDenied({ decision, fallbacks }: PlayedRequest): boolean {
  return decision?.denied.includes('banning') === true && fallbacks.size === 0;
}

function assertDeniedButNotBanned(played: readonly PlayedRequest[]): void {
  assert.ok(played.some(isDenied), 'the counter denies a request');
  assert.equal(played.filter(isBanned).length, 0);
}

/** Returns how many requests the limit has denied before the first one that met the ban. */
function denialsBeforeBan(played: readonly PlayedRequest[]): number {
  const first = played.findIndex(isBanned);
  assert.notEqual(first, -1, 'the client is banned');
  return played.slice(0, first).filter(isDenied).length;
}

for (const [name, deployment, sharing, otherSharing] of [
  ['a Cluster', { nodes: 3 }, 'redis', 'redis'],
  ['leaders', ONLY_PEERS, 'random-leaders', 'random-leaders'],
  ['local before Redis', ONE_REDIS, 'local', 'redis'],
  ['mesh before Redis', { nodes: 1, peers: PEERS }, 'mesh', 'redis'],
] as const) {
  describe(`a counter with units that another limit will refund, with ${name}`, () => {
    const perKey = (rate: string) => ({ key: 'header:x-api-key', rate, sharing: otherSharing });

    for (const algorithm of ALGORITHMS) {
      it(`bans nobody for a burst under a ${algorithm}`, async () => {
        const banning = { rate: '50/1m', ban: BAN, algorithm, sharing };
        const burst = requests(START_AT, 300, 0);
        const later = requests(START_AT + 3_000, 3, 100);
        const played = await play(deployment, { banning, other: perKey('10/2s') }, burst, later);

        assertDeniedButNotBanned(played);
        assert.equal(played.at(-1)?.decision?.kind, 'pass');
      });

      it(`bans a flood of both limits under a ${algorithm}, after \`ban.after\` denials`, async () => {
        const banning = { rate: '20/1s', ban: { ...BAN, after: 100 }, algorithm, sharing };
        const flood = requests(START_AT, 450, 5, toFirst);
        const played = await play(
          deployment,
          { banning, other: { ...perKey('20/1s'), algorithm } },
          flood,
        );

        const denials = denialsBeforeBan(played);
        assert.ok(denials >= 99 && denials <= 200, `${denials} denials`);
      });
    }

    it('bans nobody while the bursts go on', async () => {
      const banning = { rate: '40/1s', ban: BAN, sharing };
      const bursts = Array.from({ length: 12 }, (_, i) =>
        requests(START_AT + i * 110, 60, 0, () => i % INSTANCES),
      );
      const other = { ...perKey('10/1s'), algorithm: 'token-bucket' };
      assertDeniedButNotBanned(await play(deployment, { banning, other }, ...bursts));
    });

    it('bans a client for one request too many', async () => {
      const limits = { banning: { rate: '5/1m', ban: BAN, sharing }, other: perKey('100/1m') };
      const excess = requests(START_AT, 6, 0, toFirst);
      const played = await play(deployment, limits, excess, requests(START_AT + 1_000, 1, 0));
      assert.equal(denialsBeforeBan(played), 1);
    });
  });
}

describe('a denial that waits for refunds', () => {
  const cluster = { nodes: 3 };
  const limits = {
    banning: { rate: '5/1m', ban: BAN },
    other: { key: 'header:x-api-key', rate: '100/1m' },
  };
  const excess = requests(START_AT, 6, 0, toFirst);
  const later = requests(START_AT + 8_000, 1, 0, toFirst);

  it('is not repeated from memory after the refunds of this instance', async () => {
    const banning = { rate: '50/1m', ban: BAN };
    const other = { ...limits.other, rate: '10/100ms' };
    // The burst takes several calls, whose replies arrive after the first refunds.
    const burst = requests(START_AT, 600, 0, toFirst);
    const played = await play(cluster, { banning, other }, burst, requests(START_AT + 200, 1, 0));
    assert.equal(played.at(-1)?.decision?.kind, 'pass');
  });

  it('starts no ban if the key is reset meanwhile', async () => {
    const reset = { at: START_AT + 500, do: 'reset', on: 1, limit: 'banning', client: 0 } as const;
    assertDeniedButNotBanned(await play(cluster, limits, excess, [reset], later));
  });

  it('is confirmed again after a reset has ended the ban', async () => {
    const banning = { rate: '20/1m', ban: BAN };
    const other = { ...limits.other, rate: '5/100ms' };
    const paced = requests(START_AT, 21, 30, toFirst);
    const whileBanned = requests(START_AT + 2_000, 1, 0, toFirst);
    const reset = {
      at: START_AT + 2_500,
      do: 'reset',
      on: 0,
      limit: 'banning',
      client: 0,
    } as const;
    const burst = requests(START_AT + 6_000, 60, 0, toFirst);
    const played = await play(
      cluster,
      { banning, other },
      paced,
      whileBanned,
      [reset],
      burst,
      later,
    );

    assert.equal(played.findIndex(isBanned), paced.length);
    assertDeniedButNotBanned(played.slice(paced.length + whileBanned.length));
  });

  it('is confirmed again after a reset of a key that was not banned yet', async () => {
    const banning = { rate: '20/1m', ban: { ...BAN, after: 5 } };
    const other = { ...limits.other, rate: '5/100ms' };
    const paced = requests(START_AT, 21, 30, toFirst);
    const reset = {
      at: START_AT + 2_500,
      do: 'reset',
      on: 0,
      limit: 'banning',
      client: 0,
    } as const;
    const burst = requests(START_AT + 6_000, 60, 0, toFirst);
    assertDeniedButNotBanned(await play(cluster, { banning, other }, paced, [reset], burst, later));
  });

  it('starts no ban if the counter cannot be read', async () => {
    const hangs = [0, 1, 2].map(
      (node) => ({ at: START_AT + 50, do: 'redis hangs', node, ms: 2_000 }) as const,
    );
    const patient = { ...limits, banning: { ...limits.banning, rate: '5/5s' } };
    assertDeniedButNotBanned(await play(cluster, patient, excess, hangs, later));
  });

  it('does not exist if all limits have the same key, and so the same slot', async () => {
    const sameKey = { ...limits, other: { rate: '100/1m' } };
    assert.equal(denialsBeforeBan(await play(cluster, sameKey, excess)), 0);
  });

  it('does not exist with one Redis, which decides on all limits in one call', async () => {
    assert.equal(denialsBeforeBan(await play(ONE_REDIS, limits, excess)), 0);
  });
});

describe('a sliding window that groups requests', () => {
  for (const [sharing, deployment] of [
    ['local', ONE_REDIS],
    ['redis', ONE_REDIS],
    ['random-leaders', ONLY_PEERS],
    ['mesh', ONLY_PEERS],
    ['gossip', ONLY_PEERS],
  ] as const) {
    const limits = { banning: { rate: '100/2s', ban: BAN, sharing } };

    it(`does not ban a client that uses its whole limit with ${sharing}`, async () => {
      const steady = requests(START_AT, 500, 20.02, toFirst);
      assertDeniedButNotBanned(await play(deployment, limits, steady));
    });

    it(`bans a client that sends a fifth more with ${sharing}`, async () => {
      const steady = requests(START_AT, 130, 2_000 / 120, toFirst);
      assert.ok(denialsBeforeBan(await play(deployment, limits, steady)) <= 2);
    });
  }
});

for (const sharing of ['mesh', 'gossip']) {
  describe(`the estimates of ${sharing}`, () => {
    it('do not ban a job that runs once in each window', async () => {
      const limits = { banning: { rate: '30/6s', ban: BAN, sharing } };
      const runs = [0, 1, 2].map((run) => requests(START_AT + run * 6_050, 25, 1, toFirst));
      assertDeniedButNotBanned(await play(ONLY_PEERS, limits, ...runs));
    });

    it('do not ban a client that takes each token at another instance', async () => {
      const limits = { banning: { rate: '1/1s', algorithm: 'token-bucket', ban: BAN, sharing } };
      assertDeniedButNotBanned(await play(ONLY_PEERS, limits, requests(START_AT, 12, 1_010)));
    });

    it('do not ban a client whose first tokens reach an instance late', async () => {
      const limits = { banning: { rate: '3/1s', algorithm: 'token-bucket', ban: BAN, sharing } };
      const atSecond = requests(START_AT + 41, 2, 315, () => 1);
      const played = await play(
        ONLY_PEERS,
        limits,
        requests(START_AT + 15, 2, 2, toFirst),
        atSecond,
      );
      assertDeniedButNotBanned(played);
    });

    for (const algorithm of ALGORITHMS) {
      const limits = { banning: { rate: '100/1m', algorithm, ban: BAN, sharing } };

      it(`do not ban a client that moves to another instance under a ${algorithm}`, async () => {
        const before = requests(START_AT, 70, 4, toFirst);
        const after = requests(START_AT + 300, 30, 1, () => 1);
        const later = requests(START_AT + 1_000, 1, 0);
        const played = await play(ONLY_PEERS, limits, before, after, later);
        assertDeniedButNotBanned(played.slice(0, -1));
      });

      it(`ban a client that sends three times its limit under a ${algorithm}`, async () => {
        const banning = { rate: '20/1s', algorithm, ban: { ...BAN, after: 20 }, sharing };
        const played = await play(ONLY_PEERS, { banning }, requests(START_AT, 240, 1_000 / 60));
        assert.ok(denialsBeforeBan(played) < 2 * INSTANCES * 20);
      });

      it(`ban a flood of all instances under a ${algorithm}`, async () => {
        const played = await play(ONLY_PEERS, limits, requests(START_AT, 300, 5));
        assert.ok(denialsBeforeBan(played) < 100);
      });
    }
  });
}

describe('a sliding window that is restored with requests that count too long', () => {
  const limits = { banning: { rate: '30/20s', ban: BAN } };
  // The second instance learns of the first run only at the last request, 10 seconds late. The
  // first instance, which knows the real times, crashes.
  const firstRun: HistoryEvent[] = [
    ...requests(START_AT, 29, 1, toFirst),
    ...requests(START_AT + 10_000, 1, 0, () => 1),
    { at: START_AT + 10_500, do: 'crash', on: 0, ms: 100 },
  ];
  const crash: HistoryEvent[] = [
    { at: START_AT + 11_000, do: 'redis crashes', node: 0, ms: 500, losesData: true },
  ];

  for (const [name, on] of [
    ['has restored it', 1],
    ['has never seen the client', 2],
  ] as const) {
    const nextRun = (count: number) => requests(START_AT + 21_000, count, 5, () => on);

    it(`does not ban the next run of a job at an instance that ${name}`, async () => {
      assertDeniedButNotBanned(await play(ONE_REDIS, limits, firstRun, crash, nextRun(29)));
    });

    it(`bans a flood at an instance that ${name}`, async () => {
      const played = await play(ONE_REDIS, limits, firstRun, crash, nextRun(40));
      assert.equal(denialsBeforeBan(played), 30);
    });
  }

  it('does not ban the next run after an eviction', async () => {
    const evict = [{ at: START_AT + 11_000, do: 'evict', node: 0, client: 0 } as const];
    const noticing = requests(START_AT + 20_500, 29, 50, () => 1);
    assertDeniedButNotBanned(await play(ONE_REDIS, limits, firstRun, evict, noticing));
  });

  it('does not delay the ban of a client whose requests all came after the restore', async () => {
    const played = await play(ONE_REDIS, limits, crash, requests(START_AT + 21_000, 31, 5));
    assert.equal(denialsBeforeBan(played), 0);
  });
});
