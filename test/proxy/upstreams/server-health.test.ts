/** Tests when a failing server is ejected, and how a probe request brings it back. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ServerHealth } from '../../../src/proxy/upstreams/server-health.ts';

test('consecutive failures eject a server, a success resets the count', () => {
  const health = new ServerHealth(3, 1_000);
  assert.equal(health.failed(0, true), false);
  assert.equal(health.failed(0, true), false);
  health.succeeded();
  assert.equal(health.failed(0, true), false);
  assert.equal(health.failed(0, true), false);
  assert.equal(health.failed(0, true), true);
  assert.equal(health.isAvailable(999, true), false);
  assert.equal(health.ejectedUntil, 1_000);
});

test('after the ejection, one request is sent as a probe, and its result decides', () => {
  const health = new ServerHealth(1, 1_000);
  assert.equal(health.failed(0, true), true);
  assert.equal(health.isAvailable(1_000, true), true);
  health.sent(1_000);
  assert.equal(health.isAvailable(1_001, true), false, 'one probe at a time');
  assert.equal(health.failed(1_100, true), false, 'ejected once, not again');
  assert.equal(health.isAvailable(2_099, true), false);
  assert.equal(health.isAvailable(2_100, true), true);
  health.sent(2_100);
  health.succeeded();
  assert.equal(health.isAvailable(2_101, true), true);
  assert.equal(health.ejectedUntil, undefined);
});

test('a probe whose result is never reported does not block the server indefinitely', () => {
  const health = new ServerHealth(1, 1_000);
  health.failed(0, true);
  health.sent(1_000);
  assert.equal(health.isAvailable(1_999, true), false);
  assert.equal(health.isAvailable(2_000, true), true);
});

test('the only server in rotation is not ejected', () => {
  const health = new ServerHealth(1, 1_000);
  assert.equal(health.failed(0, false), false);
  assert.equal(health.isAvailable(0, true), true);
});
