/** The reset of a key holds on all instances, whatever was in progress at that time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  FAR,
  isAllowed,
  outage,
  outcomes,
  play,
  read,
  remaining,
  request,
  reset,
} from './short-history.ts';

describe('after an operator has reset a key', () => {
  it('a request from before the reset refunds nothing', async () => {
    const events = [
      request(2_000, 0, 4, { ms: 8_000, units: 0 }),
      reset(6_000, 0),
      request(9_000, 0),
      read(12_000),
    ];
    assert.equal(remaining(await play({ algorithm: 'fixed-window', rate: '22/20s' }, events)), 21);
  });

  const HOURLY = { algorithm: 'fixed-window', rate: '1000/1h' };

  it('an instance that has not heard of it yet refunds nothing', async () => {
    const events = [
      request(2_000, 1, 400, { ms: 1_120, units: 0 }),
      reset(3_100, 0),
      request(3_110, 0, 300),
      read(6_000),
    ];
    assert.equal(remaining(await play(HOURLY, events)), 700);
  });

  it('a request from just after the reset is charged in full, on each instance', async () => {
    const events = [
      request(2_000, 1),
      reset(3_100, 0),
      ...[0, 1].map((on) => request(3_110, on, 10, { ms: 3_000, units: 400 })),
      read(8_000),
    ];
    assert.equal(remaining(await play(HOURLY, events)), 200);
  });

  it('requests in flight keep their permits, on each instance', async () => {
    const events = [
      ...[0, 1].map((on) => request(2_000, on, 1, { ms: 6_000 })),
      reset(3_100, 0),
      // Both instances have heard of the reset, and no regular renewal is due yet.
      request(6_000, 0),
    ];
    const played = await play(
      { algorithm: 'concurrency', max: 2, leaseTime: '1m', cost: 1 },
      events,
    );
    assert.deepEqual(outcomes(played), [true, true, false]);
  });

  it('many resets of other keys change nothing', async () => {
    const resets = Array.from({ length: 150 }, (_, n) => ({
      ...reset(3_000 + n, 0),
      client: n + 1,
    }));
    const events = [request(2_000, 1, 10, { ms: 4_000, units: 500 }), ...resets, read(8_000)];
    assert.equal(remaining(await play(HOURLY, events)), 500);
  });

  it('an idle instance does not restore the old count to an empty Redis', async () => {
    const events = [
      request(2_000, 1, 900),
      reset(3_100, 0),
      request(3_200, 0, 5),
      { ...outage(6_000, 500), losesData: true },
      read(12_000),
    ];
    assert.equal(remaining(await play(HOURLY, events)), 995);
  });

  it('an unaware instance refunds the charges of requests that it denies', async () => {
    const events = [
      request(2_000, 1, 5),
      reset(3_100, 0),
      request(3_200, 1, 5),
      request(3_250, 1, 5),
      read(5_000),
    ];
    const played = await play({ rate: '6/10s' }, events, { delays: FAR });
    const allowed = played.requests.filter((each) => each.sentAt > 3_100 && isAllowed(each));
    assert.equal(remaining(played), 6 - 5 * allowed.length);
  });
});
