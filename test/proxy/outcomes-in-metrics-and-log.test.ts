/** Each request appears with its outcome in the metrics and in the access log, without secrets. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { HttpConnection, request } from '../support/clients/http.ts';
import { logLines, startInProcess } from '../support/instances/app.ts';
import { metric } from '../support/instances/metrics.ts';
import { freePort } from '../support/machine/free-port.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { config, inFlight } from './one-limit.ts';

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
