import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  LLM_REQUEST_PATHS,
  LLM_RESPONSE_PATHS,
  LlmCall,
  tokensOf,
  usesTokens,
} from '../../../src/limiter/costs/llm-tokens.ts';
import { ResponseFields } from '../../../src/limiter/costs/response-fields.ts';
import { facts, jsonBody } from '../setup.ts';

const STREAM = ['Content-Type', 'text/event-stream'];

function callOf(
  path: string,
  body: string,
  { maxOutput = undefined as number | undefined, headers = {} } = {},
): LlmCall {
  const request = {
    ...facts({ method: 'POST', path, headers }),
    body: jsonBody(Buffer.from(body), LLM_REQUEST_PATHS),
  };
  return new LlmCall(request, maxOutput);
}

function chat(body: string, options = {}): LlmCall {
  return callOf('/v1/chat/completions', body, options);
}

/** The bodies that a server gets that rejects all of them. */
function bodies(call: LlmCall): (string | undefined)[] {
  const all = [call.body?.toString()];
  while (call.rejected()) all.push(call.body?.toString());
  return all;
}

test('only calls that generate or embed something use tokens', () => {
  const uses = (method: string, path: string): boolean => usesTokens(facts({ method, path }));
  for (const path of ['chat/completions', 'completions', 'responses', 'embeddings', 'messages']) {
    assert(uses('POST', `/v1/${path}`), path);
    assert(!uses('GET', `/v1/${path}`), path);
  }
  for (const path of [
    '/v1/models',
    '/v1/messages/count_tokens',
    '/v1/old-completions',
    '/v1/messages/batches',
  ]) {
    assert(!uses('POST', path), path);
  }
});

test('the output is bounded by the largest maximum, for each answer', () => {
  const outputs: [string, number | undefined][] = [
    ['{}', undefined],
    ['{"max_tokens":100}', 100],
    ['{"max_tokens":1,"max_completion_tokens":10000}', 10_000],
    ['{"max_tokens":100,"n":3}', 300],
    ['{"max_tokens":100,"n":"3"}', 300],
    ['{"max_tokens":100,"n":2,"best_of":5}', 500],
    ['{"max_tokens":100,"n":-2}', 100],
    ['{"max_tokens":100,"prompt":["a","b","c"],"n":2}', 600],
    ['{"max_tokens":100,"prompt":"a"}', 100],
    [`{"max_tokens":100,"prompt":["${'a'.repeat(5_000)}","${'b'.repeat(5_000)}"]}`, 200],
    ['{"max_tokens":100,"prompt":[11,12,13]}', 100],
    ['{"max_tokens":100,"prompt":[[11,12],[13,14,15]]}', 200],
    ...['0', '-1', '"1"', '1e-9', '1.5', 'null', 'true'].map((most): [string, undefined] => [
      `{"max_tokens":${most}}`,
      undefined,
    ]),
  ];
  for (const [body, output] of outputs) assert.equal(chat(body).output, output, body.slice(0, 100));
  assert.equal(chat('{"n":2}', { maxOutput: 4_096 }).output, 8_192);
  assert.equal(callOf('/v1/embeddings', '{"input":"a"}').output, 0);
});

test('the input has at most one token for each byte, except for files', () => {
  const text = `{"messages":[{"content":"${'word '.repeat(10_000)}"}]}`;
  assert.equal(chat(text).input, text.length);
  const file = 'A9+/'.repeat(100_000);
  for (const image of [
    `{"url":"data:image/png;base64,${file}"}`,
    `{"type":"base64","data": "${file}"}`,
  ]) {
    assert(chat(`{"messages":[{"content":[${image},${image}]}]}`).input < 5_000);
  }
});

test('files have the same size wherever they begin, and however large they are', () => {
  const sizeOf = (padding: number, fileBytes: number): number => {
    const file = `data:image/png;base64,${'A'.repeat(fileBytes)}`;
    return chat(JSON.stringify({ text: ' '.repeat(padding), file })).input - padding;
  };
  const expected = sizeOf(0, 2_000);
  assert.equal(sizeOf(0, 8_000_000), expected);
  for (let padding = 14_000; padding < 17_000; padding += 7)
    assert.equal(sizeOf(padding, 20_000), expected);
});

test('streams are asked for their usage, and the rest of the request stays as it is', () => {
  const stream = '{"stream":true, "seed": 9007199254740993';
  const asked = ',"stream_options":{"include_usage":true}';
  const others = ['', 'null', '{}', '{"include_usage":false}'];
  for (const rest of others.map((options) => options && `,"stream_options":${options}`)) {
    assert.deepEqual(bodies(chat(`${stream}${rest}}\n`)), [
      `${stream}${rest}${asked}}\n`,
      undefined,
    ]);
  }
});

test('a made-up signature does not hide the usage of a stream', () => {
  const headers = {
    authorization: 'Bearer a',
    'x-amz-date': '20261224T031500Z',
    'signature-input': 'sig1=()',
  };
  assert.match(String(chat('{"stream":true}', { headers }).body), /include_usage/);
});

test('other requests are not changed', () => {
  const stream = '{"stream":true}';
  const unchanged = [
    chat('{}'),
    chat('{"stream":true,"stream_options":{"include_usage":true}}'),
    chat(stream, { headers: { authorization: 'AWS4-HMAC-SHA256 Credential=a' } }),
    callOf('/v1/messages', stream),
    callOf('/v1/responses', stream),
  ];
  for (const call of unchanged) assert.deepEqual(bodies(call), [undefined]);
});

test('requests without a maximum get one, in the field that the server accepts', () => {
  const options = { maxOutput: 50 };
  assert.deepEqual(bodies(chat('{"n":1}', options)), [
    '{"n":1,"max_tokens":50}',
    '{"n":1,"max_completion_tokens":50}',
  ]);
  assert.deepEqual(bodies(chat('{"max_tokens":7}', options)), [undefined]);
  assert.deepEqual(bodies(chat('{"stream":true,"max_tokens":null}', options)), [
    '{"stream":true,"max_tokens":null,"max_tokens":50,"stream_options":{"include_usage":true}}',
    '{"stream":true,"max_tokens":null,"max_completion_tokens":50,' +
      '"stream_options":{"include_usage":true}}',
    '{"stream":true,"max_tokens":null,"max_tokens":50}',
  ]);
  const signed = chat('{"n":1}', {
    ...options,
    headers: { authorization: 'AWS4-HMAC-SHA256 Credential=a' },
  });
  assert.equal(signed.body?.toString(), '{"n":1,"max_tokens":50}');
  const other = chat('{"max_tokens":5,"n_predict":-1}', options);
  assert.equal(other.body?.toString(), '{"max_tokens":5,"n_predict":-1,"n_predict":5}');
  const responses = callOf('/v1/responses', '{"input":"a"}', options);
  assert.equal(responses.body?.toString(), '{"input":"a","max_output_tokens":50}');
  assert.equal(callOf('/v1/embeddings', '{"input":"a"}', options).body, undefined);
});

test('each stream asks for the usage, because only some models of a server may reject it', () => {
  const call = chat('{"stream":true}');
  assert(call.rejected());
  call.begin(STREAM);
  assert.match(String(chat('{"stream":true}').body), /include_usage/);
});

const CHOICE = 'data: {"choices":[{"delta":{"content":"Zoë"}}],"usage":null}\n\n';
const FILTERED = 'data: {"choices":[],"prompt_filter_results":[],"usage":null}\r\n\r\n';
const LAST = 'data: {"choices":[{"finish_reason":"stop"}],"usage":{"total_tokens":5}}\n\n';
const USAGE = 'data: {"id":"a","choices":[],"usage":{"total_tokens":5}}';
const DONE = 'data: [DONE]\n\n';

/** What the client gets of a stream that arrives in pieces of this size. */
function streamed(call: LlmCall, text: string, size: number): string {
  call.begin(STREAM);
  const bytes = Buffer.from(text);
  const out: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += size)
    out.push(call.data(bytes.subarray(at, at + size)));
  out.push(call.end() ?? Buffer.of());
  return Buffer.concat(out).toString();
}

test('clients do not get the usage that they have not requested', () => {
  const long = `data: {"choices":[{"text":"${'x'.repeat(40_000)}"}]}\n\n`;
  for (const size of [1, 3, 5_000, 100_000]) {
    const before = CHOICE + FILTERED + LAST + (size > 3 ? long : '');
    assert.equal(
      streamed(chat('{"stream":true}'), `${before}${USAGE}\n\n${DONE}`, size),
      before + DONE,
    );
    assert.equal(
      streamed(chat('{"stream":true}'), `${CHOICE}${USAGE}\r\n\r\n${DONE}`, size),
      CHOICE + DONE,
    );
    assert.equal(streamed(chat('{"stream":true}'), `${CHOICE}: end`, size), `${CHOICE}: end`);
  }
  const asked = chat('{"stream":true,"stream_options":{"include_usage":true}}');
  assert.equal(streamed(asked, `${CHOICE}${USAGE}\n\n`, 9), `${CHOICE}${USAGE}\n\n`);
});

test('an event is passed on as soon as it is complete', () => {
  const call = chat('{"stream":true}');
  call.begin(STREAM);
  assert.equal(call.data(Buffer.from(CHOICE)).toString(), CHOICE);
  assert.equal(call.data(Buffer.from(CHOICE + CHOICE.slice(0, 20))).toString(), CHOICE);
  assert.equal(call.data(Buffer.from(CHOICE.slice(20))).toString(), CHOICE);
});

test('responses report their tokens in several ways', () => {
  const chatUsage =
    '{"prompt_tokens":24,"completion_tokens":8,"total_tokens":32,' +
    '"prompt_tokens_details":{"cached_tokens":23}}';
  const responsesUsage =
    '{"input_tokens":24,"output_tokens":8,"total_tokens":32,' +
    '"input_tokens_details":{"cached_tokens":23}}';
  const cases: [string, ReturnType<typeof tokensOf>][] = [
    [`{"usage":${chatUsage}}`, { input: 24, cachedInput: 23, output: 8 }],
    [
      `data: {"usage":null}\n\ndata: {"usage":${chatUsage}}\n\ndata: [DONE]\n\n`,
      { input: 24, cachedInput: 23, output: 8 },
    ],
    [`{"usage":${responsesUsage}}`, { input: 24, cachedInput: 23, output: 8 }],
    [
      `data: {"response":{"usage":null}}\n\ndata: {"response":{"usage":${responsesUsage}}}\n\n`,
      { input: 24, cachedInput: 23, output: 8 },
    ],
    // Anthropic's input does not include the cached part.
    [
      '{"usage":{"input_tokens":1,"cache_read_input_tokens":20,' +
        '"cache_creation_input_tokens":3,"output_tokens":8}}',
      { input: 24, cachedInput: 20, output: 8 },
    ],
    [
      'data: {"message":{"usage":{"input_tokens":1,"cache_read_input_tokens":23,' +
        '"output_tokens":2}}}\n\ndata: {"usage":{"output_tokens":8}}\n\n',
      { input: 24, cachedInput: 23, output: 8 },
    ],
    [
      '{"data":[],"usage":{"prompt_tokens":24,"total_tokens":24}}',
      { input: 24, cachedInput: 0, output: 0 },
    ],
    // Reasoning counts only in the total.
    [
      '{"usage":{"prompt_tokens":24,"completion_tokens":8,"total_tokens":132}}',
      { input: 24, cachedInput: 0, output: 108 },
    ],
    ['{"error":{"message":"\\"usage\\":{\\"total_tokens\\":5}"}}', undefined],
    ['{"tools":[{"usage":{"total_tokens":5}}]}', undefined],
  ];
  for (const [body, tokens] of cases) {
    const fields = new ResponseFields(LLM_RESPONSE_PATHS, body.startsWith('data') ? STREAM : []);
    fields.write(Buffer.from(body));
    fields.end(() => assert.deepEqual(tokensOf(fields), tokens, body));
  }
});
