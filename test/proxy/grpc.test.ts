/** Tests gRPC calls through the proxy, with a real client and server. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { promisify } from 'node:util';
import type { ServerDuplexStream, ServerUnaryCall, ServiceError } from '@grpc/grpc-js';
import { Metadata, status } from '@grpc/grpc-js';
import { systemClock } from '../../src/base/clock.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import type { EchoService } from '../support/clients/grpc.ts';
import { deadlineIn, EchoClient, startGrpcServer } from '../support/clients/grpc.ts';
import type { ProxyOptions, RunningProxy } from '../support/instances/proxy.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { freePort } from '../support/machine/free-port.ts';
import { DENIED, limitSet } from '../support/stand-ins/limit-set.ts';
import { eventually } from '../support/time/eventually.ts';

interface Setup {
  readonly gateway: RunningProxy;
  readonly client: EchoClient;
}

async function start(
  t: TestContext,
  service: EchoService,
  options: ProxyOptions = {},
): Promise<Setup> {
  const { server, port } = await startGrpcServer(service);
  t.after(() => server.forceShutdown());
  const upstream = { http2: true, ...options.upstream };
  const gateway = await startProxyOnly(t, {
    servers: [`http://127.0.0.1:${port}`],
    ...options,
    upstream,
  });
  const client = new EchoClient(gateway.port);
  t.after(() => client.close());
  return { gateway, client };
}

/** The error of a stream that fails. */
async function failure(stream: NodeJS.EventEmitter): Promise<ServiceError> {
  const [error] = await once(stream, 'error');
  return error;
}

describe('gRPC calls', { concurrency: true }, () => {
  test('carry metadata in both directions', async (t) => {
    const { client } = await start(t, {
      unary: (call, reply) => {
        const trailers = new Metadata();
        trailers.set('seen-bin', call.metadata.get('sent-bin')[0] ?? '');
        reply({
          code: status.FAILED_PRECONDITION,
          details: `${call.request}: 100 % é`,
          metadata: trailers,
        });
      },
    });
    const metadata = new Metadata();
    metadata.set('sent-bin', Buffer.from([0, 255, 10, 13]));
    await assert.rejects(client.unary('hello', metadata), (error: ServiceError) => {
      assert.equal(error.code, status.FAILED_PRECONDITION);
      assert.equal(error.details, 'hello: 100 % é');
      assert.deepEqual(error.metadata.get('seen-bin'), [Buffer.from([0, 255, 10, 13])]);
      return true;
    });
  });

  test('transfer large messages, many at a time', async (t) => {
    const { client } = await start(t, {
      unary: (call, reply) => reply(null, call.request.toUpperCase()),
    });
    const text = 'x'.repeat(1_000_000);
    const replies = await Promise.all(Array.from({ length: 4 }, () => client.unary(text)));
    for (const reply of replies) assert.ok(reply === text.toUpperCase());
    const many = await Promise.all(
      Array.from({ length: 150 }, (_, i) => client.unary(`call ${i}`)),
    );
    assert.equal(many[149], 'CALL 149');
  });

  test('stream messages to the client as they are written', async (t) => {
    const { client } = await start(t, {
      download: (call) => {
        call.write('first');
        call.on('cancelled', () => call.end());
      },
    });
    const stream = client.download('go');
    assert.deepEqual(await once(stream, 'data'), ['first']);
    stream.cancel();
    assert.equal((await failure(stream)).code, status.CANCELLED);
  });

  test('stream messages to the server, which may reply only to the last one', async (t) => {
    const received: string[] = [];
    const { client } = await start(t, {
      upload: (call, reply) => {
        call.on('data', (text: string) => received.push(text));
        call.on('end', () => reply(null, received.join()));
      },
    });
    const { stream, reply } = client.upload();
    stream.write('a');
    await eventually('the first message', () => received.length === 1);
    stream.write('b');
    stream.end();
    assert.equal(await reply, 'a,b');
  });

  test('exchange messages while both directions are open', async (t) => {
    const { client } = await start(t, {
      chat: (call) => {
        let texts: string[] = [];
        call.on('data', (text: string) => {
          texts.push(text);
          if (texts.length < 2) return;
          call.write(texts.join());
          texts = [];
        });
        call.on('end', () => call.end());
      },
    });
    const stream = client.chat();
    for (const round of [1, 2, 3]) {
      stream.write(`a${round}`);
      stream.write(`b${round}`);
      assert.deepEqual(await once(stream, 'data'), [`a${round},b${round}`]);
    }
    stream.end();
    const [end] = await once(stream, 'status');
    assert.equal(end.code, status.OK);
  });

  test('are cancelled at the server when the client cancels or its deadline passes', async (t) => {
    let open = 0;
    const begin = (
      call: ServerUnaryCall<string, string> | ServerDuplexStream<string, string>,
    ): void => {
      open++;
      call.on('cancelled', () => open--);
    };
    const { client } = await start(t, {
      unary: begin,
      chat: (call) => {
        begin(call);
        call.on('data', () => call.write('hi'));
      },
    });
    await assert.rejects(client.unary('hello', undefined, { deadline: deadlineIn(50) }), {
      code: status.DEADLINE_EXCEEDED,
    });
    const stream = client.chat();
    stream.write('hello');
    await once(stream, 'data');
    stream.cancel();
    await failure(stream);
    await eventually('both cancellations', () => open === 0);
  });
});

/** A limiter that throttles every request. */
const throttled = limitSet(() => DENIED);

describe('errors of gRPC calls', { concurrency: true }, () => {
  test('include the time to retry if a limit is exceeded', async (t) => {
    const { client, gateway } = await start(t, {}, { limits: throttled });
    await assert.rejects(client.unary(''), ({ code, details, metadata }: ServiceError) => {
      assert.deepEqual([code, details], [status.RESOURCE_EXHAUSTED, 'Over the limit.']);
      const fields = ['retry-after', 'grpc-retry-pushback-ms', 'ratelimit'].map(
        (name) => metadata.get(name)[0],
      );
      assert.deepEqual(fields, ['60', '60000', '"test";a=0;w=60']);
      const [info] = metadata.get('grpc-status-details-bin');
      const text = 'type.googleapis.com/google.rpc.RetryInfo';
      assert.equal(
        String(info),
        `\x08\x08\x12\x0fOver the limit.\x1a\x30\x0a\x28${text}\x12\x04\x0a\x02\x08\x3c`,
      );
      return true;
    });
    const { outcome, status: counted } = await gateway.event(0);
    assert.deepEqual([outcome, counted], ['denied', 429]);
  });

  test('have a status that says whether a retry helps', async (t) => {
    const { client } = await start(t, {}, { servers: ['http://127.0.0.1:9'] });
    await assert.rejects(client.unary(''), {
      code: status.UNAVAILABLE,
      details: 'The upstream is unreachable.',
    });
    const other = await start(t, {}, { routes: [] });
    await assert.rejects(other.client.unary(''), {
      code: status.UNIMPLEMENTED,
      details: 'No route matches the request.',
    });
  });

  test('end a response that has begun', async (t) => {
    const { client } = await start(
      t,
      { download: (call) => void call.write('first') },
      { upstream: { bodyTimeoutMs: 100 } },
    );
    const stream = client.download('go');
    await once(stream, 'data');
    const { code, details } = await failure(stream);
    assert.equal(code, status.UNAVAILABLE);
    assert.match(details, /upstream/);
  });
});

/** A clock that runs slowly until the test advances it. */
function slowClock(t: TestContext): VirtualClock {
  const clock = new VirtualClock();
  const timer = systemClock.every(1, () => clock.advance(1));
  t.after(() => timer.cancel());
  return clock;
}

describe('a gRPC stream', { concurrency: true }, () => {
  test('may pause until streamIdleTimeout, whatever the other time limits are', async (t) => {
    const clock = slowClock(t);
    const received: string[] = [];
    const { client, gateway } = await start(
      t,
      {
        chat: (call) => {
          call.on('data', (text: string) => {
            if (received.push(text) % 2 === 0) call.write(received.join(''));
          });
        },
      },
      {
        clock,
        server: { requestTimeoutMs: 1_000, streamIdleTimeoutMs: 100_000 },
        upstream: { timeoutMs: 1_000, bodyTimeoutMs: 1_000 },
      },
    );
    const stream = client.chat();
    for (const reply of ['ab', 'abab']) {
      stream.write('a');
      await eventually('the first message', () => received.length === reply.length - 1);
      clock.advance(60_000);
      stream.write('b');
      assert.deepEqual(await once(stream, 'data'), [reply]);
    }
    clock.advance(200_000);
    const { code, details } = await failure(stream);
    assert.deepEqual(
      [code, details],
      [status.UNAVAILABLE, 'No data was transferred for too long.'],
    );
    assert.equal((await gateway.event(0)).error, 'stream_idle');
  });

  test('ends at the deadline of the client, which replaces timeout', async (t) => {
    const clock = slowClock(t);
    let calls = 0;
    const { client, gateway } = await start(
      t,
      { unary: () => void calls++ },
      { clock, server: { streamIdleTimeoutMs: 100_000 }, upstream: { timeoutMs: 1_000 } },
    );
    const call = client.unary('hello', undefined, { deadline: deadlineIn(60_000) });
    await eventually('the call', () => calls === 1);
    clock.advance(9_000);
    assert.equal(gateway.gateway.inFlight, 1);
    clock.advance(55_000);
    await assert.rejects(call, {
      code: status.DEADLINE_EXCEEDED,
      details: 'The deadline of the call has passed.',
    });
  });
});

/**
 * Calls the service during `steps`, and then rejects if a call has failed. An earlier rejection
 * would end the test while its steps still wait and start servers, which would then keep running.
 */
async function callDuring(client: EchoClient, steps: () => Promise<void>): Promise<void> {
  let isOver = false;
  const callers = Array.from({ length: 8 }, async () => {
    while (!isOver) assert.equal(await client.unary('hello'), 'hello');
  });
  const stepping = steps().finally(() => {
    isOver = true;
  });

  for (const result of await Promise.allSettled([...callers, stepping])) {
    if (result.status === 'rejected') throw result.reason;
  }
}

const service: EchoService = {
  unary: (call, reply) => void systemClock.after(5, () => reply(null, call.request)),
};

test('no gRPC call fails while servers restart one after the other', async (t) => {
  const ports = [await freePort(), await freePort()];
  const servers = await Promise.all(ports.map((port) => startGrpcServer(service, port)));
  t.after(() => servers.map(({ server }) => server.forceShutdown()));
  const gateway = await startProxyOnly(t, {
    servers: servers.map(({ port }) => `http://127.0.0.1:${port}`),
    upstream: { http2: true, ejectForMs: 1 },
  });
  const client = new EchoClient(gateway.port);
  t.after(() => client.close());
  await callDuring(client, async () => {
    for (const [i, { server, port }] of servers.entries()) {
      const served = gateway.events.length;
      await eventually('some calls', () => gateway.events.length > served + 20);
      await promisify(server.tryShutdown.bind(server))();
      servers[i] = await startGrpcServer(service, port);
    }
  });
});

test('no gRPC call fails while one of two instances shuts down', async (t) => {
  const { server, port } = await startGrpcServer(service);
  t.after(() => server.forceShutdown());
  const options = {
    servers: [`http://127.0.0.1:${port}`],
    upstream: { http2: true },
    // A pause of this process must not make a new connection miss the short timeout.
    clock: slowClock(t),
    // Connections are checked four times as often.
    server: { headersTimeoutMs: 200 },
  };
  const first = await startProxyOnly(t, { ...options, port: await freePort() });
  const second = await startProxyOnly(t, { ...options, port: await freePort() });
  const client = new EchoClient(first.port, second.port);
  t.after(() => client.close());
  await callDuring(client, async () => {
    await eventually('some calls', () => first.events.length + second.events.length > 20);
    // The client also tries the second address if the first takes more than 250 ms to connect.
    const [used, spare] = first.events.length > 0 ? [first, second] : [second, first];
    assert.equal(await used.gateway.drain(10_000), true);
    const served = spare.events.length;
    await eventually('more calls', () => spare.events.length > served + 20);
  });
});
