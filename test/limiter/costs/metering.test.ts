/** What requests are charged whose cost is known only after the response. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { LimitConfig } from '../../../src/config/config.ts';
import { conditionMapsOf } from '../../../src/config/limits/conditions.ts';
import type { Meter, RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import type { Bench } from '../../support/instances/limiter.ts';
import { bench, facts, field, limit, post } from '../../support/instances/limiter.ts';

const EVENTS = ['Content-Type', 'text/event-stream'];
const price = { input: 1, cachedInput: 1, output: 1, maxOutput: 4_096 };

function units(count: number, extra: Partial<LimitConfig>): LimitConfig {
  return limit({ name: 'units', rates: [{ count, windowMs: 60_000 }], ...extra });
}

function allowed(
  decided: RequestDecision | Promise<RequestDecision>,
): RequestDecision & { readonly meter: Meter } {
  const decision = decided as RequestDecision;
  assert.equal(decision.response, undefined);
  const meter = decision.charges?.meter;
  assert(meter !== undefined);
  return { ...decision, meter };
}

function respond(
  { meter }: { readonly meter: Meter },
  status: number,
  fields: string[] = [],
  body = '',
): void {
  meter.begin(status, fields);
  if (body !== '') meter.data(Buffer.from(body));
  meter.end();
}

const usage = (input: number, output: number): string =>
  JSON.stringify({
    usage: { prompt_tokens: input, completion_tokens: output, total_tokens: input + output },
  });

describe('charge: only some responses count', () => {
  const failures = units(5, {
    charge: {
      status: [
        { from: 401, to: 401 },
        { from: 500, to: 599 },
      ],
    },
  });

  it('each request reserves a unit, and gets it back with another status', () => {
    const { set, local } = bench([failures]);
    const first = allowed(set.decide(facts()));
    assert.equal(field(first.headers, 'RateLimit'), '"units";a=4;w=48');
    assert.equal(local.total, 1);
    first.meter.begin(200, []);
    assert.equal(local.total, 0, 'as soon as the header arrives');
    respond(allowed(set.decide(facts())), 401);
    respond(allowed(set.decide(facts())), 503);
    assert.equal(local.total, 2);
  });

  it('Retry-After is 1 while requests in progress could return their units', () => {
    const { set } = bench([failures]);
    const pending = Array.from({ length: 5 }, () => allowed(set.decide(facts())));
    const retry = (): string | undefined => {
      const { response, headers } = set.decide(facts()) as RequestDecision;
      assert.equal(response?.status, 429);
      return field(headers, 'Retry-After');
    };
    assert.equal(retry(), '1');
    for (const request of pending) respond(request, 401);
    assert.equal(retry(), '13');
  });

  it('reserve: 0 charges afterwards, and denies when no unit is left', () => {
    const { set, local } = bench([{ ...failures, reserve: 0 }]);
    const pending = Array.from({ length: 7 }, () => allowed(set.decide(facts())));
    assert.equal(local.total, 0);
    for (const request of pending) respond(request, 401);
    assert.equal(local.total, 7);
    assert.equal((set.decide(facts()) as RequestDecision).response?.status, 429);
  });

  it('without a response, the unit is charged if a server may have received the request', () => {
    const { set, local } = bench([failures]);
    allowed(set.decide(facts())).charges?.settle(false);
    assert.equal(local.total, 0);
    allowed(set.decide(facts())).charges?.settle(true);
    assert.equal(local.total, 1);
  });
});

describe('costs in responses', () => {
  const spend = ({ set, local }: Bench, status: number, fields: string[], body = ''): number => {
    const before = local.total;
    const request = allowed(set.decide(facts()));
    respond(request, status, fields, body);
    request.charges?.settle(true);
    return local.total - before;
  };

  it('a header', () => {
    const limits = bench([units(100, { cost: { request: 2, response: { header: 'x-credits' } } })]);
    assert.equal(spend(limits, 200, ['X-Credits', '7']), 9);
    assert.equal(spend(limits, 200, ['X-Credits', '0.5']), 3);
    assert.deepEqual(
      limits.events.filter((event) => event.startsWith('cost')),
      [],
    );
    assert.equal(spend(limits, 200, []), 3, 'one unit for a response without a cost');
    assert.equal(spend(limits, 200, ['X-Credits', '-3']), 3);
    assert.deepEqual(
      limits.events.filter((event) => event.startsWith('cost')),
      ['cost unknown units', 'cost unknown units'],
    );
    assert.equal(spend(limits, 500, []), 0);
  });

  it('a field of the body', () => {
    const limits = bench([
      units(100, { cost: { request: 0, response: { body: 'meta.credits' } } }),
    ]);
    assert.equal(spend(limits, 200, [], '{"meta":{"credits":12}}'), 12);
    assert.equal(spend(limits, 404, [], '{"meta":{}}'), 0);
  });

  it('the size of both bodies', () => {
    const { set, local } = bench([
      units(10_000, { cost: { request: 'bytes', response: 'bytes' } }),
    ]);
    const request = allowed(set.decide({ ...facts(), bodyBytes: 300 }));
    request.meter.begin(200, []);
    request.meter.data(Buffer.alloc(500));
    assert(local.total >= 800, 'while the response arrives');
    request.charges?.settle(true);
    assert.equal(local.total, 800, 'the client has disconnected');
  });

  it('a client that disconnects before the cost arrives is charged one unit', () => {
    const { set, local } = bench([
      units(100, { cost: { request: 0, response: { body: 'credits' } } }),
    ]);
    const request = allowed(set.decide(facts()));
    assert.equal(local.total, 10);
    request.meter.begin(200, []);
    request.meter.data(Buffer.from('{"result":"all that matters",'));
    request.charges?.settle(true);
    assert.equal(local.total, 1);
  });

  it('the known part of a cost must be left, but the guessed part need not', () => {
    const limits = bench([units(100, { cost: { request: 5, response: { header: 'x-credits' } } })]);
    assert.equal(spend(limits, 200, ['X-Credits', '86']), 91);
    assert.equal(spend(limits, 200, ['X-Credits', '0']), 5);
    assert.equal((limits.set.decide(facts()) as RequestDecision).response?.status, 429);
  });

  it('an upload of unknown size is charged if the client disconnects before the response', () => {
    const { set, local } = bench([units(10_000, { cost: { request: 'bytes' } })]);
    const request = { ...facts(), bodyBytes: 0 };
    const { charges } = allowed(set.decide(request));
    request.bodyBytes = 3_000;
    charges?.settle(true);
    assert.equal(local.total, 3_000);
  });

  it('more than the limit is charged, too', () => {
    const limits = bench([units(10, { cost: { request: 0, response: { header: 'x-credits' } } })]);
    assert.equal(spend(limits, 200, ['x-credits', '5000000000']), 5_000_000_000);
    assert.equal((limits.set.decide(facts()) as RequestDecision).response?.status, 429);
  });
});

describe('LLM tokens', () => {
  const tokens = (extra: Partial<LimitConfig> = {}): Bench =>
    bench([units(1_000, { cost: { request: 0, llmTokens: price }, ...extra })]);

  it('charges the usage, with a price for each kind of token', () => {
    const llmTokens = { ...price, cachedInput: 0.1, output: 4 };
    const { set, local } = tokens({ cost: { request: 0, llmTokens } });
    const request = allowed(set.decide(post(set, { max_tokens: 10 })));
    const details = {
      prompt_tokens: 100,
      completion_tokens: 5,
      total_tokens: 105,
      prompt_tokens_details: { cached_tokens: 80 },
    };
    respond(request, 200, [], JSON.stringify({ usage: details }));
    assert.equal(local.total, 20 + 8 + 20);
  });

  it('requests that use no tokens are not limited', () => {
    const { set, local } = tokens();
    assert.equal((set.decide(facts({ path: '/v1/models' })) as RequestDecision).charges, undefined);
    assert.equal(local.groups.length, 0);
  });

  it('reserves what recent responses have cost, and more while a longer one streams', () => {
    const { set, local } = tokens({ rates: [{ count: 10_000, windowMs: 60_000 }] });
    const event = `data: ${JSON.stringify({ choices: [{ delta: { content: 'x' } }] })}\n\n`;
    const stream = (count: number): void => {
      const request = allowed(set.decide(post(set, { stream: true })));
      request.meter.begin(200, EVENTS);
      for (let i = 0; i < count; i++) request.meter.data(Buffer.from(event));
      request.meter.data(Buffer.from(`data: {"choices":[],${usage(10, count).slice(1)}\n\n`));
      request.meter.end();
    };
    for (let i = 0; i < 30; i++) stream(20);
    assert.equal(local.total, 900);
    const long = allowed(set.decide(post(set, { stream: true })));
    const reserved = local.total - 900;
    // A ninth of `maxOutput` is more than the learned size, and less than the first guess.
    assert(reserved >= 455 && reserved <= 475, `${reserved} reserved`);
    long.meter.begin(200, EVENTS);
    const steps = new Set<number>();
    for (let i = 0; i < 2_000; i++) {
      long.meter.data(Buffer.from(event));
      steps.add(local.total);
      assert(local.total - 900 >= i * 0.8, `${local.total - 900} after ${i} tokens`);
    }
    assert(steps.size <= 10, `${steps.size} corrections`);
    long.charges?.settle(true);
    const charged = local.total - 900;
    assert(charged >= 2_000 && charged < 2_020, `${charged} after a disconnect`);
  });

  it('the first guess does not depend on the quota', () => {
    for (const count of [10_000, 1_000_000_000]) {
      const { set, local } = tokens({ rates: [{ count, windowMs: 60_000 }] });
      allowed(set.decide(post(set, {})));
      assert.equal(local.total, 1_001);
    }
  });

  it('learns how much input is cached, for reservations but not for charges', () => {
    const { set, local } = tokens({
      rates: [{ count: 1_000_000, windowMs: 60_000 }],
      cost: { request: 0, llmTokens: { ...price, cachedInput: 0 } },
    });
    const body = { max_tokens: 10, messages: [{ content: 'word'.repeat(10_000) }] };
    const cached = JSON.stringify({
      usage: {
        prompt_tokens: 10_000,
        completion_tokens: 0,
        prompt_tokens_details: { cached_tokens: 10_000 },
      },
    });
    for (let i = 0; i < 5; i++) respond(allowed(set.decide(post(set, body))), 200, [], cached);

    const lost = allowed(set.decide(post(set, body)));
    assert(local.total > 1_000 && local.total < 1_100, `${local.total} reserved`);
    lost.charges?.settle(true);
    assert(local.total > 10_000 && local.total < 10_100, `${local.total} charged`);
  });

  it('a stream that is cut short costs what it has reported, and an estimate of its text', () => {
    const { set, local } = tokens();
    const { meter, charges } = allowed(set.decide(post(set, { stream: true }, '/v1/messages')));
    const send = (data: object): Buffer =>
      meter.data(Buffer.from(`data: ${JSON.stringify(data)}\n\n`));
    meter.begin(200, EVENTS);
    send({ type: 'message_start', message: { usage: { input_tokens: 70, output_tokens: 1 } } });
    send({ type: 'content_block_delta', delta: { type: 'text_delta', text: 'word'.repeat(50) } });
    assert(meter.awaitsUsage);
    charges?.settle(true);
    assert.equal(local.total, 120);
  });

  it('a final report is charged exactly, even if the rest of the stream is not read', () => {
    const { set, local } = tokens({ reserve: 'max' });
    const { meter, charges } = allowed(set.decide(post(set, { stream: true, max_tokens: 500 })));
    meter.begin(200, EVENTS);
    meter.data(Buffer.from(`data: {"choices":[],${usage(10, 20).slice(1)}\n\n`));
    assert(!meter.awaitsUsage);
    charges?.settle(true);
    assert.equal(local.total, 30);
  });

  it('reserve: max holds maxOutput for other endpoints, and keeps it without a report', () => {
    const { set, local, events } = tokens({
      reserve: 'max',
      cost: { request: 0, llmTokens: { ...price, maxOutput: 700 } },
    });
    const request = allowed(set.decide(post(set, {}, '/v1/images/generations')));
    assert.equal(local.total, 702);
    respond(request, 200, [], '{"data":[]}');
    assert.equal(local.total, 702);
    assert(events.includes('cost unknown units'));
  });

  it('a stream without usage is charged for all input, even of an unreadable request', () => {
    const { set, local } = tokens();
    const request = { ...facts({ method: 'POST', path: '/v1/chat/completions' }), bodyBytes: 0 };
    const decided = allowed(set.decide(request));
    request.bodyBytes = 500;
    respond(decided, 200, EVENTS, 'data: {"choices":[]}\n\n');
    assert(local.total >= 500, `${local.total}`);
  });

  it('a stream that has outrun its maximum is charged for its text', () => {
    const { set, local } = tokens();
    const body = { stream: true, max_completion_tokens: 1 };
    const { meter, charges } = allowed(set.decide(post(set, body)));
    meter.begin(200, EVENTS);
    meter.data(Buffer.from('data: {"choices":[{"delta":{"content":"word"}}]}\n\n'.repeat(500)));
    assert(local.total >= 500, `${local.total} reserved`);
    charges?.settle(true);
    assert.equal(local.total, 500 + Math.ceil(JSON.stringify(body).length / 4));
  });

  it('the maxOutput of another limit does not cap an estimate if it was not sent', () => {
    const cost = { request: 0, llmTokens: { ...price, maxOutput: 100 } };
    const { set, local } = bench([
      units(10_000, { name: 'bounded', cost, reserve: 'max' }),
      units(10_000, { cost }),
    ]);
    const { meter, charges } = allowed(set.decide(post(set, {}, '/api/generate')));
    meter.begin(200, []);
    meter.data(Buffer.from(JSON.stringify({ response: 'word'.repeat(5_000) })));
    charges?.settle(true);
    assert.deepEqual([...local.used.values()], [102, 5_001]);
  });

  it('a call gets the maxOutput of the limit whose condition holds', () => {
    const family = (name: string, maxOutput: number) =>
      units(10_000, {
        name,
        match: conditionMapsOf([{ 'body:model': [`${name}-*`] }]),
        cost: { request: 0, llmTokens: { ...price, maxOutput } },
        reserve: 'max',
      });
    const { set } = bench([family('large', 100), family('small', 700)]);
    const { meter } = allowed(set.decide(post(set, { model: 'small-1' })));
    assert.match(String(meter.body), /tokens":700/);
  });

  it('text is not free if the client has the count of the output left out', () => {
    const { set, local } = tokens({ allowUnmetered: ['response-filters'] });
    const body = { response_fields: ['content', 'tokens_evaluated'] };
    const answer = JSON.stringify({ content: 'word'.repeat(500), tokens_evaluated: 7 });
    respond(allowed(set.decide(post(set, body, '/completion'))), 200, [], answer);
    assert.equal(local.total, 507);
  });

  it('an enormous maximum for free output costs only its input', () => {
    const cost = { request: 0, llmTokens: { ...price, output: 0 } };
    const { set, local } = tokens({ reserve: 'max', cost });
    const body = { max_tokens: 1e308, n: 10 };
    allowed(set.decide(post(set, body)));
    assert.equal(local.total, JSON.stringify(body).length);
  });

  it('an error costs nothing', () => {
    const { set, local } = tokens();
    respond(allowed(set.decide(post(set, {}))), 429, [], '{"error":{}}');
    assert.equal(local.total, 0);
  });

  it('reserve: max reserves all that the request allows, and rejects what can never fit', () => {
    const { set, local } = tokens({ reserve: 'max' });
    const body = { max_tokens: 500 };
    allowed(set.decide(post(set, body)));
    assert.equal(local.total, 500 + JSON.stringify(body).length);
    const { response, headers } = set.decide(post(set, { max_tokens: 1_000 })) as RequestDecision;
    assert.equal(response?.status, 400);
    assert.deepEqual(headers, []);
    assert.match(
      response.detail,
      /could use 1019 units, 19 of them for its input\. The limit units allows 1000\./,
    );
  });

  it('shadow limits leave requests as they are', () => {
    const { set } = tokens({ mode: 'shadow', reserve: 'max' });
    assert.equal(set.body?.isRequired, false);
    const { meter } = allowed(set.decide(post(set, { stream: true, max_tokens: 5_000 })));
    assert.equal(meter.body, undefined);
    const enforced = tokens();
    const body = allowed(enforced.set.decide(post(enforced.set, { stream: true }))).meter.body;
    assert.match(String(body), /include_usage/);
  });
});

it('a route can replace the cost of a limit', () => {
  const { compiled, local } = bench([
    limit({ name: 'monthly', rates: [{ count: 100, windowMs: 60_000 }] }),
  ]);
  const set = compiled.set([{ name: 'monthly', cost: { request: 10 } }]);
  const { headers } = set.decide(facts()) as RequestDecision;
  assert.equal(field(headers, 'RateLimit'), '"monthly";c=10;a=90;w=54');
  assert.equal(
    (compiled.set([{ name: 'monthly' }]).decide(facts()) as RequestDecision).response,
    undefined,
  );
  assert.deepEqual([...local.used.values()], [11]);
});
