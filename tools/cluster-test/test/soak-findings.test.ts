/** The soak test blames Sluice for what is certainly wrong, and for nothing else. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { checkClients, checkCounts, checkRecovery } from '../soak/checks.ts';
import type { LoggedRequest, Period } from '../soak/findings.ts';
import { boundOf, findingsOf } from '../soak/findings.ts';
import { findIncreases } from '../soak/metrics.ts';
import { ONE_CONNECTION_KEY } from '../soak/traffic.ts';

const WINDOW_MS = 60_000;
const LIMITS = { key: 100, address: 500 };
const CALM: Period = { name: 'calm', startedAt: 0, lowest: LIMITS, highest: LIMITS };
const OUTAGE: Period = { ...CALM, name: 'outage', hasOutage: true };
const CHANGE: Period = { ...CALM, name: 'change', highest: { key: 150, address: 750 } };

/** Returns `count` equal requests, which by default take 5 ms and are allowed. */
function send(count: number, sentAt: number, more: Partial<LoggedRequest> = {}): LoggedRequest[] {
  const request = { sentAt, receivedAt: sentAt + 5, key: 'a', address: 'x', result: '200' };
  return Array.from({ length: count }, () => ({ ...request, ...more }));
}

function deny(sentAt: number, more: Partial<LoggedRequest> = {}): LoggedRequest[] {
  return send(1, sentAt, { result: '429', ...more });
}

function findBroken(requests: LoggedRequest[][], periods = [CALM], planned = 0): string[] {
  const checks = checkClients(findingsOf(requests.flat(), periods, WINDOW_MS), planned);
  return checks.filter(({ holds }) => !holds).map(({ figure }) => figure);
}

describe('the most requests in a window', () => {
  const KEY_EXCESS = ['most that one key got in a window, without an outage'];

  it('may reach the limit, but not exceed it, in whatever order the log is', () => {
    assert.deepEqual(findBroken([send(1, 59_000), send(99, 0)]), []);
    assert.deepEqual(findBroken([send(1, 59_000), send(100, 0)]), KEY_EXCESS);
  });

  it('leaves out requests whose decisions may have been a window apart', () => {
    assert.deepEqual(findBroken([send(100, 0, { receivedAt: 2000 }), send(1, 61_000)]), []);
    assert.deepEqual(findBroken([send(100, 0), send(1, 59_000, { receivedAt: 60_000 })]), []);
  });

  it('is counted for each key and for each address', () => {
    const keys = ['a', 'b', 'c', 'd', 'e'].map((key) => send(100, 0, { key }));
    assert.deepEqual(findBroken([...keys, send(1, 0, { key: 'f', address: 'y' })]), []);
    assert.deepEqual(findBroken([...keys, send(1, 0, { key: 'f' })]), [
      'most that one address got in a window, without an outage',
    ]);
  });

  it('may reach the higher limit only while the limit changes', () => {
    const periods = [CHANGE, { ...CALM, startedAt: 100_000 }];
    assert.deepEqual(findBroken([send(150, 0)], periods), []);
    assert.deepEqual(findBroken([send(150, 0), send(101, 100_000)], periods), KEY_EXCESS);
  });

  it('has the published bound during an outage', () => {
    assert.equal(boundOf({ ...OUTAGE, highest: { key: 30, address: 30 } }, 'key'), 60);
    assert.deepEqual(findBroken([send(200, 0)], [OUTAGE]), []);
    assert.deepEqual(findBroken([send(201, 0)], [OUTAGE]), [
      'most that one key got in a window, with an outage',
    ]);
  });
});

describe('a denial', () => {
  const FALSE_DENIAL = ['denials within the limits, without an outage'];

  it('is false up to 97% of the limit, and earlier denials use no quota', () => {
    assert.deepEqual(findBroken([send(97, 0), deny(1000), deny(1000)]), FALSE_DENIAL);
    assert.deepEqual(findBroken([send(98, 0), deny(1000)]), []);
  });

  it('is correct if the address has used its limit', () => {
    const keys = ['b', 'c', 'd', 'e', 'f'].map((key) => send(100, 0, { key }));
    assert.deepEqual(findBroken([...keys, deny(1000)]), []);
  });

  it('is correct if enough requests may have been in its window', () => {
    const slow = send(100, 0, { receivedAt: 2000 });
    assert.deepEqual(findBroken([slow, deny(62_000, { receivedAt: 63_000 })]), []);
    assert.deepEqual(findBroken([slow, deny(62_002)]), FALSE_DENIAL);
    assert.deepEqual(findBroken([deny(0, { receivedAt: 1000 }), send(100, 1000)]), []);
    assert.deepEqual(findBroken([deny(0), send(100, 1000)]), FALSE_DENIAL);
  });

  it('is correct if failed requests may have used the quota', () => {
    const failed = send(100, 0, { result: '502' });
    assert.deepEqual(findBroken([failed, deny(1000)]), ['failed requests']);
  });

  it('may follow the lower limit, and be one bucket late, while the limit changes', () => {
    assert.deepEqual(findBroken([send(100, 0), deny(61_000)], [CHANGE]), []);
    assert.deepEqual(findBroken([send(100, 0), deny(62_000)], [CHANGE]), FALSE_DENIAL);
  });

  it('is reported, but breaks no guarantee, during an outage', () => {
    assert.equal(findingsOf(deny(0), [OUTAGE], WINDOW_MS)[0]?.deniedWithinLimit.length, 1);
    assert.deepEqual(findBroken([deny(0)], [OUTAGE]), []);
  });

  it('of the client on one connection is false during an outage, too', () => {
    const client = { key: ONE_CONNECTION_KEY };

    assert.deepEqual(findBroken([send(95, 0, client), deny(1000, client)], [OUTAGE]), [
      'denials of the client on one connection, with an outage',
    ]);
    assert.deepEqual(findBroken([send(100, 0, client), deny(1000, client)], [OUTAGE]), []);
  });
});

describe('a denial after an outage', () => {
  /** `counts` are the fallback decisions so far, at 0, 5, 10 seconds and so on. */
  function holds(requests: LoggedRequest[], counts: number[], clockAheadMs = 0): boolean {
    const values = counts.map((count, i) => [5 * i, `${count}`] as const);
    const findings = findingsOf(requests, [{ ...OUTAGE, clockAheadMs }], WINDOW_MS);
    return checkRecovery(findings, findIncreases({ values })).holds;
  }
  const UNTIL_10_SECONDS = [0, 9, 10, 10, 10, 10, 10, 10];

  it('may come up to five seconds after the last fallback decision', () => {
    assert.equal(holds([...deny(1000), ...deny(15_000)], UNTIL_10_SECONDS), true);
    assert.equal(holds(deny(15_001), UNTIL_10_SECONDS), false);
  });

  it('may come later if the client has used its limit', () => {
    assert.equal(holds([...send(100, 0), ...deny(20_000)], UNTIL_10_SECONDS), true);
  });

  it('is not excused by a later fallback decision, or without any', () => {
    assert.equal(holds(deny(20_000), [...UNTIL_10_SECONDS, 11]), false);
    assert.equal(holds(deny(1000), [0, 0, 0]), false);
  });

  it('is excused by fallback decisions before the first scrape of a pod', () => {
    assert.equal(holds(deny(0), [3, 3]), true);
  });

  it('is checked on the clock of Prometheus', () => {
    assert.equal(holds(deny(75_000), UNTIL_10_SECONDS, 60_000), true);
    assert.equal(holds(deny(75_001), UNTIL_10_SECONDS, 60_000), false);
  });
});

it('attributes a failure to the period in which the request was sent', () => {
  const periods = [CALM, { ...OUTAGE, startedAt: 1000 }, { ...CALM, startedAt: 2000 }];
  const timedOut = send(1, 1000, { receivedAt: 16_000, result: 'timeout' });
  const failures = findingsOf(timedOut, periods, WINDOW_MS).map(({ failed }) => failed);

  assert.deepEqual(failures, [[], timedOut, []]);
  assert.deepEqual(findBroken([timedOut], periods), ['failed requests']);
});

it('fails a run whose sender has stopped early', () => {
  assert.deepEqual(findBroken([send(90, 0)], [CALM], 100), ['requests sent']);
});

it('lets Prometheus miss only what ended pods can lose, and never count too much', () => {
  const findings = findingsOf([...send(100, 0), ...deny(10)], [CALM], WINDOW_MS);
  const holds = (allowed: number, denied: number, mayMiss: number): boolean => {
    return checkCounts('', { allowed, denied }, findings, mayMiss).holds;
  };

  assert.equal(holds(100, 1, 0), true);
  assert.equal(holds(101, 0, 0), false);
  assert.equal(holds(96, 0, 5), true);
  assert.equal(holds(95, 0, 5), false);
});
