/**
 * Runs the final files of three guides, and reads them as an operator does. The `RateLimit` header,
 * the lookup, `sluice top`, the dashboard's data and the usage list must agree on who a client is,
 * on its limit, and on what is left.
 */
import assert from 'node:assert/strict';
import type { RequestListener } from 'node:http';
import { it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import type { Reply } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { configOf, GUIDES, inMidMonth, readFinalFile, redisAt } from '../../support/docs/guide.ts';
import { LLM_FORMATS } from '../../support/inputs/llm-formats.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runSluice } from '../../support/instances/gateway-process.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const MODEL = 'gpt-4o';
/** List prices change. With these, each answer costs $1. */
const COST = `{ llm-price: { prices: [{ model: ${MODEL}, input: 1, output: 1 }] } }`;
const TOKENS = { input: 500_000, cached: 0, output: 500_000 };
/** The units of a budget. */
const DOLLAR = 1_000_000;

/** Who a client is, as lists show it. */
interface Identity {
  readonly key: string;
  /** The key in plain text, if the limit has `showKey`. */
  readonly name?: string;
  readonly label?: string;
  /** What `sluice top` says about the plan or the override of the client. */
  readonly plan?: string;
}

interface Quota {
  readonly limit: number;
  readonly remaining: number;
}

interface Snapshot {
  readonly limits: readonly { name: string; top?: { requested: readonly Identity[] } }[];
}

interface UsageRow extends Identity {
  readonly units: number;
  readonly quota?: number;
  readonly percentUsed?: number;
}

const respondAsModel: RequestListener = (message, response) => {
  message.resume();
  response.setHeader('content-type', 'application/json');
  response.end(JSON.stringify({ ...LLM_FORMATS.chat.response('Hello', TOKENS), model: MODEL }));
};

/** Starts the final file of a guide with Redis, and one server for all of its upstreams. */
async function startGuide(guide: string, handler = respondAsModel): Promise<RunningApp> {
  await using stack = new AsyncDisposableStack();
  const redis = stack.use(await startRedis());
  const server = stack.use(await startUpstream(handler));
  const file = inMidMonth(readFinalFile(guide)).replace(/\$\{OPENAI_API_KEY\}/g, 'sk-provider');
  // On a busy machine, a window of one minute could move on before the operator has looked.
  const config = configOf(file.replaceAll(/\/1m\b/g, '/1h'), {
    ...redisAt(redis.url),
    'http://127.0.0.1:3000': server.url,
    'http://127.0.0.1:8000': server.url,
    'https://api.openai.com': server.url,
    'llm-price': COST,
  });
  const app = stack.use(await startInProcess(config));
  const owned = stack.move();
  return { ...app, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

async function get({ adminPort }: RunningApp, path: string): Promise<unknown> {
  const reply = await request({ port: adminPort, path });
  assert.equal(reply.status, 200, reply.text());
  return reply.json();
}

async function put({ adminPort }: RunningApp, path: string, record: object): Promise<void> {
  const headers = { 'Content-Type': 'application/json' };
  const body = JSON.stringify(record);
  const reply = await request({ port: adminPort, method: 'PUT', path, headers, body });
  assert.equal(reply.status, 200, reply.text());
}

/** Returns a parameter of one limit in the header `RateLimit` or `RateLimit-Policy`. */
function parameterIn(reply: Reply, header: string, limit: string, name: string): string {
  const field = reply.header(header) ?? '';
  const value = new RegExp(`"${limit}"[^,]*?;${name}="?([^;,"]+)`).exec(field)?.[1];
  return value ?? assert.fail(`${header} has no ${name} for ${limit}: ${field}`);
}

function quotaInHeaders(reply: Reply, limit: string): Quota {
  return {
    limit: Number(parameterIn(reply, 'ratelimit-policy', limit, 'q')),
    remaining: Number(parameterIn(reply, 'ratelimit', limit, 'a')),
  };
}

/** Returns the only counter of a key. The dashboard's dialog of a client shows the same data. */
async function lookUp(app: RunningApp, limit: string, key: string) {
  const path = `/v1/limits/${limit}/keys/${encodeURIComponent(key)}`;
  const { counters } = (await get(app, path)) as {
    counters: (Partial<Quota> & { used?: number })[];
  };
  assert.equal(counters.length, 1);
  return counters[0] ?? assert.fail();
}

/** Asserts that the lookup shows this quota, for each way to write the key. */
async function assertLookedUp(app: RunningApp, name: string, keys: string[], quota: Quota) {
  for (const key of keys) {
    const { limit, remaining } = await lookUp(app, name, key);
    assert.deepEqual({ limit, remaining }, quota, `${name} of ${key}`);
  }
}

/** Asserts that the dashboard's data and `sluice top` list one client for each of these limits. */
async function assertListed(app: RunningApp, clients: Record<string, Identity>): Promise<void> {
  const snapshot = (await get(app, '/v1/snapshot')) as Snapshot;
  const top = await runSluice(['top', '--admin', `127.0.0.1:${app.adminPort}`, '--once']);
  assert.equal(top.code, 0, top.stderr);

  for (const [limit, client] of Object.entries(clients)) {
    const listed = snapshot.limits.find(({ name }) => name === limit)?.top?.requested;
    assert.deepEqual(
      listed?.map(({ key, name, label }) => [key, name, label]),
      [[client.key, client.name, client.label]],
      limit,
    );

    const lines = top.stdout.split('\n');
    const heading = lines.findIndex((line) => line.startsWith(`${limit}: `));
    const notes = [client.label, client.plan].filter(Boolean).join(', ');
    const title = (client.name ?? client.key) + (notes ? ` (${notes})` : '');
    assert.ok(heading >= 0 && lines[heading + 2]?.endsWith(`  ${title}`), top.stdout);
  }
}

/** Asserts that the usage list has only this client, with this quota. */
async function assertBilled(app: RunningApp, limit: string, client: Identity, quota: Quota) {
  const used = quota.limit - quota.remaining;
  const rows = await eventually(`${limit} lists ${used} units`, async () => {
    const { usage } = (await get(app, `/v1/limits/${limit}/usage`)) as { usage: UsageRow[] };
    return usage[0]?.units === used ? usage : undefined;
  });
  const percentUsed = Math.floor((used * 10_000) / quota.limit) / 100;
  assert.deepEqual(
    rows.map((row) => [row.key, row.label, row.quota, row.percentUsed]),
    [[client.key, client.label ?? '', quota.limit, percentUsed]],
  );
}

it('an operator who sells an API sees what a paying team sees', async () => {
  await using app = await startGuide(GUIDES.selling);
  await put(app, '/v1/customers/abc', { team: 'acme', plan: 'pro', label: 'Shop' });
  await put(app, '/v1/customers/def', { team: 'acme', plan: 'pro' });
  for (let i = 0; i < 19; i++) await request({ port: app.port, headers: { 'X-Api-Key': 'abc' } });
  const reply = await request({ port: app.port, headers: { 'X-Api-Key': 'abc' } });

  const team = { key: 'acme', plan: 'plan pro' };
  const monthly = quotaInHeaders(reply, 'monthly');
  assert.deepEqual(monthly, { limit: 1_000_000, remaining: 999_980 });
  await assertLookedUp(app, 'monthly', [team.key], monthly);
  await assertBilled(app, 'monthly', { ...team, label: 'acme' }, monthly);

  const shop = { key: hashText('abc'), label: 'Shop', plan: 'plan pro' };
  await assertLookedUp(app, 'per-key', [shop.key, 'abc'], quotaInHeaders(reply, 'per-key'));

  // An address does not reveal the plan of its customer.
  const address = { key: '127.0.0.1' };
  const perAddress = quotaInHeaders(reply, 'per-address');
  const { limit, remaining, used } = await lookUp(app, 'per-address', address.key);
  assert.deepEqual([limit, remaining], [undefined, undefined]);
  assert.equal(used, perAddress.limit - perAddress.remaining);

  await assertListed(app, { monthly: team, 'per-key': shop, 'per-address': address });
});

it('an operator of LLM budgets sees what a colleague with a raised budget sees', async () => {
  const call = Promise.withResolvers<() => void>();
  await using app = await startGuide(GUIDES.budgets, (message, response) =>
    call.resolve(() => respondAsModel(message, response)),
  );
  await put(app, '/v1/customers/sk-ada', { label: 'Ada' });
  await put(app, '/v1/limits/budget/overrides/sk-ada', { rate: '$500/1mo' });
  const replied = request({
    port: app.port,
    method: 'POST',
    path: '/v1/chat/completions',
    headers: { Authorization: 'Bearer sk-ada', 'Content-Type': 'application/json' },
    body: JSON.stringify({ model: MODEL, messages: [{ role: 'user', content: 'Hi' }] }),
  });

  // The header shows the budget before the price is known, as a lookup during the call does.
  const respond = await call.promise;
  const { limit, remaining: duringCall } = await lookUp(app, 'budget', 'sk-ada').finally(respond);
  assert.deepEqual(quotaInHeaders(await replied, 'budget'), { limit, remaining: duringCall });

  const budget = { limit: 500 * DOLLAR, remaining: 499 * DOLLAR };
  const ada = { key: hashText('sk-ada'), label: 'Ada' };
  await assertBilled(app, 'budget', ada, budget);
  await eventually('the price is settled', async () => {
    const { remaining } = await lookUp(app, 'budget', 'sk-ada');
    return remaining === budget.remaining;
  });
  await assertLookedUp(app, 'budget', [ada.key, 'sk-ada', 'Bearer sk-ada'], budget);
  await assertListed(app, { budget: { ...ada, plan: 'override' }, parallel: ada });
});

it('an operator of an application sees what a tenant sees', async () => {
  await using app = await startGuide(GUIDES.tenants);
  const headers = { 'X-Tenant': 'acme' };
  for (let i = 0; i < 4; i++) await request({ port: app.port, headers });
  const reply = await request({ port: app.port, headers });

  const tenant = { key: hashText('acme'), name: 'acme' };
  const requests = quotaInHeaders(reply, 'requests');
  assert.deepEqual(requests, { limit: 600, remaining: 595 });
  await assertLookedUp(app, 'requests', [tenant.key, tenant.name], requests);
  await assertLookedUp(app, 'per-address', ['127.0.0.1'], quotaInHeaders(reply, 'per-address'));
  await assertListed(app, { requests: tenant, 'per-tenant': tenant });
});
