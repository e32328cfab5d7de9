/** A guess holds units while a request runs. It never becomes a charge, a denial or an invoice. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { connect } from 'node:net';
import { json } from 'node:stream/consumers';
import { describe, it } from 'node:test';
import type { Clock } from '../../../../src/base/clock.ts';
import { request } from '../../../support/clients/http.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../../support/time/endless-window.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE } from '../../../support/time/patience.ts';
import { StoppableClock } from '../../../support/time/stoppable-clock.ts';

const INPUT_TOKENS = 20;

/** A call of the Chat Completions API, with fields that tell the server how to answer. */
interface Call {
  readonly stream?: boolean;
  readonly max_tokens?: number;
  /** The tokens of the visible answer, and those of reasoning. */
  readonly words?: number;
  readonly hidden?: number;
  /** Whether the server waits for `release` before it answers. */
  readonly waits?: boolean;
  /** Whether the stream ends without its usage. */
  readonly breaks?: boolean;
  /** The events of a stream in another format, which the server sends as they are. */
  readonly events?: readonly object[];
}

interface UsageRow {
  readonly units: number;
  readonly estimatedUnits: number;
  readonly estimatedRequests: number;
}

/** Settings besides those of the limit. */
interface Settings {
  readonly upstream?: object;
  readonly redis?: object;
  readonly clock?: Clock;
}

/** Answers a call, and returns the tokens that it has used. */
function generate(call: Call, response: ServerResponse): number {
  const { words = 30, hidden = 0, max_tokens: maximum = Number.POSITIVE_INFINITY } = call;
  const output = Math.min(words + hidden, maximum);
  const total = INPUT_TOKENS + output;
  const usage = { prompt_tokens: INPUT_TOKENS, completion_tokens: output, total_tokens: total };
  if (call.stream !== true) {
    response.setHeader('Content-Type', 'application/json').end(JSON.stringify({ usage }));
    return total;
  }

  const event = (data: object): string => `data: ${JSON.stringify(data)}\n\n`;
  response.setHeader('Content-Type', 'text/event-stream');
  if (call.events !== undefined) {
    response.end(call.events.map(event).join(''));
    return 0;
  }

  response.write(event({ choices: [{ delta: { content: 'word' } }] }).repeat(words));
  response.end(call.breaks ? '' : `${event({ choices: [], usage })}data: [DONE]\n\n`);
  return total;
}

/** Starts a server and a new instance with the limit `tokens`. */
async function start(stack: AsyncDisposableStack, limit: object, settings: Settings = {}) {
  const server = { requests: 0, generated: 0, waiting: 0 };
  const released = Promise.withResolvers<void>();
  const upstream = await startUpstream(async (message, response) => {
    server.requests += 1;
    const call = (await json(message).catch(() => undefined)) as Call | undefined;
    if (call === undefined) return;

    if (call.waits) {
      server.waiting += 1;
      await released.promise;
    }
    server.generated += generate(call, response);
  });
  stack.use(upstream);

  const config = {
    log: { level: 'error', access: 'off' },
    upstreams: { llm: { servers: [upstream.url], ...settings.upstream } },
    redis: settings.redis,
    routes: [{ upstream: 'llm', limits: ['tokens'] }],
    limits: {
      tokens: { key: 'header:x-api-key', cost: 'llm-tokens', calendar: MID_MONTH, ...limit },
    },
  };
  const app = stack.use(await startInProcess(config, settings.clock));

  const admin = async (path: string): Promise<unknown> =>
    (await request({ port: app.adminPort, path: `/v1/limits/tokens/${path}` })).json();
  return {
    server,
    port: app.port,
    release: released.resolve,
    async chat(key: string, call: Call = {}): Promise<number> {
      const body = JSON.stringify({ model: 'm', messages: [{ content: 'Hello' }], ...call });
      const headers = { 'Content-Type': 'application/json', 'X-Api-Key': key };
      const path = '/v1/chat/completions';
      return (await request({ port: app.port, method: 'POST', path, headers, body })).status;
    },
    async charged(key: string): Promise<number> {
      const { counters } = (await admin(`keys/${key}`)) as {
        counters: [{ limit: number; remaining: number; reserved?: number }];
      };
      return counters[0].limit - counters[0].remaining + (counters[0].reserved ?? 0);
    },
    async invoice(): Promise<UsageRow | undefined> {
      return ((await admin('usage')) as { usage: UsageRow[] }).usage[0];
    },
  };
}

describe('charges of LLM calls', () => {
  it('a call that times out on a new instance costs little, and is not invoiced', async () => {
    await using stack = new AsyncDisposableStack();
    const redis = { url: stack.use(await startRedis()).url, timeout: PATIENCE };
    const upstream = { timeout: '100ms' };
    const clock = new StoppableClock();
    const gateway = await start(stack, { rate: '100000000/1mo' }, { redis, upstream, clock });
    const status = gateway.chat('a', { waits: true });
    // A call that times out before it is sent is free.
    await clock.whileStopped(() => eventually('the call runs', () => gateway.server.waiting === 1));
    assert.equal(await status, 504);

    const row = await eventually('the call is listed', gateway.invoice);
    assert.equal(row.units, 0);
    assert.equal(row.estimatedRequests, 1);
    assert(row.estimatedUnits > 0 && row.estimatedUnits < 500, `${row.estimatedUnits} estimated`);
    await eventually(
      'the estimate is charged',
      async () => (await gateway.charged('a')) === row.estimatedUnits,
    );
  });

  it('input that turns out to be cached is charged and invoiced once, at its weight', async () => {
    await using stack = new AsyncDisposableStack();
    const redis = { url: stack.use(await startRedis()).url, timeout: PATIENCE };
    const cost = { 'llm-tokens': { input: 1, cachedInput: 0.5, output: 1 } };
    const gateway = await start(stack, { rate: '100000/1mo', cost }, { redis });
    const usage = { input_tokens: 20, cache_read_input_tokens: 8_980, output_tokens: 400 };
    const events = [
      { type: 'message_start', message: { usage: { input_tokens: 9_000, output_tokens: 0 } } },
      { type: 'message_delta', usage },
    ];
    assert.equal(await gateway.chat('a', { stream: true, events }), 200);

    const row = await eventually('the call is listed', gateway.invoice);
    assert.deepEqual([row.units, row.estimatedUnits], [20 + 4_490 + 400, 0]);
    await eventually('the cost is charged', async () => (await gateway.charged('a')) === row.units);
  });

  it('a body that is only announced is reserved, but not charged', async () => {
    await using stack = new AsyncDisposableStack();
    const gateway = await start(stack, { rate: '50000/1mo' });
    const client = stack.adopt(
      connect(gateway.port, '127.0.0.1'),
      (socket) => void socket.destroy(),
    );
    client.write(
      'POST /v1/messages HTTP/1.1\r\nHost: h\r\nX-Api-Key: a\r\n' +
        'Content-Length: 2000000000\r\n\r\n{',
    );
    await eventually('the server has the header', () => gateway.server.requests === 1);
    assert.equal(await gateway.charged('a'), 50_000);

    client.destroy();
    await eventually('the quota has returned', async () => (await gateway.charged('a')) === 0);
  });

  it('a guess holds the rest of a quota at every instance, until its call ends', async () => {
    await using stack = new AsyncDisposableStack();
    const redis = { url: stack.use(await startRedis()).url, timeout: PATIENCE };
    const limit = { rate: '500/1mo', onFailure: 'deny', wait: 0 };
    const first = await start(stack, limit, { redis });
    const second = await start(stack, limit, { redis });
    for (const gateway of [first, second]) {
      await eventually('a call passes', async () => (await gateway.chat('a')) === 200);
    }
    await eventually('both calls are charged', async () => (await first.charged('a')) === 100);

    const running = first.chat('a', { waits: true });
    await eventually('the call runs', () => first.server.waiting === 1);
    assert.equal(await second.chat('a'), 429);

    first.release();
    assert.equal(await running, 200);
    await eventually('the rest is free again', async () => (await second.chat('a')) === 200);
  });

  it('a guess does not deny a key that has units left', async () => {
    await using stack = new AsyncDisposableStack();
    const gateway = await start(stack, { rate: '50000/1mo', wait: 0 });
    assert.equal(await gateway.chat('trial'), 200);
    assert.equal(await gateway.chat('trial', { words: 49_920 }), 200);
    assert.equal(await gateway.charged('trial'), 49_990);

    const last = gateway.chat('trial', { waits: true });
    await eventually('the last call runs', () => gateway.server.waiting === 1);
    assert.equal(await gateway.chat('trial'), 429, 'the last call holds all that was left');

    gateway.release();
    assert.equal(await last, 200);
    assert.equal(await gateway.chat('trial'), 429);
    assert.equal(gateway.server.generated, 50_040);
  });

  it('a key cannot change what another key is charged', async () => {
    await using stack = new AsyncDisposableStack();
    const gateway = await start(stack, { rate: '100000/1mo' });
    const withoutUsage = { stream: true, words: 300, breaks: true };
    await gateway.chat('before', withoutUsage);
    for (let i = 0; i < 60; i++) {
      await gateway.chat('teacher', { stream: true, words: 1, hidden: 1_500 });
    }
    await gateway.chat('after', withoutUsage);

    const charged = await gateway.charged('after');
    assert.equal(charged, await gateway.charged('before'));
    assert(charged >= 300 && charged < 400, `${charged} for 300 tokens`);
  });

  it('`reserve: max` is not exceeded by a maximum that the server ignores', async () => {
    await using stack = new AsyncDisposableStack();
    const gateway = await start(stack, { rate: '10000/1mo', reserve: 'max' });
    const spellings = [
      { maxTokens: 1, streamOptions: { includeUsage: true }, stream: true, breaks: true },
      { max_output_tokens: 1 },
    ];
    for (const [key, spelling] of spellings.entries()) {
      gateway.server.generated = 0;
      const call = { ...spelling, words: 3_000 };
      await Promise.all(Array.from({ length: 15 }, () => gateway.chat(`${key}`, call)));
      for (let i = 0; i < 15; i++) await gateway.chat(`${key}`, call);

      const { generated } = gateway.server;
      assert(generated > 0 && generated <= 10_000, `${generated} tokens generated`);
    }
  });
});
