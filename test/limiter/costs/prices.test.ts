/** What a budget charges for service tiers, sound, searches and free models. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

interface Row {
  readonly key: string;
  readonly units: number;
  readonly estimatedUnits: number;
  readonly estimatedRequests: number;
}

const PRICES = [
  { model: 'mine', input: 5, output: 20 },
  { model: 'free', input: 0, output: 0 },
];
const CHAT = { prompt_tokens: 100_000, completion_tokens: 10_000 };
const SOUND = { audio_tokens: 10_000 };
const AUDIO = { ...CHAT, prompt_tokens_details: SOUND, completion_tokens_details: SOUND };
const SEARCHES = {
  input_tokens: 5_000,
  output_tokens: 500,
  server_tool_use: { web_search_requests: 10 },
};

const CALLS: [name: string, model: string, answer: object, units: number, estimated: number][] = [
  ['priority', 'gpt-5', { service_tier: 'priority', usage: CHAT }, 450_000, 0],
  ['flex', 'gpt-5', { service_tier: 'flex', usage: CHAT }, 112_500, 0],
  ['the default tier', 'gpt-5', { service_tier: 'default', usage: CHAT }, 225_000, 0],
  ['an unknown tier', 'gpt-5', { service_tier: 'scale', usage: CHAT }, 225_000, 1],
  ['searches', 'claude-haiku-4-5', { usage: SEARCHES }, 107_500, 0],
  ['sound', 'gpt-audio', { usage: AUDIO }, 1_185_000, 0],
  ['an own price', 'mine', { model: 'gpt-5', service_tier: 'flex', usage: AUDIO }, 700_000, 0],
  ['searches without a price', 'mine', { usage: SEARCHES }, 35_000, 1],
];

describe('a budget', () => {
  let redis: Redis;
  let provider: Upstream;
  let app: RunningApp;

  before(async () => {
    redis = await startRedis();
    provider = await startUpstream(async (message, response) => {
      for await (const _ of message);
      response.writeHead(200, { 'content-type': 'application/json' });
      response.end(message.headers['x-answer']);
    });

    const budget = { key: 'header:x-api-key', cost: { 'llm-price': { prices: PRICES } } };
    const limits = {
      monthly: { ...budget, rate: '$1/1mo', calendar: MID_MONTH },
      sliding: { ...budget, rate: '$1/1h' },
      local: { ...budget, rate: '$1/1h', sharing: 'local' },
      strict: { ...budget, rate: '$1/1mo', calendar: MID_MONTH, reserve: 'max' },
    };
    app = await startInProcess({
      redis: { url: redis.url, timeout: PATIENCE },
      upstreams: { provider: { servers: [provider.url] } },
      routes: Object.keys(limits).map((name) => ({
        match: { path: `/${name}/*` },
        upstream: 'provider',
        limits: [name],
      })),
      limits,
    });
  });

  after(async () => {
    await app[Symbol.asyncDispose]();
    await provider[Symbol.asyncDispose]();
    await redis[Symbol.asyncDispose]();
  });

  /** Sends a call that gets `answer` from the provider, and returns its status. */
  async function call(limit: string, user: string, body: object, answer: object): Promise<number> {
    const { status } = await request({
      port: app.port,
      method: 'POST',
      path: `/${limit}/v1/chat/completions`,
      headers: {
        'content-type': 'application/json',
        'x-api-key': user,
        'x-answer': JSON.stringify(answer),
      },
      body: JSON.stringify(body),
    });
    return status;
  }

  function rowOf(user: string, units: number): Promise<Row> {
    return eventually(`${user} has used ${units} units`, async () => {
      const reply = await request({ port: app.adminPort, path: '/v1/limits/monthly/usage' });
      const { usage } = reply.json() as { usage: Row[] };
      return usage.find((row) => row.key === hashText(user) && row.units === units);
    });
  }

  it('charges what the response reports, and marks calls with a part that has no price', async () => {
    for (const [i, [, model, answer]] of CALLS.entries()) {
      assert.equal(
        await call('monthly', `u${i}`, { model, service_tier: 'priority' }, answer),
        200,
      );
    }
    for (const [i, [name, , , units, estimated]] of CALLS.entries()) {
      const row = await rowOf(`u${i}`, units);
      assert.deepEqual([row.estimatedUnits, row.estimatedRequests], [0, estimated], name);
    }
  });

  it('reserves the maximum at the requested tier, unless that is cheaper', async () => {
    const ask = (tier: string, tokens: number): Promise<number> =>
      call(
        'strict',
        tier,
        { model: 'gpt-5', service_tier: tier, max_tokens: tokens },
        { usage: CHAT },
      );

    assert.equal(await ask('default', 60_000), 200);
    assert.equal(await ask('priority', 60_000), 400);
    assert.equal(await ask('flex', 120_000), 400);
  });

  for (const limit of ['monthly', 'sliding', 'local', 'strict']) {
    it(`lets calls of a free model pass when it is overdrawn, and charges them (${limit})`, async () => {
      const dear = { model: 'mine', usage: { prompt_tokens: 300_000, completion_tokens: 0 } };
      const ask = (model: string, answer: object): Promise<number> =>
        call(limit, 'ann', { model }, answer);
      const none = { usage: { prompt_tokens: 0, completion_tokens: 0 } };

      assert.equal(await ask('free', dear), 200);
      await eventually('the budget is used up', async () => (await ask('mine', none)) === 429);
      assert.equal(await ask('free', { usage: CHAT }), 200);
      assert.equal(await ask('free', dear), 200);
      assert.equal(await ask('mine', none), 429);
      if (limit === 'monthly') await rowOf('ann', 3_000_000);
    });
  }
});
