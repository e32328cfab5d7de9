/** How limits and metrics count a WebSocket, through a whole instance. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { describe, it } from 'node:test';
import { WebSocket, WebSocketServer } from 'ws';
import { request } from '../support/clients/http.ts';
import { startInProcess } from '../support/instances/app.ts';
import { metric } from '../support/instances/metrics.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { config, inFlight } from './one-limit.ts';

describe('limits over HTTP', { concurrency: 3 }, () => {
  it('count a WebSocket as one request, which can be denied and holds its permit', async () => {
    await using upstream = await startUpstream();
    const sockets = new WebSocketServer({ server: upstream.server });
    sockets.on('connection', (socket) =>
      socket.on('message', (data) => socket.send(`echo ${String(data)}`)),
    );
    await using gateway = await startInProcess(
      config(upstream, '', { limits: { l: { key: 'ip', algorithm: 'concurrency', max: 2 } } }),
    );
    const open = async (): Promise<WebSocket> => {
      const socket = new WebSocket(`ws://127.0.0.1:${gateway.port}/chat`);
      await once(socket, 'open');
      return socket;
    };
    const first = await open();
    const second = await open();
    for (const socket of [first, second]) {
      const answered = once(socket, 'message');
      socket.send('hi');
      assert.equal(String((await answered)[0]), 'echo hi');
    }
    const denied = new WebSocket(`ws://127.0.0.1:${gateway.port}/chat`);
    const [, response] = (await once(denied, 'unexpected-response')) as [unknown, IncomingMessage];
    assert.equal(response.statusCode, 429);
    response.socket.destroy();
    assert.equal((await request({ port: gateway.port })).status, 429);
    first.close();
    await eventually(
      'its permit is released',
      async () => (await request({ port: gateway.port })).status === 200,
    );
    second.terminate();
    await eventually('nothing is in flight', async () => (await inFlight(gateway)) === 0);
  });

  it('do not report the lifetime of a WebSocket as the duration of a request', async () => {
    await using upstream = await startUpstream();
    new WebSocketServer({ server: upstream.server });
    await using gateway = await startInProcess(config(upstream, '10/1h'));
    const socket = new WebSocket(`ws://127.0.0.1:${gateway.port}/chat`);
    await once(socket, 'open');
    socket.close();

    // Grafana omits this code, and other queries can do the same.
    const tunnels = /^sluice_request_duration_seconds_count\{.*code="1xx"/;
    await eventually(
      'the tunnel ends',
      async () => (await metric(gateway.adminUrl, tunnels)) === 1,
    );
    assert.equal(await metric(gateway.adminUrl, /^sluice_upstream_duration_seconds_count/), 0);
    assert.equal(await metric(gateway.adminUrl, /^sluice_upstream_header_seconds_count/), 1);
  });
});
