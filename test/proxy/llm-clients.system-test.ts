/** The official clients of OpenAI and Anthropic use an LLM server through Sluice. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import Anthropic from '@anthropic-ai/sdk';
import OpenAI from 'openai';
import { parse } from 'yaml';
import { readRecipe } from '../support/docs/markdown.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { LlmServer } from '../support/servers/llm-server.ts';
import { LLM_WORDS, startLlmServer } from '../support/servers/llm-server.ts';
import { eventually } from '../support/time/eventually.ts';

const RESPONSE = ` ${LLM_WORDS.join(' ')}`;
const model = 'counting';
const messages = [{ role: 'user' as const, content: 'Count.' }];

describe('LLM clients', () => {
  let server: LlmServer;
  let app: RunningApp;

  before(async () => {
    server = await startLlmServer(['--api-key', 'openai,anthropic,key']);
    app = await startInProcess({
      upstreams: { llm: { servers: [server.origin] } },
      routes: [{ upstream: 'llm', limits: ['per-key'] }],
      limits: { 'per-key': { key: 'header:authorization', rate: '2/1h' } },
    });
  });
  after(async () => {
    await app?.[Symbol.asyncDispose]();
    await server?.[Symbol.asyncDispose]();
  });

  it('OpenAI: responses with and without streaming, and a denied request', async () => {
    const { chat } = new OpenAI({ apiKey: 'openai', baseURL: `${app.url}/v1`, maxRetries: 0 });
    const whole = await chat.completions.create({ model, messages });
    assert.equal(whole.choices[0]?.message.content, RESPONSE);
    assert.equal(whole.usage?.completion_tokens, LLM_WORDS.length + 1);

    const stream = await chat.completions.create({
      model,
      messages,
      max_completion_tokens: 3,
      stream: true,
      stream_options: { include_usage: true },
    });
    let text = '';
    let usage: OpenAI.CompletionUsage | null | undefined;
    for await (const chunk of stream) {
      text += chunk.choices[0]?.delta.content ?? '';
      usage = chunk.usage;
    }
    assert.equal(text, ' one two three');
    assert.equal(usage?.completion_tokens, 3);

    await assert.rejects(chat.completions.create({ model, messages }), OpenAI.RateLimitError);
  });

  it('Anthropic: responses with and without streaming, and a denied request', async () => {
    const client = new Anthropic({
      authToken: 'anthropic',
      apiKey: null,
      baseURL: app.url,
      maxRetries: 0,
    });
    const whole = await client.messages.create({ model, messages, max_tokens: 100 });
    assert.deepEqual(whole.content, [{ type: 'text', text: RESPONSE }]);
    assert.equal(whole.usage.output_tokens, LLM_WORDS.length + 1);

    const streamed = await client.messages
      .stream({ model, messages, max_tokens: 3 })
      .finalMessage();
    assert.deepEqual([streamed.stop_reason, streamed.usage.output_tokens], ['max_tokens', 3]);

    await assert.rejects(
      client.messages.create({ model, messages, max_tokens: 3 }),
      Anthropic.RateLimitError,
    );
  });

  it('the recipe for LLM APIs charges the tokens that the server reports', async () => {
    const recipe = readRecipe('Limit LLM tokens', 'docs/guides/recipes.md').replace(
      'http://127.0.0.1:8000',
      server.origin,
    );
    await using limited = await startInProcess(parse(recipe) as object);
    const apiKey = 'key';
    const openai = new OpenAI({ apiKey, baseURL: `${limited.url}/v1`, maxRetries: 0 });
    const whole = await openai.chat.completions.create({ model, messages });
    const stream = await openai.chat.completions.create({ model, messages, stream: true });
    // The client has not requested the usage of the stream.
    for await (const { choices, usage } of stream)
      assert.deepEqual([choices.length, usage ?? null], [1, null]);
    // This header is not counted, so the server must not accept it.
    const headers = { 'X-Api-Key': apiKey };
    const hidden = await fetch(`${limited.url}/v1/embeddings`, {
      method: 'POST',
      headers,
      body: '{}',
    });
    assert.equal(hidden.status, 401);
    let tokens = 2 * (whole.usage?.total_tokens ?? Number.NaN);

    const anthropic = new Anthropic({ apiKey, baseURL: limited.url, maxRetries: 0 });
    const message = await anthropic.messages.create({ model, messages, max_tokens: 100 });
    const streamed = await anthropic.messages
      .stream({ model, messages, max_tokens: 3 })
      .finalMessage();
    for (const { usage } of [message, streamed]) {
      tokens += usage.input_tokens + (usage.cache_read_input_tokens ?? 0) + usage.output_tokens;
    }
    await eventually(`${tokens} tokens are charged`, async () => {
      const response = await fetch(`${limited.adminUrl}/v1/limits/tokens/keys/key`);
      const { counters } = (await response.json()) as { counters: { remaining: number }[] };
      const remaining = counters.map((counter) => counter.remaining);
      assert.deepEqual(remaining, [100_000 - tokens, 2_000_000 - tokens]);
      return true;
    });
  });
});
