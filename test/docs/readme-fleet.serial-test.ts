/**
 * Starts two instances with the README's command for Redis, on free ports. The test needs an idle
 * machine, because the command keeps the default `redis.timeout`, and a window of 10 seconds.
 */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { readRecipe } from '../support/docs/markdown.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { startRedis } from '../support/servers/redis.ts';

const START = 'npm start -- ';
const FREE_PORTS = ['--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0'];

it("two instances share the example's limit with the README's command", async () => {
  await using redis = await startRedis();
  const command = readRecipe('How it works', 'README.md', 'sh').trim();
  assert.ok(command.startsWith(START), command);
  const flags = command.slice(START.length).replace('redis://127.0.0.1:6379', redis.url);
  const args = [...flags.split(' '), ...FREE_PORTS];
  await using first = await startAsChildProcess({ args });
  await using second = await startAsChildProcess({ args });

  const statuses: number[] = [];
  for (const { port } of [first, second]) {
    for (let i = 0; i < 6; i++) statuses.push((await request({ port })).status);
  }

  assert.equal(statuses.join(' '), '200 200 200 200 200 200 200 200 200 200 429 429');
});
