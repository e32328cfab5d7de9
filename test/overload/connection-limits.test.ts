import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import type { ConnectionCloseReason } from '../../src/base/vocabulary/telemetry.ts';
import { parseResponse, RawClient } from '../support/clients/raw-http.ts';
import type { RunningProxy } from '../support/instances/proxy.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { withoutSecondLoopback } from '../support/machine/machine.ts';
import { startRawUpstream } from '../support/stand-ins/raw-upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
const LIMIT = 1_000_000;
const GREEDY = '127.0.0.2';

/** Starts a gateway whose upstream responds only when the test calls `respond`. */
async function setup(
  t: TestContext,
): Promise<RunningProxy & { closed: ConnectionCloseReason[]; respond: () => void }> {
  const waiting: (() => void)[] = [];
  const upstream = await startRawUpstream((socket) => {
    socket.on(
      'data',
      () => void waiting.push(() => socket.write('HTTP/1.1 204 No Content\r\n\r\n')),
    );
  });
  t.after(() => upstream.close());
  const closed: ConnectionCloseReason[] = [];
  const running = await startProxyOnly(t, {
    // After a pause of the process, new connections would count as idle, and close without a 503.
    clock: manualMonotonicClock().clock,
    servers: [upstream.url],
    connectionBytes: LIMIT,
    telemetry: { connectionClosed: (reason) => void closed.push(reason) },
  });
  const respond = (): void => {
    for (const each of waiting.splice(0)) each();
  };
  return { ...running, closed, respond };
}

const open = (
  t: TestContext,
  port: number,
  count: number,
  address?: string,
): Promise<RawClient[]> =>
  Promise.all(Array.from({ length: count }, () => RawClient.open(t, port, address)));

describe('when client connections exceed the memory limit', { concurrency: true }, () => {
  test('the client that uses the most memory gets a 503 and is disconnected', {
    skip: withoutSecondLoopback,
  }, async (t) => {
    const { port, closed, respond, events } = await setup(t);
    const [modest] = await open(t, port, 1, '127.0.0.1');
    const greedy = await open(t, port, 40, GREEDY);
    // 50 KB of pipelined requests: less than the limit for one connection.
    modest?.send(GET.repeat(1_850));
    for (const each of greedy) each.send(GET.repeat(1_850));
    await eventually('connections to be closed', () => closed.length >= 20);
    assert.deepEqual(new Set(closed), new Set(['memory']));
    await eventually(
      'the responses',
      () => greedy.filter(({ ended }) => ended).length === closed.length,
    );
    const closedClient = greedy.find(({ ended }) => ended);
    assert.equal(parseResponse(closedClient?.text ?? '').status, 503);
    assert.ok(
      events.every(({ error, clientIp }) => error === 'out_of_memory' && clientIp === GREEDY),
    );
    assert.ok(closed.length < 40, 'some connections stay open');
    respond();
    await modest?.until((text) => text.includes('204'));
  });

  test('buffered request bodies are included', async (t) => {
    const { port, closed } = await setup(t);
    const body = 'x'.repeat(16_000);
    const clients = await open(t, port, 60);
    for (const each of clients)
      each.send(`POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 16000\r\n\r\n${body}`);
    await new Promise((resolve) => setImmediate(resolve));
    assert.equal(closed.length, 0);
    for (const each of await open(t, port, 10)) {
      each.send(`POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 16000\r\n\r\n${body}`);
    }
    await eventually('a connection to be closed', () => closed.length > 0);
  });

  test('unread responses are included', async (t) => {
    await using upstream = await startRawUpstream((socket) => {
      const more = (): void => {
        while (socket.write(Buffer.alloc(65_536)));
      };
      socket.once('data', () => {
        socket.write('HTTP/1.1 200 OK\r\n\r\n');
        socket.on('drain', more);
        more();
      });
    });
    const closed: ConnectionCloseReason[] = [];
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      // The connections and their read buffers, about 85 KB each, fit without the responses.
      connectionBytes: 2 * LIMIT,
      telemetry: { connectionClosed: (reason) => void closed.push(reason) },
    });
    const clients = await open(t, port, 20);
    for (const each of clients) {
      each.socket.pause();
      each.send(GET);
    }
    await eventually('a connection to be closed', () => closed.length > 0);
    assert.equal(closed[0], 'memory');
  });

  test('read buffers of large responses are included', async (t) => {
    await using upstream = await startRawUpstream((socket) => {
      socket.once('data', () => socket.write(`HTTP/1.1 200 OK\r\n\r\n${'x'.repeat(100_000)}`));
    });
    const closed: ConnectionCloseReason[] = [];
    const { port } = await startProxyOnly(t, {
      servers: [upstream.url],
      connectionBytes: LIMIT,
      telemetry: { connectionClosed: (reason) => void closed.push(reason) },
    });
    // 10 KB each without the buffers.
    for (const each of await open(t, port, 30)) each.send(GET);
    await eventually('a connection to be closed', () => closed.length > 0);
  });

  test('idle and upgraded connections are closed without a response', {
    skip: withoutSecondLoopback,
  }, async (t) => {
    await using upstream = await startRawUpstream((socket) => {
      const response =
        'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n';
      socket.on('data', () => socket.write(response));
    });
    const closed: ConnectionCloseReason[] = [];
    const { port, event } = await startProxyOnly(t, {
      servers: [upstream.url],
      connectionBytes: 150_000,
      telemetry: { connectionClosed: (reason) => void closed.push(reason) },
    });
    const clients = await open(t, port, 20, GREEDY);
    for (const each of clients)
      each.send('GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n');
    const { status, error } = await event(0);
    assert.deepEqual({ status, error }, { status: 101, error: 'out_of_memory' });
    const upgraded = closed.length;
    const idle = await open(t, port, 30, '127.0.0.3');
    await eventually(
      'idle connections to be closed',
      () => closed.length > upgraded && idle.some(({ ended }) => ended),
    );
    assert.ok([...clients, ...idle].every(({ text }) => !text.includes('503')));
  });
});
