import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Estimates } from '../../../src/limiter/costs/estimates.ts';
import { playStreams } from './play-streams.ts';

const LIMIT = 100_000;

describe('estimates of sizes', () => {
  const untaught = (): Estimates => new Estimates({ first: 1_000, least: 50 }, 0.9);
  const teach = (estimates: Estimates, key: string, size: number, count = 100): Estimates => {
    for (let i = 0; i < count; i++) estimates.learnSize(key, size);
    return estimates;
  };

  it('are careful until a key has had some responses', () => {
    assert.equal(untaught().guess('a'), 1_000);
    assert.equal(teach(untaught(), 'a', 70, 5).guess('a'), 1_000);
    assert.equal(teach(untaught(), 'a', 70, 30).guess('a'), 70);
  });

  it('have a floor, because a key can change from short responses to long ones', () => {
    assert.equal(teach(untaught(), 'a', 1).guess('a'), 50);
  });

  it('grow with a longer response', () => {
    const estimates = teach(teach(untaught(), 'a', 100), 'a', 2_000, 5);
    assert.equal(estimates.guess('a'), 100);
    assert.equal(estimates.forecast('a', 150), 2_000);
    assert.equal(estimates.forecast('a', 3_000), 4_500);
  });

  it('follow a key whose responses become longer', () => {
    assert.equal(teach(teach(untaught(), 'a', 100), 'a', 2_000, 15).guess('a'), 2_000);
  });

  it('cannot be taught to other keys by a single key', () => {
    const estimates = teach(teach(untaught(), 'long', 90_000), 'short', 100);
    assert.equal(estimates.guess('long'), 90_000);
    assert.equal(estimates.guess('short'), 100);
    assert.equal(estimates.guess('new'), 1_000);
    assert.equal(estimates.forecast('new', 2_000), 3_000);
  });

  it('are higher for new keys if most keys have begun with long responses', () => {
    const estimates = untaught();
    for (const key of ['a', 'b', 'c']) teach(estimates, key, 8_000, 1);
    assert.equal(estimates.guess('new'), 8_000);
  });

  it('never expect that all input is cached', () => {
    const estimates = untaught();
    for (let i = 0; i < 100; i++) estimates.learnCachedShare('a', 1);
    assert.equal(estimates.cachedShare('a'), 0.9);
    assert.equal(estimates.cachedShare('b'), 0);
  });
});

it('50 concurrent streams of unknown length use a limit, and do not exceed it much', async () => {
  const used = await playStreams({ rate: `${LIMIT}/1m` }, 3);
  // A single window depends on a few long responses. The long test checks their distribution.
  const mean = used.reduce((sum, tokens) => sum + tokens) / used.length;
  assert(mean > LIMIT * 0.95 && mean < LIMIT * 1.07, `${used}`);
});
