/** How the benchmarks count the excess and the false denials of one client. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { clientAccuracy } from '../client-accuracy.ts';

/** `+` is an allowed request, `-` a denied one. One is sent every 100 ms, and each takes 5 ms. */
function accuracyOf(history: string, tolerance = 0): ReturnType<typeof clientAccuracy> {
  const responses = [...history].map((each, i) => ({
    sentAt: i * 100,
    at: i * 100 + 5,
    isAllowed: each === '+',
  }));
  return clientAccuracy(responses, 3, tolerance);
}

const EXACT = { excess: 0, falseDenials: 0, lastErrorAt: Number.NEGATIVE_INFINITY };

describe('the accuracy of a client with a limit of 3', () => {
  it('is exact if the first three requests are allowed', () => {
    assert.deepEqual(accuracyOf('+++---'), EXACT);
    assert.deepEqual(accuracyOf('++'), EXACT);
  });

  it('counts requests above the limit', () => {
    assert.deepEqual(accuracyOf('++++-+-'), { ...EXACT, excess: 2, lastErrorAt: 505 });
  });

  it('counts denials until others are allowed in their place', () => {
    assert.deepEqual(accuracyOf('+--++-'), { ...EXACT, falseDenials: 2, lastErrorAt: 205 });
    assert.deepEqual(accuracyOf('+-----'), { ...EXACT, falseDenials: 2, lastErrorAt: 505 });
  });

  it('has no errors within the tolerance', () => {
    assert.deepEqual(accuracyOf('+--++-', 2), { ...EXACT, falseDenials: 2 });
    assert.deepEqual(accuracyOf('+++++-', 1), { ...EXACT, excess: 2, lastErrorAt: 405 });
  });

  it('is exact if a later request was decided first', () => {
    const response = (sentAt: number, at: number, isAllowed: boolean) => ({
      sentAt,
      at,
      isAllowed,
    });
    const responses = [
      response(0, 5, true),
      response(100, 105, true),
      response(250, 255, true),
      response(200, 260, false),
    ];
    assert.deepEqual(clientAccuracy(responses, 3, 0), EXACT);
  });
});
