/** A new configuration interrupts neither requests nor connections to upstreams. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { describe, test } from 'node:test';
import { RawClient, rawRequest } from '../support/clients/raw-http.ts';
import { route, snapshotOf, startProxyOnly } from '../support/instances/proxy.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';

describe('lifecycle', { concurrency: true }, () => {
  test('a snapshot applies from the next request; unchanged servers stay connected', async (t) => {
    const connections = { a: 0, b: 0 };
    await using a = await startUpstream((_req, res) => res.end('a'));
    await using b = await startUpstream((_req, res) => res.end('b'));
    a.server.on('connection', () => connections.a++);
    b.server.on('connection', () => connections.b++);
    const { port, gateway } = await startProxyOnly(t, { servers: [a.url] });
    assert.equal((await rawRequest(t, port, GET)).body, 'a');
    gateway.apply(snapshotOf({ servers: [a.url], routes: [route({ name: 'renamed' })] }));
    assert.equal((await rawRequest(t, port, GET)).body, 'a');
    assert.equal(connections.a, 1, 'the connection was kept');
    gateway.apply(snapshotOf({ servers: [b.url] }));
    assert.equal((await rawRequest(t, port, GET)).body, 'b');
    await eventually('the connection to the removed server to close', () => a.sockets.size === 0);
  });

  test('an exchange in progress on a removed server finishes', async (t) => {
    const waiting: ServerResponse[] = [];
    await using a = await startUpstream((_req, res) => void waiting.push(res));
    await using b = await startUpstream((_req, res) => res.end('b'));
    const { port, gateway } = await startProxyOnly(t, { servers: [a.url] });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await eventually('the request', () => waiting.length === 1);
    gateway.apply(snapshotOf({ servers: [b.url] }));
    waiting[0]?.end('from a');
    await raw.until((text) => text.endsWith('from a'));
    await eventually('the connection to close', () => a.sockets.size === 0);
  });
});
