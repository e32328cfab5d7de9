/** The limits on connections to the admin listener. */
import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect } from 'node:net';
import { test } from 'node:test';
import { RawClient } from '../proxy/helpers.ts';
import { startAdmin } from './harness.ts';

test('health probes succeed while one client opens too many connections', async () => {
  const warnings: unknown[] = [];
  const logger = {
    debug() {},
    info() {},
    error() {},
    warn: (fields: object) => void warnings.push(fields),
  };
  await using admin = await startAdmin({ logger });
  const sockets: Socket[] = [];
  try {
    for (let batch = 0; batch < 5; batch++) {
      const opened = Array.from({ length: 256 }, () => {
        const socket = connect(admin.port, '127.0.0.1');
        socket.on('error', () => {});
        sockets.push(socket);
        return once(socket, 'connect');
      });
      await Promise.all(opened);
    }
    assert.equal((await admin.call({ path: '/healthz' })).status, 200);
    assert.equal((await admin.call({ path: '/readyz' })).status, 200);
    assert.deepEqual(warnings[0], {
      listener: 'admin',
      limit: 1024,
      client: '127.0.0.1',
      hint: undefined,
    });
  } finally {
    for (const socket of sockets) socket.destroy();
  }
});

const PROBE = 'GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n';

function countResponses(text: string): number {
  return text.split('HTTP/1.1 200 ').length - 1;
}

test('a connection with a flood of pipelined requests is closed', async (t) => {
  await using admin = await startAdmin();
  const client = await RawClient.open(t, admin.port);
  client.send(PROBE.repeat(1_000));
  assert.ok(countResponses(await client.closed()) < 100);
});

test('a client may keep a short pipeline filled for any number of requests', async (t) => {
  await using admin = await startAdmin();
  const client = await RawClient.open(t, admin.port);
  const depth = 16;
  client.send(PROBE.repeat(depth));
  for (let answered = 1; answered <= 200; answered++) {
    await client.until((text) => countResponses(text) >= answered);
    client.send(PROBE);
  }
  await client.until((text) => countResponses(text) === 200 + depth);
});

test('a rejected connection is released even if its client keeps it open', async (t) => {
  await using admin = await startAdmin();
  const accepted: Socket[] = [];
  const onAccepted = (message: unknown) => accepted.push((message as { socket: Socket }).socket);
  subscribe('net.server.socket', onAccepted);
  t.after(() => unsubscribe('net.server.socket', onAccepted));

  const socket = connect({ port: admin.port, host: '127.0.0.1', allowHalfOpen: true });
  try {
    // A timeout is answered in the same way as invalid HTTP, but takes five seconds.
    socket.write('?\r\n\r\n');
    assert.match(String(await once(socket, 'data')), /^HTTP\/1\.1 400 /);
    assert.equal(accepted[0]?.destroyed, true);
  } finally {
    socket.destroy();
  }
});
