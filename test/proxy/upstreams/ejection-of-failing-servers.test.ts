/** A server that fails gets no requests for a time, unless it is the last one. */
import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import { describe, test } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { rawRequest } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
/** Start of a request for a WebSocket. */
const UPGRADE = 'GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n';
/** The discard port is privileged and unused, so connections are refused. */
const DEAD = 'http://127.0.0.1:9';

describe('upstream failures', () => {
  test('a failing server is ejected, tried again later, and returned to rotation', async (t) => {
    const ejected: string[] = [];
    let healthy = false;
    let requests = 0;
    await using flaky = await startRawUpstream((socket) =>
      socket.on('data', () => {
        requests++;
        if (healthy) socket.write('HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nflaky');
        else socket.end('nonsense\r\n\r\n');
      }),
    );
    await using steady = await startUpstream((_req, res) => res.end('steady'));
    let skippedMs = 0;
    const clock = systemClockWith({
      monotonic: () => systemClock.monotonic() + skippedMs,
    });
    const { port } = await startProxyOnly(t, {
      clock,
      // Otherwise, connections that are opened right after the clock has skipped an hour count as
      // idle for that long.
      server: { headersTimeoutMs: 0, requestTimeoutMs: 0, keepAliveTimeoutMs: 0 },
      servers: [flaky.url, steady.url],
      upstream: { ejectAfter: 2, ejectForMs: 3_600_000, retries: 0 },
      telemetry: { upstreamEjected: (_upstream, server) => void ejected.push(server) },
    });
    for (let i = 0; i < 4; i++) await rawRequest(t, port, GET);
    assert.deepEqual(ejected, [flaky.url]);
    assert.equal(requests, 2);
    for (let i = 0; i < 4; i++) assert.equal((await rawRequest(t, port, GET)).body, 'steady');
    assert.equal(requests, 2, 'no requests while ejected');
    healthy = true;
    skippedMs = 3_600_000;
    const bodies = new Set<string>();
    for (let i = 0; i < 4; i++) bodies.add((await rawRequest(t, port, GET)).body);
    assert.deepEqual([...bodies].sort(), ['flaky', 'steady']);
  });

  for (const [how, status, timeoutMs, refuse] of [
    ['by closing', 502, 0, (socket: Socket) => socket.end()],
    ['in another protocol', 502, 0, (socket: Socket) => socket.end('nonsense\r\n\r\n')],
    ['by silence', 504, 50, () => {}],
  ] as const) {
    test(`a server that refuses an upgrade ${how} is not ejected`, async (t) => {
      const listener = (socket: Socket): void => void socket.once('data', () => refuse(socket));
      await using a = await startRawUpstream(listener);
      await using b = await startRawUpstream(listener);
      const ejected: string[] = [];
      const { port } = await startProxyOnly(t, {
        servers: [a.url, b.url],
        upstream: { ejectAfter: 1, timeoutMs },
        telemetry: { upstreamEjected: (_upstream, server) => void ejected.push(server) },
      });
      for (const rest of ['\r\n', 'Content-Length: 0\r\n\r\n'])
        assert.equal((await rawRequest(t, port, UPGRADE + rest)).status, status);
      assert.deepEqual(ejected, []);

      await rawRequest(t, port, GET);
      assert.equal(ejected.length, 1, 'the same failure counts for an ordinary request');
    });
  }

  test('a server to which an upgrade cannot connect is ejected', async (t) => {
    await using steady = await startUpstream((_req, res) => res.end('steady'));
    const ejected: string[] = [];
    const { port } = await startProxyOnly(t, {
      servers: [DEAD, steady.url],
      upstream: { ejectAfter: 1 },
      telemetry: { upstreamEjected: (_upstream, server) => void ejected.push(server) },
    });
    for (let i = 0; i < 2; i++) await rawRequest(t, port, `${UPGRADE}\r\n`);
    assert.deepEqual(ejected, [DEAD]);
  });

  test('the last server is never ejected', async (t) => {
    let requests = 0;
    await using upstream = await startRawUpstream((socket) =>
      socket.on('data', () => {
        requests++;
        socket.end('nonsense\r\n\r\n');
      }),
    );
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      upstream: { ejectAfter: 1 },
    });
    for (let i = 0; i < 3; i++) assert.equal((await rawRequest(t, port, GET)).status, 502);
    assert.equal(requests, 3);
  });
});
