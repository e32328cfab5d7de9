/** After surplus bytes, requests stop sharing the connections to their server for an hour. */
import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import type { UpstreamConfig } from '../../../src/config/config.ts';
import { formatRequest, HttpConnection, request } from '../../support/clients/http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

const HOUR_MS = 3_600_000;
const KEPT = 'HTTP/1.1 200 OK\r\nKeep-Alive: timeout=60\r\n';
const OK = `${KEPT}Content-Length: 2\r\n\r\nok`;
const SECRET = `${KEPT}Content-Length: 6\r\n\r\nsecret`;
const CLOSING = 'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok';
const CHALLENGE =
  'HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: NTLM\r\nContent-Length: 0\r\n\r\n';

/** Starts a gateway before a server that answers each request with `server.response`. */
async function start(t: TestContext) {
  const server = { response: OK, connections: [] as Socket[], lastHead: '', resets: 0 };
  const upstream = await startRawUpstream((socket) => {
    server.connections.push(socket);
    socket.on('error', () => server.resets++);
    respondWith((head) => {
      server.lastHead = head;
      return server.response;
    })(socket);
  });
  t.after(() => upstream.close());

  const warnings: string[] = [];
  const { clock, skip } = manualMonotonicClock();
  const servers = [upstream.url];
  const { port, gateway, snapshot } = await startProxyOnly(t, {
    servers,
    clock,
    logger: { ...silentLogger, warn: (...line) => void warnings.push(JSON.stringify(line)) },
  });
  const allClosed = () => eventually('all connections to close', () => upstream.sockets.size === 0);

  return {
    server,
    port,
    warnings,
    skip,
    allClosed,
    sockets: upstream.sockets,
    reload: (changes: Partial<UpstreamConfig>) =>
      gateway.apply(snapshot({ servers, upstream: changes })),
    /** Makes the server send bytes on an idle connection. */
    async sendWhileIdle(bytes: string): Promise<void> {
      await request({ port });
      server.connections.at(-1)?.write(bytes);
      await allClosed();
    },
    /** Whether the second of two ordinary requests uses the connection of the first. */
    async isShared(): Promise<boolean> {
      server.response = OK;
      assert.equal((await request({ port })).text(), 'ok');
      const before = server.connections.length;
      assert.equal((await request({ port })).text(), 'ok');
      return server.connections.length === before;
    },
  };
}

describe('sharing stops', () => {
  for (const [what, bytes] of [
    ['a second response', SECRET],
    ['a second response behind a line break', `\r\n${SECRET}`],
    ['the start of a status line', 'HTTP/1.'],
    ['the rest of a body', 'secret'],
  ] as const) {
    test(`after ${what} on an idle connection`, async (t) => {
      const { sendWhileIdle, isShared, warnings } = await start(t);
      await sendWhileIdle(bytes);
      assert.equal(await isShared(), false);
      assert.equal(warnings.length, 1);
      assert.match(warnings.join(), /"upstream":"main","server":"http:.*Content-Length/);
      assert.doesNotMatch(warnings.join(), /secret/);
    });

    test(`after ${what} that arrives with the response`, async (t) => {
      const { server, port, isShared } = await start(t);
      server.response = OK + bytes;
      assert.equal((await request({ port })).text(), 'ok');
      assert.equal(await isShared(), false);
    });
  }

  test('after the rest of a body that arrives behind the next request', async (t) => {
    const { server, port, isShared } = await start(t);
    await request({ port });
    server.response = `secret${OK}`;
    assert.equal((await request({ port })).status, 502);
    assert.equal(await isShared(), false);
  });

  test('also for the connections that are idle or busy at that time', async (t) => {
    const { server, port, sockets, allClosed } = await start(t);
    server.response = '';
    const replies = [request({ port }), request({ port }), request({ port })];
    await eventually('three requests', () => {
      return server.connections.filter(({ bytesRead }) => bytesRead > 0).length === 3;
    });
    const [idle, faulty, busy] = server.connections;
    idle?.write(OK);
    await Promise.race(replies);
    faulty?.write(OK + SECRET);
    await eventually('only the busy connection to stay', () => sockets.size === 1);

    busy?.write(OK);
    for (const reply of await Promise.all(replies)) assert.equal(reply.text(), 'ok');
    await allClosed();
  });

  test('for an hour, also across a reload, and again after the next surplus', async (t) => {
    const { sendWhileIdle, isShared, skip, reload, warnings } = await start(t);
    await sendWhileIdle(SECRET);
    reload({ maxConnections: 7 });
    skip(HOUR_MS - 1);
    assert.equal(await isShared(), false);
    skip(1);
    assert.equal(await isShared(), true);

    await sendWhileIdle(SECRET);
    assert.equal(await isShared(), false);
    assert.equal(warnings.length, 2);
  });
});

describe('sharing goes on', () => {
  for (const [what, bytes] of [
    ['a 408', 'HTTP/1.1 408 Request Timeout\r\nConnection: close\r\n\r\n'],
    ['a 408 of HTTP/1.0 with a body', 'HTTP/1.0 408 Request Time-out\r\n\r\n<html>'],
    ['line breaks', '\r\n\n'],
    ['a late 100 Continue', 'HTTP/1.1 100 Continue\r\n\r\n'],
  ] as const) {
    test(`after ${what} on an idle connection`, async (t) => {
      const { sendWhileIdle, isShared, warnings } = await start(t);
      await sendWhileIdle(bytes);
      assert.equal(await isShared(), true);
      assert.deepEqual(warnings, []);
    });
  }

  for (const [what, method, response] of [
    ['a line break behind a body', 'GET', `${OK}\r\n`],
    ['a body in the response to HEAD', 'HEAD', OK],
    ['a body in a 204', 'GET', OK.replace('200 OK', '204 No Content')],
    ['surplus bytes on a connection that the server closes', 'GET', `${CLOSING}secret`],
    ['surplus bytes on the connection of an NTLM client', 'GET', `${CHALLENGE}secret`],
    ['a malformed response', 'GET', 'HTTP/1.1 2000 OK\r\n\r\n'],
  ] as const) {
    test(`after ${what}`, async (t) => {
      const { server, port, isShared, allClosed, warnings } = await start(t);
      await request({ port });
      server.response = response;
      await request({ port, method });
      await allClosed();
      assert.equal(await isShared(), true);
      assert.deepEqual(warnings, []);
    });
  }
});

describe('while sharing is stopped', () => {
  test('the server is asked to close first, so that no port stays in TIME_WAIT', async (t) => {
    const { server, port, sendWhileIdle, allClosed, sockets } = await start(t);
    await sendWhileIdle(SECRET);
    server.response = `${CLOSING}secret`;
    assert.equal((await request({ port })).text(), 'ok');
    assert.match(server.lastHead, /\r\nConnection: close\r\n/);

    const [socket] = sockets;
    assert.equal(socket?.readableEnded, false);
    socket.end();
    await allClosed();
    assert.equal(server.resets, 0);
  });

  for (const [what, response] of [
    ['ignores that', OK],
    ['agrees, but does not close', CLOSING],
  ] as const) {
    test(`the connection is reset if the server ${what}`, async (t) => {
      const { server, port, sendWhileIdle, allClosed } = await start(t);
      await sendWhileIdle(SECRET);
      server.response = response;
      await request({ port });
      await allClosed();
      assert.equal(server.resets, 1);
    });
  }

  test('an NTLM client keeps its connection, which nobody else gets', async (t) => {
    const { server, port, sendWhileIdle, isShared } = await start(t);
    await sendWhileIdle(SECRET);
    await using client = await HttpConnection.open(port);
    const before = server.connections.length;
    for (const [headers, response] of [
      [{ Authorization: 'NTLM negotiate' }, CHALLENGE],
      [{ Authorization: 'NTLM authenticate' }, OK],
      [{}, OK],
    ] as const) {
      server.response = response;
      client.write(formatRequest({ port, headers }));
      await client.readReply('GET');
      assert.doesNotMatch(server.lastHead, /Connection: close/);
    }
    assert.equal(server.connections.length, before + 1);
    assert.equal(await isShared(), false);
  });
});
