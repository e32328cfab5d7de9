/** Runs the short guides about routes, clients and rules, and checks what they promise. */
import assert from 'node:assert/strict';
import { json } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import OpenAI from 'openai';
import { parse } from 'yaml';
import type { RunningApp } from '../support/app.ts';
import { startApp } from '../support/app.ts';
import { eventually } from '../support/eventually.ts';
import type { Reply, RequestOptions, Upstream } from '../support/http.ts';
import { request, startUpstream } from '../support/http.ts';
import { LLM_FORMATS } from '../support/llm-formats.ts';
import { startRedis } from '../support/redis.ts';
import { readRecipe } from './markdown.ts';

const CLIENT_ADDRESS = 'docs/guides/find-the-client-address.md';
const MODELS = 'docs/guides/fall-back-to-a-cheaper-model.md';

let application: Upstream;
before(async () => {
  application = await startUpstream(({ url }, response) => {
    response.statusCode = url === '/login' ? 401 : 200;
    response.end();
  });
});
after(() => application.close());

/** Starts a recipe behind a load balancer. One without routes gets a route with all its limits. */
function start(recipe: string): Promise<RunningApp> {
  const config = parse(recipe) as { limits: object };
  return startApp({
    trustedProxies: ['127.0.0.1/32'],
    routes: [{ upstream: 'app', limits: Object.keys(config.limits) }],
    ...config,
    upstreams: { app: { servers: [application.url] } },
  });
}

interface ClientRequest extends Pick<RequestOptions, 'method' | 'path'> {
  readonly from?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

function send({ port }: RunningApp, options: ClientRequest = {}): Promise<Reply> {
  const { from = '192.0.2.1', headers, ...line } = options;
  return request({ port, ...line, headers: { 'X-Forwarded-For': from, ...headers } });
}

/** Sends a request several times, and counts the responses by status. */
async function statusesOf(app: RunningApp, times: number, options?: ClientRequest) {
  const counts: Record<number, number> = {};
  for (let i = 0; i < times; i++) {
    const { status } = await send(app, options);
    counts[status] = (counts[status] ?? 0) + 1;
  }
  return counts;
}

describe('the rule in the README', () => {
  it('bans the address of a bot that keeps sending, and no other', async () => {
    const recipe = readRecipe('A drop-in proxy', 'README.md')
      .replace(/^(?:listen|redis): .*\n/gm, '')
      .replace('upstream: shop', 'upstream: app');
    await using app = await start(recipe);
    const bot = { headers: { 'User-Agent': 'GPTBot' } };

    assert.deepEqual(await statusesOf(app, 610, bot), { 200: 10, 429: 600 });
    assert.ok(Number((await send(app, bot)).header('retry-after')) > 500);
    assert.equal((await send(app)).status, 429);

    const phone = { 'User-Agent': 'Mozilla/5.0 (Linux; Android 13; CUBOT KingKong 9)' };
    assert.deepEqual(await statusesOf(app, 20, { from: '192.0.2.2', headers: phone }), { 200: 20 });
  });
});

describe('the guide to the client address', () => {
  it('counts each client, whatever addresses it forges', async () => {
    const recipe = readRecipe('Trust your load balancer', CLIENT_ADDRESS)
      .replace(/^listen: .*\n/, '')
      .replace('10.0.0.0/8', '127.0.0.1/32');
    await using app = await start(recipe);

    assert.deepEqual(await statusesOf(app, 101), { 200: 100, 429: 1 });
    assert.equal((await send(app, { from: '198.51.100.1, 192.0.2.1' })).status, 429);
    assert.equal((await send(app, { from: '192.0.2.2' })).status, 200);
  });
});

describe('the guide to a cheaper model', () => {
  /** Starts an LLM server whose answers tell its name, and the model and key that it received. */
  function startModelServer(name: string): Promise<Upstream> {
    return startUpstream(async (message, response) => {
      const { model } = (await json(message)) as { model: string };
      const answer = `${name} ${model} ${message.headers.authorization ?? 'without a key'}`;
      // At the list price of gpt-5, one call costs $11.
      const tokens = { input: 10, cached: 0, output: model === 'gpt-5' ? 1_100_000 : 10 };
      response.setHeader('content-type', 'application/json');
      response.end(JSON.stringify({ ...LLM_FORMATS.chat.response(answer, tokens), model }));
    });
  }

  it('sends a family of models elsewhere after its budget, without any key', async () => {
    await using provider = await startModelServer('openai');
    await using own = await startModelServer('own');
    await using redis = await startRedis();
    const recipe = readRecipe('Set a budget for a family of models', MODELS)
      .replace('"redis://127.0.0.1:6379"', `"${redis.url}", timeout: 10s`)
      .replace('https://api.openai.com', provider.url)
      .replace('http://127.0.0.1:8000', own.url)
      .replace(/\$\{OPENAI_API_KEY\}/, 'sk-provider');
    await using app = await startApp(parse(recipe));
    for (const key of ['sk-ada', 'sk-bob']) {
      const headers = { 'Content-Type': 'application/json' };
      const path = `/v1/customers/${key}`;
      await request({ port: app.adminPort, method: 'PUT', path, headers, body: '{}' });
    }
    const ask = async (apiKey: string, model: string): Promise<unknown> => {
      const openai = new OpenAI({ baseURL: `${app.url}/v1`, apiKey, maxRetries: 0 });
      const { choices } = await openai.chat.completions.create({ model, messages: [] });
      return choices[0]?.message.content;
    };

    assert.equal(await ask('sk-ada', 'gpt-5'), 'openai gpt-5 Bearer sk-provider');
    assert.equal(await ask('sk-ada', 'gpt-5'), 'openai gpt-5 Bearer sk-provider');
    await eventually(
      'the calls are charged',
      async () => (await ask('sk-ada', 'gpt-5-mini')) === 'own gpt-5-mini without a key',
    );
    assert.equal(await ask('sk-ada', 'gpt-4o'), 'openai gpt-4o Bearer sk-provider');
    assert.equal(await ask('sk-bob', 'gpt-5'), 'openai gpt-5 Bearer sk-provider');
    await assert.rejects(ask('sk-invented', 'gpt-5'), OpenAI.AuthenticationError);
  });
});
