/** Tests that health checks take servers out of rotation and bring them back. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import type { IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2';
import { constants, createServer as createHttp2Server } from 'node:http2';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { Logger } from '../../../src/base/logger.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { resetStream } from '../../support/clients/node-http2.ts';
import { RawClient, rawRequest } from '../../support/clients/raw-http.ts';
import type { ProxyOptions } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { VirtualClockForSockets } from '../../support/time/virtual-clock-for-sockets.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
const POST = 'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n';
const CHECK = { path: '/healthz?full', host: undefined, intervalMs: 10, timeoutMs: 5_000 };

/** A server whose health a test changes. Responds to other requests with its name. */
async function startServer(t: TestContext, name: string) {
  const server = {
    origin: '',
    checks: 0,
    check: (res: ServerResponse): void => void res.end(),
    respond: (res: ServerResponse): void => void res.end(name),
  };
  const upstream = await startUpstream((req, res) => {
    if (req.url !== CHECK.path) server.respond(res);
    else {
      server.checks++;
      server.check(res);
    }
  });
  t.after(() => upstream.close());
  server.origin = upstream.url;
  return server;
}

/**
 * A server that uses HTTP/2. On its first `silent` connections, it receives requests, but never
 * responds.
 */
async function startHttp2Server(
  t: TestContext,
  silent: number,
  respond: (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void,
) {
  const server = createHttp2Server();
  server.on('stream', (stream, headers) => {
    stream.on('error', () => {});
    respond(stream, headers);
  });
  let connections = 0;
  const upstream = await startRawUpstream((socket) => {
    if (++connections > silent) server.emit('connection', socket);
  });
  t.after(() => upstream.close());
  return upstream.url;
}

const unavailable = (res: ServerResponse): void => void res.writeHead(503).end();
const hangUp = (res: ServerResponse): void => void res.destroy();

async function start(t: TestContext, options: ProxyOptions) {
  const lines: string[] = [];
  const log = (level: string) => (fields: object, text: string) =>
    void lines.push(`${level} ${text}: ${JSON.stringify(fields)}`);
  const logger: Logger = { ...silentLogger, info: log('info'), warn: log('warn') };
  const upstream = { healthCheck: CHECK, ...options.upstream };
  const running = await startProxyOnly(t, { logger, ...options, upstream });
  const isUnhealthy = (index = 0): boolean | undefined =>
    running.gateway.upstreams()[0]?.servers[index]?.isUnhealthy;
  const names = async (count: number): Promise<string> => {
    let all = '';
    for (let i = 0; i < count; i++) all += (await rawRequest(t, running.port, GET)).body;
    return all;
  };
  const failedPosts = async (count: number): Promise<number> => {
    let failed = 0;
    for (let i = 0; i < count; i++) {
      if ((await rawRequest(t, running.port, POST)).status !== 200) failed++;
    }
    return failed;
  };
  return { ...running, lines, isUnhealthy, names, failedPosts };
}

/** Starts two servers that fail their checks, and an upstream that ejects after three failures. */
async function startWithFailingChecks(t: TestContext, more: ProxyOptions['upstream'] = {}) {
  const [a, b] = [await startServer(t, 'a'), await startServer(t, 'b')];
  a.check = unavailable;
  b.check = unavailable;
  // A request on a reused connection would not count against the server that closes it.
  const settings = { ejectAfter: 3, ejectForMs: 3_600_000, keepAlive: false };
  const upstream = { healthCheck: CHECK, ...settings, ...more };
  const running = await start(t, { servers: [a.origin, b.origin], upstream });
  await eventually('several checks have failed', () => a.checks > 3 && b.checks > 3);
  return { ...running, a, b, upstream };
}

describe('health checks', { concurrency: true }, () => {
  test('a server that fails its check gets no requests until a check succeeds', async (t) => {
    const [a, b] = [await startServer(t, 'a'), await startServer(t, 'b')];
    const { lines, isUnhealthy, names } = await start(t, { servers: [a.origin, b.origin] });
    a.check = unavailable;
    await eventually('a is unhealthy', () => isUnhealthy());
    assert.equal(await names(4), 'bbbb');
    const failedAt = a.checks;
    await eventually('further checks', () => a.checks > failedAt + 2);
    a.check = (res) => void res.writeHead(302, { location: '/login' }).end();
    await eventually('a is healthy', () => isUnhealthy() === false);
    assert.equal([...(await names(4))].sort().join(''), 'aabb');
    const server = { upstream: 'main', server: a.origin };
    const hint =
      'see the log of the server, correct upstreams.main.healthCheck.path, ' +
      'or set upstreams.main.healthCheck.host to a name that the application accepts';
    const failure = JSON.stringify({ ...server, error: 'status 503 for /healthz?***', hint });
    assert.deepEqual(lines, [
      `warn upstream server failed its health check: ${failure}`,
      `info upstream server passed its health check again: ${JSON.stringify(server)}`,
    ]);
  });

  test('if no server is healthy, all of them get requests', async (t) => {
    const [a, b] = [await startServer(t, 'a'), await startServer(t, 'b')];
    a.check = unavailable;
    b.check = unavailable;
    const { isUnhealthy, names } = await start(t, { servers: [a.origin, b.origin] });
    await eventually('both are unhealthy', () => isUnhealthy(0) && isUnhealthy(1));
    assert.equal([...(await names(4))].sort().join(''), 'aabb');
    assert.equal(isUnhealthy(), true, 'only a check makes a server healthy');
  });

  test('if no server is healthy, a server that fails its requests is ejected', async (t) => {
    const { a, failedPosts } = await startWithFailingChecks(t);
    a.respond = hangUp;
    assert.equal(await failedPosts(20), 3, 'failed checks do not count toward ejectAfter');
  });

  test('if no server is healthy, sticky sessions leave an ejected server', async (t) => {
    const sticky = [{ kind: 'ip' }] as const;
    const { a, b, names, failedPosts } = await startWithFailingChecks(t, { sticky });
    const chosen = (await names(1)) === 'a' ? a : b;
    chosen.respond = hangUp;
    assert.equal(await failedPosts(20), 3);
  });

  test('if all servers are unhealthy and ejected, they still get requests', async (t) => {
    const { a, gateway, snapshot, upstream, names, failedPosts } = await startWithFailingChecks(t);
    const { respond } = a;
    a.respond = hangUp;
    assert.equal(await failedPosts(8), 3);

    // The last server is never ejected, but a reload can leave only an ejected one.
    gateway.apply(snapshot({ servers: [a.origin], upstream }));
    a.respond = respond;
    assert.equal(await names(1), 'a');
  });

  test('the last healthy server is not ejected in favor of an unhealthy one', async (t) => {
    const { a, isUnhealthy, names, failedPosts } = await startWithFailingChecks(t);
    const { respond } = a;
    a.check = (res) => void res.end();
    await eventually('a is healthy', () => isUnhealthy(0) === false);
    a.respond = hangUp;
    assert.equal(await failedPosts(6), 6);

    a.respond = respond;
    assert.equal(await names(2), 'aa');
  });

  test('a check has the configured Host, and by default the address of the server', async (t) => {
    for (const host of ['shop.example.com:8443', undefined]) {
      let received: string | undefined;
      const upstream = await startUpstream((req, res) => {
        received = req.headers.host;
        res.end();
      });
      t.after(() => upstream.close());
      await start(t, { servers: [upstream.url], upstream: { healthCheck: { ...CHECK, host } } });
      assert.equal(await eventually('a check', () => received), host ?? new URL(upstream.url).host);
    }
  });

  test('with HTTP/2, the configured host is the authority of a check', async (t) => {
    let received: string | undefined;
    const server = await startHttp2Server(t, 0, (stream, headers) => {
      received = headers[':authority'];
      stream.respond({ ':status': 200 }, { endStream: true });
    });
    const healthCheck = { ...CHECK, host: 'shop.example.com' };
    await start(t, { servers: [server], upstream: { http2: true, healthCheck } });
    assert.equal(await eventually('a check', () => received), 'shop.example.com');
  });

  test('a check fails without a response in time, or without a connection', async (t) => {
    const a = await startServer(t, 'a');
    a.check = () => {};
    const healthCheck = { ...CHECK, timeoutMs: 50 };
    const servers = [a.origin, 'http://127.0.0.1:9'];
    const { gateway, isUnhealthy } = await start(t, { servers, upstream: { healthCheck } });
    await eventually('both are unhealthy', () => isUnhealthy(0) && isUnhealthy(1));
    const errors = gateway.upstreams()[0]?.servers.map(({ lastError }) => lastError?.error.cause);
    assert.deepEqual(errors, [
      'no response for /healthz?*** within 50ms',
      'connect ECONNREFUSED 127.0.0.1:9',
    ]);
  });

  test('a server whose connections are all in use stays healthy', async (t) => {
    // A check waits for a connection until its own timeout, or until `connectTimeout`.
    for (const checkTimeoutMs of [100, 500]) {
      let isBusy = false;
      const server = await startUpstream((req, res) => {
        if (req.url === CHECK.path) res.end();
        else isBusy = true;
      });
      t.after(() => server.close());
      const clock = new VirtualClockForSockets();
      const healthCheck = { ...CHECK, timeoutMs: checkTimeoutMs };
      const limits = { maxConnections: 1, maxConnectionsPerClient: 1 };
      const upstream = { healthCheck, ...limits, connectTimeoutMs: 300 };
      const { port, lines } = await start(t, { clock, servers: [server.url], upstream });
      (await RawClient.open(t, port)).send(GET);
      await eventually('a request that uses the connection', () => isBusy);

      for (let elapsedMs = 0; elapsedMs < 1_000; elapsedMs += CHECK.intervalMs) {
        await clock.advance(CHECK.intervalMs);
        // A check handles its timeout at the end of an iteration of the event loop.
        await nextIteration();
      }
      assert.equal(lines.length, 1);
      assert.match(lines[0] ?? '', /has reached maxConnections/);
    }
  });

  test('a server recovers although its HTTP/2 connection was lost without notice', async (t) => {
    const server = await startHttp2Server(t, 1, (stream) =>
      stream.respond({ ':status': 200 }, { endStream: true }),
    );
    const upstream = {
      http2: true,
      connectTimeoutMs: 500,
      healthCheck: { ...CHECK, timeoutMs: 550 },
    };
    const { port, lines } = await start(t, { servers: [server], upstream });
    // The server is unhealthy for only 50 ms.
    await eventually(
      'a check times out, and one on another connection succeeds',
      () => lines.length >= 2,
    );
    assert.match(lines.join(), /^warn .*no response for .*,info .* passed its health check again/);
    assert.equal((await rawRequest(t, port, GET)).status, 200);
  });

  test('a server may close idle connections, but not reset all checks', async (t) => {
    let checks = 0;
    const server = await startHttp2Server(t, 0, (stream) => {
      if (checks++ === 0) stream.respond({ ':status': 200 }, { endStream: true });
      else resetStream(stream, constants.NGHTTP2_INTERNAL_ERROR);
    });
    const { isUnhealthy } = await start(t, { servers: [server], upstream: { http2: true } });
    await eventually('the checks fail', () => isUnhealthy());
    assert.ok(checks > 2);
  });

  test('checks end when a reload removes the server', async (t) => {
    const [a, b] = [await startServer(t, 'a'), await startServer(t, 'b')];
    const { gateway, snapshot } = await start(t, { servers: [a.origin, b.origin] });
    await eventually('a check of each', () => a.checks > 0 && b.checks > 0);
    gateway.apply(snapshot({ servers: [b.origin], upstream: { healthCheck: CHECK } }));
    const [ofA, ofB] = [a.checks, b.checks];
    await eventually('checks of the other', () => b.checks > ofB + 5);
    assert.ok(a.checks <= ofA + 1, 'at most the one in progress');
  });
});
