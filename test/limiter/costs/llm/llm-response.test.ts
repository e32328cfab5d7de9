import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { LlmResponse } from '../../../../src/limiter/costs/llm/llm-response.ts';
import type { Tokens } from '../../../../src/limiter/costs/llm/tokens.ts';
import { failOnBug } from '../../../support/stand-ins/error-log.ts';

const json = JSON.stringify;
const events = (...all: object[]): string => all.map((one) => `data: ${json(one)}\n\n`).join('');
const lines = (...all: object[]): string => all.map((one) => `${json(one)}\n`).join('');

function tokens(input: number, output: number, cacheRead = 0, cacheWrite = 0): Tokens {
  return { input, cacheRead, cacheWrite, output };
}

/** Writes a body in pieces of this size, without its end. */
function written(body: string | Buffer, size = 7, header: string[] = []): LlmResponse {
  const response = new LlmResponse(header, failOnBug);
  const bytes = Buffer.from(body);
  for (let at = 0; at < bytes.length; at += size) response.write(bytes.subarray(at, at + size));
  return response;
}

function ended(response: LlmResponse, isComplete = true): Promise<LlmResponse['report']> {
  return new Promise((resolve) => response.end(() => resolve(response.report), isComplete));
}

const CHAT = { prompt_tokens: 24, completion_tokens: 8, total_tokens: 32 };
const RESPONSES = { input_tokens: 24, output_tokens: 8, total_tokens: 32 };
const CACHED = { cached_tokens: 23 };
const ANTHROPIC = { input_tokens: 1, cache_read_input_tokens: 20, cache_creation_input_tokens: 3 };
const START = { type: 'message_start', message: { usage: { ...ANTHROPIC, output_tokens: 1 } } };
const ZEROS = { input_tokens: 0, cache_read_input_tokens: 0, cache_creation_input_tokens: 0 };
const DELTA = { type: 'message_delta', usage: { ...ZEROS, output_tokens: 8 } };
const GEMINI_FIRST = { usageMetadata: { promptTokenCount: 24, totalTokenCount: 24 } };
const GEMINI_LAST = {
  usageMetadata: {
    promptTokenCount: 24,
    cachedContentTokenCount: 20,
    toolUsePromptTokenCount: 2,
    candidatesTokenCount: 8,
    thoughtsTokenCount: 100,
    totalTokenCount: 134,
  },
};
const LLAMA = { tokens_evaluated: 24, tokens_predicted: 8 };
const ECHOED = { total_usage: { total_input_tokens: 1, total_output_tokens: 0 } };
const TIMINGS = { cache_n: 20, prompt_n: 4, predicted_n: 8 };

/** Returns a stream of Anthropic's API that announces 1,000 input tokens, and ends with `usage`. */
function announcedInput(usage: object): string {
  return events(
    { type: 'message_start', message: { usage: { input_tokens: 1_000, output_tokens: 0 } } },
    { type: 'message_delta', usage: { ...usage, output_tokens: 8 } },
  );
}

const FORMS: [name: string, body: string, expected: Tokens | undefined][] = [
  ['chat', json({ usage: { ...CHAT, prompt_tokens_details: CACHED } }), tokens(1, 8, 23)],
  ['chat stream', `${events({ usage: null }, { usage: CHAT })}data: [DONE]\n\n`, tokens(24, 8)],
  [
    'zeros after the usage',
    events({ usage: CHAT }, { usage: { prompt_tokens: 0, completion_tokens: 0, total_tokens: 0 } }),
    tokens(24, 8),
  ],
  ['reasoning only in the total', json({ usage: { ...CHAT, total_tokens: 132 } }), tokens(24, 108)],
  [
    'many answers',
    json({ choices: Array(2_000).fill({ index: 0, text: 'a' }), usage: CHAT }),
    tokens(24, 8),
  ],
  [
    'responses',
    events({ response: { usage: { ...RESPONSES, input_tokens_details: CACHED } } }),
    tokens(1, 8, 23),
  ],
  ['images and audio', json({ usage: RESPONSES }), tokens(24, 8)],
  ['reranking', json({ usage: { total_tokens: 24 } }), tokens(24, 0)],
  ['Anthropic stream that repeats zeros', events(START, DELTA), tokens(1, 8, 20, 3)],
  [
    'Anthropic stream that splits its input at the end',
    announcedInput(ANTHROPIC),
    tokens(1, 8, 20, 3),
  ],
  [
    'Anthropic stream whose whole input turns out to be cached',
    announcedInput({ ...ZEROS, cache_read_input_tokens: 900, cache_creation_input_tokens: 100 }),
    tokens(0, 8, 900, 100),
  ],
  [
    'Anthropic stream that repeats its cache, and a zero for its input',
    events(START, { ...DELTA, usage: { ...ANTHROPIC, input_tokens: 0, output_tokens: 8 } }),
    tokens(1, 8, 20, 3),
  ],
  [
    'Anthropic stream that adds cached tokens, and does not repeat its input',
    announcedInput({ cache_read_input_tokens: 900 }),
    tokens(1_000, 8, 900),
  ],
  ['Anthropic stream whose input grows', announcedInput({ input_tokens: 1_500 }), tokens(1_500, 8)],
  [
    'chat stream with a smaller input after the usage',
    events({ usage: CHAT }, { usage: { prompt_tokens: 1 } }),
    tokens(24, 8),
  ],
  [
    'responses with a smaller input after the usage',
    events({ response: { usage: RESPONSES } }, { usage: { input_tokens: 1 } }),
    tokens(24, 8),
  ],
  [
    'Anthropic with a long cache',
    json({ usage: { ...ANTHROPIC, cache_creation: { ephemeral_1h_input_tokens: 2 } } }),
    { ...tokens(1, 0, 20, 1), cacheWriteLong: 2 },
  ],
  ['Gemini', json(GEMINI_LAST), tokens(6, 108, 20)],
  ['Gemini array', json([GEMINI_FIRST, GEMINI_LAST], undefined, 2), tokens(6, 108, 20)],
  ['Gemini events', events(GEMINI_FIRST, GEMINI_LAST), tokens(6, 108, 20)],
  [
    'Bedrock',
    json({
      usage: {
        inputTokens: 18,
        outputTokens: 386,
        cacheWriteInputTokens: 7_502,
        cacheWriteInputTokenCount: 7_502,
        totalTokens: 7_906,
      },
    }),
    tokens(18, 386, 0, 7_502),
  ],
  [
    'Ollama',
    lines({ response: 'a', done: false }, { done: true, prompt_eval_count: 24, eval_count: 8 }),
    tokens(24, 8),
  ],
  ['llama.cpp', json({ ...LLAMA, timings: TIMINGS }), tokens(4, 8, 20)],
  [
    'llama.cpp with two prompts',
    json([
      { index: 0, ...LLAMA },
      { index: 1, ...LLAMA },
    ]),
    tokens(48, 16),
  ],
  ['llama.cpp with two forms', json({ usage: CHAT, timings: TIMINGS }), tokens(24, 8)],
  ['llama.cpp with only timings', events({ timings: TIMINGS }), tokens(4, 8, 20)],
  ['seconds of audio', json({ usage: { type: 'duration', seconds: 5 } }), undefined],
  ['usage in echoed metadata', json({ usage: null, metadata: ECHOED }), undefined],
  ['echoed metadata beside a later form', json({ ...LLAMA, metadata: ECHOED }), tokens(24, 8)],
  [
    'NaN in echoed metadata',
    `{"metadata":{"total_usage":NaN},"usage":${json(CHAT)}}`,
    tokens(24, 8),
  ],
  ['usage in a text', json({ error: { message: json({ usage: CHAT }) } }), undefined],
  ['usage in tool arguments', json({ content: [{ input: { usage: CHAT } }] }), undefined],
];

for (const [name, body, expected] of FORMS) {
  test(`the tokens of a response: ${name}`, async () => {
    for (const size of [1, 7, 100_000]) {
      const report = await ended(written(body, size));
      assert.deepEqual(report?.tokens, expected);
      assert.notEqual(report?.isFinal, false);
    }
  });
}

test('Bedrock reports the tokens of any model in the header, and they count once', async () => {
  const header = [
    'X-Amzn-Bedrock-Input-Token-Count',
    '24',
    'X-Amzn-Bedrock-Output-Token-Count',
    '8',
  ];
  for (const body of ['{"outputs":[]}', json({ usage: RESPONSES })])
    assert.deepEqual((await ended(written(body, 7, header)))?.tokens, tokens(24, 8));
});

test('usage is final with the last event, and not before', async () => {
  for (const body of [
    events(START, DELTA),
    events({ choices: [], usage: CHAT }),
    events({ type: 'response.completed', response: { usage: RESPONSES } }),
    lines({ done: true, eval_count: 8 }),
  ]) {
    assert.equal(written(body).report?.isFinal, true, body);
  }
  for (const body of [
    events(START),
    events(GEMINI_FIRST),
    events({ choices: [{}], usage: CHAT }),
  ]) {
    assert.equal((await ended(written(body), false))?.isFinal, false, body);
    assert.equal((await ended(written(body + events({ error: {} }))))?.isFinal, false, body);
  }
  assert.equal((await ended(written(events(START))))?.isFinal, false);
});

test('a stream that repeats the deepest readable request does not hide its usage', async () => {
  const tools = `{"tools":${'['.repeat(999)}${']'.repeat(999)}}`;
  const body = `data: {"response":${tools}}\n\n${events({ response: { usage: RESPONSES } })}`;
  assert.deepEqual((await ended(written(body)))?.tokens, tokens(24, 8));
});

test('a compressed response is read, with its model', async () => {
  const body = gzipSync(json({ model: 'gpt-4o', usage: CHAT }));
  const report = await ended(written(body, 7, ['Content-Encoding', 'gzip']));
  assert.deepEqual(report, { tokens: tokens(24, 8), model: 'gpt-4o', isFinal: true });
});

test('generated text is measured without padding, sound and repetitions', () => {
  const long = 'x'.repeat(5_000);
  const body = events(
    { choices: [{ delta: { content: long } }], obfuscation: long },
    { choices: [{ delta: { tool_calls: [{ function: { arguments: 'abcd' } }] } }] },
    { delta: { thinking: 'abcd' } },
    { type: 'response.output_text.delta', delta: 'abcd' },
    { type: 'response.output_text.done', text: long },
    { type: 'response.audio.delta', delta: long },
    { type: 'response.completed', response: { output: [{ content: [{ text: long }] }] } },
  );
  for (const size of [1, 700, 3_000, 100_000]) {
    const { generatedBytes, estimatedOutput } = written(body, size);
    assert.deepEqual([generatedBytes, estimatedOutput], [5_012, 1_253], `pieces of ${size}`);
  }
});
