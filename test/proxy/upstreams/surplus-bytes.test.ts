/** Bytes that a server sends after its response never become the next response. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { rawRequest } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
/** Start of a response after which an idle connection stays open for the whole test. */
const KEPT = 'HTTP/1.1 200 OK\r\nKeep-Alive: timeout=60\r\n';

describe('upstream failures', () => {
  test('extra bytes close the connection and do not become the next response', async (t) => {
    await using upstream = await startRawUpstream(
      respondWith(`${KEPT}Content-Length: 2\r\n\r\nok${KEPT}Content-Length: 6\r\n\r\npoison`),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    for (let i = 0; i < 3; i++) {
      assert.equal((await rawRequest(t, port, GET)).body, 'ok');
      await eventually('the connection to be closed', () => upstream.sockets.size === 0);
    }
  });

  test('a response with a body that its status forbids closes the connection', async (t) => {
    for (const head of [
      '204 No Content\r\nContent-Length: 6',
      '204 No Content\r\nTransfer-Encoding: chunked',
      '304 Not Modified\r\nTransfer-Encoding: chunked',
    ]) {
      const upstream = await startRawUpstream(respondWith(`${KEPT.replace('200 OK', head)}\r\n`));
      t.after(() => upstream.close());
      const { port } = await startProxyOnly(t, { servers: [upstream.url] });
      assert.equal((await rawRequest(t, port, GET)).status, Number(head.slice(0, 3)));
      await eventually(
        `the connection to be closed after ${head}`,
        () => upstream.sockets.size === 0,
      );
    }
  });

  test('data on an idle connection does not become the next response', async (t) => {
    await using upstream = await startRawUpstream(
      respondWith(`${KEPT}Content-Length: 2\r\n\r\nok`),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    await rawRequest(t, port, GET);
    for (const socket of upstream.sockets) socket.write(`${KEPT}Content-Length: 6\r\n\r\npoison`);
    await eventually('the connection to be dropped', () => upstream.sockets.size === 0);
    assert.equal((await rawRequest(t, port, GET)).body, 'ok');
  });
});
