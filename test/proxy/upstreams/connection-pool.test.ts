/** Tests how connections to an upstream are reused, limited and shared among clients. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import type { RawResponse } from '../../support/clients/raw-http.ts';
import { parseResponse, RawClient, rawRequest } from '../../support/clients/raw-http.ts';
import type { ProxyOptions } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { repeatUntil } from '../../support/time/repeat-until.ts';

/** Clients are identified by the address that a trusted proxy forwards. */
const PROXY: ProxyOptions = {
  trustedProxies: ['127.0.0.1'],
  upstream: { maxConnections: 8, connectTimeoutMs: 300 },
};
const GREEDY = '192.0.2.1';
const OTHER = '192.0.2.2';

const request = (client: string, path = '/', head = ''): string =>
  `GET ${path} HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: ${client}\r\n${head}\r\n`;
const upload = (client: string, head: string, body: string): string =>
  `POST / HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: ${client}\r\n${head}\r\n\r\n${body}`;

/** Sends a request on each of 20 connections. */
async function open(t: TestContext, port: number, text: string): Promise<RawClient[]> {
  const clients = await Promise.all(Array.from({ length: 20 }, () => RawClient.open(t, port)));
  for (const client of clients) client.send(text);
  return clients;
}

async function assertServed(t: TestContext, port: number, client: string): Promise<void> {
  const responses: RawResponse[] = [];
  for (let i = 0; i < 5; i++) responses.push(await rawRequest(t, port, request(client)));
  assert.deepEqual(
    responses.map(({ status }) => status),
    [200, 200, 200, 200, 200],
  );
}

describe('connections to a server', { concurrency: true }, () => {
  test('stay available to others while one client has many open streams', async (t) => {
    let streams = 0;
    await using upstream = await startUpstream((req, res) => {
      if (req.url === '/') res.end('ok');
      else res.write(`stream ${++streams}`);
    });
    const { port } = await startProxyOnly(t, { ...PROXY, servers: [upstream.url] });
    const greedy = await open(t, port, request(GREEDY, '/stream'));
    await eventually('the streams', () => streams === 5);
    await assertServed(t, port, OTHER);
    // The client's other requests do not wait for long.
    await eventually(
      'the errors',
      () => greedy.filter(({ text }) => text.includes('upstream_client_limit')).length === 15,
    );
    assert.equal(streams, 5);
  });

  test('stay available to others while one client has many upgraded connections', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.on('data', (chunk) => {
        const upgrade = chunk.toString('latin1').includes('Upgrade: x');
        socket.write(
          upgrade
            ? 'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n'
            : 'HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n',
        );
      }),
    );
    const { port } = await startProxyOnly(t, { ...PROXY, servers: [upstream.url] });
    const greedy = await open(
      t,
      port,
      request(GREEDY, '/', 'Connection: Upgrade\r\nUpgrade: x\r\n'),
    );
    const count = (text: string): number =>
      greedy.filter((client) => client.text.includes(text)).length;
    await eventually(
      'the responses',
      () => count('HTTP/1.1 101') === 5 && count('upstream_client_limit') === 15,
    );
    await assertServed(t, port, OTHER);
    for (const client of greedy) client.socket.destroy();
    await eventually('the connections to close', () => upstream.sockets.size <= 1);
    await assertServed(t, port, GREEDY);
  });

  test('are not used while a small request body is still being received', async (t) => {
    await using upstream = await startUpstream((_req, res) => res.end('ok'));
    const { port, gateway } = await startProxyOnly(t, { ...PROXY, servers: [upstream.url] });
    await open(t, port, upload(GREEDY, 'Content-Length: 65536', 'x'));
    await eventually('the uploads', () => gateway.inFlight === 20);
    assert.equal(upstream.sockets.size, 0);
    await assertServed(t, port, GREEDY);
    await assertServed(t, port, OTHER);
  });

  test('stay available to others while one client uploads slowly', async (t) => {
    await using upstream = await startUpstream((req, res) => {
      if (req.method === 'GET') res.end('ok');
    });
    const { port } = await startProxyOnly(t, { ...PROXY, servers: [upstream.url] });
    await open(t, port, upload(GREEDY, 'Transfer-Encoding: chunked', '1\r\nx\r\n'));
    await eventually('the uploads', () => upstream.sockets.size === 5);
    await assertServed(t, port, OTHER);
  });

  test('belong to one client connection if NTLM has authenticated them', async (t) => {
    const users = new WeakMap<Socket, string>();
    await using upstream = await startUpstream(({ socket, headers }, res) => {
      const [, message] = (headers.authorization ?? '').split(' ');
      if (message !== undefined) users.set(socket, message);
      const user = users.get(socket);
      if (user === undefined || user === 'negotiate')
        res.writeHead(401, { 'WWW-Authenticate': 'NTLM' });
      res.end(user ?? 'unknown');
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const [alice, bob] = [await RawClient.open(t, port), await RawClient.open(t, port)];
    const ask = async (client: RawClient, message = ''): Promise<string> => {
      const before = client.text.length;
      client.send(
        `GET / HTTP/1.1\r\nHost: h\r\n${message && `Authorization: NTLM ${message}\r\n`}\r\n`,
      );
      await client.until((text) => /\r\n\r\n\w+$/.test(text.slice(before)));
      return parseResponse(client.text.slice(before)).body;
    };
    assert.equal(await ask(alice, 'negotiate'), 'negotiate');
    assert.equal(await ask(bob), 'unknown');
    assert.equal(await ask(alice, 'alice'), 'alice');
    assert.equal(await ask(bob), 'unknown');
    assert.equal(await ask(alice), 'alice');
  });

  test('are assigned to waiting clients in round-robin order', async (t) => {
    const seen: string[] = [];
    const held: ServerResponse[] = [];
    await using upstream = await startUpstream((req, res) => {
      seen.push(String(req.headers['x-forwarded-for']).split(',')[0] ?? '');
      held.push(res);
    });
    const { port, gateway, events } = await startProxyOnly(t, {
      ...PROXY,
      servers: [upstream.url],
      upstream: { maxConnections: 1, connectTimeoutMs: 5_000 },
    });
    await open(t, port, request(GREEDY));
    await eventually('the requests of the first client', () => gateway.inFlight === 20);
    const other = await RawClient.open(t, port);
    other.send(request(OTHER));
    await eventually('the request of the second client', () => gateway.inFlight === 21);
    await repeatUntil(
      'all responses',
      () => events.length === 21,
      () => void held.shift()?.end('ok'),
    );
    // One was already in progress, and the first client's next request was first in the queue.
    assert.equal(seen.indexOf(OTHER), 2);
  });

  test('have a queue in which requests wait for no longer than connectTimeout', async (t) => {
    await using upstream = await startUpstream(() => {});
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      upstream: { maxConnections: 1, connectTimeoutMs: 100 },
    });
    const first = await RawClient.open(t, port);
    first.send(request(OTHER));
    await eventually('the first request', () => upstream.sockets.size === 1);
    assert.equal((await rawRequest(t, port, request(OTHER))).status, 503);
    assert.equal((await event(0)).error, 'upstream_overloaded');
    assert.equal(parseResponse(first.text).status, 0);
  });
});
