/** Plays histories in the simulator, and tests what its checks accept and report. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { checkHistory } from '../support/simulator/check-history.ts';
import { drawHistory } from '../support/simulator/draw-history.ts';
import type { History, HistoryEvent } from '../support/simulator/history.ts';
import { configOfHistory } from '../support/simulator/history.ts';
import { playHistory } from '../support/simulator/play-history.ts';
import { shrinkHistory } from '../support/simulator/shrink-history.ts';

describe('random histories of failures', () => {
  // `npm run test:long` plays 6,000, with the command `simulate`.
  for (const [sharing, count] of Object.entries({ redis: 30, 'random-leaders': 12 })) {
    it(`violate no guarantee of ${sharing}`, async () => {
      for (let seed = 1; seed <= count; seed++) {
        const history = drawHistory(seed, { sharing });
        assert.deepEqual(checkHistory(history, await playHistory(history)), [], `seed ${seed}`);
      }
    });
  }

  it('are the same for the same seed', async () => {
    const play = async (): Promise<readonly string[]> => {
      const trace: string[] = [];
      await playHistory(drawHistory(7), (line) => trace.push(line));
      return trace;
    };
    assert.deepEqual(await play(), await play());
  });
});

describe('the check of a history', () => {
  const requests = Array.from(
    { length: 20 },
    (_, i) => ({ at: 2_000 + i, do: 'request', on: i % 2, client: 0 }) as const,
  );
  const delays = { minMs: 0.1, maxMs: 0.5, slowShare: 0, slowMs: 0 };
  const history: History = {
    seed: 1,
    instances: 2,
    nodes: 1,
    delays,
    limits: { a: { rate: '10/10s' } },
    events: requests,
  };

  it('reports requests above the limit, and false denials', async () => {
    const played = await playHistory(history);
    const checkWith = (rate: string): string =>
      checkHistory(history, {
        ...played,
        configs: [{ from: 0, config: configOfHistory(history, { a: { rate } }) }],
      }).join();
    assert.equal(checkWith('10/10s'), '');
    assert.match(checkWith('7/10s'), /3 above the limit/);
    assert.match(checkWith('15/10s'), /false denial/);
  });

  it('expects the additional units of a request at its end, also after a reset', async () => {
    const afterReset: History = {
      ...history,
      limits: { a: { algorithm: 'fixed-window', rate: '19/1s', cost: 'header:x-cost' } },
      events: [
        { at: 3_000, do: 'reset', on: 1, limit: 'a', client: 0 },
        { at: 3_200, do: 'request', on: 0, client: 0, cost: 3, units: 6, ms: 5_000 },
        { at: 8_300, do: 'read', on: 1, limit: 'a', client: 0 },
      ],
    };
    assert.deepEqual(checkHistory(afterReset, await playHistory(afterReset)), []);
  });

  it('accepts that a peer with a wrong clock loses its counters when it stops', async () => {
    const request = { do: 'request', on: 0, client: 0 } as const;
    const wrongClock: History = {
      seed: 4_000_249,
      instances: 4,
      nodes: 0,
      delays,
      peers: { settings: {}, loss: 0 },
      limits: {
        a: { sharing: 'random-leaders', onFailure: 'local', rate: '17/10s', cost: 'header:x-cost' },
      },
      events: [
        { at: 11_268, do: 'stop', on: 2, ms: 9_000 },
        { at: 11_382, do: 'set clock', on: 2, by: -3_600_000 },
        { ...request, at: 19_748 },
        { ...request, at: 20_494, cost: 17 },
      ],
    };
    assert.deepEqual(checkHistory(wrongClock, await playHistory(wrongClock)), []);
  });

  it('accepts that a crashed leader loses its last charges, even with late replies', async () => {
    const crash: History = {
      seed: 1,
      instances: 2,
      nodes: 0,
      peers: { settings: {}, loss: 0 },
      delays: { minMs: 2, maxMs: 2, slowShare: 0, slowMs: 0 },
      limits: { a: { sharing: 'random-leaders', onFailure: 'deny', rate: '10/10s' } },
      events: [
        { at: 3_000, do: 'request', on: 1, client: 0 },
        { at: 3_003, do: 'crash', on: 0, ms: 1_000 },
        ...Array.from(
          { length: 10 },
          (_, i) => ({ at: 7_000 + i, do: 'request', on: 1, client: 0 }) as const,
        ),
      ],
    };
    const played = await playHistory(crash);
    assert.equal(played.requests[0]?.decidedAt, 3_004);
    assert.deepEqual(checkHistory(crash, played), []);
  });

  it('shortens a history to the events that it needs to fail', async () => {
    const needed: readonly HistoryEvent[] = [requests[3], requests[4], requests[17]].flatMap(
      (event) => event ?? [],
    );
    const fails = async ({ events }: History): Promise<boolean> =>
      needed.every((event) => events.includes(event));
    assert.deepEqual((await shrinkHistory(history, fails)).events, needed);
  });
});
