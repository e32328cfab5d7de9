/** An instance that remembers a denial allows the client again as soon as it has units. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { EPOCH, isAllowed, outcomes, play, read, request } from './short-history.ts';

describe('a denied client', () => {
  it('gets units that another instance has refunded', async () => {
    const events = [
      request(2_000, 0, 5, { ms: 300, units: 1 }),
      request(2_100, 1),
      request(2_900, 1),
    ];
    assert.deepEqual(outcomes(await play({ rate: '5/10s' }, events)), [true, false, true]);
  });

  it('gets refunded units soon, even if it was denied for some time before', async () => {
    const full = [request(2_000, 0, 5), request(5_000, 0)];
    const denied = [2_100, 2_700, 3_800, 5_900].map((at) => request(at, 1, 5));
    // When the first units have expired, the others are used, and refunded.
    const later = [
      request(12_400, 1),
      request(12_500, 0, 4, { ms: 200, units: 0 }),
      request(12_600, 1),
    ];
    const played = await play({ rate: '6/10s' }, [
      ...full,
      ...denied,
      ...later,
      request(13_300, 1),
    ]);
    const last = played.requests.filter(({ sentAt }) => sentAt > 12_000);
    assert.deepEqual(last.map(isAllowed), [true, true, false, true]);
  });

  it('is allowed after `Retry-After` despite charges at the end of a bucket', async () => {
    const bucketMs = 1_715;
    const edge = bucketMs - ((EPOCH + 3_000) % bucketMs) + 3_000;
    const events = [
      request(edge - 20, 0, 100),
      request(edge + 5, 1, 1, { retries: true }),
      read(edge + 65_000),
    ];
    assert.deepEqual(outcomes(await play({ rate: '100/1m' }, events)), [true, false, true]);
  });
});
