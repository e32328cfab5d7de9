/**
 * What instances allow while Redis is unavailable, and what it counts afterwards, in virtual time.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { HistoryEvent } from '../../../support/simulator/history.ts';
import { isAllowed, outage, outcomes, play, read, remaining, request } from '../short-history.ts';

describe('with `onFailure: deny` and `wait`, a failover', () => {
  const LIMIT = { rate: '10/1m', onFailure: 'deny', wait: '10s' };
  const FAILOVER = { at: 3_000, do: 'failover', node: 0, ms: 5_000, lag: 0 } as const;

  /** Returns how many requests are allowed, of which two precede the failover. */
  async function allowedOf(count: number): Promise<number> {
    const during = Array.from({ length: count - 2 }, (_, i) => request(3_500 + 100 * i, i % 2));
    const events = [request(2_000, 0), request(2_100, 1), FAILOVER, ...during];
    const { requests } = await play(LIMIT, events, { restMs: 20_000 });
    return requests.filter(isAllowed).length;
  }

  it('serves every request within the limit', async () => {
    assert.equal(await allowedOf(10), 10);
  });

  it('gives a flood exactly its limit', async () => {
    assert.equal(await allowedOf(40), 10);
  });
});

describe('while Redis is unavailable', () => {
  it('units that it charges late remain charged, and later ones are sent', async () => {
    const unused = { ms: 100, units: 0 };
    const events = [
      { at: 2_600, do: 'redis hangs', node: 0, ms: 250 } as const,
      ...[2_650, 2_700, 2_710].map((at) => request(at, 0, 2, unused)),
      request(3_800, 0, 4),
      // The first units have expired.
      read(6_300),
    ];
    assert.equal(remaining(await play({ rate: '28/3s' }, events)), 24);
  });

  it('its units are charged to a sliding window, and expire one window after their requests', async () => {
    const requests = [outage(3_800, 4_000), request(4_500, 0), request(7_000, 1, 2)];
    const remainingAt = async (at: number) =>
      remaining(await play({ rate: '21/10s' }, [...requests, read(at)]));

    assert.equal(await remainingAt(14_400), 18);
    assert.equal(await remainingAt(14_600), 19);
    assert.equal(await remainingAt(17_100), 21);
  });

  it('an instance knows the charges since its denial in an earlier outage', async () => {
    const events = [
      request(2_000, 0, 3),
      outage(3_000, 1_000),
      request(3_500, 0, 3),
      request(6_900, 0, 2),
      // The first units have expired.
      request(7_300, 0, 3),
      outage(7_500, 1_000),
      request(8_000, 0),
    ];
    assert.deepEqual(outcomes(await play({ rate: '5/5s' }, events)), [
      true,
      false,
      true,
      true,
      false,
    ]);
  });

  it('a wall clock that is set back does not change what is counted', async () => {
    const events = [
      request(2_000, 0, 5),
      outage(3_000, 2_000),
      request(3_500, 0, 2),
      { at: 4_000, do: 'set clock', on: 0, by: -3_600_000 } as const,
      request(4_300, 0),
      read(9_000),
    ];
    assert.equal(remaining(await play({ rate: '12/1h' }, events)), 4);
  });

  it('each instance allows its share of permits, however many it has held', async () => {
    const events: HistoryEvent[] = [outage(5_000, 1_000), read(9_000)];
    for (let on = 0; on < 3; on++) {
      for (let i = 0; i < 6; i++) events.push(request(1_500 + 1_000 * on + i, on, 1, { ms: 300 }));
      // Denied, while the first instance holds all of them.
      events.push(request(1_600, on, 1, { ms: 300 }));
      for (let i = 0; i < 8; i++) events.push(request(5_500 + i, on, 1, { ms: 400 }));
    }
    const played = await play({ algorithm: 'concurrency', max: 6, cost: 1 }, events, {
      instances: 3,
    });
    const during = played.requests.filter(({ sentAt }) => sentAt > 5_000);
    assert.equal(during.filter(isAllowed).length, 6);
    assert.equal(remaining(played), 6, 'all permits are released');
  });

  it('permits that were allowed alone count as soon as Redis decides again', async () => {
    const events: HistoryEvent[] = [outage(5_000, 1_000)];
    // Until 1.5 s after it has reconnected, an instance decides alone.
    for (const at of [7_300, 8_500]) {
      for (let i = 0; i < 12; i++) events.push(request(at + i, i % 2, 1, { ms: 3_000 }));
    }
    const played = await play({ algorithm: 'concurrency', max: 6, cost: 1 }, events);
    assert.equal(played.requests.filter(isAllowed).length, 6);
  });

  it('a token bucket is refilled at its rate, without a new burst afterwards', async () => {
    const events: HistoryEvent[] = [outage(6_000, 4_000)];
    for (let at = 1_500; at < 15_000; at += 10) events.push(request(at, (at / 10) % 2));
    const { requests } = await play(
      { algorithm: 'token-bucket', rate: '25/1s', burst: 100 },
      events,
    );
    for (let from = 7_000; from < 14_000; from += 1_000) {
      const allowed = requests.filter(
        (each) => each.sentAt >= from && each.sentAt < from + 1_000 && isAllowed(each),
      );
      assert.ok(
        allowed.length >= 20 && allowed.length <= 30,
        `${allowed.length} in the second from ${from} on`,
      );
    }
  });
});

describe('when Redis restarts without its data, and no instance stalls', () => {
  it('three instances allow twenty clients at most 5% more than their limit', async () => {
    const instances = 3;
    const clients = 20;
    const limit = 40;
    // Each client sends ten requests per second. It uses half of its quota before the outage and
    // the rest during the outage, and keeps sending until well after the recovery.
    const events: HistoryEvent[] = [{ ...outage(4_950, 3_000), losesData: true }];
    for (let client = 0; client < clients; client++) {
      for (let i = 0; i < 120; i++) {
        events.push({ ...request(3_000 + 100 * i, i % instances), client });
      }
    }
    const { requests } = await play({ rate: `${limit}/1h` }, events, { instances });

    const allowed = requests.filter(isAllowed).length;
    assert.ok(allowed >= clients * limit * 0.9, `only ${allowed} requests allowed`);
    assert.ok(allowed <= clients * limit * 1.05, `${allowed} requests allowed`);
  });
});

describe('when a replica takes over without the last writes', () => {
  it('a steady client within its limit is not denied after the recovery', async () => {
    const failover = { at: 80_000, do: 'failover', node: 0, ms: 4_000, lag: 1_500 } as const;
    const recoveredAt = failover.at + failover.ms + 3_000;
    // The client uses 90% of its limit. The second instance first sees it shortly before the
    // failover, and so learns the number of its earlier requests, but not their times.
    const events: HistoryEvent[] = [failover];
    for (let i = 0; i < 450; i++) {
      const at = 2_000 + Math.round((i * 60_000) / 180);
      events.push(request(at, at < 70_000 ? 0 : i % 2));
    }
    const { requests } = await play({ rate: '200/1m' }, events);

    const later = requests.filter(({ sentAt }) => sentAt > recoveredAt);
    assert.ok(later.length > 180);
    assert.equal(later.filter((each) => !isAllowed(each)).length, 0);
  });
});
