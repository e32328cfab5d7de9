/**
 * Work whose cost no response shows is refused, and calls that cost nothing pass. The paths are
 * those of the official SDKs of OpenAI, Anthropic and Google.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import Anthropic from '@anthropic-ai/sdk';
import OpenAI, { toFile } from 'openai';
import { UNMETERED } from '../../../../src/base/vocabulary/limit-options.ts';
import type { Reply } from '../../../support/clients/http.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import type { Upstream } from '../../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';

const VERTEX = '/v1/projects/p/locations/l';
const GEMINI = '/v1beta/models/gemini-2.5-pro:generateContent';
const SEARCH = { tools: [{ googleSearch: {} }] };
const REFUSED = {
  batches: ['/v1/batches', '/v1/messages/batches', '/v1/batch/jobs'],
  'fine-tuning': [
    '/v1/fine_tuning/jobs',
    '/v1/Fine_Tuning/%6Aobs/',
    '/v1/fine_tuning/jobs/ftjob-1/resume',
    '/v1/fine_tuning/alpha/graders/run',
    '/v1beta/tunedModels',
    `${VERTEX}/tuningJobs`,
    `${VERTEX}/tuningJobs:validateReinforcementTuningReward`,
    '/model-customization-jobs',
  ],
  videos: [
    '/v1/videos',
    '/openai/v1/videos',
    '/openai/deployments/sora/videos',
    '/gateway/v1beta/openai/videos',
    '/v1/videos/video_1/remix',
    '/v1/videos/edits',
    '/v1/videos/extensions',
    '/openai/v1/video/generations/jobs',
    '/v1beta/models/veo-3.0-generate-001:predictLongRunning',
  ],
  runs: [
    '/v1/threads/runs',
    '/v1/threads/Runs',
    '/v1/threads/thread_1/runs',
    '/v1/threads/thread_1/runs/run_1/submit_tool_outputs',
    '/v1/evals/eval_1/runs',
    '/v1/chatkit/sessions',
    '/v1/containers',
    '/v1/agents/sessions',
    '/v1/agents/sessions/sess_1/events',
    '/v1/agents/environments',
    '/v1/agents/automations',
    '/v1/agents/automations/auto_1/invocations',
    '/v1/sessions?beta=true',
    '/v1/sessions/sesn_1/events',
    '/v1/deployments',
    '/v1/deployments/depl_1',
    '/v1/deployments/depl_1/run',
    '/v1/dreams',
    '/v1beta/triggers',
    '/v1beta/triggers/daily/executions',
  ],
  realtime: [
    '/v1/realtime?model=gpt-realtime',
    '/v1/realtime/client_secrets',
    '/v1/realtime/translations/client_secrets',
    '/v1/realtime/sessions',
    '/v1/realtime/transcription_sessions',
    '/v1/realtime/calls',
    '/v1/realtime/calls/rtc_1/accept',
    '/v1/live/sessions',
    '/v1/live/sessions/live_1/fork',
    '/v1alpha/auth_tokens',
  ],
};
const FREE = [
  '/v1/files',
  '/openai/files?api-version=1',
  '/v1/uploads',
  '/v1/uploads/upload_1/parts',
  '/v1/uploads/upload_1/complete',
  '/v1/containers/cntr_1/files',
  '/v1/moderations',
  '/v1/batch/jobs/1/cancel',
  '/v1/vector_stores',
  '/v1/vector_stores/vs_1/file_batches',
  '/v1/vector_stores/vs_1/search',
  '/v1/conversations',
  '/v1/conversations/conv_1/items',
  '/v1/chat/completions/chatcmpl-1',
  '/v1/assistants',
  '/v1/threads',
  '/v1/threads/thread_1/messages',
  '/v1/threads/thread_1/runs/run_1/cancel',
  '/v1/evals/eval_1/runs/evalrun_1/cancel',
  '/v1/fine_tuning/jobs/ftjob-1/cancel',
  '/v1/fine_tuning/jobs/ftjob-1/pause',
  '/v1/realtime/calls/rtc_1/hangup',
  '/v1/live/sessions/live_1/reject',
  '/v1/agents',
  '/v1/agents/automations/auto_1/pause',
  '/v1/skills/skill_1/versions',
  '/v1/sessions/sesn_1/archive',
  '/v1/deployments/depl_1/pause',
  '/v1/dreams/drm_1/cancel',
  '/v1/memory_stores/memstore_1/memories',
  '/upload/v1beta/files?upload_id=1',
  '/upload/v1beta/fileSearchStores/manuals:uploadToFileSearchStore',
  '/v1beta/files:register',
  '/v1beta/interactions/v1_a/cancel',
  `${VERTEX}/tuningJobs/1:cancel`,
  `${VERTEX}/publishers/google/models/veo-3.0-generate-001:fetchPredictOperation`,
  '/api/blobs/sha256:29fd',
];

const MONEY = { key: 'header:x-api-key', rate: '$1/1d', cost: 'llm-price' };
const LIMITS = {
  money: MONEY,
  tokens: { key: 'header:x-api-key', rate: '100000/1d', cost: 'llm-tokens' },
  shadow: { ...MONEY, mode: 'shadow' },
  ...Object.fromEntries(UNMETERED.map((kind) => [kind, { ...MONEY, allowUnmetered: kind }])),
};

describe('work that cannot be metered', () => {
  let upstream: Upstream;
  let app: RunningApp;

  before(async () => {
    upstream = await startUpstream((message, response) => {
      const isCostly = message.headers['x-costly'] !== undefined;
      const usage = isCostly ? { prompt_tokens: 1e6, completion_tokens: 1e6 } : undefined;
      message.resume().on('end', () => {
        response.writeHead(200, { 'Content-Type': 'application/json' });
        response.end(JSON.stringify({ id: 'made', usage }));
      });
    });
    app = await startInProcess({
      log: { level: 'error', access: 'off' },
      upstreams: { llm: { servers: [upstream.url] } },
      routes: Object.keys(LIMITS).map((name) => ({
        match: { path: `/with-${name}/*` },
        upstream: 'llm',
        limits: [name],
      })),
      limits: LIMITS,
    });
  });
  after(async () => {
    await app[Symbol.asyncDispose]();
    await upstream.close();
  });

  const post = (limit: string, path: string, fields = {}, more = {}): Promise<Reply> => {
    const headers = { 'Content-Type': 'application/json', 'X-Api-Key': 'k', ...more };
    const body = JSON.stringify(fields);
    const target = `/with-${limit}${path}`;
    return request({ port: app.port, method: 'POST', path: target, headers, body });
  };
  const useUp = async (limit: string, key: string): Promise<object> => {
    const headers = { 'X-Api-Key': key };
    const chat = (more = {}): Promise<Reply> =>
      post(limit, '/v1/chat/completions', { model: 'gpt-4o' }, { ...headers, ...more });
    await chat({ 'X-Costly': 'yes' });
    assert.equal((await chat()).status, 429);
    return headers;
  };
  const assertRefused = (reply: Reply, kind: string, label: string): void => {
    assert.equal(reply.status, 400, label);
    assert.equal(JSON.parse(reply.text()).code, 'unmetered_request', label);
    assert(reply.text().includes(`allowUnmetered: [${kind}]`), `${label}: ${reply.text()}`);
  };

  for (const [kind, paths] of Object.entries(REFUSED)) {
    it(`is refused unless its own kind is allowed: ${kind}`, async () => {
      for (const path of paths) {
        for (const limit of ['money', 'tokens', 'background', 'websockets'])
          assertRefused(await post(limit, path, { model: 'gpt-4o' }), kind, `${limit} ${path}`);

        // Most of these requests name no model, or a model that has no price per token.
        for (const limit of [kind, 'shadow'])
          assert.equal((await post(limit, path)).status, 200, `${limit} ${path}`);
      }
    });
  }

  it('needs no price once it is allowed, unlike a stream of Bedrock', async () => {
    assert.equal((await post('runs', '/v1/dreams', { model: { id: 'new' } })).status, 200);
    const stream = await post('binary-streams', '/model/unpriced/converse-stream');
    assert.equal(JSON.parse(stream.text()).code, 'model_without_price');
  });

  it('needs a unit left even if it is allowed', async () => {
    const headers = await useUp('videos', 'spent');
    assert.equal((await post('videos', '/v1/videos', { model: 'sora-2' }, headers)).status, 429);
  });

  it('does not include calls that cost nothing, which need no model and no quota', async () => {
    for (const limit of ['money', 'tokens']) {
      const headers = await useUp(limit, 'empty');
      for (const path of FREE)
        assert.equal((await post(limit, path, {}, headers)).status, 200, `${limit} ${path}`);
    }
  });

  it('does not include the uploads of the official clients', async () => {
    const baseURL = `http://127.0.0.1:${app.port}/with-money`;
    const defaultHeaders = { 'X-Api-Key': 'uploader' };
    const openAi = new OpenAI({ baseURL: `${baseURL}/v1`, apiKey: 'a', defaultHeaders });
    const anthropic = new Anthropic({ baseURL, apiKey: 'uploader' });
    const file = await toFile(Buffer.alloc(10_000_000), 'manual.pdf');

    assert.equal((await openAi.files.create({ file, purpose: 'user_data' })).id, 'made');
    assert.equal((await anthropic.beta.files.upload({ file })).id, 'made');
    assert.equal((await openAi.conversations.create()).id, 'made');
  });

  it('cannot pose as a call that costs nothing', async () => {
    const headers = await useUp('tokens', 'posing');
    const calls: [string, object][] = [
      ['/v1/conversations', { model: 'mistral-large', inputs: 'Hello' }],
      ['/v1/conversations/conv_1', { Inputs: [] }],
      ['/v1/chat/completions/chatcmpl-1', { messages: [{ content: 'Hello' }] }],
      ['/v1/chat/completions/v1/files', {}],
      ['/v1/agents/completions', {}],
      ['/api/agents/support-bot', {}],
      ['/summarize/files', {}],
    ];
    for (const [path, fields] of calls)
      assert.equal((await post('tokens', path, fields, headers)).status, 429, path);
  });

  it('includes options that remove the token counts from the response', async () => {
    const calls: [string, object?, object?][] = [
      [`${GEMINI}?fields=candidates`],
      [`${GEMINI}?%24fields=candidates`],
      [`${GEMINI}?fields=candidates,usageMetadata.promptTokenCount`],
      [`${GEMINI}?fields=usageMetadata(promptTokenCount)`],
      [`${GEMINI}?fields=candidates(content(parts),*,index)`],
      [`${GEMINI}?fields=usageMetadata&fields=candidates`],
      [`${GEMINI}?fields=*`, {}, { 'X-Goog-FieldMask': 'candidates' }],
      [`${GEMINI}?fields=usageMetadata,candidates.content`, SEARCH],
      [`${GEMINI}?fields=usageMetadata,candidates(content(groundingMetadata))`, SEARCH],
      [`${GEMINI}?fields=usageMetadata,candidates.groundingMetadata.groundingChunks`, SEARCH],
      [`${GEMINI}?alt=proto`],
      [`${GEMINI}?alt=sse&$alt=media`],
      [`${GEMINI}?callback=f`],
      ['/v1beta/interactions?fields=steps'],
      ['/completion', { response_fields: ['content'] }],
      ['/completions', { response_fields: ['content', 'tokens_evaluated'] }],
      ['/infill', { response_fields: ['content', ['tokens_evaluated', 'tokens_predicted']] }],
    ];
    for (const [path, fields, headers] of calls) {
      const call = { model: 'gemini-2.5-pro', ...fields };
      assertRefused(await post('tokens', path, call, headers), 'response-filters', path);
      assert.equal((await post('response-filters', path, call, headers)).status, 200, path);
    }
  });

  it('does not include the values of these options that keep the token counts', async () => {
    const calls: [string, object?, object?][] = [
      ['/v1beta/models/gemini-2.5-pro:streamGenerateContent?alt=sse'],
      [`${GEMINI}?$alt=json;enum-encoding=int`],
      [`${GEMINI}?%24alt=json%3Benum-encoding%3Dint`],
      [`${GEMINI}?fields=*`],
      [`${GEMINI}?fields=`],
      [`${GEMINI}?fields=*`, SEARCH],
      [`${GEMINI}?fields=usageMetadata,candidates`, SEARCH],
      [`${GEMINI}?fields=usageMetadata,candidates.content,candidates/groundingMetadata`, SEARCH],
      [`${GEMINI}?fields=candidates(content(parts),grounding_metadata),usageMetadata`, SEARCH],
      [`${GEMINI}?fields=candidates(content,index),usageMetadata`],
      [GEMINI, {}, { 'X-Goog-FieldMask': 'candidates.content, usage_metadata' }],
      ['/v1beta/interactions?fields=steps,usage'],
      ['/completion', { response_fields: [] }],
      ['/completion', { response_fields: null }],
      ['/completion', { response_fields: ['content', 'tokens_evaluated', 'tokens_predicted'] }],
      ['/v1/chat/completions', { stream: true, stream_options: { include_usage: false } }],
      ['/summarize?fields=title&alt=text&callback=done'],
    ];
    for (const [path, fields, headers] of calls)
      assert.equal((await post('tokens', path, fields, headers)).status, 200, path);
  });
});
