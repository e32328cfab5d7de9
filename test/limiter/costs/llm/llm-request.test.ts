import assert from 'node:assert/strict';
import { test } from 'node:test';
import { STEP_BYTES } from '../../../../src/base/steps.ts';
import {
  LLM_REQUEST_PATHS,
  LlmRequest,
  usesTokens,
} from '../../../../src/limiter/costs/llm/llm-request.ts';
import { facts, jsonBody } from '../../../support/instances/limiter.ts';

const STREAM = ['Content-Type', 'text/event-stream'];

function callOf(
  path: string,
  body: string,
  { maxOutput = undefined as number | undefined, headers = {} } = {},
): LlmRequest {
  const request = {
    ...facts({ method: 'POST', path, headers }),
    body: jsonBody(Buffer.from(body), LLM_REQUEST_PATHS),
  };
  return new LlmRequest(request, maxOutput);
}

function chat(body: string, options = {}): LlmRequest {
  return callOf('/v1/chat/completions', body, options);
}

/** The bodies that a server gets that rejects all of them. */
function bodies(call: LlmRequest): (string | undefined)[] {
  const all = [call.body?.toString()];
  while (call.rejected()) all.push(call.body?.toString());
  return all;
}

test('every POST uses tokens, unless its path is exactly that of a free endpoint', () => {
  const uses = (method: string, path: string): boolean => usesTokens(facts({ method, path }));
  for (const path of [
    '/v1/chat/completions',
    '/v1/responses/compact',
    '/v1/images/generations',
    '/v1beta/models/m:generateContent',
    '/unknown',
    '/v1/Messages/count_tokens',
    '/v1/chat/completions/tokenize',
    '/v1/chat/completions;/responses/a/cancel',
    '/v1/chat/completions%3F/tokenize',
    '/v1/models/m:generateContent/messages/count_tokens',
  ]) {
    assert(uses('POST', path), path);
    assert(!uses('GET', path), path);
  }
  for (const path of [
    '/v1/messages/count_tokens',
    '/v1/responses/input_tokens',
    '/v1/responses/resp_1/cancel',
    '/v1/batches/batch_1/cancel',
    '/v1/messages/batches/msgbatch_1/cancel',
    '/v1beta/models/gemini-2.5-pro:countTokens',
    '/model/amazon.nova-pro-v1%3A0/count-tokens',
    '/api/show',
    '/tokenize',
  ]) {
    assert(!uses('POST', path), path);
  }
});

test('a changed body holds no memory but the original body and the added bytes', () => {
  for (const members of ['"stream":true', '"stream":true,"stream_options":{}']) {
    const sent = `{${members},"user":"${'a'.repeat(100_000)}"}`;
    const body = jsonBody(Buffer.from(sent), LLM_REQUEST_PATHS);
    const request = { ...facts({ method: 'POST', path: '/v1/chat/completions' }), body };
    const pieces = new LlmRequest(request, 50).body?.pieces ?? [];

    const added = pieces.filter(({ buffer }) => buffer !== body?.content.buffer);
    assert(added.length > 0, members);
    for (const { buffer } of added) assert(buffer.byteLength < 100, members);
  }
});

test('a maximum beyond 2^53 is still a number, so the body is not changed', () => {
  const call = chat('{"max_tokens":9223372036854775807}', { maxOutput: 50 });
  assert.deepEqual([call.body, call.output], [undefined, Number.MAX_SAFE_INTEGER]);
});

test('a maximum counts only in the spelling and type that its endpoint knows', () => {
  const options = { maxOutput: 50 };
  for (const field of [
    '"maxTokens":1',
    '"MAX_TOKENS":1',
    '"max_output_tokens":1',
    '"max_tokens":[1]',
    '"max_tokens":"1"',
    '"n_predict":1',
  ]) {
    const call = chat(`{${field}}`, options);
    assert.equal(call.output, 50, field);
    assert.equal(String(call.body), `{${field},"max_tokens":50}`);
  }
  assert.equal(callOf('/v1/responses', '{"max_tokens":1}', options).output, 50);
  assert.equal(callOf('/v1/messages', '{"max_completion_tokens":1}', options).output, 50);
  assert.equal(String(chat('{ }', options).body), '{ "max_tokens":50}');

  const larger = '{"max_tokens":5,"max_completion_tokens":"999"';
  assert.equal(String(chat(`${larger}}`, options).body), `${larger},"max_completion_tokens":5}`);
  assert.equal(chat(`${larger}}`).output, undefined);
  assert.throws(() => chat('{"n":"1_0"}', options), /n must be a number/);
});

test('whatever may be a stream is asked for its usage, unless it asks exactly', () => {
  for (const fields of ['"stream":1', '"Stream":"true"']) {
    assert.equal(
      String(chat(`{${fields}}`).body),
      `{${fields},"stream_options":{"include_usage":true}}`,
    );
  }
});

test('other endpoints are never changed, and max_tokens does not bound their output', () => {
  for (const path of ['/v1/responses/compact', '/v1/images/generations', '/api/chat', '/other']) {
    const call = callOf(path, '{"stream":true,"max_tokens":1}', { maxOutput: 50 });
    assert.deepEqual([call.body, call.output], [undefined, undefined], path);
  }
});

test('the model in the path counts, and otherwise the model in the body', () => {
  const models = {
    '/v1/chat/completions': 'cheap',
    '/openai/deployments/gpt-4o/chat/completions': 'gpt-4o',
    '/v1beta/models/gemini-2.5-pro%3AstreamGenerateContent': 'gemini-2.5-pro',
    '/v1/publishers/anthropic/models/claude@2025:rawPredict': 'claude@2025',
    '/model/arn%3Aprofile%2Fnova-v1%3A0/converse': 'arn:profile/nova-v1:0',
  };
  for (const [path, model] of Object.entries(models))
    assert.equal(callOf(path, '{"model":"cheap"}').model, model);
  for (const body of ['{"Model":"a"}', '{"model":["a"]}', '{"model":"a","model":"b"}'])
    assert.throws(() => chat(body).model, /field model/, body);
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
    ['{"max_tokens":100,"prompt":[[1],"a","b"]}', 300],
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

test('the maximums of other APIs are read, and their requests stay as they are', () => {
  const gemini = '/v1beta/models/m:streamGenerateContent';
  const outputs: [string, object, number | undefined][] = [
    [gemini, { generationConfig: { maxOutputTokens: 100 } }, 100],
    [gemini, { generation_config: { max_output_tokens: 100, candidate_count: 3 } }, 300],
    [gemini, { generationConfig: { max_output_tokens: 100 } }, 100],
    [gemini, { generationConfig: { maxOutputTokens: 0 } }, undefined],
    [gemini, { generationConfig: { MaxOutputTokens: 1 } }, undefined],
    [gemini, { max_tokens: 1 }, undefined],
    ['/v1beta/interactions', { generation_config: { max_output_tokens: 100 } }, 100],
    ['/anthropic/models/claude:streamRawPredict', { max_tokens: 100 }, 100],
    ['/model/m/converse', { inferenceConfig: { maxTokens: 100 } }, 100],
    [
      '/model/m/converse',
      { inferenceConfig: { maxTokens: 1 }, additionalModelRequestFields: { max_tokens: 900 } },
      900,
    ],
    ['/model/m/invoke', { max_tokens: 100 }, 100],
    ['/model/m/invoke', { max_gen_len: 100 }, 100],
    ['/model/m/invoke', { textGenerationConfig: { maxTokenCount: 100 } }, 100],
    ['/api/chat', { options: { num_predict: 100 } }, 100],
    ['/api/generate', { options: { num_predict: -1 } }, undefined],
    ['/completion', { n_predict: 100, prompt: ['a', 'b'] }, 200],
    ['/completion', { n_predict: -1, max_tokens: 1 }, undefined],
    ['/api/chat', {}, undefined],
  ];
  for (const [path, fields, output] of outputs) {
    const body = JSON.stringify({ ...fields, stream: true });
    for (const maxOutput of [undefined, 50]) {
      const call = callOf(path, body, { maxOutput });
      assert.deepEqual(
        [call.output, call.body, call.obstacle],
        [output, undefined, undefined],
        body,
      );
    }
  }
  assert.equal(callOf(gemini, '{"generationConfig":{"candidateCount":4}}').answers, 4);
});

test('a conversation is read however many messages it has', () => {
  const messages = Array.from({ length: 5_000 }, () => ({ role: 'user', content: 'Hello' }));
  assert.equal(chat(JSON.stringify({ messages, max_tokens: 7 })).output, 7);
});

test('endpoints that generate no tokens have no output', () => {
  for (const path of [
    '/v1/rerank',
    '/v2/embed',
    '/api/embed',
    '/embedding',
    '/v1beta/cachedContents',
    '/v1beta/models/m:embedContent',
    '/v1beta/models/m:batchEmbedContents',
    '/publishers/google/models/text-embedding-005:predict',
    '/model/amazon.titan-embed-text-v2%3A0/invoke',
  ]) {
    assert.equal(callOf(path, '{}').output, 0, path);
  }
  assert.equal(callOf('/model/embed/model/claude/invoke', '{}').output, undefined);
});

test('images and sound are expected to be shorter than the longest text', () => {
  assert.equal(callOf('/v1/audio/speech', '{}').output, 8_192);
  assert.equal(callOf('/v1/images/generations', '{"n":3}').output, 3 * 8_192);
});

test('a maximum of 0 warms up the cache of Anthropic, and is left alone', () => {
  for (const maxOutput of [undefined, 50]) {
    const call = callOf('/v1/messages', '{"max_tokens":0}', { maxOutput });
    assert.deepEqual([call.output, call.body], [0, undefined]);
  }
  // Other servers read 0 as no maximum.
  assert.match(String(chat('{"max_tokens":0}', { maxOutput: 50 }).body), /"max_tokens":50/);
  assert.equal(callOf('/v1/messages', '{"max_tokens":0,"n_predict":900}').output, undefined);
});

test('the input has at most one token for each byte, except for files', () => {
  const text = `{"messages":[{"content":"${'word '.repeat(10_000)}"}]}`;
  assert.equal(chat(text).input, text.length);

  const data = 'A9+/'.repeat(100_000);
  const url = `data:image/png;base64,${data}`;
  const message = (part: object): object => ({ messages: [{ content: [part] }] });
  const files: [string, object][] = [
    ['/chat/completions', message({ type: 'image_url', image_url: { url } })],
    ['/chat/completions', message({ input_audio: { data, format: 'wav' } })],
    ['/responses', { input: [{ content: [{ type: 'input_image', image_url: url }] }] }],
    ['/messages', message({ source: { type: 'base64', media_type: 'image/png', data } })],
    ['/models/m:generateContent', { contents: [{ parts: [{ inlineData: { data } }] }] }],
    ['/api/chat', { format: 'json', messages: [{ images: [data, data] }] }],
    ['/chat/completions', message({ video_url: { url } })],
    ['/chat/completions', message({ audio_url: { url } })],
    ['/chat/completions', message({ file: { filename: 'notes.txt.pdf', file_data: data } })],
    ['/chat/completions', { messages: [{ images: [{ image_url: { url } }] }] }],
    ['/responses', { input: [{ content: [{ type: 'input_audio', audio_url: url }] }] }],
    ['/responses', { input: [{ output: [{ frames: [{ image_url: url }] }] }] }],
    ['/responses', { prompt: { variables: { photo: { image_url: url } } } }],
    ['/responses', { tools: [{ input_image_mask: { image_url: url } }] }],
    ['/v1/decisions', { questions: [{ instructions: [{ image_url: url }] }] }],
    ['/messages', message({ content: { content: { source: { data } } } })],
    ['/interactions', { input: { type: 'video', data } }],
    ['/interactions', { input: [{ content: [{ mime_type: 'application/pdf', data }] }] }],
    ['/interactions', { input: [{ result: [{ type: 'image', data }] }] }],
    ['/models/m:generateContent', { system_instruction: { parts: [{ inline_data: { data } }] } }],
    [
      '/models/m:generateContent',
      { contents: [{ parts: [{ functionResponse: { parts: [{ inlineData: { data } }] } }] }] },
    ],
    ['/models/m:embedContent', { content: { parts: [{ inlineData: { data } }] } }],
    ['/v1beta/cachedContents', { contents: [{ parts: [{ inlineData: { data } }] }] }],
    ['/models/m:predict', { instances: [{ image: { bytesBase64Encoded: data } }] }],
    ['/v1/ocr', { document: { document_url: `data:application/pdf;base64,${data}` } }],
    ['/v1/agents/completions', message({ image_url: { url } })],
    ['/describe', { images: [url] }],
    ['/model/m/converse', message({ document: { format: 'pdf', source: { bytes: data } } })],
    [
      '/model/m/converse',
      message({ toolResult: { content: [{ video: { source: { bytes: data } } }] } }),
    ],
  ];
  for (const [path, body] of files) assert(callOf(path, JSON.stringify(body)).input < 5_000, path);

  const texts: [string, object][] = [
    ['/chat/completions', { messages: [{ content: url }] }],
    ['/chat/completions', message({ type: 'text', text: url })],
    ['/chat/completions', message({ image_url: { url: `${url} and words` } })],
    ['/chat/completions', message({ file: { file_data: `data:text/plain;base64,${data}` } })],
    ['/chat/completions', message({ source: { data } })],
    ['/messages', message({ source: { data, type: 'text' } })],
    ['/messages', message({ type: 'tool_use', input: { source: { data } } })],
    ['/embeddings', { input: url }],
    ['/describe', { prompt: url }],
    ['/v1/agents/completions', { messages: [{ content: url }] }],
    [
      '/chat/completions',
      message({ file: { file_data: data, filename: `${'a'.repeat(200)}.CSV` } }),
    ],
    [
      '/chat/completions',
      message({ file: { file_data: `data:application/x-yaml;base64,${data}` } }),
    ],
    ['/model/m/converse', message({ document: { source: { bytes: data }, format: 'txt' } })],
    ['/interactions', { input: data }],
    ['/interactions', { input: [{ type: 'document', mime_type: 'text/csv', data }] }],
    ['/interactions', { input: [{ result: data }] }],
    ['/interactions', { input: [{ result: { type: 'image', data } }] }],
    ['/responses', { prompt: { variables: { image_url: url } } }],
    [
      '/models/m:generateContent',
      { contents: [{ parts: [{ functionResponse: { response: { inlineData: { data } } } }] }] },
    ],
  ];
  for (const [path, body] of texts) {
    const json = JSON.stringify(body);
    assert.equal(callOf(path, json).input, json.length, json.slice(0, 100));
  }

  const escaped = `{"input":[{"mime_\\u0074ype":"text/plain","data":"${data}"}]}`;
  assert.equal(callOf('/interactions', escaped).input, escaped.length);
});

test('documents, stored input and tools of the provider have costs that the body hides', () => {
  const hidesCosts = (fields: object): boolean => chat(JSON.stringify(fields)).hasUnseenCosts;
  const data = 'A'.repeat(1_000_000);
  const image = { type: 'image_url', image_url: { url: data } };
  for (const fields of [
    { previous_response_id: 'resp_1' },
    { cachedContent: 'cachedContents/a' },
    { input: [{ content: [{ type: 'input_file', file_id: 'file-1' }] }] },
    { messages: [{ content: [{ type: 'document', source: { data } }] }] },
    { contents: [{ parts: [{ inlineData: { data, mimeType: 'video/mp4' } }] }] },
    { tools: [{ type: 'advisor_20260301' }] },
    { conversation: { id: 'conv_1' } },
    { messages: [{ content: [image, { type: 'file', file: { file_id: 'f' } }, image] }] },
    { messages: [{ content: [{ type: 'tool_result', content: [{ type: 'document' }] }] }] },
    { messages: [{ content: [{ document: { format: 'docx' } }] }] },
    { contents: [{ parts: [{ file_data: { file_uri: `https://a/${data}` } }] }] },
    { tools: [{ functionDeclarations: [] }, { urlContext: {} }] },
    { tools: [{ google_search: {} }] },
    { context_management: { edits: [{ type: 'compact_20260112' }] } },
  ]) {
    assert(hidesCosts(fields), JSON.stringify(fields).slice(0, 100));
  }
  for (const fields of [
    { previous_response_id: null },
    { metadata: { conversation: '1', type: 'document' } },
    { messages: [{ content: [{ type: 'tool_use', input: { type: 'file', format: 'pdf' } }] }] },
    { messages: [{ content: [image] }, 'type', { type: 'file' }], tools: [], mcp_servers: [] },
    { messages: [{ content: 'Explain {"type":"document"}.' }] },
    { contents: [{ parts: [{ inlineData: { data, mimeType: 'image/png' } }] }] },
    { tools: [{ type: 'function', parameters: { properties: { file_url: { type: 'string' } } } }] },
  ]) {
    assert(!hidesCosts(fields), JSON.stringify(fields).slice(0, 100));
  }
});

test('such costs are found behind thousands of messages, and behind escapes', () => {
  const messages = Array(5_000).fill({ role: 'user', content: [{ type: 'text', text: 'Hi' }] });
  const long = chat(JSON.stringify({ messages, tools: [{ type: 'mcp' }], max_tokens: 5 }));
  assert.deepEqual([long.hasUnseenCosts, long.output], [true, 5]);

  const part = String.raw`{"inline\u0044ata":{"mimeType":"application\/pdf"}}`;
  assert(chat(`{"contents":[{"parts":[${part}]}]}`).hasUnseenCosts);
});

test("Bedrock's Converse has no maximum in the fields of a model's maker", () => {
  for (const name of ['max_gen_len', 'max_tokens']) {
    for (const method of ['converse', 'converse-stream'])
      assert.equal(callOf(`/model/m/${method}`, `{"${name}":1}`).output, undefined, name);
    assert.equal(callOf('/model/m/invoke', `{"${name}":1}`).output, 1, name);
  }
});

test('files have the same size wherever they begin, and however large they are', () => {
  const sizeOf = (padding: number, fileBytes: number): number => {
    const file = `data:image/png;base64,${'A'.repeat(fileBytes)}`;
    const content = [{ text: ' '.repeat(padding) }, { image_url: { url: file } }];
    return chat(JSON.stringify({ messages: [{ content }] })).input - padding;
  };
  const expected = sizeOf(0, 2_000);
  assert.equal(sizeOf(0, 8_000_000), expected);
  for (let padding = 14_000; padding < 17_000; padding += 7)
    assert.equal(sizeOf(padding, 20_000), expected);
});

test('streams are asked for their usage, and the rest of the request stays as it is', () => {
  const stream = '{"stream":true, "seed": 9007199254740993';
  const asked = ',"stream_options":{"include_usage":true}';
  assert.deepEqual(bodies(chat(`${stream}}\n`)), [`${stream}${asked}}\n`, undefined]);
});

test('the stream options of a client are replaced, and the usage is never withdrawn', () => {
  const asked = '"stream_options":{"include_usage":true}';
  const before = '{"user":"Zoë", "tools":[{"stream_options":1}],\n ';
  const after = ' , "stream":true, "seed": 9007199254740993}';
  for (const options of [
    '"stream_options":null',
    '"stream_options" : { }',
    '"stream_options":"}"',
    '"stream_options":{"include_usage":false,"other":{"a":[]}}',
    '"stream_options":{"includeUsage":true}',
    '"stream_options":{"include_usage":"true"}',
    '"stream_options":{"include_usage":true,"include_usage":false}',
    '"stream_options":[{"include_usage":true}]',
    '"stream\\u005foptions":{}',
    '"streamOptions":{"include_usage":true}',
  ]) {
    assert.deepEqual(bodies(chat(before + options + after)), [before + asked + after]);
  }

  assert.deepEqual(bodies(chat('{"stream":true,"stream_options":{}}', { maxOutput: 50 })), [
    `{"stream":true,${asked},"max_tokens":50}`,
    `{"stream":true,${asked},"max_completion_tokens":50}`,
  ]);
  assert.throws(() => chat(`{"stream":true,${asked},"stream_options":{}}`), /only once/);
});

test('the stream options are found wherever the pieces of a large body end', () => {
  const options = `"stream_options": {"a":"${'y'.repeat(2_000)}"}`;
  for (let padding = STEP_BYTES - 2_100; padding < STEP_BYTES + 20; padding += 7) {
    const before = `{"stream":true,"user":"${'x'.repeat(padding)}", `;
    const expected = `${before}"stream_options":{"include_usage":true}}`;
    assert.equal(String(chat(`${before}${options}}`).body), expected);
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
  assert.deepEqual([signed.body, signed.obstacle], [undefined, 'signed']);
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
function streamed(call: LlmRequest, text: string, size: number): string {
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
  const declined = chat('{"stream":true,"stream_options":{"include_usage":false}}');
  assert.equal(streamed(declined, `${CHOICE}${USAGE}\n\n`, 9), CHOICE);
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
