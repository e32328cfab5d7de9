/** How far parallel LLM calls can exceed the quota of a short window under `reserve: auto`. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { LimitConfig } from '../../../src/config/config.ts';
import type { RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import type { LimitSet } from '../../../src/limiter/limit-set.ts';
import { bench, limit, post } from '../../support/instances/limiter.ts';

const QUOTA = 50_000;
const WEIGHTS = { input: 1, cachedInput: 1, output: 1, maxOutput: 4_096 };

function decide(set: LimitSet, body: object): RequestDecision {
  const decision = set.decide(post(set, body));
  assert(!(decision instanceof Promise));
  return decision;
}

/** Returns a limit whose key has had only short answers. */
function taught(extra: Partial<LimitConfig> = {}): LimitSet {
  const rates = [{ count: QUOTA, windowMs: 60_000 }];
  const { set } = bench([limit({ rates, cost: { request: 0, llmTokens: WEIGHTS }, ...extra })]);
  const usage = { prompt_tokens: 5, completion_tokens: 1 };
  for (let i = 0; i < 8; i++) {
    const meter = decide(set, { max_tokens: 100 }).charges?.meter;
    assert(meter !== undefined);
    meter.begin(200, ['Content-Type', 'application/json']);
    meter.data(Buffer.from(JSON.stringify({ usage })));
    meter.end();
  }
  return set;
}

/** Starts 300 calls at once, and returns how many of them are allowed. */
function parallelCalls(set: LimitSet, body: object): number {
  const decisions = Array.from({ length: 300 }, () => decide(set, body));
  return decisions.filter(({ response }) => response === undefined).length;
}

describe('after short answers, parallel calls can use 8 to 10 times the quota', () => {
  const assertBound = (set: LimitSet, body: object, tokensOfCall: number): void => {
    const multiple = (parallelCalls(set, body) * tokensOfCall) / QUOTA;
    assert(multiple >= 8 && multiple <= 10, `${multiple} times the quota`);
  };

  it('with a maximum', () => assertBound(taught(), { max_tokens: 16_000 }, 16_000));

  it('without a maximum', () => assertBound(taught(), {}, WEIGHTS.maxOutput));

  it('without a maximum, at a model with longer answers', () => {
    const llmTokens = { ...WEIGHTS, maxOutput: 32_000 };
    assertBound(taught({ cost: { request: 0, llmTokens } }), {}, 32_000);
  });

  it('with several answers and prompts', () => {
    assertBound(taught(), { max_tokens: 1_000, n: 16 }, 16_000);
    assertBound(taught(), { n: 2, prompt: ['a', 'b'] }, 4 * WEIGHTS.maxOutput);
  });
});

it('a client that always names a large maximum keeps 50 parallel calls', () => {
  const set = taught({ rates: [{ count: 100_000, windowMs: 60_000 }] });
  assert(parallelCalls(set, { max_tokens: 16_000 }) >= 50);
});

it('a maximum that no model reaches holds no more than the longest answer would', () => {
  const organization = () => taught({ rates: [{ count: 1_000_000, windowMs: 60_000 }] });
  const longest = parallelCalls(organization(), { max_tokens: 131_072 });

  assert(longest > 60);
  assert.equal(parallelCalls(organization(), { max_tokens: 1e9 }), longest);
});

it('a huge maximum does not hold a budget that clients share', () => {
  const set = taught({ key: [[{ kind: 'global' }]] });
  assert.equal(decide(set, { max_tokens: 1e9 }).response, undefined);
  assert.equal(decide(set, { max_tokens: 100 }).response, undefined);
});
