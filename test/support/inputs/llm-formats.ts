/**
 * The requests and responses of LLM APIs, written from the providers' references. Nothing here
 * comes from src/, so that a test does not share a misunderstanding with the code that it checks.
 */

/** The tokens of one call. No token is in two fields. */
export interface TokenCounts {
  /** Input that is not cached. */
  readonly input: number;
  readonly cached: number;
  readonly output: number;
}

export interface StreamFormat {
  readonly contentType: string;
  /** The stream up to its last word. */
  start(words: readonly string[], tokens: TokenCounts): string;
  /** What `start` reports. It is missing if `start` reports nothing. */
  reportedAtStart?(tokens: TokenCounts): TokenCounts;
  /** The rest of the stream, with the final usage unless `tokens` is undefined. */
  finish(tokens: TokenCounts | undefined): string;
  /** Whether the final usage requires `stream_options.include_usage`. */
  readonly needsOption: boolean;
}

export interface LlmFormat {
  path(isStream: boolean): string;
  /** The fields of a request that carry the prompt. */
  prompt(text: string): object;
  /** The fields that bound the output, in the order in which the server prefers them. */
  readonly maximums: readonly string[];
  /** Whether `n` multiplies the output. */
  readonly hasChoices: boolean;
  readonly hasCache: boolean;
  readonly hasOutput: boolean;
  response(text: string, tokens: TokenCounts): object;
  readonly stream?: StreamFormat;
}

export const MODEL = 'test-model';

export function totalOf({ input, cached, output }: TokenCounts): number {
  return input + cached + output;
}

function data(value: object): string {
  return `data: ${JSON.stringify(value)}\n\n`;
}

function event(type: string, fields: object = {}): string {
  return `event: ${type}\n${data({ type, ...fields })}`;
}

function line(value: object): string {
  return `${JSON.stringify(value)}\n`;
}

function messagesOf(content: string): object {
  return { messages: [{ role: 'user', content }] };
}

function completionUsage(tokens: TokenCounts): object {
  return {
    prompt_tokens: tokens.input + tokens.cached,
    completion_tokens: tokens.output,
    total_tokens: totalOf(tokens),
    prompt_tokens_details: { cached_tokens: tokens.cached },
  };
}

function completionStream(choiceOf: (word: string) => object): StreamFormat {
  return {
    contentType: 'text/event-stream',
    needsOption: true,
    start: (words) =>
      words.map((word) => data({ model: MODEL, choices: [choiceOf(word)], usage: null })).join(''),
    finish: (tokens) => {
      const stop = data({ model: MODEL, choices: [{ ...choiceOf(''), finish_reason: 'stop' }] });
      const usage = tokens && data({ model: MODEL, choices: [], usage: completionUsage(tokens) });
      return `${stop}${usage ?? ''}data: [DONE]\n\n`;
    },
  };
}

const chat: LlmFormat = {
  path: () => '/v1/chat/completions',
  prompt: messagesOf,
  maximums: ['max_completion_tokens', 'max_tokens'],
  hasChoices: true,
  hasCache: true,
  hasOutput: true,
  response: (content, tokens) => ({
    object: 'chat.completion',
    model: MODEL,
    choices: [{ index: 0, message: { role: 'assistant', content }, finish_reason: 'stop' }],
    usage: completionUsage(tokens),
  }),
  stream: completionStream((content) => ({ index: 0, delta: { content } })),
};

const completions: LlmFormat = {
  path: () => '/v1/completions',
  prompt: (prompt) => ({ prompt }),
  maximums: ['max_tokens'],
  hasChoices: true,
  hasCache: true,
  hasOutput: true,
  response: (text, tokens) => ({
    object: 'text_completion',
    model: MODEL,
    choices: [{ index: 0, text, finish_reason: 'stop' }],
    usage: completionUsage(tokens),
  }),
  stream: completionStream((text) => ({ index: 0, text })),
};

function responseOf(text: string, tokens: TokenCounts | undefined): object {
  return {
    object: 'response',
    model: MODEL,
    status: 'completed',
    output: [{ type: 'message', role: 'assistant', content: [{ type: 'output_text', text }] }],
    usage: tokens && {
      input_tokens: tokens.input + tokens.cached,
      input_tokens_details: { cached_tokens: tokens.cached },
      output_tokens: tokens.output,
      total_tokens: totalOf(tokens),
    },
  };
}

const responses: LlmFormat = {
  path: () => '/v1/responses',
  prompt: (input) => ({ input }),
  maximums: ['max_output_tokens'],
  hasChoices: false,
  hasCache: true,
  hasOutput: true,
  response: responseOf,
  stream: {
    contentType: 'text/event-stream',
    needsOption: false,
    start: (words) =>
      event('response.created', {
        response: { model: MODEL, status: 'in_progress', usage: null },
      }) + words.map((delta) => event('response.output_text.delta', { delta })).join(''),
    finish: (tokens) => event('response.completed', { response: responseOf('', tokens) }),
  },
};

const embeddings: LlmFormat = {
  path: () => '/v1/embeddings',
  prompt: (input) => ({ input }),
  maximums: [],
  hasChoices: false,
  hasCache: false,
  hasOutput: false,
  response: (_text, { input }) => ({
    object: 'list',
    model: MODEL,
    data: [{ object: 'embedding', index: 0, embedding: [0.25, -0.5, 0.125] }],
    usage: { prompt_tokens: input, total_tokens: input },
  }),
};

function messageOf(content: readonly object[], tokens: TokenCounts): object {
  return {
    type: 'message',
    role: 'assistant',
    model: MODEL,
    content,
    usage: {
      input_tokens: tokens.input,
      cache_read_input_tokens: tokens.cached,
      cache_creation_input_tokens: 0,
      output_tokens: tokens.output,
    },
  };
}

function withFirstToken(tokens: TokenCounts): TokenCounts {
  return { ...tokens, output: 1 };
}

const messages: LlmFormat = {
  path: () => '/v1/messages',
  prompt: messagesOf,
  maximums: ['max_tokens'],
  hasChoices: false,
  hasCache: true,
  hasOutput: true,
  response: (text, tokens) => messageOf([{ type: 'text', text }], tokens),
  stream: {
    contentType: 'text/event-stream',
    needsOption: false,
    start: (words, tokens) => {
      const deltas = words.map((text) =>
        event('content_block_delta', { index: 0, delta: { type: 'text_delta', text } }),
      );
      return (
        event('message_start', { message: messageOf([], withFirstToken(tokens)) }) +
        event('content_block_start', { index: 0, content_block: { type: 'text', text: '' } }) +
        deltas.join('')
      );
    },
    reportedAtStart: withFirstToken,
    finish: (tokens) => {
      // Some compatible servers repeat the input as zeros.
      const usage = { input_tokens: 0, cache_read_input_tokens: 0, output_tokens: tokens?.output };
      return (
        event('content_block_stop', { index: 0 }) +
        event('message_delta', { delta: { stop_reason: 'end_turn' }, usage }) +
        event('message_stop')
      );
    },
  },
};

function candidateOf(text: string, tokens: TokenCounts | undefined, finishReason?: string): object {
  return {
    candidates: [{ content: { role: 'model', parts: [{ text }] }, finishReason }],
    modelVersion: MODEL,
    usageMetadata: tokens && {
      promptTokenCount: tokens.input + tokens.cached,
      cachedContentTokenCount: tokens.cached,
      candidatesTokenCount: Math.ceil(tokens.output / 2),
      thoughtsTokenCount: Math.floor(tokens.output / 2),
      totalTokenCount: totalOf(tokens),
    },
  };
}

function withoutOutput(tokens: TokenCounts): TokenCounts {
  return { ...tokens, output: 0 };
}

const gemini: LlmFormat = {
  path: (isStream) =>
    `/v1beta/models/${MODEL}:${isStream ? 'streamGenerateContent?alt=sse' : 'generateContent'}`,
  prompt: (text) => ({ contents: [{ role: 'user', parts: [{ text }] }] }),
  maximums: [],
  hasChoices: false,
  hasCache: true,
  hasOutput: true,
  response: (text, tokens) => candidateOf(text, tokens, 'STOP'),
  stream: {
    contentType: 'text/event-stream',
    needsOption: false,
    start: (words, tokens) =>
      words.map((word) => data(candidateOf(word, withoutOutput(tokens)))).join(''),
    reportedAtStart: withoutOutput,
    finish: (tokens) => data(candidateOf('', tokens, 'STOP')),
  },
};

function ollamaEndOf(content: string, tokens: TokenCounts | undefined): object {
  return {
    model: MODEL,
    message: { role: 'assistant', content },
    done: true,
    prompt_eval_count: tokens?.input,
    eval_count: tokens?.output,
  };
}

const ollama: LlmFormat = {
  path: () => '/api/chat',
  prompt: messagesOf,
  maximums: [],
  hasChoices: false,
  hasCache: false,
  hasOutput: true,
  response: ollamaEndOf,
  stream: {
    contentType: 'application/x-ndjson',
    needsOption: false,
    start: (words) =>
      words.map((content) => line({ model: MODEL, message: { content }, done: false })).join(''),
    finish: (tokens) => line(ollamaEndOf('', tokens)),
  },
};

const bedrock: LlmFormat = {
  path: () => `/model/${MODEL}/converse`,
  prompt: (text) => ({ messages: [{ role: 'user', content: [{ text }] }] }),
  maximums: [],
  hasChoices: false,
  hasCache: true,
  hasOutput: true,
  response: (text, tokens) => ({
    output: { message: { role: 'assistant', content: [{ text }] } },
    stopReason: 'end_turn',
    usage: {
      inputTokens: tokens.input,
      cacheReadInputTokens: tokens.cached,
      outputTokens: tokens.output,
      totalTokens: totalOf(tokens),
    },
  }),
};

export const LLM_FORMATS = {
  chat,
  completions,
  responses,
  embeddings,
  messages,
  gemini,
  ollama,
  bedrock,
} as const;

export type Endpoint = keyof typeof LLM_FORMATS;

/** The endpoints whose output `reserve: max` bounds. */
export const BOUNDED_ENDPOINTS: readonly Endpoint[] = [
  'chat',
  'completions',
  'responses',
  'embeddings',
  'messages',
];

export const ALL_ENDPOINTS: readonly Endpoint[] = [
  ...BOUNDED_ENDPOINTS,
  'gemini',
  'ollama',
  'bedrock',
];
