import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ResponseConfig } from '../../../src/config/config.ts';
import type { RequestDecision } from '../../../src/limiter/request-decision.ts';
import { API_KEY, bench, facts, field, limit } from '../setup.ts';

const OWN: ResponseConfig = {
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
