/** Budgets in money, through a whole instance. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { it } from 'node:test';
import { topLines } from '../../../src/cli/top/top-table.ts';
import type { Reply } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const JSON_TYPE = { 'content-type': 'application/json' };
/** Each call costs 1,000 × 2.5 + 1 × 0.25 + 100 × 10 millionths, which are rounded up to 3,501. */
const PRICES = [{ model: 'mine', input: '$2.50', cachedInput: 0.25, output: 10 }];
const USAGE = {
  prompt_tokens: 1_001,
  prompt_tokens_details: { cached_tokens: 1 },
  completion_tokens: 100,
};

function startProvider(): Promise<Upstream> {
  return startUpstream(async (message, response) => {
    for await (const _ of message);
    response.writeHead(200, JSON_TYPE).end(JSON.stringify({ model: 'other', usage: USAGE }));
  });
}

function configOf(provider: Upstream, limit: object): object {
  return {
    headers: 'both',
    upstreams: { provider: { servers: [provider.url] } },
    routes: [
      { match: { path: '/usage' }, usage: ['budget'] },
      { upstream: 'provider', limits: ['budget'] },
    ],
    limits: {
      budget: { key: 'header:x-user', cost: { 'llm-price': { prices: PRICES } }, ...limit },
    },
  };
}

function chat({ port }: RunningApp, model = 'mine'): Promise<Reply> {
  const headers = { ...JSON_TYPE, 'x-user': 'ann' };
  const body = JSON.stringify({ model, messages: [] });
  return request({ port, method: 'POST', path: '/v1/chat/completions', headers, body });
}

function admin(app: RunningApp, method: string, path: string, body: object): Promise<Reply> {
  const port = app.adminPort;
  return request({ port, method, path, headers: JSON_TYPE, body: JSON.stringify(body) });
}

async function remaining({ port }: RunningApp): Promise<string | undefined> {
  const reply = await request({ port, path: '/usage', headers: { 'x-user': 'ann' } });
  return (reply.json() as { limits: { remainingAmount?: string }[] }).limits[0]?.remainingAmount;
}

function leaves(app: RunningApp, amount: string): Promise<unknown> {
  return eventually(`$${amount} are left`, async () => (await remaining(app)) === amount);
}

it('a ban does not change the amount that is left of a budget', async () => {
  await using provider = await startProvider();
  const ban = { for: '10m', after: 1 };
  const limit = {
    key: 'ip',
    rate: ['$0.003501/1h', '$1/1mo'],
    reserve: 0,
    calendar: MID_MONTH,
    ban,
  };
  await using app = await startInProcess(configOf(provider, limit));
  await chat(app);
  await leaves(app, '0.000000');
  assert.equal((await chat(app)).status, 429);

  const reply = await request({ port: app.port, path: '/usage' });
  const { limits } = reply.json() as { limits: { remaining: number; remainingAmount: string }[] };
  assert.deepEqual([limits[1]?.remaining, limits[1]?.remainingAmount], [0, '0.996499']);
});

it('a large budget is exact in Redis, and is shown as money', async () => {
  await using redis = await startRedis();
  await using provider = await startProvider();
  const config = configOf(provider, { rate: '$50000/1mo', calendar: MID_MONTH });
  await using app = await startInProcess({
    ...config,
    redis: { url: redis.url, timeout: PATIENCE },
  });

  const reply = await chat(app);
  assert.match(
    String(reply.header('ratelimit-policy')),
    /^"budget";q=50000000000;w=\d+;qu="microdollars";sluice-amount="\$50000"$/,
  );
  assert.match(String(reply.header('ratelimit')), /;a=\d+;w=[1-9]\d+;sluice-amount="\$50000"$/);
  assert.equal(reply.header('x-ratelimit-limit-amount'), '$50000');
  await leaves(app, '49999.996499');

  const explained = await admin(app, 'POST', '/v1/explain', {
    url: 'http://localhost/v1/chat/completions',
    headers: { 'x-user': 'ann' },
  });
  assert.match(JSON.stringify(explained.json()), /"policies":\["\$50000\/1mo/);
});

it('a model without a price is refused, and a budget that is used up is named', async () => {
  await using provider = await startProvider();
  await using app = await startInProcess(
    configOf(provider, { rate: '$0.003/1mo', calendar: MID_MONTH }),
  );

  const unpriced = await chat(app, 'invented');
  assert.equal(unpriced.status, 400);
  assert.match(JSON.stringify(unpriced.json()), /limits\.budget\.cost\.llm-price\.prices/);
  assert.equal((await request({ port: app.port, path: '/v1/models' })).status, 200);

  assert.equal((await chat(app)).status, 200);
  await leaves(app, '0.000000');
  const denied = await chat(app);
  assert.equal(denied.status, 429);
  assert.match(
    JSON.stringify(denied.json()),
    /"message":"Budget exceeded: \$0 of \$0\.003 left\. Retry on [\d-]{10} at 00:00 UTC\. Limit/,
  );
});

it('the admin API accepts only overrides in money that the algorithm can hold', async () => {
  await using provider = await startProvider();
  await using app = await startInProcess(configOf(provider, { rate: '$5/1d' }));
  const override = (rate: string) => admin(app, 'PUT', '/v1/limits/budget/overrides/ann', { rate });

  assert.equal((await override('100/1d')).status, 400);
  assert.equal((await override('$5000/1d')).status, 400);
  assert.equal((await override('$0.50/1d')).status, 200);
  await leaves(app, '0.500000');
});

it('a reload from tokens to money keeps neither counters nor overrides', async () => {
  await using provider = await startProvider();
  await using app = await startInProcess(
    configOf(provider, { rate: '9000/1mo', calendar: MID_MONTH, cost: 'llm-tokens' }),
  );
  await admin(app, 'PUT', '/v1/limits/budget/overrides/ann', { rate: '5000/1mo' });
  assert.equal((await chat(app)).status, 200);

  const before = JSON.parse(readFileSync(app.configFile, 'utf8')) as object;
  const budget = configOf(provider, { rate: '$1/1mo', calendar: MID_MONTH });
  writeFileSync(app.configFile, JSON.stringify({ ...before, ...budget }));
  assert.equal((await admin(app, 'POST', '/v1/reload', {})).status, 200);

  assert.equal((await chat(app)).status, 200);
  await leaves(app, '0.996499');
});

it('a reload applies a changed price', async () => {
  await using provider = await startProvider();
  await using app = await startInProcess(
    configOf(provider, { rate: '$1/1mo', calendar: MID_MONTH }),
  );

  writeFileSync(app.configFile, readFileSync(app.configFile, 'utf8').replace('$2.50', '$5'));
  assert.equal((await admin(app, 'POST', '/v1/reload', {})).status, 200);

  assert.equal((await chat(app)).status, 200);
  await leaves(app, '0.993999');
});

it('sluice top shows what each key has spent', () => {
  const limit = { name: 'budget', key: ['ip'], rates: ['$50/1mo'], mode: 'enforce' };
  const used = [
    { key: 'a', count: 12_345_678 },
    { key: 'b', count: 3_501 },
  ];
  const top = { limit: 'budget', seconds: 60, requested: [], denied: [], used };
  assert.deepEqual(topLines(limit, top, 10, undefined).slice(1), [
    '     spent throttled  key',
    '    $12.35         0  a',
    ' $0.003501         0  b',
  ]);
});
