/**
 * Leases save checks of a busy key, delay no request beyond the timeout, and do not pile up while
 * another limit makes requests ask Redis.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { FAR, isAllowed, play, request } from './short-history.ts';

describe('a busy key with leases', () => {
  it('needs few checks', async () => {
    const events = Array.from({ length: 3_000 }, (_, i) => request(2_000 + i / 10, i % 2));
    const { requests, trace } = await play({ rate: '4000/60s', lease: 'auto' }, events);
    assert.ok(requests.every(isAllowed));
    const checks = trace.filter((line) => / check(?:_single)? /.test(line)).length;
    assert.ok(checks <= 150, `${checks}`);
  });

  it('never delays a request beyond `redis.timeout`, if Redis is far away', async () => {
    const events = [
      ...Array.from({ length: 40 }, (_, i) => request(3_000 + 2 * i, 0)),
      ...Array.from({ length: 40 }, (_, i) => request(3_085 + i, 0)),
    ];
    const { requests } = await play({ rate: '314/2s', lease: 'auto' }, events, { delays: FAR });
    for (const { sentAt, decidedAt, fallbacks } of requests) {
      assert.ok(
        decidedAt - sentAt < 50 && fallbacks.size === 0,
        `${decidedAt - sentAt} ms at ${sentAt}`,
      );
    }
  });
});

describe('a busy key with leases, beside a second limit without leases', () => {
  const leased = { algorithm: 'fixed-window', rate: '200/2s', lease: 'auto' };
  const b = { rate: '100000/1m' };

  /** Returns this many requests in each of six windows, at even intervals. */
  const steady = (perWindow: number) =>
    Array.from({ length: 6 * perWindow }, (_, i) => request(2_000 + (i * 2_000) / perWindow, 0));

  // In a Cluster, each limit has a call of its own, because the keys are in different slots.
  for (const nodes of [1, 3]) {
    it(`gets its whole limit, with ${nodes} Redis nodes`, async () => {
      const limits = { a: leased, b: { ...b, key: 'global' } };
      const { requests } = await play(leased, steady(190), { limits, nodes });
      assert.equal(requests.filter((played) => !isAllowed(played)).length, 0);
    });

    it(`is served again after one burst, with ${nodes} Redis nodes`, async () => {
      const limits = { a: { ...leased, wait: '1s' }, b: { ...b, key: 'global' } };
      const burst = Array.from({ length: 150 }, () => request(4_100, 0));
      const { requests } = await play(leased, [...steady(120), ...burst], { limits, nodes });

      const denied = requests.filter((played) => !isAllowed(played));
      assert.notEqual(denied.length, 0);
      assert.equal(denied.filter(({ sentAt }) => sentAt >= 8_000).length, 0);
    });
  }
});
