/** Invoices name the customer however the API key is sent, and show models and money. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

interface Row {
  readonly key: string;
  readonly label: string;
  readonly units: number;
  readonly to: string;
  readonly quota?: number;
  readonly percentUsed?: number;
}

const KEYS = {
  alone: 'header:authorization',
  first: 'header:authorization|ip',
  later: 'cookie:api_key|header:authorization',
  shared: 'header:authorization|header:x-api-key',
  combined: ['header:authorization', 'method'],
  tagged: ['cookie:session|header:authorization', 'header:host'],
};
const ALL_KEYS = { ...KEYS, long: ['ip', 'header:authorization', 'header:x-project'] };
/** The first day of a customer's months, which differs from that of the limits. */
const OWN_FIRST_DAY = MID_MONTH.firstDay + 1;
const OVERRIDES = [
  { key: 'in-file', rate: '2000/1mo' },
  { key: 'partner-*', rate: '3000/1mo' },
];

describe('a key in Authorization, without plans or customers', () => {
  let redis: Redis;
  let app: RunningApp;

  before(async () => {
    const limits = Object.entries(ALL_KEYS).map(([name, key]) => {
      const overrides = name === 'alone' || name === 'first' ? OVERRIDES : [];
      return [name, { key, rate: '1000/1mo', overrides, calendar: MID_MONTH }];
    });
    redis = await startRedis();
    app = await startInProcess({
      redis: { url: redis.url, timeout: PATIENCE },
      routes: Object.keys(ALL_KEYS).map((name) => ({
        match: { path: `/${name}` },
        respond: { status: 204 },
        limits: [name],
      })),
      limits: Object.fromEntries(limits),
    });
  });

  after(async () => {
    await app[Symbol.asyncDispose]();
    await redis[Symbol.asyncDispose]();
  });

  async function put(path: string, value: object): Promise<void> {
    const headers = { 'content-type': 'application/json' };
    const body = JSON.stringify(value);
    const reply = await request({ port: app.adminPort, method: 'PUT', path, headers, body });
    assert.equal(reply.status, 200, reply.text());
  }

  /** Sends a request, and returns the quota that has applied to it. */
  async function send(limit: string, authorization: string): Promise<number> {
    const reply = await request({ port: app.port, path: `/${limit}`, headers: { authorization } });
    return Number(/q=(\d+)/.exec(String(reply.header('ratelimit-policy')))?.[1]);
  }

  function rowOf(limit: string, label: string, units: number): Promise<Row> {
    return eventually(`${label} has used ${units} units of ${limit}`, async () => {
      const reply = await request({ port: app.adminPort, path: `/v1/limits/${limit}/usage` });
      const { usage } = reply.json() as { usage: Row[] };
      return usage.find((row) => row.label === label && row.units === units);
    });
  }

  it('has one row with the label, the hash and the first day of its record', async () => {
    await put('/v1/customers/header:authorization=k1', { label: 'ACME', firstDay: OWN_FIRST_DAY });
    for (const limit of Object.keys(KEYS)) {
      for (const spelling of ['Bearer k1', 'bearer  k1', 'Token k1', 'k1']) {
        await send(limit, spelling);
      }
    }

    for (const limit of Object.keys(KEYS)) {
      const { key, to } = await rowOf(limit, 'ACME', 4);
      const tag = limit === 'tagged' ? 'header:authorization=' : '';
      assert.equal(key.split(',')[0], tag + hashText('k1'), limit);
      assert.match(to, new RegExp(`-0?${OWN_FIRST_DAY}T00:00`), limit);
    }
  });

  it('has a key that resets the quota, even if the key hides its customer', async () => {
    await put('/v1/customers/header:authorization=k4', { firstDay: OWN_FIRST_DAY });
    const headers = { authorization: 'k4', 'x-project': 'p'.repeat(60) };
    const remaining = async () => {
      const reply = await request({ port: app.port, path: '/long', headers });
      return /;a=(\d+)/.exec(String(reply.header('ratelimit')))?.[1];
    };
    assert.equal(await remaining(), '999');

    const { key } = await rowOf('long', '', 1);
    assert.match(key, /^sha256=[^,]+$/);
    await request({ port: app.adminPort, method: 'DELETE', path: `/v1/limits/long/keys/${key}` });
    assert.equal(await remaining(), '999');
  });

  it('has the same hash in its counter, its record and its row', async () => {
    const counterId = hashText('k2');
    await put(`/v1/customers/credential=${counterId}`, { label: 'Beta' });
    await send('alone', 'Bearer k2');

    assert.equal((await rowOf('alone', 'Beta', 1)).key, counterId);
    assert.match(String(await redis.cli('KEYS', `*:c:alone:*{${counterId}}`)), /sha256=/);
  });

  it('has one override, which can be written with or without the scheme', async () => {
    for (const limit of ['alone', 'first']) {
      assert.equal(await send(limit, 'Bearer in-file'), 2_000);
      assert.equal(await send(limit, 'Bearer partner-1'), 3_000);

      await put(`/v1/limits/${limit}/overrides/k3`, { rate: '5000/1mo' });
      assert.equal(await send(limit, 'Bearer k3'), 5_000);
      await put(`/v1/limits/${limit}/overrides/Bearer%20k3`, { rate: '6000/1mo' });
      assert.equal(await send(limit, 'Bearer k3'), 6_000);
    }
  });
});

describe('a budget in money', () => {
  it('is listed in dollars and by model, with estimates apart', async () => {
    await using redis = await startRedis();
    await using upstream = await startUpstream((message, response) => {
      const usage = { prompt_tokens: 1_000, completion_tokens: 100 };
      const choices = [{ message: { content: 'Hello' } }];
      message.resume().on('end', () => {
        response.setHeader('content-type', 'application/json');
        response.end(
          JSON.stringify(message.headers['x-silent'] ? { choices } : { choices, usage }),
        );
      });
    });
    await using app = await startInProcess({
      redis: { url: redis.url, timeout: PATIENCE },
      upstreams: { llm: { servers: [`http://127.0.0.1:${upstream.port}`] } },
      routes: [{ upstream: 'llm', limits: ['budget'] }],
      limits: {
        budget: {
          key: 'header:authorization',
          rate: '$50/1mo',
          calendar: MID_MONTH,
          cost: { 'llm-price': { defaultPrice: { input: 2, output: 10 } } },
        },
      },
    });

    const ask = (model: string, headers = {}) =>
      request({
        port: app.port,
        method: 'POST',
        path: '/v1/chat/completions',
        headers: { authorization: 'Bearer k1', 'content-type': 'application/json', ...headers },
        body: JSON.stringify({ model, messages: [{ role: 'user', content: 'Hi' }] }),
      });
    for (const model of ['own-ä', 'own-ä', '=own b']) await ask(model);
    await ask('own-silent', { 'x-silent': '1' });

    const path = '/v1/limits/budget/usage';
    const list = async (query: string) => {
      const reply = await request({ port: app.adminPort, path: path + query });
      return (reply.json() as { usage: Record<string, unknown>[] }).usage;
    };
    const total = await eventually('the last request is listed', async () =>
      (await list('')).find((row) => row['estimatedRequests'] === 1),
    );
    assert.partialDeepStrictEqual(total, { units: 9_000, amount: '0.009000', currency: 'USD' });

    const byModel = await list('?by=model');
    assert.deepEqual(
      byModel.map(({ model, amount, estimatedUnits }) => [model, amount, estimatedUnits]),
      [
        ['own-ä', '0.006000', 0],
        ['=own b', '0.003000', 0],
        ['own-silent', '0.000000', total['estimatedUnits']],
      ],
    );

    const headers = { accept: 'text/csv' };
    const csv = await request({ port: app.adminPort, path: `${path}?by=model`, headers });
    assert.match(
      csv.text(),
      /,estimatedRequests,amount,estimatedAmount,currency,model,incompleteUntil,adjustedUnits\r\n/,
    );
    assert.match(csv.text(), /,"0\.003000","0\.000000","USD","'=own b","","0"\r\n/);
  });
});

describe('the usage list', () => {
  it('has the quota of each customer and the percentage used, unless it is unknown', async () => {
    const key = 'header:x-api-key';
    const quota = { rate: ['100/12h', '300/1mo'], calendar: MID_MONTH };
    const plans = { pro: { rate: '400/1mo' }, internal: { unlimited: true } };
    await using redis = await startRedis();
    await using app = await startInProcess({
      redis: { url: redis.url, timeout: PATIENCE },
      customers: key,
      routes: [{ respond: { status: 204 }, limits: ['monthly', 'patterns', 'by-method'] }],
      limits: {
        monthly: { key, ...quota, plans, overrides: [{ key: 'in-file', rate: '50/1mo' }] },
        patterns: { key, ...quota, overrides: [{ key: 'in-*', rate: '50/1mo' }] },
        'by-method': { key: 'method', ...quota, plans },
      },
    });
    const records = {
      '/v1/customers/header:x-api-key=pro': { plan: 'pro', firstDay: OWN_FIRST_DAY },
      '/v1/customers/header:x-api-key=internal': { plan: 'internal' },
      '/v1/limits/monthly/overrides/raised': { rate: '1000/1mo' },
    };
    for (const [path, record] of Object.entries(records)) {
      const headers = { 'content-type': 'application/json' };
      const body = JSON.stringify(record);
      await request({ port: app.adminPort, method: 'PUT', path, headers, body });
    }

    const expected = {
      free: [300, 0.33],
      pro: [400, 0.25],
      internal: [undefined, undefined],
      'in-file': [50, 2],
      raised: [1_000, 0.1],
    };
    const names = Object.keys(expected);
    for (const name of names) await request({ port: app.port, headers: { 'x-api-key': name } });
    const rowsOf = (limit: string): Promise<Row[]> =>
      eventually(`all requests are listed for ${limit}`, async () => {
        const reply = await request({ port: app.adminPort, path: `/v1/limits/${limit}/usage` });
        const { usage } = reply.json() as { usage: Row[] };
        const total = usage.reduce((sum, { units }) => sum + units, 0);
        return total === names.length ? usage : undefined;
      });

    const rows = await rowsOf('monthly');
    for (const [name, numbers] of Object.entries(expected)) {
      const row = rows.find((each) => each.key === hashText(name));
      assert.deepEqual([row?.quota, row?.percentUsed], numbers, name);
    }
    for (const row of [...(await rowsOf('patterns')), ...(await rowsOf('by-method'))]) {
      assert.equal(row.quota, undefined);
    }
  });

  it('has the quota of an override that is written with Bearer', async () => {
    const overrides = [
      { key: 'Bearer partner', rate: '50/1mo' },
      { key: 'partner*', rate: '70/1mo' },
    ];
    await using redis = await startRedis();
    await using app = await startInProcess({
      redis: { url: redis.url, timeout: PATIENCE },
      routes: [{ respond: { status: 204 }, limits: ['monthly'] }],
      limits: {
        monthly: { key: 'header:authorization', rate: '300/1mo', overrides, calendar: MID_MONTH },
      },
    });

    await request({ port: app.port, headers: { authorization: 'Bearer partner' } });
    const row = await eventually('the request is listed', async () => {
      const list = await request({ port: app.adminPort, path: '/v1/limits/monthly/usage' });
      return (list.json() as { usage: Row[] }).usage[0];
    });
    assert.deepEqual([row.key, row.quota], [hashText('partner'), 50]);
  });
});
