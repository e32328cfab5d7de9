/** Tests that each failure of an upstream is reported with its cause and a hint. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import type { UpstreamError } from '../../../src/base/vocabulary/telemetry.ts';
import { RawClient, rawRequest } from '../../support/clients/raw-http.ts';
import type { ProxyOptions } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';

/** The recorded reason why one request failed. The response does not contain it. */
async function errorOf(
  t: TestContext,
  options: ProxyOptions,
  status = 502,
): Promise<UpstreamError> {
  const { port, event } = await startProxyOnly(t, options);
  const response = await rawRequest(t, port, GET);
  assert.equal(response.status, status);
  const { upstreamError } = await event(0);
  assert.ok(upstreamError);
  const { server = '', cause } = upstreamError;
  assert.ok(
    !response.body.includes(new URL(server).hostname) && !response.body.includes(cause),
    response.body,
  );
  return upstreamError;
}

describe('a failed request is logged with cause, server and hint', () => {
  test('connection refused', async (t) => {
    assert.deepEqual(await errorOf(t, { servers: ['http://127.0.0.1:9'] }), {
      server: 'http://127.0.0.1:9',
      cause: 'connect ECONNREFUSED 127.0.0.1:9',
      hint: 'start the server, or correct upstreams.main.servers',
    });
  });

  test('unknown host name', async (t) => {
    const { cause, hint } = await errorOf(t, {
      // A name with an empty label fails without a query to a name server.
      servers: ['http://nowhere..invalid'],
      upstream: { connectTimeoutMs: 4_000 },
    });
    assert.match(cause, /^getaddrinfo E(NOTFOUND|AI_AGAIN) nowhere\.\.invalid$/);
    assert.ok(hint);
  });

  test('no response in time', async (t) => {
    await using upstream = await startRawUpstream((socket) => void socket.resume());
    assert.deepEqual(
      await errorOf(t, { servers: [upstream.url], upstream: { timeoutMs: 100 } }, 504),
      {
        server: upstream.url,
        cause: 'no response header within 100ms',
        hint: 'raise upstreams.main.timeout if responses may take longer',
      },
    );
  });

  test('no free connection', async (t) => {
    await using server = await startRawUpstream((socket) => void socket.resume());
    const upstream = { maxConnections: 1, connectTimeoutMs: 100 };
    const { port, event } = await startProxyOnly(t, { servers: [server.url], upstream });
    (await RawClient.open(t, port)).send(GET);
    await eventually('the first request to take the connection', () => server.sockets.size === 1);
    assert.equal((await rawRequest(t, port, GET)).status, 503);
    const { upstreamError } = await event(0);
    assert.match(
      upstreamError?.cause ?? '',
      /^no free connection within 100ms: 1 of 1 connections in use/,
    );
    assert.equal(
      upstreamError?.hint,
      'raise upstreams.main.maxConnections if the server can handle more',
    );
  });

  for (const [name, answer, cause] of [
    ['before the response', '', 'connection closed before the response'],
    [
      'within its header',
      'HTTP/1.1 200 OK\r\nContent-',
      'connection closed within the response header',
    ],
  ] as const) {
    test(`the server closes the connection ${name}`, async (t) => {
      await using upstream = await startRawUpstream((socket) =>
        socket.once('data', () => socket.end(answer)),
      );
      assert.equal((await errorOf(t, { servers: [upstream.url] })).cause, cause);
    });
  }

  test('a response that is not HTTP', async (t) => {
    await using upstream = await startRawUpstream(respondWith('SSH-2.0-OpenSSH_9.2\r\n\r\n'));
    assert.equal(
      (await errorOf(t, { servers: [upstream.url] })).cause,
      'malformed response header',
    );
  });

  for (const [field, cause] of [
    ['X-Note: a\r\n b', 'X-Note continues on a second line'],
    ['X-Note : a', 'invalid field "X-Note "'],
    [
      'Transfer-Encoding: gzip\r\nTransfer-Encoding: chunked',
      'unsupported Transfer-Encoding: gzip, chunked',
    ],
    [
      'Content-Length: 1\r\nTransfer-Encoding: chunked',
      'both Content-Length and Transfer-Encoding',
    ],
  ] as const) {
    test(`a response in which ${cause}`, async (t) => {
      await using upstream = await startRawUpstream(
        respondWith(`HTTP/1.1 200 OK\r\nServer: x\r\n${field}\r\n\r\n`),
      );
      assert.deepEqual(await errorOf(t, { servers: [upstream.url] }), {
        server: upstream.url,
        cause: `malformed response header: ${cause}`,
        hint: 'correct this field in the application; the response header must not exceed 64 KiB',
      });
    });
  }

  test('an incomplete response', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () => socket.end('HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf')),
    );
    const { port, event } = await startProxyOnly(t, { servers: [upstream.url] });
    const client = await RawClient.open(t, port);
    client.send(GET);
    await client.closed();
    const { error, upstreamError } = await event(0);
    assert.deepEqual(
      [error, upstreamError?.cause],
      ['upstream_truncated', 'connection closed before the end of the response'],
    );
  });

  test('nothing is logged if another server has responded', async (t) => {
    await using upstream = await startUpstream((_req, res) => res.end());
    const { port, event } = await startProxyOnly(t, {
      servers: ['http://127.0.0.1:9', upstream.url],
    });
    for (const index of [0, 1]) {
      assert.equal((await rawRequest(t, port, GET)).status, 200);
      assert.equal((await event(index)).upstreamError, undefined);
    }
  });
});
