/** Tests calls of gRPC, gRPC-Web and Connect that a server ends early, or that pause. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { ClientHttp2Stream, ServerHttp2Stream } from 'node:http2';
import { constants, createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { UNLIMITED } from '../../src/limiter/deciding/request-decision.ts';
import { openSession } from '../support/clients/node-http2.ts';
import { rawRequest } from '../support/clients/raw-http.ts';
import type { ProxyOptions, RunningProxy } from '../support/instances/proxy.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { DENIED, limitSet } from '../support/stand-ins/limit-set.ts';
import { eventually } from '../support/time/eventually.ts';

const GRPC = 'application/grpc';
const CONNECT_STREAM = 'application/connect+proto';

interface Setup {
  readonly gateway: RunningProxy;
  /** The streams that have reached the server. */
  readonly streams: readonly ServerHttp2Stream[];
  /** Begins a request with this content type, and leaves its body open. */
  call(type: string): ClientHttp2Stream;
}

async function start(
  t: TestContext,
  listener: (stream: ServerHttp2Stream) => void,
  options: ProxyOptions = {},
): Promise<Setup> {
  const streams: ServerHttp2Stream[] = [];
  const server = createServer({ maxSendHeaderBlockLength: 1_000_000 }).on(
    'stream',
    (stream: ServerHttp2Stream) => {
      streams.push(stream.on('error', () => {}));
      listener(stream);
    },
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => void server.close());

  // The last server of an upstream is never ejected, so the server is listed under two addresses.
  const { port } = server.address() as AddressInfo;
  const gateway = await startProxyOnly(t, {
    ...options,
    servers: [`http://127.0.0.1:${port}`, `http://localhost:${port}`],
    upstream: { http2: true, ...options.upstream },
  });
  const session = openSession(t, `http://127.0.0.1:${gateway.port}`);
  const call = (type: string): ClientHttp2Stream =>
    session.request({ ':method': 'POST', 'content-type': type }).on('error', () => {});
  return { gateway, streams, call };
}

/** Resets the stream with CANCEL. */
function cancel(stream: ServerHttp2Stream): void {
  setImmediate(() => stream.close(constants.NGHTTP2_CANCEL));
}

/** Returns the error code with which the stream is closed. */
async function resetCode(stream: ClientHttp2Stream): Promise<number> {
  await new Promise((resolve) => stream.resume().on('close', resolve));
  return stream.rstCode;
}

describe('a CANCEL of the server', { concurrency: true }, () => {
  test('reaches a gRPC client, is not refunded, and does not count as a failure', async (t) => {
    const wereSent: (boolean | undefined)[] = [];
    const charges = { meter: undefined, settle: (wasSent?: boolean) => wereSent.push(wasSent) };
    const limits = limitSet(() => ({ ...UNLIMITED, charges }));
    const { gateway, call } = await start(t, cancel, { limits });

    assert.equal(await resetCode(call(GRPC).end('x')), constants.NGHTTP2_CANCEL);
    const { status, error, upstreamError } = await gateway.event(0);
    assert.deepEqual([status, error, upstreamError], [499, 'call_canceled', undefined]);
    assert.deepEqual(wereSent, [true]);
  });

  test('reaches a gRPC client after the response has begun', async (t) => {
    const { gateway, streams, call } = await start(t, (stream) => {
      stream.respond({ 'content-type': GRPC }, { waitForTrailers: true });
      stream.write('first');
    });
    const stream = call(GRPC).end('x');
    await once(stream, 'data');
    streams.forEach(cancel);

    assert.equal(await resetCode(stream), constants.NGHTTP2_CANCEL);
    const { status, error } = await gateway.event(0);
    assert.deepEqual([status, error], [200, 'call_canceled']);
  });

  test('becomes the status CANCELLED for gRPC-Web', async (t) => {
    const { gateway, call } = await start(t, cancel);
    const [headers] = await once(call('application/grpc-web').end('x'), 'response');
    assert.equal(headers['grpc-status'], '1');

    const fields = 'Host: h\r\nContent-Type: application/grpc-web\r\nContent-Length: 1';
    const { status } = await rawRequest(t, gateway.port, `POST / HTTP/1.1\r\n${fields}\r\n\r\nx`);
    assert.equal(status, 200);
    assert.equal((await gateway.event(1)).error, 'call_canceled');
  });

  test('is a 502 for other requests', async (t) => {
    const { call } = await start(t, cancel);
    const [headers] = await once(call('application/json').end('{}'), 'response');
    assert.equal(headers[':status'], 502);
  });
});

test('a response header above 64 KiB fails its call, but ejects no server', async (t) => {
  const ejected: string[] = [];
  const echoedInput = 'x'.repeat(40_000);
  const { gateway, call } = await start(
    t,
    (stream) => stream.respond({ 'grpc-message': echoedInput, more: echoedInput }),
    {
      upstream: { ejectAfter: 1 },
      telemetry: { upstreamEjected: (_upstream, origin) => void ejected.push(origin) },
    },
  );
  const [headers] = await once(call(GRPC).end('x'), 'response');
  assert.equal(headers['grpc-status'], '14');
  assert.deepEqual(ejected, []);
  assert.match((await gateway.event(0)).upstreamError?.cause ?? '', /too large/);
});

describe('a stream of Connect', { concurrency: true }, () => {
  test('may pause for longer than an upload', async (t) => {
    const clock = new VirtualClock();
    const timer = systemClock.every(1, () => clock.advance(1));
    t.after(() => timer.cancel());
    const options = { clock, server: { requestTimeoutMs: 1_000 } };
    const { gateway, streams, call } = await start(t, () => {}, options);
    call(CONNECT_STREAM).write('a');
    await eventually('the stream', () => streams.length === 1);
    const upload = call('application/proto');
    upload.write('a');
    await eventually('the upload', () => streams.length === 2);

    clock.advance(20_000);
    const [headers] = await once(upload, 'response');
    assert.equal(headers[':status'], 408);

    streams[0]?.respond({ ':status': 200 }, { endStream: true });
    assert.equal((await gateway.event(1)).status, 200);
  });

  test('is throttled with a 429', async (t) => {
    const { call } = await start(t, () => {}, { limits: limitSet(() => DENIED) });
    const [headers] = await once(call(CONNECT_STREAM).end(), 'response');
    assert.deepEqual([headers[':status'], headers['grpc-status']], [429, undefined]);
  });
});
