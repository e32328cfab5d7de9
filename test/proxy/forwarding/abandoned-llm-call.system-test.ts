/** A client that leaves an LLM call early pays what the upstream reports, within all bounds. */
import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { constants, createServer as createHttp2Server, Http2ServerResponse } from 'node:http2';
import type { AddressInfo, Socket } from 'node:net';
import type { Readable, Writable } from 'node:stream';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { createGzip, gzipSync, constants as zlib } from 'node:zlib';
import OpenAI, { APIUserAbortError } from 'openai';
import type { Clock, Timer } from '../../../src/base/clock.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { HTTP_ERRORS } from '../../../src/http/problems/http-errors.ts';
import type { Meter } from '../../../src/limiter/deciding/request-decision.ts';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import { MemoryGauge } from '../../../src/overload/memory-gauge.ts';
import { formatRequest, request } from '../../support/clients/http.ts';
import { destroySession, openSession } from '../../support/clients/node-http2.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import type { ProxyOptions } from '../../support/instances/proxy.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { withoutSecondLoopback } from '../../support/machine/machine.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { limitSet } from '../../support/stand-ins/limit-set.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { manualMonotonicClock } from '../../support/time/manual-monotonic-clock.ts';
import { PATIENCE } from '../../support/time/patience.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

const PATH = '/v1/chat/completions';
const QUOTA = 1_000_000;
/** Nearly all of these tokens are hidden reasoning, which no estimate could guess. */
const USAGE = { prompt_tokens: 20, completion_tokens: 8_000, total_tokens: 8_020 };
const CALL = { model: 'm', messages: [{ role: 'user' as const, content: 'Hello' }] };
const STREAMED_CALL = { ...CALL, stream: true as const, stream_options: { include_usage: true } };
const JSON_TYPE = { 'content-type': 'application/json' };
const event = (data: object): string => `data: ${JSON.stringify(data)}\n\n`;
const WORD = event({ choices: [{ index: 0, delta: { content: 'word' } }] });
const ENDING = `${event({ choices: [], usage: USAGE })}data: [DONE]\n\n`;

type Response = Writable & { writeHead(status: number, fields: Record<string, string>): unknown };

/** A request that the upstream has received, and that the test answers. */
class Call {
  readonly response: Response;
  isClosed = false;

  constructor(response: Response) {
    this.response = response;
    response.on('close', () => {
      this.isClosed = true;
    });
  }

  /** Begins a stream of events with one word, and returns where to write the rest. */
  stream(isCompressed = false): Writable {
    const coding = isCompressed ? { 'content-encoding': 'gzip' } : {};
    this.response.writeHead(200, { 'content-type': 'text/event-stream', ...coding });
    const gzip = isCompressed ? createGzip({ flush: zlib.Z_SYNC_FLUSH }) : undefined;
    gzip?.pipe(this.response);
    const body = gzip ?? this.response;
    body.write(WORD);
    return body;
  }
}

interface Options {
  readonly upstream?: { readonly http2?: boolean } & Record<string, unknown>;
  readonly tokens?: object;
  readonly limits?: object;
  readonly config?: object;
  readonly clock?: Clock;
}

/** Starts an upstream and an instance, which reads on for longer than any test takes. */
async function start(t: TestContext, options: Options = {}) {
  const calls: Call[] = [];
  const receive = (message: Readable, response: Response): void => {
    message.resume().on('end', () => calls.push(new Call(response)));
  };
  const server = options.upstream?.http2 ? createHttp2Server(receive) : createServer(receive);
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

  const tokens = {
    key: 'global',
    rate: `${QUOTA}/1mo`,
    calendar: MID_MONTH,
    cost: 'llm-tokens',
    ...options.tokens,
  };
  const limits = { tokens, ...options.limits };
  const app = await startInProcess(
    {
      log: { access: 1 },
      upstreams: { llm: { servers: [origin], abandonTimeout: '10m', ...options.upstream } },
      routes: [{ upstream: 'llm', limits: Object.keys(limits) }],
      limits,
      ...options.config,
    },
    options.clock,
  );
  t.after(async () => {
    for (const call of calls) call.response.destroy();
    await app[Symbol.asyncDispose]();
    server.close();
  });

  let hasClientLeft = false;
  const watch = (message: unknown): void => {
    const { socket } = message as { socket: Socket };
    if (socket.localPort !== app.port) return;
    socket.on('close', () => {
      hasClientLeft = true;
    });
  };
  subscribe('net.server.socket', watch);
  t.after(() => unsubscribe('net.server.socket', watch));

  const openai = new OpenAI({ apiKey: 'key', baseURL: `${app.url}/v1`, maxRetries: 0 });
  const nextCall = (): Promise<Call> => {
    const index = calls.length;
    return eventually('the upstream has the request', () => calls[index]);
  };
  const admin = (path: string, method = 'GET') => request({ port: app.adminPort, method, path });
  const post = { port: app.port, method: 'POST', path: PATH, headers: JSON_TYPE };
  return {
    app,
    calls,
    openai,
    nextCall,
    admin,
    post: { ...post, body: JSON.stringify(STREAMED_CALL) },
    /** Waits until the instance has noticed that a client has disconnected. */
    noticed: () => eventually('a closed connection', () => hasClientLeft),
    /** Waits for the first line of the access log with an error. */
    logged: (error = 'client_aborted') =>
      eventually(`${error} is logged`, () => logLines(app).find((line) => line['error'] === error)),
  };
}

type Setup = Awaited<ReturnType<typeof start>>;

/** Lets the official client abort after the first word. */
async function leaveStream(setup: Setup, isCompressed = false) {
  const arrived = setup.nextCall();
  const answer = setup.openai.chat.completions.create(STREAMED_CALL);
  const call = await arrived;
  const body = call.stream(isCompressed);
  for await (const _ of await answer) break;
  await setup.noticed();
  return { call, body };
}

async function block({ app }: Setup): Promise<void> {
  const path = '/v1/blocked/127.0.0.1';
  const put = { port: app.adminPort, method: 'PUT', path, headers: JSON_TYPE, body: '{}' };
  assert.equal((await request(put)).status, 200);
}

/** Starts a gateway whose upstream never answers, so that each client that leaves begins a wait. */
async function startWaiting(t: TestContext, options: ProxyOptions, awaitsMoney = false) {
  const meter: Meter = {
    body: undefined,
    awaitsUsage: true,
    awaitsMoney,
    isLlmCall: true,
    rejected: () => false,
    begin: () => {},
    data: (chunk) => chunk,
    end: () => undefined,
  };
  let received = 0;
  const upstream = await startUpstream((message) => message.resume().on('end', () => received++));
  t.after(() => upstream.close());
  const running = await startProxyOnly(t, {
    servers: [upstream.url],
    upstream: { abandonTimeoutMs: 600_000 },
    limits: limitSet(() => ({ ...UNLIMITED, charges: { meter, settle: () => {} } })),
    ...options,
  });
  /** Sends a request, and disconnects once the upstream has it. */
  const leaveRequest = async (): Promise<void> => {
    const before = received;
    const client = await RawClient.open(t, running.port);
    client.send('GET / HTTP/1.1\r\nHost: h\r\n\r\n');
    await eventually('the request', () => received > before);
    client.socket.destroy();
    await eventually('the disconnect', () => running.gateway.connections === 0);
  };
  return { ...running, leaveRequest, received: () => received };
}

function unitsIn(line: Readonly<Record<string, unknown>>): number | undefined {
  return (line['usage'] as { tokens: { units: number } } | undefined)?.tokens.units;
}

function estimatedUnitsIn(line: Readonly<Record<string, unknown>>): number {
  const usage = line['usage'] as { tokens: { estimatedUnits?: number } } | undefined;
  return usage?.tokens.estimatedUnits ?? 0;
}

async function assertChargedExactly(setup: Setup, error?: string): Promise<void> {
  assert.equal(unitsIn(await setup.logged(error)), USAGE.total_tokens);
  const reply = await setup.admin('/v1/limits/tokens/keys/global');
  const { counters } = reply.json() as { counters: { remaining: number }[] };
  assert.equal(counters[0]?.remaining, QUOTA - USAGE.total_tokens);
}

for (const http2 of [false, true]) {
  describe(`with an upstream that speaks HTTP/${http2 ? 2 : 1.1}`, () => {
    const upstream = { http2 };

    for (const isCompressed of [false, true]) {
      const kind = isCompressed ? 'a compressed stream' : 'a stream';
      it(`charges the usage of ${kind} that the official client aborts`, async (t) => {
        const setup = await start(t, { upstream });
        const { body } = await leaveStream(setup, isCompressed);
        body.end(ENDING);
        await assertChargedExactly(setup);
      });

      it(`cancels ${kind} as soon as its usage is final`, async (t) => {
        const setup = await start(t, { upstream });
        const { call, body } = await leaveStream(setup, isCompressed);
        body.write(ENDING);
        await eventually('the call is canceled', () => call.isClosed);
        await assertChargedExactly(setup);
      });
    }

    it('charges the usage if the client aborts before the response header', async (t) => {
      const setup = await start(t, { upstream });
      const abort = new AbortController();
      const answer = setup.openai.chat.completions.create(CALL, { signal: abort.signal });
      const { response } = await setup.nextCall();
      abort.abort();
      await assert.rejects(answer, APIUserAbortError);
      await setup.noticed();

      response.writeHead(200, JSON_TYPE);
      response.end(JSON.stringify({ choices: [], usage: USAGE }));
      await assertChargedExactly(setup);
      assert.equal((await setup.logged())['status'], 499);
    });

    it('charges the usage if the client stops reading', async (t) => {
      const setup = await start(t, { upstream, config: { server: { streamIdleTimeout: '1s' } } });
      const client = await RawClient.open(t, setup.app.port);
      client.socket.pause();
      client.send(String(formatRequest(setup.post)));
      const body = (await setup.nextCall()).stream();
      // This is more than the buffers of the operating system hold.
      const padding = `: ${'x'.repeat(1_000)}\n\n`.repeat(1_000);
      for (let megabytes = 0; megabytes < 24; megabytes++)
        if (!body.write(padding)) await once(body, 'drain');
      body.end(ENDING);
      await assertChargedExactly(setup, 'stream_idle');
    });
  });
}

it('charges the usage of a compressed response after its permit has been released', async (t) => {
  const parallel = { key: 'global', algorithm: 'concurrency', max: 2 };
  const setup = await start(t, { limits: { parallel } });
  const answer = setup.openai.chat.completions.create(CALL);
  const { response } = await setup.nextCall();
  response.writeHead(200, { ...JSON_TYPE, 'content-encoding': 'gzip' });
  response.end(gzipSync(JSON.stringify({ choices: [], usage: USAGE })));
  await answer;

  await eventually('the call is billed', () => logLines(setup.app).some(unitsIn));
  const reply = await setup.admin('/v1/limits/tokens/keys/global');
  const { counters } = reply.json() as { counters: { remaining: number }[] };
  assert.equal(counters[0]?.remaining, QUOTA - USAGE.total_tokens);
});

describe('a client that leaves', () => {
  it('is charged after it resets its connection', async (t) => {
    const setup = await start(t);
    const client = await RawClient.open(t, setup.app.port);
    client.send(String(formatRequest(setup.post)));
    const body = (await setup.nextCall()).stream();
    await client.until((text) => text.includes('word'));
    client.socket.resetAndDestroy();
    await setup.noticed();
    body.end(ENDING);
    await assertChargedExactly(setup);
  });

  for (const hasBegun of [false, true]) {
    it(`is charged if its grpc-timeout ends ${hasBegun ? 'in' : 'before'} the response`, async (t) => {
      let skippedMs = 0;
      const clock = systemClockWith({ monotonic: () => systemClock.monotonic() + skippedMs });
      const setup = await start(t, { upstream: { http2: true }, clock });
      const client = await RawClient.open(t, setup.app.port);
      const headers = { ...JSON_TYPE, 'grpc-timeout': '100S' };
      const arrived = setup.nextCall();
      client.send(String(formatRequest({ ...setup.post, headers })));
      const call = await arrived;
      const begun = hasBegun ? call.stream() : undefined;
      if (hasBegun) await client.until((text) => text.includes('word'));

      skippedMs = 101_000;
      await client.until((text) => text.includes('deadline') || client.ended || client.failed);
      (begun ?? call.stream()).end(ENDING);
      await assertChargedExactly(setup, 'deadline_exceeded');
    });
  }

  for (const hasLeft of [false, true]) {
    const when = hasLeft ? 'after' : 'before';
    it(`pays an estimate if the server obeys its grpc-timeout ${when} it leaves`, async (t) => {
      const setup = await start(t, { upstream: { http2: true } });
      const client = await RawClient.open(t, setup.app.port);
      const headers = { ...JSON_TYPE, 'grpc-timeout': '1H' };
      const arrived = setup.nextCall();
      client.send(String(formatRequest({ ...setup.post, headers })));
      const { response } = await arrived;
      if (hasLeft) {
        client.socket.destroy();
        await setup.noticed();
      }

      assert.ok(response instanceof Http2ServerResponse);
      response.stream.close(constants.NGHTTP2_CANCEL);
      const line = await setup.logged(hasLeft ? 'client_aborted' : 'call_canceled');
      assert.ok(estimatedUnitsIn(line) > 0);
    });
  }

  it('pays for the text so far if the server then fails', async (t) => {
    const setup = await start(t);
    const { call } = await leaveStream(setup);
    call.response.destroy();
    assert.ok(estimatedUnitsIn(await setup.logged()) > 0);
  });

  it('is charged after it provokes the end of its connection', async (t) => {
    const setup = await start(t);
    const client = await RawClient.open(t, setup.app.port);
    client.send(String(formatRequest(setup.post)));
    const body = (await setup.nextCall()).stream();
    await client.until((text) => text.includes('word'));
    client.send('x'.repeat(200_000));
    await client.closed();
    body.end(ENDING);
    await assertChargedExactly(setup, HTTP_ERRORS.pipelining.code);
  });

  for (const how of ['resets its stream', 'loses its connection']) {
    it(`is charged after it ${how} in HTTP/2`, async (t) => {
      const setup = await start(t);
      const session = openSession(t, setup.app.url);
      const stream = session.request({ ':method': 'POST', ':path': PATH, ...JSON_TYPE });
      stream.end(setup.post.body);
      const body = (await setup.nextCall()).stream();
      await once(stream, 'data');
      if (how === 'resets its stream') {
        stream.close(constants.NGHTTP2_CANCEL);
        await once(stream, 'close');
        await new Promise((resolve) => session.ping(resolve));
      } else {
        await destroySession(session);
        await setup.noticed();
      }
      body.end(ENDING);
      await assertChargedExactly(setup);
      await destroySession(session);
    });
  }

  it('keeps its permit until the usage has arrived', async (t) => {
    const setup = await start(t, {
      limits: { parallel: { key: 'global', algorithm: 'concurrency', max: 1 } },
    });
    const { body } = await leaveStream(setup);
    assert.equal((await request(setup.post)).status, 429);

    body.end(ENDING);
    await setup.logged();
    const reply = request(setup.post);
    (await setup.nextCall()).stream().end(ENDING);
    assert.equal((await reply).status, 200);
  });

  it('keeps its share of the connections, and its queued requests are never sent', async (t) => {
    const setup = await start(t, {
      upstream: { maxConnectionsPerClient: 1, connectTimeout: '1s' },
    });
    const { body } = await leaveStream(setup);
    assert.equal((await request(setup.post)).status, 503);

    const queued = await RawClient.open(t, setup.app.port);
    queued.socket.end(formatRequest(setup.post));
    await queued.closed();
    body.end(ENDING);
    await setup.app.stop();
    assert.equal(setup.calls.length, 1);
  });

  it('causes no second attempt if the server rejects the added fields', async (t) => {
    const setup = await start(t);
    const client = await RawClient.open(t, setup.app.port);
    const body = JSON.stringify({ ...CALL, stream: true });
    client.send(String(formatRequest({ ...setup.post, body })));
    const { response } = await setup.nextCall();
    client.socket.destroy();
    await setup.noticed();

    response.writeHead(400, JSON_TYPE);
    response.end('{}');
    assert.equal(unitsIn(await setup.logged()), undefined);
    assert.equal(setup.calls.length, 1);
  });
});

describe('the call is canceled', () => {
  it('after abandonTimeout, although the server keeps sending', async (t) => {
    const setup = await start(t, { upstream: { abandonTimeout: '200ms' } });
    const { call, body } = await leaveStream(setup);
    await eventually('the call is canceled', () => call.isClosed || !body.write(WORD));
    await setup.logged();
  });

  const cases: Record<string, Options> = {
    'with abandonTimeout: 0': { upstream: { abandonTimeout: 0 } },
    'for a shadow limit': { tokens: { mode: 'shadow' } },
    'for a cost in the header': { tokens: { cost: { response: 'header:x-credits' } } },
    'without costs': { tokens: { cost: 1 } },
  };
  for (const [name, options] of Object.entries(cases)) {
    it(`at once ${name}`, async (t) => {
      const { call } = await leaveStream(await start(t, options));
      await eventually('the call is canceled', () => call.isClosed);
    });
  }

  it('if the requests of clients that have left hold too much memory', async (t) => {
    const { events, gateway, leaveRequest, received } = await startWaiting(t, {
      connectionBytes: 1_000_000,
    });
    const count = 20;
    for (let sent = 1; sent <= count; sent++) {
      await leaveRequest();
      if (events.length > 0) break;
    }
    await eventually('an eviction', () => events.length > 0);
    assert.ok(gateway.inFlight > 0);
    // No client loses a response.
    assert.equal(await gateway.drain(0), true);
    assert.equal(events.length, received());
  });
});

/** Returns the real clock, whose timeouts a test can let expire early. */
function clockWithEarlyTimeouts() {
  const pending = new Map<() => void, number>();
  const after = (ms: number, fn: () => void): Timer => {
    const fire = (): void => {
      if (pending.delete(fire)) fn();
    };
    const timer = systemClock.after(ms, fire);
    pending.set(fire, ms);
    return {
      cancel() {
        pending.delete(fire);
        timer.cancel();
      },
    };
  };
  /** Runs the pending timeouts that are at most `limitMs` long. */
  const expire = (limitMs: number): void => {
    for (const [fire, ms] of [...pending]) if (ms <= limitMs) fire();
  };
  return { clock: systemClockWith({ after }), expire };
}

describe('without abandonTimeout', () => {
  /** Each token costs one unit, as in the limit on tokens. */
  const BUDGET = {
    rate: '$1/1mo',
    cost: { 'llm-price': { defaultPrice: { input: 1, output: 1 } } },
  };
  const TWO_SECONDS = 2_000;
  const NINE_MINUTES = 540_000;

  async function startWithDefault(t: TestContext, options: Options = {}) {
    const { clock, expire } = clockWithEarlyTimeouts();
    const upstream = { abandonTimeout: undefined, ...options.upstream };
    return { ...(await start(t, { tokens: BUDGET, ...options, upstream, clock })), expire };
  }

  for (const http2 of [false, true]) {
    const version = `HTTP/${http2 ? 2 : 1.1}`;

    it(`a budget is charged for a long stream that is stopped, in ${version}`, async (t) => {
      const setup = await startWithDefault(t, { upstream: { http2 } });
      const { body } = await leaveStream(setup);
      setup.expire(NINE_MINUTES);
      body.end(ENDING);
      await assertChargedExactly(setup);
    });

    it(`a budget is charged for a call whose client times out, in ${version}`, async (t) => {
      const setup = await startWithDefault(t, { upstream: { http2 } });
      const abort = new AbortController();
      const answer = setup.openai.chat.completions.create(CALL, { signal: abort.signal });
      const { response } = await setup.nextCall();
      abort.abort();
      await assert.rejects(answer, APIUserAbortError);
      await setup.noticed();

      setup.expire(NINE_MINUTES);
      response.writeHead(200, JSON_TYPE);
      response.end(JSON.stringify({ choices: [], usage: USAGE }));
      await assertChargedExactly(setup);
    });
  }

  it('a budget is charged for the whole answer of a client that is blocked', async (t) => {
    const setup = await startWithDefault(t);
    const client = await RawClient.open(t, setup.app.port);
    client.send(String(formatRequest(setup.post)));
    const body = (await setup.nextCall()).stream();
    await client.until((text) => text.includes('word'));
    await block(setup);
    await client.closed();

    setup.expire(NINE_MINUTES);
    body.end(ENDING);
    await assertChargedExactly(setup, HTTP_ERRORS.blocked.code);
  });

  const cases: Record<string, readonly [Options, expiresAfterMs: number]> = {
    'timeout under a budget': [{ upstream: { timeout: '1m' } }, 60_000],
    '2 seconds under a limit on tokens': [{ tokens: {} }, TWO_SECONDS],
    '2 seconds if the budget is in shadow mode': [
      { tokens: {}, limits: { budget: { key: 'global', ...BUDGET, mode: 'shadow' } } },
      TWO_SECONDS,
    ],
    'a time that is set, even if it is 2 seconds': [
      { upstream: { abandonTimeout: '2s' } },
      TWO_SECONDS,
    ],
  };
  for (const [name, [options, ms]] of Object.entries(cases)) {
    it(`an endless stream is canceled after ${name}`, async (t) => {
      const setup = await startWithDefault(t, options);
      const { call } = await leaveStream(setup);
      setup.expire(ms);
      await eventually('the call is canceled', () => call.isClosed);
      assert.ok(estimatedUnitsIn(await setup.logged()) > 0);
    });
  }

  it('Redis gets an estimate for a call that outlasts shutdownTimeout', async (t) => {
    await using server = await startRedis();
    const config = { redis: { url: server.url, timeout: PATIENCE }, shutdownTimeout: '100ms' };
    const stopping = await startWithDefault(t, { config });
    const other = await startWithDefault(t, { config });
    await leaveStream(stopping, true);
    await stopping.app.stop();
    const estimate = estimatedUnitsIn(await stopping.logged());
    assert.ok(estimate > 0);

    const reply = await other.admin('/v1/limits/tokens/keys/global');
    const { counters } = reply.json() as { counters: { remaining: number }[] };
    assert.equal(counters[0]?.remaining, QUOTA - estimate);
    await other.app.stop();
  });
});

describe('if memory is short, a paid call', () => {
  const options = { connectionBytes: 1_000_000, upstream: { requestBufferBytes: 1_000_000 } };
  const body = 'x'.repeat(600_000);
  // The body of a PUT is kept for a retry, whereas the body of a POST is freed once it is written.
  const LARGE_CALL =
    'PUT / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n' +
    `${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`;

  it('goes on without its request body after its client has left', async (t) => {
    const { port, gateway, events, received } = await startWaiting(t, options, true);
    for (let sent = 1; sent <= 3; sent++) {
      const client = await RawClient.open(t, port);
      client.send(LARGE_CALL);
      await eventually('the request', () => received() === sent || events.length > 0);
      client.socket.destroy();
      await eventually('the disconnect', () => gateway.connections === 0);
    }
    assert.equal(events.length, 0);
    assert.equal(gateway.inFlight, 3);
  });

  it('goes on after its client has been evicted', async (t) => {
    const { port, events, received } = await startWaiting(t, options, true);
    const first = await RawClient.open(t, port);
    first.send(LARGE_CALL);
    await eventually('the request', () => received() === 1);

    const second = await RawClient.open(t, port);
    second.send(LARGE_CALL.slice(0, -20_000));
    await first.until((text) => text.includes(HTTP_ERRORS.memory.code));
    assert.equal(events.length, 0);
  });
});

it('a cost in the body is charged if the client leaves after the header', async (t) => {
  const setup = await start(t, { tokens: { cost: { response: 'body:usage.total_tokens' } } });
  const { body } = await leaveStream(setup);
  body.end(ENDING);
  await assertChargedExactly(setup);
});

it('a WebSocket has no body with a cost, so it ends immediately if it is blocked', async (t) => {
  const setup = await start(t, {
    tokens: { cost: { response: 'body:credits' } },
  });
  const client = await RawClient.open(t, setup.app.port);
  const headers = { Connection: 'Upgrade', Upgrade: 'websocket' };
  client.send(String(formatRequest({ port: setup.app.port, path: '/v1/realtime', headers })));
  const { response } = await setup.nextCall();
  response.writeHead(101, headers);
  response.end();
  await client.until((text) => text.includes(' 101 '));
  await block(setup);
  await setup.logged(HTTP_ERRORS.blocked.code);
});

describe('the usage is not lost', () => {
  it('if closing other connections of its client frees enough memory', async (t) => {
    const closed: string[] = [];
    const { port, events, leaveRequest } = await startWaiting(t, {
      connectionBytes: 300_000,
      telemetry: { connectionClosed: (reason: string) => void closed.push(reason) },
    });
    await leaveRequest();
    for (let i = 0; i < 50; i++) await RawClient.open(t, port);
    await eventually('an eviction', () => closed.includes('memory'));
    assert.equal(events.length, 0);
  });

  it('before the last step of load shedding', async (t) => {
    const { clock, skip } = manualMonotonicClock();
    let share = 0;
    let measurements = 0;
    const shares = (): number[] => {
      measurements++;
      return [share];
    };
    const gauge = new MemoryGauge(clock, { shares, collect: () => {} });
    const { events, leaveRequest } = await startWaiting(t, {
      clock,
      gauge,
      // Short timeouts make the gateway measure its memory more often.
      server: { headersTimeoutMs: 200 },
    });
    await leaveRequest();

    share = 0.82;
    let steps = 0;
    while (events.length === 0) {
      const before = measurements;
      skip(1_000);
      await eventually('a measurement', () => measurements > before);
      steps++;
    }
    assert.ok(steps >= 7, `the wait was evicted in step ${steps}`);
  });

  it('in a reload', async (t) => {
    const setup = await start(t);
    const { body } = await leaveStream(setup);
    const config = JSON.parse(readFileSync(setup.app.configFile, 'utf8'));
    config.upstreams.llm.servers = ['http://127.0.0.1:1'];
    writeFileSync(setup.app.configFile, JSON.stringify(config));
    assert.equal((await setup.admin('/v1/reload', 'POST')).status, 200);
    body.end(ENDING);
    await assertChargedExactly(setup);
  });

  it('in a shutdown', async (t) => {
    const setup = await start(t);
    const { body } = await leaveStream(setup, true);
    const stopped = setup.app.stop();
    await eventually('the instance is draining', async () => {
      return (await setup.admin('/readyz')).status === 503 || undefined;
    });
    body.end(ENDING);
    await stopped;
    assert.equal(unitsIn(await setup.logged()), USAGE.total_tokens);
  });
});

describe('a call whose connection has to make room', { skip: withoutSecondLoopback }, () => {
  /** The smallest number of connections of which a client can lose one. */
  const CALLS = 17;
  /** Without a maximum, the calls would wait for each other's reservations. */
  const body = JSON.stringify({ ...STREAMED_CALL, max_tokens: 10_000 });

  for (const hasBegun of [false, true]) {
    it(`is charged its usage ${hasBegun ? 'during' : 'before'} the response`, async (t) => {
      const server = { maxConnections: CALLS, maxConnectionsPerClient: CALLS };
      const setup = await start(t, { config: { server } });
      const clients: RawClient[] = [];
      for (let i = 0; i < CALLS; i++) {
        const arrived = setup.nextCall();
        const client = await RawClient.open(t, setup.app.port);
        client.send(String(formatRequest({ ...setup.post, body })));
        clients.push(client);
        const call = await arrived;
        if (!hasBegun) continue;
        call.stream();
        await client.until((text) => text.includes('word'));
      }

      const visitor = await RawClient.open(t, setup.app.port, '127.0.0.2');
      const evicted = await eventually('a reset', () =>
        setup.calls.find((_, index) => clients[index]?.failed),
      );
      visitor.socket.destroy();
      (hasBegun ? evicted.response : evicted.stream()).end(ENDING);

      const line = await setup.logged('evicted');
      assert.deepEqual([unitsIn(line), estimatedUnitsIn(line)], [USAGE.total_tokens, 0]);
      assert.match(String(line['cause']), /make room for another client/);

      for (const call of setup.calls.filter((each) => each !== evicted))
        (hasBegun ? call.response : call.stream()).end(ENDING);
      await eventually('the charges of all calls', async () => {
        const reply = await setup.admin('/v1/limits/tokens/keys/global');
        const { counters } = reply.json() as { counters: { remaining: number }[] };
        return counters[0]?.remaining === QUOTA - CALLS * USAGE.total_tokens;
      });
    });
  }
});
