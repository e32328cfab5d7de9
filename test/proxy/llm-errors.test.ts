/** The official clients of OpenAI and Anthropic understand the refusals of LLM limits. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { after, before, describe, it } from 'node:test';
import Anthropic from '@anthropic-ai/sdk';
import OpenAI from 'openai';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { Handler, Upstream } from '../support/stand-ins/upstream.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const REQUEST = {
  model: 'm',
  max_tokens: 10,
  messages: [{ role: 'user' as const, content: 'Hello' }],
};
const OWN_BODY = '{"error":{"message":"Buy more."}}';
const TOKENS = { key: 'header:authorization', rate: '1000/1d', cost: 'llm-tokens' };
const LIMITS = {
  daily: TOKENS,
  brief: { ...TOKENS, rate: '1000/50s' },
  minute: { ...TOKENS, rate: ['1000/1m', '1000000/1d'] },
  both: { ...TOKENS, rate: ['1000/1m', '1500/1d'] },
  strict: { ...TOKENS, reserve: 'max' },
  keyed: { ...TOKENS, key: 'header:x-team', whenMissing: 'deny' },
  branded: { ...TOKENS, response: { body: OWN_BODY } },
  patient: { ...TOKENS, response: { headers: { 'X-Should-Retry': 'true' } } },
  watched: { ...TOKENS, mode: 'shadow' },
  requests: { key: 'header:authorization', rate: '1/1d' },
};

describe('the refusals of a route with an LLM limit', () => {
  // Each response uses up a whole quota.
  const respond: Handler = (request, response) => {
    request.resume().on('end', () => {
      response.setHeader('content-type', 'application/json');
      response.end('{"usage":{"prompt_tokens":1000,"completion_tokens":1000}}');
    });
  };
  let upstream: Upstream;
  let app: RunningApp;

  before(async () => {
    upstream = await startUpstream(respond);
    const routeFor = (...limits: string[]): object => ({
      match: { path: `/${limits.join('-')}/*` },
      upstream: 'llm',
      limits,
    });
    app = await startInProcess({
      upstreams: { llm: { servers: [upstream.url] } },
      routes: [
        ...Object.keys(LIMITS).map((name) => routeFor(name)),
        routeFor('requests', 'daily'),
        routeFor('requests', 'watched'),
      ],
      limits: LIMITS,
    });
  });
  after(async () => {
    await app?.[Symbol.asyncDispose]();
    await upstream.close();
  });

  function post(route: string, key: string): Promise<Response> {
    return fetch(`${app.url}/${route}/v1/chat/completions`, {
      method: 'POST',
      headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
      body: JSON.stringify(REQUEST),
    });
  }

  /** Uses up the quota of a key, and returns the first denial that no reservation explains. */
  async function denialOf(route: string, key: string): Promise<Response> {
    await (await post(route, key)).text();
    return eventually('the charge is final', async () => {
      const response = await post(route, key);
      assert.ok(Number(response.headers.get('retry-after')) > 1);
      return response;
    });
  }

  /** The options of a client with its default retries. A second attempt fails the call. */
  function optionsFor(baseURL: string): { baseURL: string; fetch: typeof fetch } {
    let attempts = 0;
    return {
      baseURL,
      fetch: (url, init) => {
        attempts += 1;
        assert.equal(attempts, 1);
        return fetch(url, init);
      },
    };
  }

  function openAi(route: string, apiKey: string): OpenAI {
    return new OpenAI({ apiKey, ...optionsFor(`${app.url}/${route}/v1`) });
  }

  it('end a call of the OpenAI client at once if a daily quota is used up', async () => {
    await denialOf('daily', 'openai');
    await assert.rejects(openAi('daily', 'openai').chat.completions.create(REQUEST), {
      constructor: OpenAI.RateLimitError,
      message: /^429 Rate limit exceeded\. Retry in \d+ hours\. Limit: daily\.$/,
      type: 'rate_limit_error',
      code: 'insufficient_quota',
    });
  });

  it('end a call of the Anthropic client at once if a daily quota is used up', async () => {
    await denialOf('daily', 'anthropic');
    const options = optionsFor(`${app.url}/daily`);
    const client = new Anthropic({ apiKey: null, authToken: 'anthropic', ...options });
    await assert.rejects(client.messages.create(REQUEST), {
      constructor: Anthropic.RateLimitError,
      message: /Rate limit exceeded\. Retry in \d+ hours\. Limit: daily\./,
      type: 'rate_limit_error',
    });
  });

  it('explain a large request that is denied before its body is read', async () => {
    await denialOf('daily', 'large');
    const messages = [{ role: 'user' as const, content: 'word '.repeat(100_000) }];
    const call = openAi('daily', 'large').chat.completions.create({ ...REQUEST, messages });
    await assert.rejects(call, { status: 429, code: 'insufficient_quota' });
  });

  it('let clients retry within a minute, and remain problem details', async () => {
    const response = await denialOf('brief', 'key');
    assert.equal(response.headers.get('x-should-retry'), null);
    assert.equal(response.headers.get('content-type'), 'application/problem+json');

    const body = (await response.json()) as Record<string, unknown>;
    assert.deepEqual([body['status'], body['violated-policies']], [429, ['brief']]);
    assert.deepEqual(body['error'], {
      message: `${body['detail']} Limit: brief.`,
      type: 'rate_limit_error',
      code: 'rate_limit_exceeded',
    });
  });

  it('let clients retry for a sliding minute, which can ask for more than 60 seconds', async () => {
    const response = await denialOf('minute', 'key');
    assert.equal(response.headers.get('x-should-retry'), null);
    assert.match(await response.text(), /"code":"rate_limit_exceeded"/);
    assert.equal((await denialOf('both', 'key')).headers.get('x-should-retry'), 'false');
  });

  it('tell what to change in a request that can never succeed', async () => {
    const tooLong = { ...REQUEST, max_tokens: 5_000 };
    await assert.rejects(openAi('strict', 'key').chat.completions.create(tooLong), {
      constructor: OpenAI.BadRequestError,
      type: 'invalid_request_error',
      code: 'cost_above_limit',
    });
    await assert.rejects(openAi('keyed', 'key').chat.completions.create(REQUEST), {
      message: /^429 Missing from the request: .*x-team/,
    });
  });

  it('include the denials of its other limits', async () => {
    await denialOf('requests-daily', 'both');
    const call = openAi('requests-daily', 'both').chat.completions.create(REQUEST);
    await assert.rejects(call, { message: /Limit: requests/ });
  });

  it('keep a configured body and a configured x-should-retry', async () => {
    const branded = await denialOf('branded', 'key');
    assert.equal(await branded.text(), OWN_BODY);
    assert.equal(branded.headers.get('x-should-retry'), 'false');
    assert.equal((await denialOf('patient', 'key')).headers.get('x-should-retry'), 'true');
  });

  it('are the same without an enforced LLM limit, but only on the paths of LLM APIs', async () => {
    for (const route of ['requests', 'requests-watched']) {
      await denialOf(route, route);
      const calls = [
        () => openAi(route, route).chat.completions.create(REQUEST),
        () => openAi(route, route).embeddings.create({ model: 'm', input: 'Hello' }),
        () => openAi(route, route).models.list(),
      ];
      for (const call of calls) {
        await assert.rejects(call, { message: /Limit: requests\.$/, code: 'insufficient_quota' });
      }

      const headers = { authorization: `Bearer ${route}` };
      const other = await fetch(`${app.url}/${route}/v1/orders`, { method: 'POST', headers });
      assert.equal(other.status, 429);
      assert.equal(other.headers.get('x-should-retry'), null);
      assert.doesNotMatch(await other.text(), /"error"/);
    }
  });
});

describe('a call without a route', () => {
  const configWith = (limit: object): object => ({
    upstreams: { llm: { servers: ['http://127.0.0.1:9'] } },
    routes: [{ match: { path: '/v1/chat/completions' }, upstream: 'llm', limits: ['tokens'] }],
    limits: { tokens: limit },
  });

  function embed({ url }: RunningApp): Promise<unknown> {
    const client = new OpenAI({ apiKey: 'key', baseURL: `${url}/v1` });
    return client.embeddings.create({ model: 'm', input: 'Hello' });
  }

  it('gets a message that both clients show, if the file counts LLM costs', async () => {
    await using app = await startInProcess(configWith(TOKENS));

    await assert.rejects(embed(app), {
      constructor: OpenAI.NotFoundError,
      message: /^404 No route matches the request\. Check the base URL/,
      type: 'not_found_error',
      code: 'no_route',
    });
    await assert.rejects(new Anthropic({ apiKey: 'key', baseURL: app.url }).models.list(), {
      constructor: Anthropic.NotFoundError,
      message: /No route matches the request\. Check the base URL/,
      type: 'not_found_error',
    });

    const ambiguous = await fetch(`${app.url}/v1/chat%2Fcompletions`);
    assert.match(await ambiguous.text(), /"status":400,.*"code":"ambiguous_path"/);
  });

  it('gets plain problem details until a reload enforces an LLM limit', async () => {
    await using app = await startInProcess(configWith({ ...TOKENS, mode: 'shadow' }));
    const plain = await fetch(`${app.url}/v1/embeddings`);
    assert.equal(plain.status, 404);
    assert.doesNotMatch(await plain.text(), /"error"/);

    const file = await readFile(app.configFile, 'utf8');
    await writeFile(app.configFile, file.replace('shadow', 'enforce'));
    const reload = await fetch(`${app.adminUrl}/v1/reload`, { method: 'POST' });
    assert.equal(reload.status, 200, await reload.text());

    await assert.rejects(embed(app), { status: 404, code: 'no_route' });
  });
});
