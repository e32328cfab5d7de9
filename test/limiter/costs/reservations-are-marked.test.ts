/** Which checks are marked as reservations, so that Redis is not restored on suspicion. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { LimitConfig } from '../../../src/config/config.ts';
import { bench, facts, limit } from '../../support/instances/limiter.ts';

const ONLY_FAILURES = { status: [{ from: 401, to: 401 }] };

describe('the check of a request', () => {
  const cases: [string, Partial<LimitConfig>, boolean][] = [
    ['a known cost', {}, false],
    ['a charge that depends on the response', { charge: ONLY_FAILURES }, true],
    ['`reserve: 0`', { charge: ONLY_FAILURES, reserve: 0 }, false],
  ];
  for (const [name, settings, expected] of cases) {
    it(`is ${expected ? 'a' : 'no'} reservation with ${name}`, (t) => {
      const { set, local } = bench([limit(settings)]);
      const reserve = t.mock.method(local, 'reserve');
      void set.decide(facts());

      const checks = reserve.mock.calls.flatMap((call) => call.arguments[0]);
      assert.deepEqual(
        checks.map(({ isReservation }) => isReservation === true),
        [expected],
      );
    });
  }
});

describe('the check of a call to the library', () => {
  const cases = [
    ['take', { units: 5, isEstimate: false }, false],
    ['reserve', { units: 5, isEstimate: true }, true],
    ['reserve without a cost', { units: 0, isEstimate: true }, false],
  ] as const;
  for (const [name, cost, expected] of cases) {
    it(`is ${expected ? 'a' : 'no'} reservation for ${name}`, (t) => {
      const { compiled, local } = bench([limit({ name: 'api' })]);
      const reserve = t.mock.method(local, 'reserve');
      void compiled.forKeys(['api']).decide(new Map([['api', 'client']]), cost);

      const checks = reserve.mock.calls.flatMap((call) => call.arguments[0]);
      assert.deepEqual(
        checks.map(({ isReservation }) => isReservation),
        [expected],
      );
    });
  }
});
