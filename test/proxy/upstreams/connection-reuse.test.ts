/** Tests after which responses a connection to an upstream carries another request. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { exchange, RawClient, startGateway, startRawUpstream, startUpstream } from '../helpers.ts';

const NTLM = '401 Unauthorized\r\nWWW-Authenticate: NTLM';
const NEGOTIATE = '401 Unauthorized\r\nWWW-Authenticate: Negotiate';

for (const { method, head, keepAlive = true, isReused } of [
  { method: 'HEAD', head: '200 OK\r\nContent-Length: 5', isReused: false },
  { method: 'HEAD', head: '200 OK\r\nTransfer-Encoding: chunked', isReused: false },
  { method: 'HEAD', head: '200 OK', isReused: false },
  { method: 'HEAD', head: '200 OK\r\nContent-Length: 0', isReused: true },
  { method: 'HEAD', head: `${NTLM}\r\nContent-Length: 5`, isReused: true },
  { method: 'HEAD', head: `${NEGOTIATE}\r\nContent-Length: 5`, isReused: true },
  { method: 'GET', head: '204 No Content', isReused: true },
  { method: 'GET', head: '304 Not Modified\r\nContent-Length: 5', isReused: true },
  { method: 'GET', head: '200 OK\r\nContent-Length: 0', keepAlive: false, isReused: false },
  { method: 'GET', head: `${NTLM}\r\nContent-Length: 0`, keepAlive: false, isReused: true },
]) {
  const situation = `${method} gets ${JSON.stringify(head)} with keepAlive: ${keepAlive}`;
  test(`a connection is ${isReused ? 'reused' : 'closed'} if ${situation}`, async (t) => {
    let connections = 0;
    const upstream = await startRawUpstream(t, (socket) => {
      connections++;
      socket.on('data', () => socket.write(`HTTP/1.1 ${head}\r\nKeep-Alive: timeout=60\r\n\r\n`));
    });
    const { port } = await startGateway(t, { servers: [upstream.origin], upstream: { keepAlive } });
    const client = await RawClient.open(t, port);
    for (const responses of [1, 2]) {
      client.send(`${method} / HTTP/1.1\r\nHost: h\r\n\r\n`);
      await client.until((text) => text.split('\r\n\r\n').length > responses);
    }
    assert.equal(connections, isReused ? 1 : 2);
  });
}

test('with keepAlive: false, each request in the queue gets its own connection', async (t) => {
  const sockets = new Set<object>();
  const upstream = await startUpstream(t, ({ socket }, response) => {
    sockets.add(socket);
    response.end('ok');
  });
  const { port } = await startGateway(t, {
    servers: [upstream.origin],
    upstream: { keepAlive: false, maxConnections: 1, connectTimeoutMs: 5_000 },
  });
  const get = () => exchange(t, port, 'GET / HTTP/1.1\r\nHost: h\r\n\r\n');
  for (const { body } of await Promise.all(Array.from({ length: 5 }, get))) {
    assert.equal(body, 'ok');
  }
  assert.equal(sockets.size, 5);
});

test('the connection of a HEAD is reset, which keeps its port out of TIME_WAIT', async (t) => {
  const closed = Promise.withResolvers<string>();
  const upstream = await startRawUpstream(t, (socket) => {
    socket.on('data', () => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n'));
    socket.on('error', (error) => closed.resolve(error.message));
    socket.on('end', () => closed.resolve('closed normally'));
  });
  const { port } = await startGateway(t, { servers: [upstream.origin] });
  const client = await RawClient.open(t, port);
  client.send('HEAD / HTTP/1.1\r\nHost: h\r\n\r\n');
  await client.until((text) => text.startsWith('HTTP/1.1 200'));
  assert.match(await closed.promise, /ECONNRESET/);
});
