/** The limits on the number of connections, in total and for each client. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { describe, test } from 'node:test';
import type { ConnectionCloseReason } from '../../src/base/vocabulary/telemetry.ts';
import { parseResponse, RawClient, rawRequest } from '../support/clients/raw-http.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { withoutSecondLoopback } from '../support/machine/machine.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';

describe('limits of requests and connections', { concurrency: true }, () => {
  test('closes the longest-idle connection if there are too many', async (t) => {
    await using upstream = await startUpstream(echo);
    const closed: ConnectionCloseReason[] = [];
    const { port, gateway } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { maxConnections: 3 },
      telemetry: { connectionClosed: (reason) => void closed.push(reason) },
    });
    const clients: RawClient[] = [];
    for (let i = 0; i < 3; i++) {
      clients.push(await RawClient.open(t, port));
      await eventually('the connection', () => gateway.connections === i + 1);
    }
    const [first, second, third] = clients;
    first?.send(GET);
    await first?.until((text) => text.includes('200 OK'));
    await eventually('the end of the request', () => gateway.inFlight === 0);
    assert.equal((await rawRequest(t, port, GET)).status, 200);
    await second?.closed();
    assert.deepEqual([first?.ended, third?.ended], [false, false]);
    assert.deepEqual(closed, ['total_limit']);
  });

  test('closes the connections of a client over its own limit, not those of others', {
    skip: withoutSecondLoopback,
  }, async (t) => {
    await using upstream = await startUpstream(echo);
    const closed: ConnectionCloseReason[] = [];
    const { port, gateway } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { maxConnections: 8, maxConnectionsPerClient: 2 },
      telemetry: { connectionClosed: (reason) => void closed.push(reason) },
    });
    const other = await RawClient.open(t, port, '127.0.0.2');
    await eventually('the other client', () => gateway.connections === 1);
    for (let i = 0; i < 20; i++) await RawClient.open(t, port);
    await eventually(
      'the closed connections',
      () => closed.length === 18 && gateway.connections === 3,
    );
    assert.ok(closed.every((reason) => reason === 'client_limit'));
    other.send(GET);
    await other.until((text) => text.includes('200 OK'));
  });

  test('allows a trusted proxy any number of connections', async (t) => {
    const { port, gateway } = await startProxyOnly(t, {
      server: { maxConnectionsPerClient: 2 },
      trustedProxies: ['127.0.0.1'],
    });
    for (let i = 0; i < 5; i++) await RawClient.open(t, port);
    await eventually('all connections', () => gateway.connections === 5);
  });

  test('responds with 503 to a new connection if none is idle', async (t) => {
    const waiting: ServerResponse[] = [];
    await using upstream = await startUpstream((_req, res) => void waiting.push(res));
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      server: { maxConnections: 2 },
    });
    const busy = [await RawClient.open(t, port), await RawClient.open(t, port)];
    for (const client of busy) client.send(GET);
    await eventually('two requests', () => waiting.length === 2);
    const third = await RawClient.open(t, port);
    third.send(GET);
    const response = parseResponse(await third.closed());
    assert.equal(response.status, 503);
    assert.equal((JSON.parse(response.body) as { code: string }).code, 'too_many_connections');
  });
});
