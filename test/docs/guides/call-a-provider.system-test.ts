/** Runs each step of the guide to outbound calls, and checks what it promises. */
import assert from 'node:assert/strict';
import type { IncomingHttpHeaders } from 'node:http';
import { describe, it } from 'node:test';
import type { Reply } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import {
  configOf,
  GUIDES,
  readFinalFile,
  readSteps,
  readStepsFrom,
} from '../../support/docs/guide.ts';
import { readPage } from '../../support/docs/markdown.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const GUIDE = GUIDES.provider;
/** The provider responds with a 429 to a request with this query. */
const EXHAUSTED = '?exhausted';

/** Starts a file of the guide in front of a provider that records the headers of its calls. */
async function startWithProvider(file: string) {
  await using stack = new AsyncDisposableStack();
  const calls: IncomingHttpHeaders[] = [];
  const provider = stack.use(
    await startUpstream(({ url, headers }, response) => {
      calls.push(headers);
      if (url?.endsWith(EXHAUSTED)) response.writeHead(429, { 'Retry-After': '60' });
      response.end();
    }),
  );
  const redis = stack.use(await startRedis());
  const config = configOf(file, {
    '"redis://127.0.0.1:6379"': `"${redis.url}", timeout: ${PATIENCE}`,
    'https://api.example.com': provider.url,
  });
  const { port } = stack.use(await startInProcess(config));

  const owned = stack.move();
  return { port, config, calls, provider, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

/** Sends all requests at once, and returns the milliseconds until all have succeeded. */
async function timeOf(count: number, send: (index: number) => Promise<Reply>): Promise<number> {
  const start = performance.now();
  const replies = await Promise.all(Array.from({ length: count }, (_, index) => send(index)));
  for (const { status } of replies) assert.equal(status, 200);
  return performance.now() - start;
}

for (const { title, text } of readSteps(GUIDE)) {
  describe(`calls after the step "${title}"`, () => {
    it('are delayed, and reveal no addresses', async () => {
      await using app = await startWithProvider(text);
      const internal = ['X-Forwarded-For', 'X-Forwarded-Host', 'X-Forwarded-Server', 'X-Real-IP'];
      internal.push('True-Client-IP', 'Forwarded', 'Via', 'Referer', 'Baggage', 'Host');
      const headers = Object.fromEntries(internal.map((name) => [name, '10.1.2.3']));
      headers['Host'] = '10.1.2.3:8080';
      headers['Authorization'] = 'Bearer a';

      const ms = await timeOf(50, () => request({ port: app.port, headers }));

      assert(ms >= 1_100, '45 calls after the burst need over a second');
      const expected = { host: new URL(app.provider.url).host, authorization: 'Bearer a' };
      for (const { connection: _, ...received } of app.calls) assert.deepEqual(received, expected);
    });

    it('pause after a 429, but only those with its credential', async () => {
      await using app = await startWithProvider(text);
      const send = (Authorization: string, path = '/'): Promise<Reply> =>
        request({ port: app.port, path, headers: { Authorization } });

      const rejected = await send('Bearer a', `/${EXHAUSTED}`);
      assert.deepEqual([rejected.status, rejected.header('retry-after')], [429, '60']);
      assert.doesNotMatch(rejected.header('ratelimit') ?? '', /;a=[1-9]/);

      assert.equal((await send('Bearer a')).status, 429);
      assert.equal(app.calls.length, 1);
      assert.equal((await send('Bearer b')).status, 200);
    });
  });
}

for (const { title, text } of readStepsFrom('Share the limit between instances', GUIDE)) {
  describe(`two instances after the step "${title}"`, () => {
    it('keep one rate together', async () => {
      await using first = await startWithProvider(text);
      await using second = await startInProcess(first.config);
      const headers = { Authorization: 'Bearer a' };

      const ms = await timeOf(100, (index) =>
        request({ port: (index % 2 === 0 ? first : second).port, headers }),
      );

      assert(ms >= 2_250, '95 calls after the burst need over two seconds');
    });
  });
}

describe('the limits of each model', () => {
  function chat(port: number, model: string, query = ''): Promise<Reply> {
    const headers = { Authorization: 'Bearer a', 'Content-Type': 'application/json' };
    const body = JSON.stringify({ model, messages: [], max_tokens: 10 });
    return request({ port, method: 'POST', path: `/v1/chat/completions${query}`, headers, body });
  }

  it('pause only the model that got a 429', async () => {
    await using app = await startWithProvider(readFinalFile(GUIDE));

    await chat(app.port, 'large', EXHAUSTED);

    assert.equal((await chat(app.port, 'large')).status, 429);
    assert.equal((await chat(app.port, 'small')).status, 200);
    assert.equal(app.calls.length, 2);
  });

  it('spread the calls of a minute', async () => {
    await using app = await startWithProvider(readFinalFile(GUIDE));

    const ms = await timeOf(10, () => chat(app.port, 'large'));

    assert(ms >= 1_000, '8 calls after the burst need a second');
  });

  it('apply to chats as shown, and reveal no addresses', async () => {
    await using app = await startWithProvider(readFinalFile(GUIDE));

    const reply = await chat(app.port, 'large');

    const shown = `RateLimit-Policy: ${reply.header('ratelimit-policy')}\n`;
    assert.ok(readPage(GUIDE).text.includes(shown), shown);
    assert.doesNotMatch(Object.keys(app.calls[0] ?? {}).join(), /forwarded|via|cdn-loop/);
  });

  it('do not reject file uploads', async () => {
    await using app = await startWithProvider(readFinalFile(GUIDE));
    const body = new FormData();
    body.set('file', new Blob(['sound']), 'speech.mp3');

    const url = `http://127.0.0.1:${app.port}/v1/audio/transcriptions`;
    const response = await fetch(url, { method: 'POST', body });

    assert.deepEqual([response.status, await response.text()], [200, '']);
  });
});
