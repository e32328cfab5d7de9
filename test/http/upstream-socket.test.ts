import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { systemClock } from '../../src/core/clock.ts';
import type { SocketError } from '../../src/http/upstream-socket.ts';
import { openSocket, originOf } from '../../src/http/upstream-socket.ts';
import { echo, startUpstream } from '../proxy/helpers.ts';

const CONNECT_TIMEOUT_MS = 20;

test('a connection accepted while the event loop was blocked does not time out', async (t) => {
  const upstream = await startUpstream(t, echo);
  const origin = originOf({
    origin: upstream.origin,
    addresses: () => 1,
    maxAgeMs: () => 60_000,
    keepAlive: true,
    maxConnections: 1,
    maxConnectionsPerClient: undefined,
    connectTimeoutMs: CONNECT_TIMEOUT_MS,
    tls: undefined,
  });
  const errors: SocketError[] = [];
  const failed = (error: SocketError): void => void errors.push(error);

  // After this phase of the event loop, timers run before sockets are read.
  await setImmediate();
  const socket = openSocket(origin, {}, systemClock, () => {}, failed);
  t.after(() => socket.destroy());
  await once(socket, 'connectionAttempt');
  await new Promise((resolve) => process.nextTick(resolve));
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5 * CONNECT_TIMEOUT_MS);

  await Promise.race([once(socket, 'connect'), once(socket, 'close')]);
  await setImmediate();
  assert.deepEqual(errors, []);
  assert.equal(socket.destroyed, false);
});
