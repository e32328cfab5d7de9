/** The response to a denied request: the default, the page for browsers, and a configured one. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ResponseConfig } from '../../../src/config/config.ts';
import type { RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import { API_KEY, bench, facts, field, limit } from '../../support/instances/limiter.ts';

const OWN: ResponseConfig = {
  status: 429,
  contentType: 'text/plain',
  body: 'Retry in {retryAfter} s, not earlier than {retryAfter} s.',
  headers: { 'X-Docs': 'https://example.com/limits' },
};

/** The response to a request that `limits` deny. */
async function denied(...limits: Parameters<typeof bench>[0]): Promise<RequestDecision> {
  const { set } = bench(limits);
  for (;;) {
    const outcome = await set.decide(facts());
    if (outcome.response !== undefined) return outcome;
  }
}

describe('the response to a request over the limit', () => {
  it('is a page for browsers, with the time until a retry', async () => {
    const { response } = await denied(limit());
    const page = response?.page?.() ?? '';
    assert.match(page, /<h1>Rate limit exceeded<\/h1>\n<p>Retry in 13 seconds\.<\/p>/);
  });

  const GLOBAL = [{ kind: 'global' }] as const;
  const ROUTE = [{ kind: 'route' }] as const;
  const IP = [{ kind: 'ip' }] as const;

  it('says on the page that the site is busy, if all clients share the limit', async () => {
    const own = await denied(limit());
    for (const key of [[GLOBAL], [ROUTE]]) {
      const { response } = await denied(limit({ key }));
      const page = response?.page?.() ?? '';
      assert.match(page, /<h1>This site is busy<\/h1>\n<p>Retry in 13 seconds\.<\/p>/);
      assert.equal(response?.body, own.response?.body);
    }
  });

  it('does not blame the site if a limit of the client denies', async () => {
    for (const limits of [
      [limit({ key: [IP, ROUTE] })],
      [limit({ key: [[...IP, ...GLOBAL]] })],
      [limit({ name: 'all', key: [GLOBAL] }), limit({ name: 'own', key: [IP] })],
    ]) {
      const { response } = await denied(...limits);
      assert.match(response?.page?.() ?? '', /<h1>Rate limit exceeded<\/h1>/);
    }
  });

  it('names long times in larger units', async () => {
    for (const [ms, time] of [
      [1_000, '1 second'],
      [90_000, '90 seconds'],
      [121_000, '3 minutes'],
      [7_200_000, '120 minutes'],
      [7_201_000, '3 hours'],
      [86_400_000, '24 hours'],
    ] as const) {
      const { set, local } = bench([limit({ rates: [{ count: 1, windowMs: 86_400_000 }] })]);
      local.retryAfterMs = ms;
      await set.decide(facts());
      const { response } = await set.decide(facts());
      assert.equal(
        JSON.parse(response?.body ?? '')['detail'],
        `Rate limit exceeded. Retry in ${time}.`,
      );
    }
  });

  it('is the configured one', async () => {
    const { response, headers } = await denied(limit({ response: OWN }));
    assert.deepEqual(response, {
      status: 429,
      detail: 'Rate limit exceeded. Retry in 13 seconds.',
      contentType: 'text/plain; charset=utf-8',
      body: 'Retry in 13 s, not earlier than 13 s.',
    });
    assert.equal(field(headers, 'X-Docs'), 'https://example.com/limits');
    assert.equal(field(headers, 'Retry-After'), '13');
  });

  it('keeps the default body if only headers are configured', async () => {
    const { response, headers } = await denied(limit({ response: { ...OWN, body: undefined } }));
    assert.match(response?.body ?? '', /quota-exceeded/);
    assert.equal(field(headers, 'X-Docs'), 'https://example.com/limits');
  });

  it('has the configured status, also in its problem details', async () => {
    const own = { ...OWN, body: undefined, status: 404 };
    const { response, headers } = await denied(limit({ response: own }));
    assert.equal(response?.status, 404);
    assert.equal(JSON.parse(response.body).status, 404);
    assert.equal(field(headers, 'Retry-After'), '13');

    const ofOtherLimit = await denied(limit());
    assert.equal(JSON.parse(ofOtherLimit.response?.body ?? '').status, 429);
  });

  it('has the configured status with a configured body, and without the key', async () => {
    const response = { ...OWN, status: 503 };
    assert.equal((await denied(limit({ response }))).response?.status, 503);

    const keyless = await denied(limit({ response, key: [[API_KEY]], whenMissing: 'deny' }));
    assert.equal(keyless.response?.status, 503);
  });

  it('names the rate limit to clients of LLM APIs, whatever its status is', async () => {
    const { set } = bench([limit({ response: { ...OWN, body: undefined, status: 403 } })]);
    const call = facts({ method: 'POST', path: '/v1/chat/completions' });
    let { response } = await set.decide(call);
    while (response === undefined) ({ response } = await set.decide(call));

    assert.equal(JSON.parse(response.body).error.code, 'rate_limit_exceeded');
  });

  it('is that of the first limit that denies', async () => {
    const strict = { rates: [{ count: 1, windowMs: 60_000 }] };
    const roomy = limit({ name: 'roomy', response: { ...OWN, body: 'roomy' } });
    const first = limit({ ...strict, name: 'first', response: { ...OWN, body: 'first' } });
    const second = limit({ ...strict, name: 'second', response: { ...OWN, body: 'second' } });
    assert.equal((await denied(roomy, first, second)).response?.body, 'first');
    const plain = limit({ ...strict, name: 'plain' });
    assert.match((await denied(roomy, plain, second)).response?.body ?? '', /"plain"/);
  });

  it('without the key, has the configured headers, but a body that names the cause', async () => {
    const { response, headers } = await denied(
      limit({ key: [[API_KEY]], whenMissing: 'deny', response: OWN }),
    );
    assert.match(response?.body ?? '', /Missing from the request: header x-api-key/);
    assert.equal(field(headers, 'X-Docs'), 'https://example.com/limits');
  });
});
