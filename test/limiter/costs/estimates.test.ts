import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Estimates } from '../../../src/limiter/costs/estimates.ts';
import { playStreams } from './play-streams.ts';

const LIMIT = 100_000;

describe('estimates of costs', () => {
  const learned = (
    key: string,
    units: number,
    count = 100,
    known = new Estimates(1 / 200, LIMIT, 0.9),
  ): Estimates => {
    for (let i = 0; i < count; i++) known.learn(key, units, units * 200);
    return known;
  };

  it('are careful until there are some responses', () => {
    const estimates = new Estimates(1 / 200, LIMIT, 0.9);
    assert.equal(estimates.predict('a', 0), 5_000);
    assert.equal(estimates.predict('a', 0, 300), 300, 'not more than the request allows');
    assert.equal(learned('a', 70, 5).predict('a', 0), 5_000);
    assert.equal(learned('a', 70, 30).predict('a', 0), 70, 'exact if all responses cost the same');
  });

  it('grow with a longer response', () => {
    const estimates = learned('a', 100, 300);
    for (let i = 0; i < 5; i++) estimates.learn('a', 2_000, 400_000);
    assert.equal(estimates.predict('a', 0), 100);
    assert.equal(estimates.soFar('a', 30_000), 150);
    assert.equal(estimates.predict('a', 30_000), 2_000);
    assert.equal(estimates.predict('a', 600_000), 4_500);
  });

  it('stay careful after streams with many bytes for each token, such as `logprobs`', () => {
    const estimates = new Estimates(1 / 200, LIMIT, 0.9);
    for (let i = 0; i < 100; i++) estimates.learn('a', 1, 5_000);
    assert(estimates.soFar('a', 200_000) >= 500);
  });

  it('hardly change with hidden tokens, such as those of reasoning', () => {
    const estimates = learned('a', 100);
    for (let i = 0; i < 30; i++)
      estimates.learn(i % 3 ? 'a' : 'b', i % 3 ? 100 : 20_000, i % 3 ? 20_000 : 300);
    const charged = estimates.soFar('new', 20_000);
    assert(charged > 90 && charged < 250, `${charged} for 100 tokens`);
  });

  it('follow a key whose responses become longer', () => {
    const estimates = learned('a', 100);
    assert.equal(learned('a', 2_000, 15, estimates).predict('a', 0), 2_000);
  });

  it('depend on other keys only a little', () => {
    const estimates = learned('long', 3_000, 100, learned('short', 100));
    assert.equal(estimates.predict('new', 0), 3_000);
    assert.equal(estimates.predict('long', 0), 3_000);
    assert.equal(estimates.predict('short', 0), 500);
  });
});

it('50 concurrent streams of unknown length use a limit, and do not exceed it much', async () => {
  const used = await playStreams({ rate: `${LIMIT}/1m` }, 3);
  for (const tokens of used) assert(tokens > LIMIT * 0.85 && tokens < LIMIT * 1.07, `${used}`);
});
