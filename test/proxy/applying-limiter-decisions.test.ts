/** Tests how the proxy asks the limiter, applies its decision, and reports the request. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { silentLogger } from '../../src/base/logger.ts';
import type { RequestDecision } from '../../src/limiter/deciding/request-decision.ts';
import { UNLIMITED } from '../../src/limiter/deciding/request-decision.ts';
import type { LimitedRequest } from '../../src/request/limited-request.ts';
import { parseResponse, RawClient, rawRequest, values } from '../support/clients/raw-http.ts';
import { route, startProxyOnly } from '../support/instances/proxy.ts';
import { DENIED, limitSet } from '../support/stand-ins/limit-set.ts';
import { respondWith, startRawUpstream } from '../support/stand-ins/raw-upstream.ts';
import { echo, startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';

describe('decisions', { concurrency: true }, () => {
  test('a denied request gets the complete denial, and is not forwarded', async (t) => {
    let requests = 0;
    await using upstream = await startUpstream((_req, res) => {
      requests++;
      res.end();
    });
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      limits: limitSet(() => DENIED),
    });
    const response = await rawRequest(t, port, GET);
    assert.equal(response.status, 429);
    assert.equal(response.body, '{"title":"over the limit"}');
    assert.deepEqual(values(response.fields, 'content-type'), ['application/problem+json']);
    assert.deepEqual(values(response.fields, 'retry-after'), ['60']);
    assert.equal(requests, 0);
    const { outcome, status, violated, upstream: name, route } = await event(0);
    assert.deepEqual(
      { outcome, status, violated, name, route },
      { outcome: 'denied', status: 429, violated: ['test'], name: undefined, route: 'all' },
    );
  });

  test('fields of the limiter replace fields of the upstream with the same name', async (t) => {
    await using upstream = await startRawUpstream(
      respondWith(
        'HTTP/1.1 200 OK\r\nratelimit: theirs\r\nRATELIMIT: again\r\nX: 1\r\n' +
          'Content-Length: 0\r\n\r\n',
      ),
    );
    const limits = limitSet(() => ({ ...UNLIMITED, headers: ['RateLimit', 'ours'] }));
    const { port } = await startProxyOnly(t, { servers: [upstream.url], limits });
    const { fields } = await rawRequest(t, port, GET);
    assert.deepEqual(values(fields, 'ratelimit'), ['ours']);
    assert.deepEqual(values(fields, 'x'), ['1']);
  });

  test('upstream errors also have the fields of the limiter', async (t) => {
    const limits = limitSet(() => ({ ...UNLIMITED, headers: ['RateLimit', 'ours'] }));
    const { port } = await startProxyOnly(t, { limits });
    const response = await rawRequest(t, port, GET);
    assert.equal(response.status, 502);
    assert.deepEqual(values(response.fields, 'ratelimit'), ['ours']);
  });

  test('the limiter gets the request unchanged', async (t) => {
    await using upstream = await startUpstream(echo);
    let seen: LimitedRequest | undefined;
    const limits = limitSet((facts) => {
      seen = facts;
      return UNLIMITED;
    });
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      limits,
      trustedProxies: ['127.0.0.1'],
    });
    await rawRequest(
      t,
      port,
      'PUT /a%2Fb/%7e?q=%31 HTTP/1.1\r\nHost: H.example:80\r\nX-Api-Key: k\r\n' +
        'X-Forwarded-For: 9.9.9.9\r\nContent-Length: 0\r\n\r\n',
    );
    assert.ok(seen);
    const { method, path, host, route, clientIp } = seen;
    assert.deepEqual(
      { method, path, host, route, clientIp },
      { method: 'PUT', path: '/a/b/~', host: 'h.example', route: 'all', clientIp: '9.9.9.9' },
    );
    assert.equal(seen.header('x-api-key'), 'k');
    assert.equal(seen.query('q'), '1');
  });

  test('permits are released exactly once, however the exchange ends', async (t) => {
    await using upstream = await startUpstream((req, res) => {
      if (req.url === '/die') req.socket.destroy();
      else if (req.url === '/half') {
        res.writeHead(200, { 'content-length': 100 });
        res.write('half', () => req.socket.destroy());
      } else if (req.url !== '/hang') res.end('ok');
    });
    const releases = new Map<string, number>();
    const limits = limitSet((facts) => {
      releases.set(facts.path, 0);
      return {
        ...UNLIMITED,
        charges: {
          settle: () => void releases.set(facts.path, (releases.get(facts.path) ?? 0) + 1),
        },
      };
    });
    const { port, gateway } = await startProxyOnly(t, {
      servers: [upstream.url],
      limits,
      upstream: { retries: 0 },
    });
    for (const path of ['/ok', '/die'])
      await rawRequest(t, port, `GET ${path} HTTP/1.1\r\nHost: h\r\n\r\n`);
    for (const path of ['/half', '/hang']) {
      const raw = await RawClient.open(t, port);
      raw.send(`GET ${path} HTTP/1.1\r\nHost: h\r\n\r\n`);
      if (path === '/half') await raw.closed();
      else {
        await eventually('the decision', () => releases.has('/hang'));
        raw.socket.destroy();
      }
    }
    await eventually('all to end', () => gateway.inFlight === 0);
    assert.deepEqual(Object.fromEntries(releases), {
      '/ok': 1,
      '/die': 1,
      '/half': 1,
      '/hang': 1,
    });
  });

  test('a disconnect during the check releases the permits, and forwards nothing', async (t) => {
    let requests = 0;
    await using upstream = await startUpstream((_req, res) => {
      requests++;
      res.end();
    });
    let decide: ((outcome: RequestDecision) => void) | undefined;
    let released = 0;
    const limits = limitSet(
      () =>
        new Promise<RequestDecision>((resolve) => {
          decide = resolve;
        }),
    );
    const { port, event } = await startProxyOnly(t, { servers: [upstream.url], limits });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await eventually('a check', () => decide !== undefined);
    raw.socket.destroy();
    const { outcome, error, status } = await event(0);
    assert.deepEqual(
      { outcome, error, status },
      { outcome: 'error', error: 'client_aborted', status: 499 },
    );
    decide?.({ ...UNLIMITED, charges: { settle: () => void released++ } });
    await eventually('the release', () => released === 1);
    assert.equal(requests, 0);
  });

  test('a request that has left its wait releases the permits of a late decision', async (t) => {
    const decision = Promise.withResolvers<RequestDecision>();
    const decide = t.mock.fn(() => decision.promise);
    const limits = { ...limitSet(decide), mayWait: true };
    const { port, event } = await startProxyOnly(t, { limits });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await eventually('a check', () => decide.mock.callCount() === 1);
    raw.socket.destroy();
    await event(0);

    const settle = t.mock.fn();
    decision.resolve({ ...UNLIMITED, charges: { settle } });
    await eventually('the release', () => settle.mock.callCount() === 1);
  });

  test('a bug in settling or reporting a request does not delay a shutdown', async (t) => {
    const bug = (): never => assert.fail('a planted bug');
    const pendingBilling = Promise.resolve();
    for (const charges of [{ settle: bug }, { settle() {} }, { settle() {}, pendingBilling }]) {
      const upstream = await startUpstream(echo);
      t.after(() => upstream.close());
      const error = t.mock.fn();
      const { port, gateway } = await startProxyOnly(t, {
        servers: [upstream.url],
        limits: limitSet(async () => ({ ...UNLIMITED, charges })),
        telemetry: { requestFinished: bug },
        logger: { ...silentLogger, error },
      });

      assert.equal((await rawRequest(t, port, GET)).status, 200);
      await eventually('the end of the request', () => gateway.inFlight === 0);
      assert.equal(error.mock.callCount(), 1);
    }
  });

  test('a denial by a limit in shadow mode is reported, and the request forwarded', async (t) => {
    await using upstream = await startUpstream(echo);
    const limits = limitSet(async () => ({ ...UNLIMITED, shadowDenied: ['test'] }));
    const { port, event } = await startProxyOnly(t, { servers: [upstream.url], limits });
    assert.equal((await rawRequest(t, port, GET)).status, 200);
    const { outcome, violated } = await event(0);
    assert.deepEqual({ outcome, violated }, { outcome: 'shadow_denied', violated: ['test'] });
  });

  test('a connection stays usable after a denial of a request with a small body', async (t) => {
    await using upstream = await startUpstream(echo);
    const limits = limitSet((facts) => (facts.path === '/no' ? DENIED : UNLIMITED));
    const { port } = await startProxyOnly(t, { servers: [upstream.url], limits });
    const raw = await RawClient.open(t, port);
    raw.send('POST /no HTTP/1.1\r\nHost: h\r\nContent-Length: 20000\r\n\r\n');
    await raw.until((text) => text.includes('over the limit'));
    raw.send(`${'x'.repeat(20_000)}GET /yes HTTP/1.1\r\nHost: h\r\n\r\n`);
    await raw.until((text) => text.includes('"/yes"'));
  });

  test('a denial reaches the sender of a large body, and the connection is closed', async (t) => {
    await using upstream = await startUpstream(echo);
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      limits: limitSet(() => DENIED),
    });
    for (const framing of ['Content-Length: 100000000', 'Transfer-Encoding: chunked']) {
      const raw = await RawClient.open(t, port);
      raw.send(`POST / HTTP/1.1\r\nHost: h\r\n${framing}\r\n\r\n`);
      const piece = framing.startsWith('C')
        ? 'x'.repeat(50_000)
        : `c350\r\n${'x'.repeat(50_000)}\r\n`;
      for (let i = 0; i < 4; i++) raw.send(piece);
      const response = parseResponse(await raw.until((text) => text.includes('over the limit')));
      assert.equal(response.status, 429);
      assert.deepEqual(values(response.fields, 'connection'), ['close']);
      for (let i = 0; i < 4; i++) raw.send(piece);
      await raw.closed();
    }
  });

  test('a request without a route gets a 404, and counts as an error without one', async (t) => {
    const { port, event } = await startProxyOnly(t, { routes: [] });
    assert.equal((await rawRequest(t, port, GET)).status, 404);
    const { outcome, route, error } = await event(0);
    assert.deepEqual({ outcome, route, error }, { outcome: 'error', route: '', error: 'no_route' });
  });

  test('a request with several errors is rejected for the first one in this order', async (t) => {
    const { port } = await startProxyOnly(t, {
      routes: [route({ match: { path: '/a' } })],
      server: { maxHeaderCount: 20, maxBodyBytes: 10 },
    });
    const many = 'X: 1\r\n'.repeat(20);
    const codes: string[] = [];
    // Each request has one error fewer than the one before.
    for (const request of [
      `/%zz?# HTTP/1.1\r\nHost: a,b\r\nTransfer-Encoding: identity\r\n${many}Expect: tea`,
      `/%zz?# HTTP/1.1\r\nHost: a,b\r\nTransfer-Encoding: identity\r\n${many}`,
      '/%zz?# HTTP/1.1\r\nHost: a,b\r\nTransfer-Encoding: identity',
      '/%zz?# HTTP/1.1\r\nHost: a,b\r\nContent-Length: 11',
      '/%zz HTTP/1.1\r\nHost: a,b\r\nContent-Length: 11',
      '/%zz HTTP/1.1\r\nHost: a\r\nContent-Length: 11',
      '/b HTTP/1.1\r\nHost: a\r\nContent-Length: 11',
      '/a HTTP/1.1\r\nHost: a\r\nContent-Length: 11',
    ]) {
      const { body } = await rawRequest(t, port, `POST ${request.trimEnd()}\r\n\r\n`);
      codes.push((JSON.parse(body) as { code: string }).code);
    }
    assert.deepEqual(codes, [
      'expectation_failed',
      'headers_too_large',
      'bad_framing',
      'bad_target',
      'bad_host',
      'bad_path',
      'no_route',
      'body_too_large',
    ]);
  });
});
