/** A reservation holds what a request may use, and ends completely and exactly once. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { LimitConfig } from '../../../src/config/config.ts';
import type { Charges, RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import { bench, field, limit, post } from '../../support/instances/limiter.ts';

const LIMIT = 10_000;
const PRICE = { input: 1, cachedInput: 1, output: 1, maxOutput: 4_096 };
const EVENT = `data: ${JSON.stringify({ choices: [{ delta: { content: 'x' } }] })}\n\n`;

/** One key with a limit on tokens, and its streams. */
class Client {
  readonly #bench;

  constructor(extra: Partial<LimitConfig> = {}) {
    const rates = [{ count: LIMIT, windowMs: 60_000 }];
    this.#bench = bench([limit({ rates, cost: { request: 0, llmTokens: PRICE }, ...extra })]);
  }

  /** The units in the counter. */
  get used(): number {
    return this.#bench.local.total;
  }

  decide(body: object = {}): RequestDecision {
    const { set } = this.#bench;
    const decision = set.decide(post(set, { stream: true, ...body }));
    assert.ok(!(decision instanceof Promise));
    return decision;
  }

  request(body?: object): Charges {
    const { response, charges } = this.decide(body);
    assert.ok(response === undefined && charges !== undefined);
    return charges;
  }

  /** Starts a request, and streams a part of its response. */
  stream(tokens: number, body?: object): Charges {
    const charges = this.request(body);
    charges.meter?.begin(200, ['Content-Type', 'text/event-stream']);
    for (let i = 0; i < tokens; i++) charges.meter?.data(Buffer.from(EVENT));
    return charges;
  }

  /** Returns the seconds of `Retry-After` for a request that is denied. */
  retryAfter(): number {
    const { response, headers } = this.decide();
    assert.equal(response?.status, 429);
    return Number(field(headers, 'Retry-After'));
  }
}

/** Ends a stream with a final report of this many tokens. */
function finish({ meter }: Charges, tokens: number): void {
  const usage = { prompt_tokens: 0, completion_tokens: tokens, total_tokens: tokens };
  meter?.data(Buffer.from(`data: ${JSON.stringify({ choices: [], usage })}\n\n`));
  meter?.end();
}

describe('a reservation that a long stream has raised', () => {
  it('covers the output so far, and is replaced completely by the charge', () => {
    const client = new Client();
    const stream = client.stream(3_000);
    assert.ok(client.used >= 3_000, `${client.used} reserved`);

    finish(stream, 50);
    assert.equal(client.used, 50);
  });

  it('no longer promises a refund to denied requests when it has ended', () => {
    const client = new Client();
    finish(client.stream(3_000), LIMIT);

    assert.ok(client.retryAfter() > 1);
  });

  it('leaves the promise of another stream intact when it ends', () => {
    const client = new Client();
    client.stream(0);
    finish(client.stream(3_000), LIMIT - 500);

    assert.equal(client.retryAfter(), 1);
  });
});

describe('a reservation', () => {
  it('is refunded completely if no server has received the request', () => {
    const client = new Client();
    client.request().settle(false);

    assert.equal(client.used, 0);
  });

  it('ends once, also if the request is settled after its response', () => {
    const client = new Client();
    client.stream(0);
    const stream = client.stream(0);
    finish(stream, LIMIT - 500);
    stream.settle(true);

    assert.equal(client.retryAfter(), 1, 'the other stream still holds its units');
  });

  it('of `reserve: max` is charged if the response reports no usage', () => {
    const client = new Client({ reserve: 'max' });
    client.stream(10, { max_tokens: 2_000 }).settle(true);

    assert.ok(client.used >= 2_000, `${client.used} charged`);
  });

  it('of `reserve: max` must be left completely', () => {
    const client = new Client({ reserve: 'max' });
    client.request({ max_tokens: 6_000 });

    assert.equal(client.decide({ max_tokens: 6_000 }).response?.status, 429);
  });

  it('that is a guess lets one request overdraw, and no second', () => {
    const client = new Client();
    finish(client.stream(0), LIMIT - 10);
    client.request();

    assert.equal(client.decide().response?.status, 429);
  });
});
