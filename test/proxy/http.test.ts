/** Limits with all features of HTTP, through a whole instance. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { describe, it } from 'node:test';
import { WebSocket, WebSocketServer } from 'ws';
import { formatRequest, HttpConnection, request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import {
  logLines,
  startInProcess,
  startInProcessWithForwardAuth,
} from '../support/instances/app.ts';
import { metric } from '../support/instances/metrics.ts';
import { freePort } from '../support/machine/free-port.ts';
import type { Upstream } from '../support/stand-ins/upstream.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const QUOTA = 'https://iana.org/assignments/http-problem-types#quota-exceeded';

function config(upstream: Upstream, rate: string, more: object = {}): object {
  return {
    listen: '127.0.0.1:0',
    admin: { listen: '127.0.0.1:0' },
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ match: { path: '/*' }, upstream: 'app', limits: ['l'] }],
    limits: { l: { key: 'header:x-api-key|ip', rate } },
    ...more,
  };
}

describe('limits over HTTP', { concurrency: 3 }, () => {
  it('decide pipelined requests one by one, and respond in order', async () => {
    await using upstream = await startUpstream((message, response) => {
      // Later requests get faster responses.
      setTimeout(() => response.end(message.url), 20 - Number(message.url?.slice(1)));
    });
    await using gateway = await startInProcess(config(upstream, '10/1h'));
    await using connection = await HttpConnection.open(gateway.port);
    const paths = Array.from({ length: 15 }, (_, i) => `/${i}`);
    connection.write(
      Buffer.concat(paths.map((path) => formatRequest({ port: gateway.port, path }))),
    );
    for (const [i, path] of paths.entries()) {
      const reply = await connection.readReply();
      assert.equal(reply.status, i < 10 ? 200 : 429);
      if (i < 10) assert.equal(reply.text(), path);
      assert.equal(reply.header('ratelimit')?.startsWith(`"l";a=${Math.max(0, 9 - i)};`), true);
    }
    assert.equal(connection.ended, false);
    assert.equal(upstream.requests, 10);
  });

  it('deny with 429 problem+json and Retry-After; HEAD gets the same without a body', async () => {
    await using upstream = await startUpstream();
    await using gateway = await startInProcess(config(upstream, '1/1h'));
    assert.equal((await request({ port: gateway.port, method: 'HEAD' })).status, 200);
    const denied = await request({ port: gateway.port });
    const head = await request({ port: gateway.port, method: 'HEAD' });
    for (const reply of [denied, head]) {
      assert.equal(reply.status, 429);
      assert.equal(reply.header('content-type'), 'application/problem+json');
      assert.match(reply.header('retry-after') ?? '', /^[1-9]\d*$/);
      assert.equal(reply.header('ratelimit-policy'), '"l";q=1;w=3600');
    }
    const body = denied.json() as { type: string; 'violated-policies': string[] };
    assert.deepEqual([body.type, body['violated-policies']], [QUOTA, ['l']]);
    assert.equal(head.body.length, 0);
    assert.equal(head.header('content-length'), String(denied.body.length));
  });

  it('do not send 100 Continue for a denied request', async () => {
    await using upstream = await startUpstream(async (message, response) => {
      for await (const _ of message);
      response.end('got it');
    });
    await using gateway = await startInProcess(config(upstream, '1/1h'));
    const head = formatRequest({
      port: gateway.port,
      method: 'PUT',
      headers: { Expect: '100-continue', 'Content-Length': '5' },
    });
    await using connection = await HttpConnection.open(gateway.port);
    connection.write(head);
    assert.equal((await connection.readHead()).status, 100);
    connection.write('hello');
    const accepted = await connection.readReply();
    assert.deepEqual([accepted.status, accepted.text()], [200, 'got it']);

    connection.write(head);
    const denied = await connection.readReply();
    assert.deepEqual([denied.status, denied.interim.length], [429, 0]);
    assert.equal(upstream.requests, 1);
  });

  it('deny a large upload while it is being sent; the client can read the response', async () => {
    await using upstream = await startUpstream(async (message, response) => {
      let size = 0;
      for await (const piece of message) size += (piece as Buffer).length;
      response.end(String(size));
    });
    await using gateway = await startInProcess(config(upstream, '1/1h'));
    const body = Buffer.alloc(8 * 1024 * 1024, 'x');
    const sent = await request({ port: gateway.port, method: 'POST', body });
    assert.deepEqual([sent.status, sent.text()], [200, String(body.length)]);
    const denied = await request({ port: gateway.port, method: 'POST', body });
    assert.deepEqual([denied.status, denied.complete], [429, true]);
    assert.equal((denied.json() as { type: string }).type, QUOTA);
    assert.equal(upstream.requests, 1);
  });

  it('count a WebSocket as one request, which can be denied and holds its permit', async () => {
    await using upstream = await startUpstream();
    const sockets = new WebSocketServer({ server: upstream.server });
    sockets.on('connection', (socket) =>
      socket.on('message', (data) => socket.send(`echo ${String(data)}`)),
    );
    await using gateway = await startInProcess(
      config(upstream, '', { limits: { l: { key: 'ip', algorithm: 'concurrency', max: 2 } } }),
    );
    const open = async (): Promise<WebSocket> => {
      const socket = new WebSocket(`ws://127.0.0.1:${gateway.port}/chat`);
      await once(socket, 'open');
      return socket;
    };
    const first = await open();
    const second = await open();
    for (const socket of [first, second]) {
      const answered = once(socket, 'message');
      socket.send('hi');
      assert.equal(String((await answered)[0]), 'echo hi');
    }
    const denied = new WebSocket(`ws://127.0.0.1:${gateway.port}/chat`);
    const [, response] = (await once(denied, 'unexpected-response')) as [unknown, IncomingMessage];
    assert.equal(response.statusCode, 429);
    response.socket.destroy();
    assert.equal((await request({ port: gateway.port })).status, 429);
    first.close();
    await eventually(
      'its permit is released',
      async () => (await request({ port: gateway.port })).status === 200,
    );
    second.terminate();
    await eventually('nothing is in flight', async () => (await inFlight(gateway)) === 0);
  });

  it('do not report the lifetime of a WebSocket as the duration of a request', async () => {
    await using upstream = await startUpstream();
    new WebSocketServer({ server: upstream.server });
    await using gateway = await startInProcess(config(upstream, '10/1h'));
    const socket = new WebSocket(`ws://127.0.0.1:${gateway.port}/chat`);
    await once(socket, 'open');
    socket.close();

    // Grafana omits this code, and other queries can do the same.
    const tunnels = /^sluice_request_duration_seconds_count\{.*code="1xx"/;
    await eventually(
      'the tunnel ends',
      async () => (await metric(gateway.adminUrl, tunnels)) === 1,
    );
    assert.equal(await metric(gateway.adminUrl, /^sluice_upstream_duration_seconds_count/), 0);
    assert.equal(await metric(gateway.adminUrl, /^sluice_upstream_header_seconds_count/), 1);
  });

  it('count checks of other proxies (/v1/check) together with proxied requests', async () => {
    await using upstream = await startUpstream();
    await using gateway = await startInProcessWithForwardAuth(config(upstream, '2/1h'));
    const check = (): ReturnType<typeof request> =>
      request({
        port: gateway.forwardAuthPort,
        path: '/v1/check',
        headers: {
          'X-Forwarded-Method': 'GET',
          'X-Forwarded-Proto': 'https',
          'X-Forwarded-Host': 'example.com',
          'X-Forwarded-Uri': '/orders?page=2',
          'X-Forwarded-For': '192.0.2.9',
          'X-Api-Key': 'k',
        },
      });
    const allowed = await check();
    assert.deepEqual([allowed.status, allowed.header('ratelimit')?.slice(0, 7)], [200, '"l";a=1']);
    assert.equal(
      (await request({ port: gateway.port, headers: { 'X-Api-Key': 'k' } })).status,
      200,
    );
    const denied = await check();
    assert.equal(denied.status, 429);
    assert.equal((denied.json() as { type: string }).type, QUOTA);
    assert.match(denied.header('retry-after') ?? '', /^\d+$/);
  });
});

const inFlight = (gateway: RunningApp): Promise<number> =>
  metric(gateway.adminUrl, /^sluice_requests_in_flight /);

describe('what clients and operators see of each request', { concurrency: 2 }, () => {
  it('errors are problem+json, and each request is counted once, by its outcome', async () => {
    await using upstream = await startUpstream();
    await using silent = await startUpstream(() => {});
    const routes = ['app', 'gone', 'silent'].map((name) => ({
      name,
      match: { path: `/${name}/*` },
      upstream: name,
      limits: name === 'app' ? ['l', 'tried'] : [],
    }));
    await using gateway = await startInProcess(
      config(upstream, '', {
        upstreams: {
          app: { servers: [upstream.url] },
          gone: { servers: [`http://127.0.0.1:${await freePort()}`], retries: 0 },
          silent: { servers: [silent.url], timeout: '100ms', retries: 0 },
        },
        routes,
        limits: {
          l: { key: 'header:x-api-key', rate: '4/1h' },
          tried: {
            key: 'header:x-api-key',
            rate: '3/1h',
            mode: 'shadow',
          },
        },
      }),
    );
    const { port } = gateway;
    const headers = { 'x-api-key': 'k' };
    const statuses: number[] = [];
    for (let i = 0; i < 6; i++)
      statuses.push((await request({ port, path: '/app/x', headers })).status);
    assert.deepEqual(statuses, [200, 200, 200, 200, 429, 429]);
    const errors: readonly (readonly [path: string, status: number, code: string])[] = [
      ['/nowhere', 404, 'no_route'],
      ['/gone/x', 502, 'upstream_unreachable'],
      ['/silent/x', 504, 'upstream_timeout'],
      ['/app/%zz', 400, 'bad_path'],
    ];
    for (const [path, status, code] of errors) {
      const reply = await request({ port, path });
      assert.deepEqual(
        [reply.status, reply.header('content-type')],
        [status, 'application/problem+json'],
        path,
      );
      const body = reply.json() as { status: number; code: string };
      assert.deepEqual([body.status, body.code], [status, code]);
    }
    await using garbage = await HttpConnection.open(port);
    garbage.write('GET / HTTP/1.1\r\nno colon\r\n\r\n');
    assert.equal((await garbage.readReply()).status, 400);

    await eventually('nothing is in flight', async () => (await inFlight(gateway)) === 0);
    const counted = (route: string, outcome: string): Promise<number> =>
      metric(
        gateway.adminUrl,
        new RegExp(`^sluice_requests_total\\{route="${route}",outcome="${outcome}"\\}`),
      );
    assert.equal(await counted('app', 'allowed'), 3);
    assert.equal(await counted('app', 'shadow_denied'), 1);
    assert.equal(await counted('app', 'denied'), 2);
    assert.equal(await counted('gone', 'error'), 1);
    assert.equal(await counted('silent', 'error'), 1);
    assert.equal(await metric(gateway.adminUrl, /^sluice_requests_total\{/), 6 + errors.length + 1);
    assert.equal(
      await metric(gateway.adminUrl, /^sluice_request_duration_seconds_count/),
      6 + errors.length + 1,
    );
    assert.equal(
      await metric(gateway.adminUrl, /^sluice_upstream_duration_seconds_count\{upstream="app"/),
      4,
    );
    assert.equal(
      await metric(gateway.adminUrl, /^sluice_decisions_total\{limit="l",.*result="allowed"/),
      4,
    );
    assert.equal(
      await metric(gateway.adminUrl, /^sluice_decisions_total\{limit="l",.*result="denied"/),
      2,
    );
  });

  it('the access log has all outcomes, but no secrets and no keys', async () => {
    await using upstream = await startUpstream();
    await using gateway = await startInProcess(
      config(upstream, '2/1h', { log: { level: 'debug' } }),
    );
    const { port, adminPort } = gateway;
    const secrets = {
      Authorization: 'Bearer s3cr3t-bearer',
      Cookie: 'session=s3cr3t-cookie',
      'X-Api-Key': 's3cr3t-key',
      'Proxy-Authorization': 'Basic s3cr3t-proxy',
    };
    for (let i = 0; i < 3; i++)
      await request({ port, path: '/orders?token=s3cr3t-query', headers: secrets });
    await request({ port: adminPort, path: '/v1/limits/l/keys/s3cr3t-key' });
    await request({ port: adminPort, method: 'DELETE', path: '/v1/limits/l/keys/s3cr3t-key' });
    await request({ port: adminPort, path: '/v1/nothing?token=s3cr3t-query', headers: secrets });
    const lines = () => logLines(gateway).filter(({ msg }) => msg === 'request');
    await eventually('all requests are logged', () => lines().length === 3);
    assert.deepEqual(
      lines().map(({ method, path, status, outcome, client, limits }) => [
        method,
        path,
        status,
        outcome,
        client,
        limits,
      ]),
      [
        ['GET', '/orders', 200, 'allowed', '127.0.0.1', undefined],
        ['GET', '/orders', 200, 'allowed', '127.0.0.1', undefined],
        ['GET', '/orders', 429, 'denied', '127.0.0.1', ['l']],
      ],
    );
    assert.doesNotMatch(gateway.stdout(), /s3cr3t/);
  });
});
