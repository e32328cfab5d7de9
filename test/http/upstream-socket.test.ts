import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { createServer } from 'node:tls';
import { systemClock } from '../../src/base/clock.ts';
import type { SocketError } from '../../src/http/upstream-socket.ts';
import { openSocket, originOf } from '../../src/http/upstream-socket.ts';
import { createCertificates } from '../support/inputs/certificates.ts';
import { withoutLinux } from '../support/machine/machine.ts';
import { failOnBug } from '../support/stand-ins/error-log.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const CONNECT_TIMEOUT_MS = 20;
const OWNER = { clock: systemClock, errors: failOnBug };

function originAt(origin: string, connectTimeoutMs: number) {
  return originOf({
    origin,
    addresses: () => 1,
    maxAgeMs: () => 60_000,
    keepAlive: true,
    maxConnections: 1,
    maxConnectionsPerClient: undefined,
    connectTimeoutMs,
    healthCheck: undefined,
    tls: undefined,
  });
}

test('keepalive notices a dead host while requests may be repeated', {
  skip: withoutLinux,
}, async (t) => {
  await using upstream = await startUpstream(echo);
  const ignore = (): void => {};
  const socket = openSocket(originAt(upstream.url, 60_000), {}, OWNER, ignore, ignore);
  t.after(() => socket.destroy());
  await once(socket, 'connect');

  const [from, to] = [socket.localPort, socket.remotePort].map((port) =>
    port?.toString(16).padStart(4, '0'),
  );
  // Timer 2 is that of keepalive. Its remaining time follows, in hundredths of a second.
  const row = new RegExp(`:${from} \\w+:${to} 01 \\S+ 02:(\\w+)`, 'i');
  const remaining = await eventually(
    'keepalive',
    () => row.exec(readFileSync('/proc/net/tcp', 'utf8'))?.[1],
  );
  const probingSeconds = 10;
  assert.ok(Number.parseInt(remaining, 16) / 100 + probingSeconds <= 25);
});

test('a connection accepted while the event loop was blocked does not time out', async (t) => {
  await using upstream = await startUpstream(echo);
  const origin = originAt(upstream.url, CONNECT_TIMEOUT_MS);
  const errors: SocketError[] = [];
  const failed = (error: SocketError): void => void errors.push(error);

  // After this phase of the event loop, timers run before sockets are read.
  await setImmediate();
  const socket = openSocket(origin, {}, OWNER, () => {}, failed);
  t.after(() => socket.destroy());
  await once(socket, 'connectionAttempt');
  await new Promise((resolve) => process.nextTick(resolve));
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5 * CONNECT_TIMEOUT_MS);

  await Promise.race([once(socket, 'connect'), once(socket, 'close')]);
  await setImmediate();
  assert.deepEqual(errors, []);
  assert.equal(socket.destroyed, false);
});

test('an invalid TLS record of the server closes the connection', async (t) => {
  const files = await createCertificates();
  t.after(() => files.remove());
  const server = createServer({ cert: readFileSync(files.cert), key: readFileSync(files.key) });
  t.after(() => server.close());
  server.on('connection', (raw) =>
    server.once('secureConnection', (secure) =>
      secure.on('error', () => {}).once('data', () => raw.write('This is not a record.')),
    ),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');

  const origin = originAt(`https://127.0.0.1:${(server.address() as AddressInfo).port}`, 60_000);
  const errors: SocketError[] = [];
  const socket = openSocket(
    origin,
    { ca: readFileSync(files.ca) },
    OWNER,
    () => socket.resume().write('request'),
    (error) => errors.push(error),
  );
  t.after(() => socket.destroy());
  const [error] = await once(socket, 'error');
  assert.match(error.code, /^ERR_SSL_/);
  assert.equal(errors.length, 1);
  assert.equal(socket.destroyed, true);
});
