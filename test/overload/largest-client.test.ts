/** When all connections are busy, the largest client makes room for a much smaller one. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { connect } from 'node:http2';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { silentLogger } from '../../src/base/logger.ts';
import { request } from '../support/clients/http.ts';
import { parseResponse, RawClient } from '../support/clients/raw-http.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { ProxyOptions } from '../support/instances/proxy.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { withoutSecondLoopback } from '../support/machine/machine.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';

const PAGE = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
const SLOW_GET = 'GET /slow HTTP/1.1\r\nHost: h\r\n\r\n';
const SLOW_POST = 'POST /slow HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n';
const UPLOAD = 'POST /slow HTTP/1.1\r\nHost: h\r\nContent-Length: 1000\r\n\r\na';

const LARGE = '127.0.0.2';
const VISITOR = '127.0.0.3';
const OTHER = '127.0.0.4';
const PROXY = '127.0.0.5';

/** Starts a gateway whose upstream leaves `/slow` unanswered. */
async function start(t: TestContext, maxConnections: number, options: ProxyOptions = {}) {
  const waiting: ServerResponse[] = [];
  const upstream = await startUpstream(({ url }, response) => {
    if (url === '/slow') waiting.push(response);
    else response.end('ok');
  });
  t.after(() => upstream.close());
  const closed: string[] = [];
  const warnings: string[] = [];
  const { clock, skip } = manualMonotonicClock();
  const running = await startProxyOnly(t, {
    clock,
    servers: [upstream.url],
    trustedProxies: [PROXY],
    telemetry: { connectionClosed: (reason) => void closed.push(reason) },
    logger: { ...silentLogger, warn: (...line) => void warnings.push(JSON.stringify(line)) },
    ...options,
    server: { maxConnections, keepAliveTimeoutMs: 60_000, ...options.server },
  });
  const { port, gateway, events } = running;
  const open = (from: string) => RawClient.open(t, port, from);

  /** Opens connections, one after the other, whose requests stay in progress. */
  const hold = async (from: string, count: number, text = UPLOAD): Promise<RawClient[]> => {
    const clients: RawClient[] = [];
    for (let i = 0; i < count; i++) {
      const begun = gateway.inFlight + events.length;
      const client = await open(from);
      client.send(text);
      await eventually('the request', () => gateway.inFlight + events.length > begun);
      clients.push(client);
    }
    return clients;
  };
  return { ...running, closed, warnings, waiting, skip, open, hold };
}

/** Requests a page, and returns the status. */
async function visit(client: RawClient, prefix = ''): Promise<number> {
  client.text = '';
  client.send(prefix + PAGE);
  return parseResponse(await client.until((text) => /(?:ok|\}\n?)$/.test(text))).status;
}

const isClosed = ({ ended, failed }: RawClient): boolean => ended || failed;

describe('a listener whose connections are all busy', { skip: withoutSecondLoopback }, () => {
  test('serves a visitor, and logs and counts what the largest client loses', async (t) => {
    const { hold, open, closed, warnings, event } = await start(t, 35);
    const second = await hold(OTHER, 17);
    const largest = await hold(LARGE, 18);
    assert.deepEqual(closed, []);

    assert.equal(await visit(await open(VISITOR)), 200);
    await eventually('a closed connection', () => largest.some(isClosed));
    assert.deepEqual([largest.filter(isClosed).length, second.filter(isClosed).length], [1, 0]);
    assert.deepEqual(closed, ['largest_client']);
    const { clientIp, status, error } = await event(0);
    assert.deepEqual([clientIp, status, error], [LARGE, 503, 'evicted']);
    assert.match(warnings.join(), /127\.0\.0\.2.*closing connections of the largest client/);
  });

  test('takes nothing from a client with 16 connections', async (t) => {
    const { hold, open, closed } = await start(t, 16);
    await hold(LARGE, 16);
    assert.equal(await visit(await open(VISITOR)), 503);
    assert.deepEqual(closed, []);
  });

  test('takes nothing for a client that has half as many', async (t) => {
    const { hold, open, closed } = await start(t, 27);
    await hold(LARGE, 18);
    await hold(OTHER, 9);
    assert.equal(await visit(await open(OTHER)), 503);
    assert.deepEqual(closed, []);
  });

  test('takes nothing for a client at its own limit, or while one is idle', async (t) => {
    const { hold, open, closed } = await start(t, 19, { server: { maxConnectionsPerClient: 18 } });
    await hold(LARGE, 18);
    const idle = await open(OTHER);
    assert.equal(await visit(idle), 200);
    assert.equal(await visit(await open(LARGE)), 503);
    assert.equal(await visit(await open(VISITOR)), 200);
    await idle.closed();
    assert.deepEqual(closed, ['total_limit']);
  });

  test('ends an upload first, then a GET, and a forwarded POST last', async (t) => {
    const { hold, waiting } = await start(t, 19);
    const posts = await hold(LARGE, 8, SLOW_POST);
    const [upload] = await hold(LARGE, 1);
    const [get] = await hold(LARGE, 1, SLOW_GET);
    posts.push(...(await hold(LARGE, 9, SLOW_POST)));
    await eventually('the requests to reach the upstream', () => waiting.length === 18);

    for (const victim of [upload, get]) {
      const before = waiting.length;
      await hold(VISITOR, 1, SLOW_GET);
      await victim?.closed();
      await eventually('the request of the visitor', () => waiting.length > before);
    }
    assert.ok(!posts.some(isClosed));
  });

  test('rates an HTTP/2 connection by its most valuable request', async (t) => {
    const { hold, open, port, waiting } = await start(t, 17);
    const gets = await hold('127.0.0.1', 16, SLOW_GET);
    const session = connect(`http://127.0.0.1:${port}`).on('error', () => {});
    t.after(() => session.destroy());
    const post = { ':method': 'POST', ':path': '/slow' };
    const paid = session.request(post).end();
    session.request({ ...post, 'content-length': 1_000 }).on('error', () => {});
    await eventually('the requests to reach the upstream', () => waiting.length === 17);

    assert.equal(await visit(await open(VISITOR)), 200);
    await eventually('a GET to end', () => gets.some(isClosed));
    for (const response of waiting) response.end();
    assert.equal((await once(paid, 'response'))[0][':status'], 200);
  });

  test('keeps the permit of an evicted request while the upstream works on it', async (t) => {
    const waiting: ServerResponse[] = [];
    await using upstream = await startUpstream((_request, response) => void waiting.push(response));
    await using app = await startInProcess({
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['work'] }],
      limits: { work: { key: 'global', algorithm: 'concurrency', max: 17 } },
      server: { maxConnections: 17, maxConnectionsPerClient: 17 },
      shutdownTimeout: '10ms',
    });
    for (let i = 0; i < 17; i++) (await RawClient.open(t, app.port, LARGE)).send(SLOW_POST);
    await eventually('the requests to reach the upstream', () => waiting.length === 17);
    const visitor = await RawClient.open(t, app.port, VISITOR);
    const metrics = async () => (await request({ port: app.adminPort, path: '/metrics' })).text();
    await eventually('the eviction', async () => /"largest_client"\} 1/.test(await metrics()));

    assert.equal(await visit(visitor), 429);
    for (const response of waiting) response.end();
  });

  test('keeps new visitors until their requests arrive', async (t) => {
    const { hold, open, closed } = await start(t, 24);
    await hold(LARGE, 24);
    const visitors = [await open(VISITOR), await open(VISITOR), await open(OTHER)];
    await eventually('room for all visitors', () => closed.length === 3);

    assert.equal(await visit(await open(LARGE)), 503);
    for (const visitor of visitors) assert.equal(await visit(visitor), 200);
  });

  test('replaces a connection that has stayed silent for seconds', async (t) => {
    const { hold, open, closed, skip } = await start(t, 24);
    await hold(LARGE, 24);
    const silent = await open(OTHER);
    await eventually('room', () => closed.length === 1);
    skip(5_000);

    assert.equal(await visit(await open(VISITOR)), 200);
    await silent.closed();
    assert.deepEqual(closed, ['largest_client', 'total_limit']);
  });

  test('closes no connection of a trusted proxy for a stranger', async (t) => {
    const { hold, open, closed } = await start(t, 21);
    await hold(PROXY, 20);
    const idle = await open(PROXY);
    assert.equal(await visit(idle), 200);

    assert.equal(await visit(await open(VISITOR)), 503);
    assert.deepEqual(closed, []);
    assert.equal(await visit(await open(PROXY)), 200);
    await idle.closed();
  });

  test('makes room for a trusted proxy', async (t) => {
    const { hold, open, closed } = await start(t, 20);
    await hold(LARGE, 20);
    const connections = [await open(PROXY), await open(PROXY)];
    await eventually('room for both', () => closed.length === 2);
    for (const connection of connections) assert.equal(await visit(connection), 200);
  });

  test('judges a connection with a PROXY header by the client that it names', async (t) => {
    const { hold, open, closed } = await start(t, 20, { server: { proxyProtocol: true } });
    const header = (host: number): string => `PROXY TCP4 192.0.2.${host} 192.0.2.99 1 2\r\n`;
    await hold(PROXY, 20, header(1) + UPLOAD);

    assert.equal(await visit(await open(PROXY), header(1)), 503);
    assert.deepEqual(closed, []);
    await hold(PROXY, 1, header(2) + SLOW_GET);
    assert.equal(await visit(await open(PROXY), 'PROXY UNKNOWN\r\n'), 200);
    assert.deepEqual(closed, ['largest_client', 'largest_client']);
  });
});
