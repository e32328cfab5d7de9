/**
 * Everything that a response reports is charged, or counts among the estimated requests. The
 * responses have the shapes of the providers' SDKs, and the amounts follow from their price lists.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { hashText } from '../../../../src/request/keys/key-hash.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../../support/time/endless-window.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE } from '../../../support/time/patience.ts';

const PRICES = [{ model: 'claude-haiku-4-5', input: 10, output: 10 }];
const COSTS = {
  list: 'llm-price',
  own: { 'llm-price': { prices: PRICES } },
  none: { 'llm-price': { prices: PRICES, provider: 'none' } },
  openai: { 'llm-price': { provider: 'openai' } },
  perplexity: { 'llm-price': { provider: 'perplexity' } },
  tokens: 'llm-tokens',
};

interface Call {
  readonly limit?: keyof typeof COSTS;
  readonly model: string;
  /** Additional fields of the request. */
  readonly fields?: object;
  /** The body of the response, or the events of a stream. */
  readonly answer: object | object[];
  /** Whether the connection breaks after the answer. */
  readonly isCut?: boolean;
}

/** The reported units, the estimated units, and whether the request counts as estimated. */
type Bill = [units: number, estimatedUnits: number, estimatedRequests: number];

const counts = (input: number, output: number): object => ({
  input_tokens: input,
  output_tokens: output,
});
const CHAT = { prompt_tokens: 1_000, completion_tokens: 100 };

/** Returns a stream of Anthropic's API. */
function claudeStream(model: string, opening: object, usage: object, ...more: object[]): object[] {
  const start = { type: 'message_start', message: { model, usage: opening } };
  return [start, ...more, { type: 'message_delta', usage }];
}

const HAIKU = 'claude-haiku-4-5';
const OPUS = 'claude-opus-5';

/** Returns the usage of a call that has asked an advisor. Its own tokens cost 3,400 at Haiku. */
function advised(model: string): object {
  const iterations = [
    { type: 'message', model: null, ...counts(1_100, 100) },
    { type: 'advisor_message', model, ...counts(2_500, 1_600) },
    { type: 'message', model: null, ...counts(1_700, 20) },
  ];
  return { ...counts(2_800, 120), iterations };
}

/** Returns a call that Opus has declined after `output` tokens, and that Haiku has answered. */
function declined(output: number, category?: string | null): Call {
  const iterations = [
    { type: 'message', model: OPUS, ...counts(1_000, output) },
    { type: 'fallback_message', model: HAIKU, ...counts(900, 100) },
  ];
  const block = { type: 'content_block_start', content_block: { trigger: { category } } };
  const usage = { ...counts(900, 100), iterations };
  return { model: OPUS, answer: claudeStream(OPUS, counts(1_000, 0), usage, block) };
}

const INTERACTION = {
  total_input_tokens: 10_000,
  total_cached_tokens: 9_000,
  total_output_tokens: 200,
  total_thought_tokens: 800,
  total_tokens: 11_000,
};

function gemini(model: string, details: object, candidate: object = {}): Call {
  const usageMetadata = { promptTokenCount: 10_000, candidatesTokenCount: 1_000, ...details };
  return { model, answer: { candidates: [candidate], usageMetadata, modelVersion: model } };
}

/** Returns a call of OpenAI's Responses API whose own tokens cost 450. */
function withTools(fields: object): Call {
  const usage = { ...counts(1_000, 100), input_tokens_details: { cached_tokens: 0 } };
  const response = { model: 'gpt-5-mini', ...fields, usage };
  return { model: 'gpt-5-mini', answer: [{ type: 'response.completed', response }] };
}

const IMAGE = {
  ...counts(300, 1_000),
  input_tokens_details: { text_tokens: 100, image_tokens: 200 },
};
const IMAGE_TOOL = {
  output: [{ type: 'image_generation_call' }],
  tools: [{ type: 'image_generation', model: 'gpt-image-1' }],
  tool_usage: { image_gen: IMAGE, web_search: { num_requests: 0 } },
};
const SEARCH = { type: 'web_search_call' };
const QUERIES = { groundingMetadata: { webSearchQueries: ['a', 'b'] } };
const ROUTED = { ...CHAT, server_tool_use_details: { web_search_requests: 2 } };
const MINI_IMAGES = { type: 'image_generation', model: 'gpt-image-1-mini' };

/** Returns a call that has generated an image, and whose response repeats these tools. */
const withImage = (...tools: object[]): Call => withTools({ ...IMAGE_TOOL, tools });

/** Returns a call with a reported bill. At the list price of GPT-4o, its tokens cost 3,500. */
function billed(bill: object, model = 'openai/gpt-4o'): Call {
  return { model, answer: { model, usage: { ...CHAT, ...bill } } };
}

/** Returns a call for which OpenRouter bills 20,000, and whose response repeats `metadata`. */
function withMetadata(metadata: object): Call {
  const usage = { ...counts(1_000, 100), cost: 0.02, is_byok: false };
  return { model: 'openai/gpt-4o', answer: { usage, metadata } };
}

const BILLS: Record<string, [Call, Bill]> = {
  'an advisor': [{ model: HAIKU, answer: { usage: advised(OPUS) } }, [55_900, 0, 0]],
  'an advisor in a stream': [
    { model: HAIKU, answer: claudeStream(HAIKU, counts(1_100, 2), advised(OPUS)) },
    [55_900, 0, 0],
  ],
  'an advisor in tokens': [
    { limit: 'tokens', model: HAIKU, answer: { usage: advised(OPUS) } },
    [7_020, 0, 0],
  ],
  'an advisor of a model with an own price': [
    { limit: 'own', model: HAIKU, answer: { model: HAIKU, usage: advised(OPUS) } },
    [29_200 + 52_500, 0, 0],
  ],
  'an advisor without list prices': [
    { limit: 'none', model: HAIKU, answer: { model: HAIKU, usage: advised(OPUS) } },
    [29_200, 41_000, 1],
  ],
  'an advisor without a price': [
    { model: HAIKU, answer: { usage: advised('unknown') } },
    [3_400, 10_500, 1],
  ],
  'a compaction without an answer': [
    {
      model: HAIKU,
      answer: {
        usage: { ...counts(0, 0), iterations: [{ type: 'compaction', ...counts(50_000, 1_000) }] },
      },
    },
    [55_000, 0, 0],
  ],
  'a fallback after some output': [declined(40, 'cyber'), [6_000 + 1_400, 0, 0]],
  'a fallback after a free refusal': [declined(0, 'cyber'), [1_400, 0, 0]],
  'a fallback after a refusal without a category': [declined(0, null), [1_400, 0, 0]],
  'a fallback after a billed refusal': [declined(0, 'bio'), [5_000 + 1_400, 0, 0]],
  'a fallback after an unknown refusal': [declined(0, 'new'), [1_400, 5_000, 1]],
  'fast mode': [
    {
      model: OPUS,
      answer: claudeStream(OPUS, { ...counts(1_000, 1), speed: 'fast' }, { output_tokens: 1_000 }),
    },
    [30_000, 30_000, 1],
  ],
  'standard speed, and tools that are free': [
    {
      model: OPUS,
      answer: {
        usage: {
          ...counts(1_000, 1_000),
          speed: 'standard',
          inference_geo: 'global',
          server_tool_use: { web_fetch_requests: 2, web_search_requests: 0 },
        },
      },
    },
    [30_000, 0, 0],
  ],
  'an unknown tool': [
    { model: HAIKU, answer: { usage: { ...counts(1_000, 0), server_tool_use: { calls: 1 } } } },
    [1_000, 0, 1],
  ],

  'an interaction': [{ model: 'gemini-2.5-flash', answer: { usage: INTERACTION } }, [3_070, 0, 0]],
  'an interaction with sound and a search, in a stream': [
    {
      model: 'gemini-3-flash-preview',
      answer: [
        {
          event_type: 'interaction.completed',
          interaction: {
            usage: {
              ...INTERACTION,
              input_tokens_by_modality: [{ modality: 'audio', tokens: 1_000 }],
              grounding_tool_count: [{ type: 'google_search', count: 1 }],
            },
          },
        },
      ],
      isCut: true,
    },
    [1_000 + 450 + 3_000 + 14_000, 0, 0],
  ],
  'sound at Gemini, partly cached': [
    gemini('gemini-3-flash-preview', {
      cachedContentTokenCount: 4_000,
      promptTokensDetails: [{ modality: 'AUDIO', tokenCount: 9_000 }],
      cacheTokensDetails: [{ modality: 'AUDIO', tokenCount: 4_000 }],
    }),
    [500 + 5_000 + 400 + 3_000, 0, 0],
  ],
  'a model that has another price on Vertex AI': [gemini('gemini-2.5-pro', {}), [22_500, 0, 1]],
  'sound that has another price on Vertex AI': [
    gemini('gemini-2.5-flash', { promptTokensDetails: [{ modality: 'AUDIO', tokenCount: 9_000 }] }),
    [5_500, 0, 1],
  ],
  'a model that also has a price by the minute': [
    billed({ prompt_audio_seconds: 60 }, 'voxtral-small-2507'),
    [130, 0, 1],
  ],
  'details that contradict their totals': [
    gemini('gemini-2.5-flash', {
      promptTokensDetails: [{ modality: 'AUDIO', tokenCount: 90_000 }],
    }),
    [5_500, 0, 1],
  ],
  'an image from Gemini': [
    gemini('gemini-3-pro-image-preview', {
      candidatesTokensDetails: [{ modality: 'IMAGE', tokenCount: 1_000 }],
    }),
    [140_000, 0, 0],
  ],
  'searches that Gemini bills once': [gemini('gemini-2.5-flash', {}, QUERIES), [40_500, 0, 0]],
  'searches that Gemini bills one by one': [
    gemini('gemini-3-pro-image-preview', {}, QUERIES),
    [32_000 + 28_000, 0, 0],
  ],

  'searches at OpenAI': [
    withTools({ output: [SEARCH, SEARCH], tool_usage: { web_search: { num_requests: 1 } } }),
    [10_450, 0, 0],
  ],
  'searches that are only in the output': [withTools({ output: [SEARCH] }), [450, 10_000, 1]],
  'a search in files': [withTools({ output: [{ type: 'file_search_call' }] }), [2_950, 0, 0]],
  'a code interpreter': [withTools({ output: [{ type: 'code_interpreter_call' }] }), [450, 0, 1]],
  "the client's own tool": [withTools({ output: [{ type: 'function_call' }] }), [450, 0, 0]],
  'the image tool': [withTools(IMAGE_TOOL), [450 + 42_500, 0, 0]],
  'the image tool without its model': [withTools({ ...IMAGE_TOOL, tools: [] }), [450, 42_500, 1]],
  'the image tool without its usage': [
    withTools({ ...IMAGE_TOOL, tool_usage: undefined }),
    [450, 166_400, 1],
  ],
  'a cheap image model': [withImage(MINI_IMAGES), [450 + 8_700, 0, 0]],
  'a cheap image model with a large mask': [
    withImage({ input_image_mask: { image_url: 'A'.repeat(70_000) }, ...MINI_IMAGES }),
    [450 + 8_700, 0, 0],
  ],
  'a cheap image model in another tool': [
    withImage({ ...MINI_IMAGES, type: 'function', name: 'image_generation' }, ...IMAGE_TOOL.tools),
    [450 + 42_500, 0, 0],
  ],
  'a cheap image model in another spelling': [
    withImage({ type: 'image_generation', Model: MINI_IMAGES.model }),
    [450, 42_500, 1],
  ],
  'two image models': [withImage(MINI_IMAGES, ...IMAGE_TOOL.tools), [450, 42_500, 1]],
  'a cheap image model beside the default': [
    withImage(MINI_IMAGES, { type: 'image_generation' }),
    [450, 42_500, 1],
  ],
  'a cheap image model beside a tool that is too long to read': [
    withImage(MINI_IMAGES, { ...IMAGE_TOOL.tools[0], padding: Array(40_000).fill(1) }),
    [450, 42_500, 1],
  ],
  'an image model after many cheap ones': [
    withImage(
      ...Array.from({ length: 20 }, (_, i) => ({
        ...MINI_IMAGES,
        model: MINI_IMAGES.model + ' '.repeat(i),
      })),
      ...IMAGE_TOOL.tools,
    ),
    [450, 42_500, 1],
  ],
  'a text model in the image tool': [
    withImage({ type: 'image_generation', model: 'gpt-5-nano' }),
    [450, 42_500, 1],
  ],
  'an image model without a price': [
    withImage({ type: 'image_generation', model: 'my-image' }),
    [450, 42_500, 1],
  ],
  'an edited image': [{ model: 'gpt-image-1', answer: { usage: IMAGE } }, [42_500, 0, 0]],

  'the bill of OpenRouter': [
    { model: 'openai/gpt-4o', answer: { usage: { ...ROUTED, cost: 0.0235, is_byok: false } } },
    [23_500, 0, 0],
  ],
  "the bill of OpenRouter with the user's key": [
    {
      model: 'openai/gpt-4o',
      answer: {
        usage: {
          ...CHAT,
          cost: 0.001,
          is_byok: true,
          cost_details: { upstream_inference_cost: 0.02 },
        },
      },
    },
    [21_000, 0, 0],
  ],
  'the bill of OpenRouter beside an own price': [
    { limit: 'own', model: HAIKU, answer: { usage: { ...ROUTED, cost: 1, is_byok: false } } },
    [11_000, 0, 1],
  ],
  'the bill of xAI': [
    { model: 'grok-4', answer: { usage: { ...CHAT, cost_in_usd_ticks: 250_000_000 } } },
    [25_000, 0, 0],
  ],
  'the bill of Perplexity': [
    { model: 'perplexity/sonar', answer: { usage: { ...CHAT, cost: { total_cost: 0.009 } } } },
    [9_000, 0, 0],
  ],
  'the bill of Perplexity as the provider': [
    { ...billed({ cost: { total_cost: 0.009 } }, 'sonar'), limit: 'perplexity' },
    [9_000, 0, 0],
  ],
  'the bill of Perplexity for embeddings': [
    billed({ completion_tokens: 0, cost: { total_cost: 0.000_42 } }, 'pplx-embed-v2-context-9b'),
    [420, 0, 0],
  ],
  'a discount': [billed({ cost: 0.000_7, is_byok: false }), [700, 0, 0]],
  'a cache price that the catalog lacks': [
    billed({
      prompt_tokens: 100_000,
      prompt_tokens_details: { cached_tokens: 100_000 },
      cost: 0.006,
      is_byok: false,
    }),
    [6_000, 0, 0],
  ],
  'a low bill for an unlisted model': [
    { ...billed({ cost: 0.000_01, is_byok: false }, 'maker/small'), model: 'openai/gpt-4o' },
    [10, 0, 0],
  ],
  'a bill of 0 for a paid model': [billed({ cost: 0, is_byok: false }), [0, 3_500, 1]],
  'a bill of 0 from xAI': [billed({ cost_in_usd_ticks: 0 }, 'grok-4'), [0, 4_500, 1]],
  'a bill far below the list price': [billed({ cost: { total_cost: 0.000_1 } }), [100, 3_400, 1]],
  "a bill without the cost of the user's key": [
    billed({ cost: 0.001, is_byok: true, cost_details: { upstream_inference_cost: 0 } }),
    [3_500, 0, 0],
  ],
  'a bill for a model that its provider does not have': [
    billed({ cost: 0.001, is_byok: false }, 'gpt-4o'),
    [3_500, 0, 0],
  ],
  'a bill of another provider than the configured one': [
    { ...billed({ cost: 0.001, is_byok: false }), model: 'gpt-4o', limit: 'openai' },
    [3_500, 0, 1],
  ],
  'a high bill of another provider': [billed({ cost_in_usd_ticks: 1e10 }, 'gpt-4o'), [3_500, 0, 1]],

  'a bill in echoed metadata': [
    withMetadata({ total_usage: { is_byok: false, cost: 0.001, x: 1 } }),
    [20_000, 0, 0],
  ],
  'a string in echoed metadata': [withMetadata({ total_usage: '":1' }), [20_000, 0, 0]],
  'a long name in echoed metadata': [withMetadata({ ['a'.repeat(2_000)]: '' }), [20_000, 0, 0]],
  'a long name in an echoed tool': [
    withTools({ tools: [{ ['a'.repeat(2_000)]: 1 }] }),
    [450, 0, 0],
  ],
  'the running usage of an interaction': [
    {
      model: 'gemini-2.5-flash',
      answer: [
        {
          metadata: {
            total_usage: {
              ...INTERACTION,
              grounding_tool_count: [{ type: 'google_search', count: 1 }],
            },
          },
          event_type: 'step.delta',
        },
      ],
    },
    [3_070 + 35_000, 0, 0],
  ],

  'a transcription': [
    {
      model: 'gpt-4o-transcribe',
      answer: { usage: { ...counts(1_000, 100), input_token_details: { audio_tokens: 1_000 } } },
    },
    [7_000, 0, 0],
  ],
  'a long cache and a tool at Bedrock': [
    {
      model: `global.anthropic.${HAIKU}-20251001-v1:0`,
      answer: {
        usage: {
          inputTokens: 1_000,
          outputTokens: 100,
          cacheWriteInputTokens: 1_000,
          cacheDetails: [{ ttl: '1h', inputTokens: 1_000 }],
          serverToolUsage: { requests: 1 },
        },
      },
    },
    [3_500, 0, 1],
  ],
  'output without a list price': [
    { model: 'text-embedding-3-small', answer: { usage: CHAT } },
    [22, 0, 1],
  ],
  'a cost in an unknown unit': [
    { model: 'gpt-4o', answer: { usage: { ...CHAT, cost: 7 } } },
    [3_500, 0, 0],
  ],
  'a stream of Groq': [
    { limit: 'tokens', model: 'm', answer: [{ choices: [{}], x_groq: { usage: CHAT } }] },
    [1_100, 0, 0],
  ],

  'a version of a listed model': [
    { model: HAIKU, answer: { model: `${HAIKU}-20251001`, usage: CHAT } },
    [1_500, 0, 0],
  ],
  'a model that resembles a listed one': [
    { model: `${HAIKU}-turbo`, answer: { usage: CHAT } },
    [1_500, 0, 1],
  ],
  'an answer from an unlisted model': [
    { model: HAIKU, answer: { model: 'unknown', usage: CHAT } },
    [1_500, 0, 1],
  ],
  'an unknown form of usage': [
    { model: HAIKU, answer: { usage: { tokens_in: 100, tokens_out: 8_000 } } },
    [0, 40_100, 1],
  ],
  'an unknown form with a total': [
    { model: HAIKU, answer: { usage: { prompt_size: 100, total_tokens: 8_100 } } },
    [0, 7 + 8_093 * 5, 1],
  ],
};

const WORDS = Array(50).fill({ choices: [{ delta: { content: 'word' } }] });
const THOUGHTS = Array(50).fill({ choices: [{ delta: { reasoning_content: 'word' } }] });
const TEXT = Array(50).fill({ type: 'response.output_text.delta', delta: 'word' });
const REASONING = { type: 'response.output_item.added', item: { type: 'reasoning' } };

/** Streams that are cut off, and the output tokens that they are charged. */
const CUT_OFF: Record<string, [Call, output: number]> = {
  'a plain chat': [{ model: 'gpt-4o', answer: WORDS }, 50],
  'a model that reasons before its text': [{ model: 'o3', answer: WORDS }, 1_074],
  'a model that shows its reasoning': [{ model: 'deepseek-r1', answer: THOUGHTS }, 50],
  'an API that would have announced reasoning': [{ model: 'gpt-5', answer: TEXT }, 50],
  'announced reasoning before the text': [{ model: 'm', answer: [REASONING, ...TEXT] }, 1_074],
  'reasoning in progress': [{ model: 'm', answer: [REASONING] }, 1_024],
  'a summary of reasoning in progress': [
    {
      model: 'm',
      answer: [{ content_block: { type: 'thinking' } }, { delta: { thinking: 'word' } }],
    },
    1_025,
  ],
  'a stream that is still silent': [{ model: 'm', answer: [{ choices: [] }] }, 1_024],
  'an unknown model that is asked to reason': [
    { model: 'm', fields: { reasoning_effort: 'high' }, answer: WORDS },
    1_074,
  ],
  'an unknown model that is asked not to reason': [
    { model: 'm', fields: { reasoning_effort: 'none' }, answer: WORDS },
    50,
  ],
  'a low maximum': [{ model: 'o3', fields: { max_tokens: 300 }, answer: [REASONING] }, 300],
  'a failure of the server': [{ model: 'o3', answer: [...WORDS, { error: {} }] }, 50],
  'a response without its end': [{ model: 'o3', answer: {} }, 4_096],
  'a plain response without its end': [{ model: 'gpt-4o', answer: {} }, 256],
};

describe('the bill of an LLM call', { concurrency: true }, () => {
  const stack = new AsyncDisposableStack();
  const calls = new Map<unknown, Call>();
  let app: RunningApp;

  before(async () => {
    const redis = stack.use(await startRedis());
    const provider = await startUpstream(async (message, response) => {
      for await (const _ of message);
      const call = calls.get(message.headers['x-api-key']);
      assert.ok(call);

      const { answer, isCut } = call;
      const isStream = Array.isArray(answer);
      const body = isStream
        ? answer.map((event) => `data: ${JSON.stringify(event)}\n\n`).join('')
        : JSON.stringify(answer, undefined, 1);
      response.setHeader('content-type', isStream ? 'text/event-stream' : 'application/json');
      if (isCut) response.write(body, () => response.socket?.end());
      else response.end(body);
    });
    stack.use(provider);

    const limit = { key: 'header:x-api-key', calendar: MID_MONTH };
    const limits = Object.entries(COSTS).map(([name, cost]) => {
      const rate = name === 'tokens' ? '1000000/1mo' : '$50/1mo';
      return [name, { ...limit, rate, cost }];
    });
    const config = {
      log: { level: 'error', access: 'off' },
      redis: { url: redis.url, timeout: PATIENCE },
      upstreams: { provider: { servers: [provider.url] } },
      routes: Object.keys(COSTS).map((name) => ({
        match: { path: `/${name}/*` },
        upstream: 'provider',
        limits: [name],
      })),
      limits: Object.fromEntries(limits),
    };
    app = stack.use(await startInProcess(config));
  });

  after(() => stack.disposeAsync());

  const bodyOf = ({ model, fields }: Call): string => JSON.stringify({ model, ...fields });

  async function send(call: Call, key: string): Promise<void> {
    const { limit = 'list' } = call;
    calls.set(key, call);
    const sent = request({
      port: app.port,
      method: 'POST',
      path: `/${limit}/v1/chat/completions`,
      headers: { 'content-type': 'application/json', 'x-api-key': key },
      body: bodyOf(call),
    });
    if (call.isCut) await sent.catch(() => undefined);
    else assert.equal((await sent).status, 200);
  }

  async function billOf(call: Call, key = `key-${calls.size}`): Promise<Bill> {
    const { limit = 'list' } = call;
    await send(call, key);

    const row = await eventually('the call is listed', async () => {
      const reply = await request({ port: app.adminPort, path: `/v1/limits/${limit}/usage` });
      const { usage } = reply.json() as { usage: Record<string, unknown>[] };
      return usage.find((each) => each['key'] === hashText(key));
    });
    return [row['units'], row['estimatedUnits'], row['estimatedRequests']] as Bill;
  }

  for (const [name, [call, bill]] of Object.entries(BILLS)) {
    it(name, async () => assert.deepEqual(await billOf(call), bill));
  }

  it('a free model of OpenRouter', async () => {
    const free = billed({ cost: 0, is_byok: false }, 'deepseek/deepseek-r1:free');
    await send({ ...free, model: 'openai/gpt-4o' }, 'free');
    // A key is only listed once it has been charged.
    assert.deepEqual(await billOf(billed({}), 'free'), [3_500, 0, 0]);
  });

  for (const [name, [call, output]] of Object.entries(CUT_OFF)) {
    it(`cut off: ${name}`, async () => {
      const input = Math.ceil(bodyOf(call).length / 4);
      const bill = await billOf({ ...call, limit: 'tokens', isCut: true });
      assert.deepEqual(bill, [0, input + output, 1]);
    });
  }
});
