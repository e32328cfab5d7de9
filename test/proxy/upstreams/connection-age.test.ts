/**
 * Connections are replaced after a minute, because their address may lead to other servers by then.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { EchoClient, startGrpcServer } from '../../support/clients/grpc.ts';
import { rawRequest } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';

const REQUEST = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';

test('an HTTP/1.1 connection is closed after the request in which it gets too old', async (t) => {
  const { clock, skip } = manualMonotonicClock();
  const ports: (number | undefined)[] = [];
  await using upstream = await startUpstream((req, res) => {
    ports.push(req.socket.remotePort);
    res.end();
  });
  const { port } = await startProxyOnly(t, { servers: [upstream.url], clock });
  for (const ms of [0, 47_000, 25_000, 0]) {
    skip(ms);
    assert.equal((await rawRequest(t, port, REQUEST)).status, 200);
  }
  const [first, second, third, fourth] = ports;
  assert.deepEqual([second, third], [first, first]);
  assert.notEqual(fourth, first);
});

test('an HTTP/2 connection with a long stream is replaced, but not without limit', async (t) => {
  /** For each current connection, the function that handles its maximum age. */
  const ages = new Set<() => void>();
  const clock = {
    ...manualMonotonicClock().clock,
    every: (ms: number, fn: () => void) => {
      if (ms < 48_000) return systemClock.every(ms, fn);
      ages.add(fn);
      return { cancel: () => void ages.delete(fn) };
    },
  };
  const peers = new Map<string, string>();
  const { server, port } = await startGrpcServer({
    chat: (call) => {
      call.on('data', (text: string) => {
        peers.set(text, call.getPeer());
        call.write(text);
      });
      call.on('end', () => call.end());
    },
  });
  t.after(() => server.forceShutdown());
  const gateway = await startProxyOnly(t, {
    servers: [`http://127.0.0.1:${port}`],
    upstream: { http2: true },
    clock,
  });
  const client = new EchoClient(gateway.port);
  t.after(() => client.close());
  const streams = [];
  for (let i = 0; i < 6; i++) {
    const stream = client.chat().on('data', () => {});
    streams.push(stream);
    stream.write(`stream ${i}`);
    await eventually('the message', () => peers.has(`stream ${i}`));
    const [reachAge = assert.fail()] = ages;
    reachAge();
    if (i === 0) await eventually('the replacement', () => !ages.has(reachAge));
  }
  assert.equal(new Set(peers.values()).size, 2);
  for (const [i, stream] of streams.entries()) stream.write(`again ${i}`);
  await eventually('all streams to continue', () => peers.size === 12);
  for (const stream of streams) stream.end();
  await Promise.all(streams.map((stream) => once(stream, 'end')));
});
