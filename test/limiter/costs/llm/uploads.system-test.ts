/** Storing a file uses no tokens, so it passes whatever its size and whatever is left of a budget. */
import assert from 'node:assert/strict';
import { finished } from 'node:stream/promises';
import { test } from 'node:test';
import Anthropic from '@anthropic-ai/sdk';
import OpenAI, { toFile } from 'openai';
import { request } from '../../../support/clients/http.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';

const RATES = { 'llm-price': '$1/1d', 'llm-tokens': '100000/1d' };
const SMALL_BYTES = 1_000;
const LARGE_BYTES = 33 * 1024 ** 2;
const USAGE = { prompt_tokens: 1e6, completion_tokens: 1e6 };

// Each test sends small files through all four APIs, and large files through one of them.
for (const [cost, reserve, largeApi] of [
  ['llm-price', 'auto', 'files'],
  ['llm-price', 'max', 'parts'],
  ['llm-tokens', 'auto', 'anthropic'],
  ['llm-tokens', 'max', 'gemini'],
] as const) {
  test(`files are uploaded under ${cost} with reserve: ${reserve}`, async (t) => {
    let receivedBytes = 0;
    const upstream = await startUpstream(async (message, response) => {
      receivedBytes = 0;
      await finished(message.on('data', ({ length }) => (receivedBytes += length)));
      const usage = message.url?.endsWith('/completions') ? USAGE : undefined;
      response.writeHead(200, { 'Content-Type': 'application/json' });
      response.end(JSON.stringify({ id: 'made', usage }));
    });
    t.after(() => upstream.close());
    await using app = await startInProcess({
      log: { level: 'error', access: 'off' },
      upstreams: { llm: { servers: [upstream.url] } },
      routes: [{ upstream: 'llm', limits: ['budget'] }],
      limits: { budget: { key: 'ip', rate: RATES[cost], cost, reserve } },
    });

    const options = { baseURL: `http://127.0.0.1:${app.port}`, apiKey: 'a', maxRetries: 0 };
    const openAi = new OpenAI({ ...options, baseURL: `${options.baseURL}/v1` });
    const anthropic = new Anthropic(options);
    const post = async (path: string, type: string, body: Buffer | string): Promise<number> => {
      const headers = { 'Content-Type': type };
      return (await request({ port: app.port, method: 'POST', path, headers, body })).status;
    };
    const chat = (): Promise<number> =>
      post('/v1/chat/completions', 'application/json', '{"model":"gpt-4o","max_tokens":5}');
    const upload = async (bytes: number, only?: typeof largeApi): Promise<void> => {
      const content = Buffer.alloc(bytes);
      const file = await toFile(content, 'manual.pdf');
      const apis = {
        files: () => openAi.files.create({ file, purpose: 'user_data' }),
        parts: () => openAi.uploads.parts.create('upload_1', { data: file }),
        anthropic: () => anthropic.beta.files.upload({ file }),
        gemini: async () =>
          assert.equal(await post('/upload/v1beta/files', 'video/mp4', content), 200),
      };
      for (const send of only === undefined ? Object.values(apis) : [apis[only]]) {
        await send();
        assert(receivedBytes >= bytes, `${receivedBytes} of ${bytes} bytes`);
      }
    };

    await upload(SMALL_BYTES);
    await upload(LARGE_BYTES, largeApi);
    assert.deepEqual([await chat(), await chat()], [200, 429]);
    await upload(SMALL_BYTES);
    await upload(LARGE_BYTES, largeApi);
  });
}
