/** LLM calls of 32 MB that arrive together are all served, in the memory of the chart's pod. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { connect } from 'node:net';
import { finished } from 'node:stream/promises';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { formatRequest, request } from '../support/clients/http.ts';
import { openSession } from '../support/clients/node-http2.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const CALLS = 8;
const PATH = '/v1/chat/completions';
const HEADERS = { 'content-type': 'application/json' };
/** This heap gives connections the 128 MiB that they have in a pod of 512 MiB. */
const SMALL_POD = { NODE_OPTIONS: '--max-old-space-size=256' };

function start(llm: object, settings: object = {}): Promise<Gateway> {
  const config = {
    ...settings,
    upstreams: { llm },
    routes: [{ upstream: 'llm', limits: ['tokens'] }],
    limits: { tokens: { key: 'ip', rate: '1000000000/1m', cost: 'llm-tokens' } },
  };
  return startAsChildProcess({ env: SMALL_POD, config });
}

function bodyOf(stream: boolean): Buffer {
  return Buffer.from(JSON.stringify({ stream, prompt: 'word'.repeat(8_000_000) }));
}

type Send = (body: Buffer) => Promise<number>;

const CLIENTS: Record<'HTTP/1.1' | 'HTTP/2', (t: TestContext, port: number) => Send> = {
  'HTTP/1.1': (_, port) => async (body) =>
    (await request({ port, method: 'POST', path: PATH, headers: HEADERS, body })).status,
  // The calls share the window of one connection, and announce no length.
  'HTTP/2': (t, port) => {
    const session = openSession(t, `http://127.0.0.1:${port}`, { maxSessionMemory: 1_000 });
    return async (body) => {
      const stream = session.request({ ':method': 'POST', ':path': PATH, ...HEADERS }).end(body);
      const [header] = await once(stream.resume(), 'response');
      return header[':status'];
    };
  },
};

for (const { version, stream } of [
  { version: 'HTTP/1.1', stream: false },
  { version: 'HTTP/2', stream: true },
] as const) {
  test(`${CALLS} large ${stream ? 'streams' : 'calls'} run together over ${version}`, async (t) => {
    // No answer ends before all calls have arrived, as with a model that takes long.
    const allArrived = Promise.withResolvers<void>();
    let arrived = 0;
    const upstream = await startUpstream(async (message, response) => {
      await finished(message.resume());
      if (++arrived === CALLS) allArrived.resolve();
      if (stream) response.writeHead(200, { 'Content-Type': 'text/event-stream' }).write(':\n\n');
      await allArrived.promise;
      response.end();
    });
    t.after(() => upstream.close());
    await using gateway = await start({ servers: [upstream.url] });

    const send = CLIENTS[version](t, gateway.port);
    const body = bodyOf(stream);
    const statuses = await Promise.all(Array.from({ length: CALLS }, () => send(body)));
    assert.deepEqual(statuses, Array(CALLS).fill(200));
  });
}

test('large streams wait for an HTTP/2 upstream, which keeps a body until it responds', async (t) => {
  const upstream = createServer((message, response) => {
    message.resume().on('end', () => response.end());
  });
  await once(upstream.listen(0, '127.0.0.1'), 'listening');
  t.after(() => void upstream.close());
  const { port } = upstream.address() as AddressInfo;
  await using gateway = await start({ servers: [`http://127.0.0.1:${port}`], http2: true });

  const call = { port: gateway.port, method: 'POST', path: PATH, headers: HEADERS };
  const body = bodyOf(true);
  const replies = Array.from({ length: CALLS }, () => request({ ...call, body }));
  for (const reply of await Promise.all(replies)) assert.equal(reply.status, 200, reply.text());
});

test('a call that gets no memory within streamIdleTimeout gets a 503 and a log line', async (t) => {
  const mayAnswer = Promise.withResolvers<void>();
  let arrived = 0;
  const upstream = await startUpstream(async (message, response) => {
    await finished(message.resume());
    arrived++;
    await mayAnswer.promise;
    response.end();
  });
  t.after(() => upstream.close());
  await using gateway = await start(
    { servers: [upstream.url] },
    { server: { streamIdleTimeout: '5s' } },
  );

  // An edited body stays until its response begins, and two of them leave no room for a third.
  const call = { port: gateway.port, method: 'POST', path: PATH, headers: HEADERS };
  const body = bodyOf(true);
  const running = [];
  for (const count of [1, 2]) {
    running.push(request({ ...call, body }));
    await eventually('the call arrives', () => arrived === count);
  }
  const waiting = await RawClient.open(t, gateway.port);
  waiting.send(formatRequest({ ...call, body }).toString('latin1', 0, 150_000));
  await waiting.until((text) => text.includes('out_of_memory'));
  waiting.socket.destroy();
  mayAnswer.resolve();

  assert.match(waiting.text, /^HTTP\/1.1 503 /);
  const line = await eventually(
    'the log line',
    () => /.*out_of_memory.*/.exec(gateway.stdout())?.[0],
  );
  assert.match(line, /waited .* streamIdleTimeout.*raise the memory limit/);
  for (const reply of await Promise.all(running)) assert.equal(reply.status, 200);
  assert.equal((await request({ ...call, body })).status, 200);
});

test('a client that leaves during its upload frees its memory', async (t) => {
  const upstream = await startUpstream((message, response) => {
    message.resume().on('end', () => response.end());
  });
  t.after(() => upstream.close());
  await using gateway = await start({ servers: [upstream.url] });

  const call = { port: gateway.port, method: 'POST', path: PATH, headers: HEADERS };
  const body = bodyOf(true);
  for (let i = 0; i < CALLS; i++) {
    const socket = connect(gateway.port, '127.0.0.1').resume();
    await once(socket.end(formatRequest({ ...call, body }).subarray(0, -1)), 'close');
  }
  assert.equal((await request({ ...call, body })).status, 200);
});

for (const [uploads, sentBytes] of [
  ['that are only announced', 150_000],
  ['that stall near their end', 31_000_000],
] as const) {
  test(`uploads ${uploads} do not hold up calls from the same address`, async (t) => {
    const upstream = await startUpstream((message, response) => {
      message.resume().on('end', () => response.end());
    });
    t.after(() => upstream.close());
    await using gateway = await start(
      { servers: [upstream.url] },
      { server: { streamIdleTimeout: '25s' } },
    );

    const call = { port: gateway.port, method: 'POST', path: PATH, headers: HEADERS };
    const body = bodyOf(true);
    const bytes = formatRequest({ ...call, body });
    const stalled: RawClient[] = [];
    for (let i = 0; i < 2; i++) {
      const client = await RawClient.open(t, gateway.port);
      await new Promise((resolve) => client.socket.write(bytes.subarray(0, sentBytes), resolve));
      stalled.push(client);
    }
    assert.equal((await request({ ...call, body })).status, 200);

    // The uploads have not timed out meanwhile, and can continue.
    for (const { socket } of stalled) socket.write(bytes.subarray(sentBytes));
    for (const client of stalled) {
      await client.until((text) => text.includes('\r\n\r\n'));
      assert.match(client.text, /^HTTP\/1.1 200 /);
      client.socket.destroy();
    }
  });
}
