/** Leases save checks of a busy key, and delay no request beyond the timeout. */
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
