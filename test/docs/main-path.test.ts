/** The main path builds one system. tools/cluster-test runs its commands with real pods. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { parse } from 'yaml';
import { MAIN_PATH, RECOMMENDED, VALUES } from '../support/docs/main-path.ts';
import { readRecipe } from '../support/docs/markdown.ts';

const readme = parse(readRecipe('Run a fleet', 'README.md'));
const firstFile = parse(readRecipe('1. Limit each API key', MAIN_PATH.apiKey));
const fileWithRedis = parse(readRecipe('Connect Sluice', MAIN_PATH.redis));

it("the main path uses the README's customers, route, limits and key prefix", () => {
  assert.equal(firstFile.customers, readme.customers);
  assert.deepEqual(firstFile.routes, readme.routes);
  assert.deepEqual(firstFile.limits, readme.limits);
  assert.equal(fileWithRedis.redis.keyPrefix, readme.redis.keyPrefix);
});

it('the page on Redis adds only Redis to the first file', () => {
  const { redis: _, ...withoutRedis } = fileWithRedis;

  assert.deepEqual(withoutRedis, firstFile);
});

it('the chart gets that file, with the three changes that the guide names', () => {
  const { password: _, ...redis } = fileWithRedis.redis;
  const upstreams = { shop: { servers: ['http://shop:3000'] } };
  const server = { keepAliveTimeout: '61m' };

  assert.deepEqual(VALUES.installed.config, { ...fileWithRedis, redis, upstreams, server });
});

it("the steps add up to the chart's example, which the last page shows", () => {
  const shown = readRecipe('6. Keep the finished file', MAIN_PATH.rollOut, 'yaml values');

  assert.deepEqual(VALUES.finished, RECOMMENDED);
  assert.deepEqual(parse(shown), RECOMMENDED);
});

it("the example keeps the README's rates", () => {
  for (const [name, { rate }] of Object.entries(RECOMMENDED.config.limits)) {
    assert.equal(rate, readme.limits[name].rate, name);
  }
});
