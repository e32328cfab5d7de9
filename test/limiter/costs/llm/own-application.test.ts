/** An operator's own application can have paths that resemble the paths of providers. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Reply } from '../../../support/clients/http.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import type { Upstream } from '../../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';

const QUOTA = 1_000_000;
const TOKENS = { key: 'header:x-api-key', rate: `${QUOTA}/1h`, cost: 'llm-tokens' };
// A token costs one unit in both limits.
const prices = [{ model: 'large', input: '$1', output: '$1' }];
const LIMITS = {
  tokens: TOKENS,
  money: { ...TOKENS, rate: '$1/1h', cost: { 'llm-price': { provider: 'none', prices } } },
  silent: TOKENS,
};
const JSON_BODY = '{"model":"large"}';
const FORM = { 'Content-Type': 'application/x-www-form-urlencoded' };
const MULTIPART = { 'Content-Type': 'multipart/form-data; boundary=b' };
const PARTS = '--b\r\nContent-Disposition: form-data; name="model"\r\n\r\nlarge\r\n--b--';

describe("requests to an operator's own application", () => {
  let upstream: Upstream;
  let app: RunningApp;
  let keys = 0;

  before(async () => {
    upstream = await startUpstream((message, response) => {
      const tokens = message.headers['x-tokens'];
      const usage = tokens && { prompt_tokens: Number(tokens), completion_tokens: 0 };
      message.resume().on('end', () => {
        response.writeHead(200, { 'Content-Type': 'application/json' });
        response.end(JSON.stringify({ text: 'Hello', usage }));
      });
    });
    app = await startInProcess({
      log: { level: 'error', access: 'off' },
      upstreams: { own: { servers: [upstream.url] } },
      routes: Object.keys(LIMITS).map((name) => ({
        match: { path: `/${name}/*` },
        replacePrefix: '/',
        upstream: 'own',
        limits: [name],
      })),
      limits: Object.fromEntries(
        Object.entries(LIMITS).map(([name, limit]) => [name, { ...limit, reserve: 0 }]),
      ),
    });
  });
  after(async () => {
    await app[Symbol.asyncDispose]();
    await upstream.close();
  });

  function post(path: string, body: string, more = {}): Promise<Reply> {
    const headers = { 'Content-Type': 'application/json', 'X-Api-Key': `key-${keys}`, ...more };
    return request({ port: app.port, method: 'POST', path, headers, body });
  }

  /** Sends a request with a new API key, and returns its charge. */
  async function chargeOf(limit: string, path: string, body: string, more = {}): Promise<number> {
    keys++;
    const reply = await post(`/${limit}${path}`, body, more);
    assert.equal(reply.status, 200, `${limit} ${path}: ${reply.text()}`);
    const next = await post(`/${limit}/ask`, JSON_BODY, { 'X-Tokens': '0' });
    return QUOTA - Number(/;a=(\d+)/.exec(next.header('ratelimit') ?? '')?.[1]);
  }

  async function assertExact(limit: string, path: string, body: string, more = {}): Promise<void> {
    const units = await chargeOf(limit, path, body, { ...more, 'X-Tokens': '5000' });
    assert.equal(units, 5_000, `${limit} ${path}`);
  }

  it('may be forms at paths where providers take only JSON', async () => {
    for (const path of ['/api/chat', '/support/messages', '/embed', '/search/completion']) {
      for (const limit of ['tokens', 'money']) {
        await assertExact(limit, path, PARTS, MULTIPART);
        await assertExact(limit, path, 'model=large&text=Hello', FORM);
      }
    }
  });

  it('may have any other body if the response is enough to charge them', async () => {
    const text = { 'Content-Type': 'text/plain' };
    for (const path of ['/api/chat', '/support/messages', '/embed'])
      await assertExact('tokens', path, 'Hello', text);
    assert.equal((await post('/money/api/chat', 'Hello', text)).status, 400);
  });

  it('cannot pass off JSON as a form that names another model', async () => {
    const reply = await post('/money/api/chat', '{"model":"costly"}&model=large', FORM);
    assert.equal(JSON.parse(reply.text()).code, 'bad_body');
  });

  it('are not taken for jobs of a provider because of a common word', async () => {
    for (const path of [
      '/api/videos',
      '/videos',
      '/containers',
      '/sessions',
      '/support/live/sessions',
      '/locations/berlin/sessions',
      '/api/batch/jobs',
    ]) {
      await assertExact('tokens', path, JSON_BODY);
    }
  });

  it('are charged the tokens that they report at a path that is free at providers', async () => {
    for (const path of ['/v1/moderations', '/conversations', '/agents/bot-1', '/files']) {
      for (const limit of ['tokens', 'money']) await assertExact(limit, path, JSON_BODY);
    }
  });

  it('are free at such a path, and not flagged, if they report no tokens', async () => {
    assert.equal(await chargeOf('silent', '/v1/moderations', JSON_BODY), 0);
    const metrics = (await request({ port: app.adminPort, path: '/metrics' })).text();
    assert.doesNotMatch(metrics, /sluice_unknown_costs_total\{limit="silent"\} [1-9]/);

    for (const body of ['{}', '{"model":"unpriced"}', '{"model":{"id":"large"}}'])
      assert.equal(await chargeOf('money', '/v1/agents', body), 0, body);
  });

  it('are not charged for the tokens of earlier work, which a response repeats', async () => {
    for (const path of [
      '/v1/chat/completions/chatcmpl-1',
      '/v1/threads/thread_1/runs/run_1',
      '/v1/sessions/sesn_1',
      '/v1/sessions/sesn_1/archive',
      '/v1beta/interactions/v1_a/cancel',
    ]) {
      assert.equal(await chargeOf('tokens', path, JSON_BODY, { 'X-Tokens': '5000' }), 0, path);
    }
  });
});
