/** Which requests are sent again after a failure, and to which server. */
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import type { Socket } from 'node:net';
import { describe, test } from 'node:test';
import { rawRequest } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
const POST = 'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\nhi';
/** The discard port is privileged and unused, so connections are refused. */
const DEAD = 'http://127.0.0.1:9';

describe('upstream failures', () => {
  test('if the first server is down, requests with any method go to another one', async (t) => {
    await using upstream = await startUpstream((_req, res) => res.end('alive'));
    let retries = 0;
    const { port } = await startProxyOnly(t, {
      servers: [DEAD, upstream.url],
      telemetry: { upstreamRetry: () => void retries++ },
    });
    for (const request of [GET, GET, POST, POST])
      assert.equal((await rawRequest(t, port, request)).body, 'alive');
    assert.equal(retries, 2);
  });

  test('a refused connection is tried again at the only address, with any method', async (t) => {
    const serverPort = await freePort();
    const origin = `http://127.0.0.1:${serverPort}`;
    const server = createServer((_req, res) => res.end('alive'));
    t.after(() => server.close().closeAllConnections());
    // As with a Kubernetes Service, the second connection reaches a server and the first does not.
    const upstreamRetry = (): void => void server.listen(serverPort, '127.0.0.1');
    const { port } = await startProxyOnly(t, { servers: [origin], telemetry: { upstreamRetry } });
    assert.equal((await rawRequest(t, port, POST)).body, 'alive');
  });

  test('the only address is tried as often as `retries` allows, unless TLS fails', async (t) => {
    await using plain = await startUpstream((_req, res) => res.end());
    for (const [server, upstream, expected] of [
      [DEAD, { retries: 0 }, 0],
      [DEAD, { retries: 3 }, 3],
      [DEAD, { retries: 3, http2: true }, 3],
      [plain.url.replace('http:', 'https:'), { retries: 3 }, 0],
    ] as const) {
      let retries = 0;
      const telemetry = { upstreamRetry: () => void retries++ };
      const { port } = await startProxyOnly(t, { servers: [server], upstream, telemetry });
      assert.equal((await rawRequest(t, port, POST)).status, 502);
      assert.equal(retries, expected);
    }
  });

  test('a streamed body that has not been read yet goes to another server, too', async (t) => {
    await using upstream = await startUpstream((req, res) => {
      let size = 0;
      req.on('data', (chunk: Buffer) => {
        size += chunk.length;
      });
      req.on('end', () => res.end(String(size)));
    });
    const { port } = await startProxyOnly(t, { servers: [DEAD, upstream.url] });
    const bigHead = 'POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 100000\r\n\r\n';
    const big = bigHead + 'x'.repeat(100_000);
    for (let i = 0; i < 2; i++) assert.equal((await rawRequest(t, port, big)).body, '100000');
  });

  test('after a connection breaks, a GET is retried, a POST or PATCH never', async (t) => {
    let seen = 0;
    await using upstream = await startRawUpstream((socket) =>
      socket.on('data', () => {
        seen++;
        socket.destroy();
      }),
    );
    await using other = await startRawUpstream((socket) =>
      socket.on('data', () => {
        seen++;
        socket.destroy();
      }),
    );
    const { port } = await startProxyOnly(t, { servers: [upstream.url, other.url] });
    assert.equal((await rawRequest(t, port, POST)).status, 502);
    assert.equal(seen, 1, 'the POST was sent once');
    assert.equal((await rawRequest(t, port, POST.replace('POST', 'PATCH'))).status, 502);
    assert.equal(seen, 2, 'the PATCH was sent once');
    assert.equal((await rawRequest(t, port, GET)).status, 502);
    assert.ok(seen >= 4, 'the GET was sent twice');
  });

  test('after the keep-alive race, a GET is retried, a POST or PATCH is not', async (t) => {
    for (const [method, request, status] of [
      ['GET', GET, 200],
      ['POST', POST, 502],
      ['PATCH', POST.replace('POST', 'PATCH'), 502],
    ] as const) {
      // Responds to the first request of each connection, and closes it on the second.
      const seen: string[] = [];
      const upstream = await startRawUpstream((socket: Socket) => {
        let count = 0;
        socket.on('data', (chunk) => {
          seen.push(chunk.toString('latin1').split(' ')[0] ?? '');
          if (++count === 1) socket.write('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok');
          else socket.destroy();
        });
      });
      t.after(() => upstream.close());
      const { port } = await startProxyOnly(t, {
        servers: [upstream.url],
        upstream: { retries: 0 },
      });
      assert.equal((await rawRequest(t, port, GET)).status, 200);
      assert.equal((await rawRequest(t, port, request)).status, status);
      assert.equal(seen.filter((each) => each === method).length, method === 'GET' ? 3 : 1);
    }
  });

  test('a request is not retried once its response has begun', async (t) => {
    let seen = 0;
    await using upstream = await startRawUpstream((socket) =>
      socket.on('data', () => {
        seen++;
        socket.end('HTTP/1.1 200 OK\r\nContent-Le');
      }),
    );
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url, DEAD],
      upstream: { retries: 3 },
    });
    for (let i = 0; i < 2; i++) assert.equal((await rawRequest(t, port, GET)).status, 502);
    assert.equal(seen, 2);
  });
});
