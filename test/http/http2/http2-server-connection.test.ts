import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type { ClientHttp2Session, IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http2';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { openSession } from '../../support/clients/node-http2.ts';
import { values } from '../../support/clients/raw-http.ts';
import type { ProxyOptions, RunningProxy } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { DENIED, limitSet } from '../../support/stand-ins/limit-set.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

interface Response {
  readonly headers: IncomingHttpHeaders & { readonly ':status'?: number | undefined };
  readonly body: Buffer;
  readonly trailers: IncomingHttpHeaders;
}

/** A request on a stream of its own. */
function send(
  session: ClientHttp2Session,
  headers: OutgoingHttpHeaders,
  body?: Buffer | string,
  trailers?: OutgoingHttpHeaders,
): Promise<Response> {
  return new Promise((resolve, reject) => {
    const stream = session.request(headers, {
      endStream: body === undefined,
      waitForTrailers: trailers !== undefined,
    });
    const chunks: Buffer[] = [];
    let received: Response['headers'] = {};
    let receivedTrailers = {};
    stream.on('response', (fields) => {
      received = fields;
    });
    stream.on('trailers', (fields) => {
      receivedTrailers = fields;
    });
    stream.on('wantTrailers', () => stream.sendTrailers(trailers ?? {}));
    stream.on('data', (chunk: Buffer) => chunks.push(chunk));
    stream.on('end', () =>
      resolve({ headers: received, body: Buffer.concat(chunks), trailers: receivedTrailers }),
    );
    stream.on('error', reject);
    if (body !== undefined) stream.end(body);
  });
}

async function start(
  t: TestContext,
  options: ProxyOptions,
): Promise<RunningProxy & { readonly session: ClientHttp2Session }> {
  const gateway = await startProxyOnly(t, options);
  const session = openSession(t, `http://127.0.0.1:${gateway.port}`);
  return { ...gateway, session };
}

describe('an HTTP/2 connection', { concurrency: true }, () => {
  test('carries many requests at a time, which reach the upstream as HTTP/1.1', async (t) => {
    await using upstream = await startUpstream(echo);
    // One client gets about half of the connections, so some of its requests have to wait.
    const { session, event } = await start(t, {
      servers: [upstream.url],
      upstream: { maxConnections: 64, connectTimeoutMs: 10_000 },
    });
    const bodies = Array.from({ length: 50 }, (_, i) => `body ${i}`);
    const responses = await Promise.all(
      bodies.map((body, i) =>
        send(session, { ':method': 'POST', ':path': `/${i}?q=1`, 'x-name': 'v' }, body),
      ),
    );
    for (const [i, { headers, body }] of responses.entries()) {
      const request = JSON.parse(body.toString()) as Echoed;
      assert.equal(headers[':status'], 200);
      assert.deepEqual(
        [request.method, request.url, request.body],
        ['POST', `/${i}?q=1`, bodies[i]],
      );
      assert.deepEqual(values(request.rawHeaders, 'x-name'), ['v']);
      assert.match(values(request.rawHeaders, 'host')[0] ?? '', /^127\.0\.0\.1:\d+$/);
      assert.deepEqual(values(request.rawHeaders, 'cdn-loop'), ['sluice']);
    }
    assert.equal((await event(49)).outcome, 'allowed');
  });

  test('transfers large bodies in both directions', async (t) => {
    await using upstream = await startUpstream((request, response) => request.pipe(response));
    const { session } = await start(t, { servers: [upstream.url] });
    const body = randomBytes(1_500_000);
    const responses = await Promise.all(
      [1, 2, 3].map(() => send(session, { ':method': 'POST', ':path': '/' }, body)),
    );
    for (const response of responses) assert.ok(response.body.equals(body));
  });

  test('passes trailers on', async (t) => {
    await using upstream = await startUpstream((request, response) => {
      response.writeHead(200, { trailer: 'x-sum' });
      request.resume().on('end', () => {
        response.addTrailers({ 'x-sum': request.trailers['x-in'] ?? 'none' });
        response.end('body');
      });
    });
    const { session } = await start(t, { servers: [upstream.url] });
    const response = await send(session, { ':method': 'POST', ':path': '/' }, 'x', { 'x-in': '7' });
    assert.equal(response.trailers['x-sum'], '7');
  });

  test('joins cookies that arrive in several fields, before keys are read', async (t) => {
    await using upstream = await startUpstream(echo);
    let cookie: string | undefined;
    const limits = limitSet((request) => {
      cookie = request.cookie('b');
      return { kind: 'pass', headers: [], denied: [], shadowDenied: [], charges: undefined };
    });
    const { session } = await start(t, { servers: [upstream.url], limits });
    const { body } = await send(session, { ':path': '/', cookie: ['a=1', 'b=2'] });
    assert.equal(cookie, '2');
    assert.deepEqual(values((JSON.parse(body.toString()) as Echoed).rawHeaders, 'cookie'), [
      'a=1; b=2',
    ]);
  });

  test('responds to throttled requests, and does not read their bodies', async (t) => {
    const { session, event } = await start(t, { limits: limitSet(() => DENIED) });
    const { headers, body } = await send(
      session,
      { ':method': 'POST', ':path': '/' },
      Buffer.alloc(1_000_000),
    );
    assert.equal(headers[':status'], 429);
    assert.equal(headers['ratelimit'], '"test";a=0;w=60');
    assert.equal(body.toString(), '{"title":"over the limit"}');
    assert.equal((await event(0)).outcome, 'denied');
    assert.equal(
      (await send(session, { ':path': '/' })).headers[':status'],
      429,
      'the connection stays open',
    );
  });

  test('aborts the request to the upstream when the client cancels its stream', async (t) => {
    await using upstream = await startUpstream(() => {});
    const { session, event } = await start(t, { servers: [upstream.url] });
    const stream = session.request({ ':path': '/' });
    await eventually('the request at the upstream', () => upstream.sockets.size === 1);
    stream.close(8);
    assert.equal((await event(0)).error, 'client_aborted');
    await eventually('the end of the upstream connection', () => upstream.sockets.size === 0);
  });

  test('ends gracefully: the client opens no more streams, and open ones complete', async (t) => {
    await using upstream = await startUpstream(
      (_, response) => void systemClock.after(300, () => response.end('done')),
    );
    const { session, gateway } = await start(t, { servers: [upstream.url] });
    const response = send(session, { ':path': '/' });
    await eventually('the request', () => gateway.inFlight === 1);
    assert.equal(await gateway.drain(5_000), true);
    assert.equal((await response).body.toString(), 'done');
  });
});
