/** A pool of HTTP/2 connections gives no request to a connection whose socket has failed. */
import assert from 'node:assert/strict';
import { createServer } from 'node:http2';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { openPool, sendPadded } from '../../support/clients/http2-pool.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';

test('a request between the error of a socket and its close gets a new connection', async (t) => {
  const server = createServer((_request, response) => response.end());
  await using upstream = await startRawUpstream((socket) => void server.emit('connection', socket));
  const connect = t.mock.method(Socket.prototype, 'connect');
  const pool = openPool(t, upstream.url);
  assert.equal(await sendPadded(pool, 0), 'served');
  const socket = connect.mock.calls[0]?.this;
  assert.ok(socket instanceof Socket);

  // This listener runs after the connection's own listener, and before the event `close`.
  const next = new Promise((resolve) => socket.once('error', () => resolve(sendPadded(pool, 0))));
  socket.destroy(new Error('read ECONNRESET'));

  assert.equal(await next, 'served');
  assert.equal(connect.mock.callCount(), 2);
});
