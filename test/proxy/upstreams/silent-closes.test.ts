/** Tests servers that close each connection after its response, without `Connection: close`. */
import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import type { Clock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { rawRequest } from '../../support/clients/raw-http.ts';
import type { ProxyOptions } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
const POST = 'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\nhi';
const LARGE_PUT = `PUT / HTTP/1.1\r\nHost: h\r\nContent-Length: 100000\r\n\r\n${'x'.repeat(99_998)}hi`;
const OK = 'HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n';

/**
 * Starts a gateway whose time stands still, before a server. Unless `keepsAlive` is set, the server
 * closes a connection at the worst moment: when its second request arrives.
 */
async function start(t: TestContext, options: ProxyOptions['upstream'] = {}) {
  const server = { keepsAlive: false, connections: 0, posts: 0 };
  const upstream = await startRawUpstream((socket: Socket) => {
    server.connections++;
    let hasResponded = false;
    socket.setEncoding('latin1').on('data', (text: string) => {
      if (text.startsWith('POST')) server.posts++;
      if (hasResponded && !server.keepsAlive) socket.destroy();
      else if (text.startsWith('GET') || text.endsWith('hi')) {
        hasResponded = true;
        socket.write(OK);
      }
    });
  });
  t.after(() => upstream.close());

  const timers = new Set<() => void>();
  const every: Clock['every'] = (_ms, run) => {
    timers.add(run);
    return { cancel: () => void timers.delete(run) };
  };
  const { clock, skip } = manualMonotonicClock();
  const messages: unknown[] = [];
  const { port } = await startProxyOnly(t, {
    servers: [upstream.url],
    upstream: options,
    clock: { ...clock, every },
    logger: { ...silentLogger, info: (_fields, message) => void messages.push(message) },
  });

  return {
    server,
    skip,
    logged: () => messages.filter((message) => /closes connections/.test(String(message))).length,
    runTimers(): void {
      for (const run of [...timers]) run();
    },
    /** Sends a request several times in a row, and returns the statuses. */
    async send(request: string, count: number): Promise<number[]> {
      const statuses: number[] = [];
      for (let i = 0; i < count; i++) statuses.push((await rawRequest(t, port, request)).status);
      return statuses;
    },
    /** Closes the connections of the server, and waits until the gateway has closed them, too. */
    async closeIdle(): Promise<void> {
      for (const socket of upstream.sockets) socket.end();
      await eventually('the end of the idle connections', () => upstream.sockets.size === 0);
    },
  };
}

describe('a server that closes connections without notice', () => {
  test('gets what cannot be repeated on new connections, and no POST twice', async (t) => {
    const { send, server, logged } = await start(t);
    assert.deepEqual(await send(POST, 8), [200, 502, 200, 502, 200, 200, 200, 200]);
    assert.equal(server.posts, 8);
    assert.deepEqual(await send(LARGE_PUT, 2), [200, 200]);
    assert.deepEqual(await send(GET, 3), [200, 200, 200]);
    assert.deepEqual(await send(POST, 2), [200, 200]);
    assert.equal(logged(), 1);
  });

  test('is recognized by its idle connections, which costs no request', async (t) => {
    const { send, closeIdle } = await start(t);
    for (let i = 0; i < 2; i++) {
      await send(POST, 1);
      await closeIdle();
    }
    assert.deepEqual(await send(POST, 3), [200, 200, 200]);
  });

  test('regains reuse when it answers a second request on a connection', async (t) => {
    const { send, server, logged } = await start(t);
    await send(GET, 3);
    server.keepsAlive = true;
    await send(GET, 1);
    const before = server.connections;
    await send(POST, 3);
    assert.equal(server.connections, before);

    server.keepsAlive = false;
    await send(GET, 4);
    assert.deepEqual(await send(POST, 2), [200, 200]);
    assert.equal(logged(), 1);
  });

  test('regains reuse when an idle connection stays open, also with only POSTs', async (t) => {
    const { send, server, runTimers } = await start(t, { maxConnections: 2 });
    await send(POST, 4);
    server.keepsAlive = true;
    for (let i = 0; i < 2; i++) {
      await send(POST, 3);
      runTimers();
    }
    const before = server.connections;
    await send(POST, 3);
    assert.equal(server.connections, before);
  });
});

describe('a server with keep-alive keeps its reuse', () => {
  for (const [when, requests, idleMs] of [
    ['it restarts', 2, 0],
    ['its idle timeout is only a second', 1, 1_000],
  ] as const) {
    test(`if ${when}`, async (t) => {
      const { send, server, skip, closeIdle, logged } = await start(t);
      server.keepsAlive = true;
      for (let i = 0; i < 3; i++) {
        await send(POST, requests);
        skip(idleMs);
        await closeIdle();
      }
      await send(POST, 3);
      assert.equal(server.connections, 4);
      assert.equal(logged(), 0);
    });
  }
});
