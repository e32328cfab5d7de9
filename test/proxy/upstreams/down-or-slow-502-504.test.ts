/** What clients get when an upstream is down, is too slow, or breaks off its response. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { parseResponse, RawClient, rawRequest, values } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { letTimePass } from '../../support/time/let-time-pass.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
/** The discard port is privileged and unused, so connections are refused. */
const DEAD = 'http://127.0.0.1:9';

describe('upstream failures', () => {
  test('an upstream that is down causes a 502, as problem+json without internals', async (t) => {
    const { port, event } = await startProxyOnly(t, { servers: [DEAD] });
    const response = await rawRequest(t, port, GET);
    assert.equal(response.status, 502);
    assert.deepEqual(values(response.fields, 'content-type'), ['application/problem+json']);
    assert.ok(!response.body.includes('127.0.0.1'));
    const { outcome, error, upstream } = await event(0);
    assert.deepEqual(
      { outcome, error, upstream },
      { outcome: 'error', error: 'upstream_unreachable', upstream: 'main' },
    );
  });

  test('an upstream that is too slow causes a 504, and its connection is closed', async (t) => {
    await using upstream = await startRawUpstream((socket) => void socket.resume());
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      upstream: { timeoutMs: 100 },
    });
    const response = await rawRequest(t, port, GET);
    assert.equal(response.status, 504);
    assert.equal((await event(0)).error, 'upstream_timeout');
    await eventually('the upstream connection to close', () => upstream.sockets.size === 0);
  });

  test('a slow upload does not count as a slow upstream', async (t) => {
    await using upstream = await startUpstream((req, res) => {
      req.resume();
      req.on('end', () => res.end('done'));
    });
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      upstream: { timeoutMs: 600 },
    });
    const raw = await RawClient.open(t, port);
    raw.send('POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n');
    for (let i = 0; i < 15; i++) {
      raw.send('2\r\nab\r\n');
      await letTimePass(50);
    }
    raw.send('0\r\n\r\n');
    assert.equal(parseResponse(await raw.until((text) => text.includes('done'))).status, 200);
  });

  for (const [name, answer, end] of [
    ['with a length', 'HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf', 'destroy'],
    ['in chunks', 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n', 'destroy'],
    // Here, closing the connection would complete the body.
    ['without either', 'HTTP/1.1 200 OK\r\n\r\nhalf', 'resetAndDestroy'],
  ] as const) {
    test(`a crash in the middle of a body ${name} truncates the message`, async (t) => {
      await using upstream = await startRawUpstream((socket) =>
        socket.once('data', () => socket.write(answer)),
      );
      const { port, event } = await startProxyOnly(t, { servers: [upstream.url] });
      const raw = await RawClient.open(t, port);
      raw.send(GET);
      await raw.until((text) => text.includes('half'));
      for (const socket of upstream.sockets) socket[end]();
      const text = await raw.closed();
      assert.ok(!text.includes('\r\n0\r\n'), 'no clean end');
      const { outcome, error, status } = await event(0);
      assert.deepEqual(
        { outcome, error, status },
        { outcome: 'error', error: 'upstream_truncated', status: 200 },
      );
    });
  }

  test('an HTTP/1.0 client gets a reset, because a close looks like a full body', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () =>
        socket.write('HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n'),
      ),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send('GET / HTTP/1.0\r\n\r\n');
    await raw.until((text) => text.includes('half'));
    for (const socket of upstream.sockets) socket.destroy();
    await raw.closed();
    assert.equal(raw.failed, true);
    assert.equal(raw.ended, false);
  });

  test('a body that stalls is aborted after the body timeout', async (t) => {
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf')),
    );
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      upstream: { bodyTimeoutMs: 100 },
    });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await raw.closed();
    assert.equal((await event(0)).error, 'upstream_truncated');
  });
});
