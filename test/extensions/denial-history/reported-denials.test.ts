/** Which denials of real requests `POST /v1/search` reports for a customer. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { SearchMatch, SearchResult } from '../../../src/accounts/search/search-schema.ts';
import { request } from '../../support/clients/http.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import { metric } from '../../support/instances/metrics.ts';
import { startShop } from '../../support/instances/shop.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

type Instance = Awaited<ReturnType<typeof startShop>>;

const KEY = 'key-of-acme';
const BY_KEY = 'header:x-api-key';

/** Each limit has a route with its name as the path. */
const LIMITS = {
  'per-key': { key: BY_KEY, rate: '1/1h' },
  'per-address': { key: 'ip', rate: '1/1h' },
  shadow: { key: BY_KEY, rate: '1/1h', mode: 'shadow' },
  ban: { key: 'ip', rate: '1/1h', ban: '2h' },
  rule: { deny: true, match: { method: 'GET' } },
  strict: { key: BY_KEY, rate: '100/1h', onFailure: 'deny' },
};

function configOf(redis: Redis | undefined) {
  const routes = Object.keys(LIMITS).map((name) => ({
    match: { path: `/${name}` },
    respond: {},
    limits: [name],
  }));
  const otherwise = { respond: { status: 202 } };
  return {
    ...(redis && { redis: { url: redis.url, timeout: PATIENCE } }),
    customers: BY_KEY,
    trustedProxies: ['127.0.0.1'],
    limits: { ...LIMITS, premium: { key: BY_KEY, rate: '1/1h' } },
    routes: [
      ...routes,
      { match: { path: '/both' }, respond: {}, limits: ['shadow', 'per-key'] },
      { match: { path: '/diverted' }, respond: {}, limits: [{ limit: 'rule', otherwise }] },
      { match: { path: '/premium' }, respond: {}, limits: [{ limit: 'premium', otherwise }] },
    ],
  };
}

async function startWithCustomer(redis: Redis | undefined): Promise<Instance> {
  const instance = await startShop(configOf(redis));
  const customers = { [KEY]: { label: 'Acme' } };
  assert.equal((await instance.admin('PUT', '/v1/customers', { customers })).status, 200);
  return instance;
}

/** Sends requests one after the other, and returns their statuses. */
async function send({ app }: Instance, path: string, times: number, key = KEY): Promise<number[]> {
  const headers = { 'x-api-key': key, 'x-forwarded-for': '203.0.113.7' };
  const statuses = [];
  for (let i = 0; i < times; i++) {
    statuses.push((await request({ port: app.port, path, headers })).status);
  }
  return statuses;
}

async function find(instance: Instance, search: object): Promise<SearchMatch> {
  const reply = await instance.admin('POST', '/v1/search', search);
  const [match] = (reply.json() as SearchResult).matches;
  assert.ok(match);
  return match;
}

function countsOf({ denials = [] }: SearchMatch): Record<string, number> {
  return Object.fromEntries(denials.map(({ limit, count }) => [limit, count]));
}

describe('the denials of a customer', () => {
  it('include each enforced limit, and survive the instance that has seen them', async () => {
    await using redis = await startRedis();
    await using old = await startWithCustomer(redis);
    assert.deepEqual((await find(old, { text: 'Acme' })).denials, []);

    assert.deepEqual(await send(old, '/per-key', 2), [200, 429]);
    assert.deepEqual(await send(old, '/per-address', 4), [200, 429, 429, 429]);
    assert.deepEqual(await send(old, '/shadow', 2), [200, 200]);
    assert.deepEqual(await send(old, '/both', 1), [429]);
    assert.deepEqual(await send(old, '/diverted', 1), [202]);
    assert.deepEqual(await send(old, '/ban', 3), [200, 429, 429]);
    assert.deepEqual(await send(old, '/rule', 1), [403]);
    assert.deepEqual(await send(old, '/premium', 2), [200, 202]);
    await old.app.stop();

    await using current = await startShop(configOf(redis));
    await eventually('the customer', () => find(current, { text: 'Acme' }));
    const match = await find(current, { text: 'Acme', limit: 'per-key' });
    const counts = { 'per-key': 2, 'per-address': 3, ban: 2, rule: 2, premium: 1 };
    assert.deepEqual(countsOf(match), counts);
    for (const { firstAt, lastAt, lastAddress } of match.denials ?? []) {
      assert.ok(firstAt <= lastAt);
      assert.equal(lastAddress, '203.0.113.7');
    }
  });

  it('are not stored for allowed requests, or for a key that is not registered', async () => {
    await using redis = await startRedis();
    await using instance = await startWithCustomer(redis);

    assert.deepEqual(await send(instance, '/per-key', 1), [200]);
    assert.deepEqual(await send(instance, '/per-key', 2, 'stranger'), [200, 429]);
    const { denials, denialsUnknown } = await find(instance, { text: 'stranger' });
    await instance.app.stop();

    assert.equal(denials, undefined);
    assert.match(String(denialsUnknown), /only for registered customers/);
    assert.doesNotMatch(await redis.cli('KEYS', '*'), /denials/);
  });

  it('do not include the 503 of a limit whose store fails', async () => {
    await using redis = await startRedis();
    await using instance = await startWithCustomer(redis);

    await redis.cli('CONFIG', 'SET', 'maxmemory', '1');
    assert.deepEqual(await send(instance, '/strict', 1), [503]);
    await redis.cli('CONFIG', 'SET', 'maxmemory', '0');
    assert.deepEqual(await send(instance, '/rule', 1), [403]);

    const counts = await eventually('a denial', async () => {
      const match = await find(instance, { text: 'Acme' });
      return match.denials?.length !== 0 && countsOf(match);
    });
    assert.deepEqual(counts, { rule: 1 });
  });

  it('are reported as unknown without Redis', async () => {
    await using instance = await startWithCustomer(undefined);
    const { denials, denialsUnknown } = await find(instance, { text: 'Acme' });
    assert.equal(denials, undefined);
    assert.match(String(denialsUnknown), /only with Redis/);
  });
});

it('denials are recorded unchanged if their clients leave while Redis decides', async (t) => {
  await using redis = await startRedis();
  const limit = { key: 'ip', rate: '1/1h' };
  const otherwise = { respond: { status: 202 } };
  const config = {
    redis: { url: redis.url, timeout: PATIENCE },
    customers: `${BY_KEY}|ip`,
    trustedProxies: ['127.0.0.1'],
    limits: { plain: limit, premium: limit, other: limit },
    routes: [
      { match: { path: '/plain' }, respond: {}, limits: ['plain'] },
      { respond: {}, limits: [{ limit: 'premium', otherwise }, 'other'] },
    ],
  };
  // The reader uses up the quotas, so that the other instance cannot deny without Redis.
  await using reader = await startShop(config);
  await using instance = await startShop(config);
  const customers = { [KEY]: { label: 'Acme' }, 'ip=203.0.113.7': { label: 'Office' } };
  assert.equal((await instance.admin('PUT', '/v1/customers', { customers })).status, 200);

  const ofOffice = { 'x-forwarded-for': '203.0.113.7' };
  const ofAcme = { ...ofOffice, 'x-api-key': KEY };
  const cors = { origin: 'https://a.example', 'access-control-request-method': 'PUT' };
  const requests = [
    { method: 'GET', path: '/plain', headers: ofAcme, quota: 1 },
    { method: 'GET', path: '/premium', headers: ofAcme, quota: 1 },
    { method: 'OPTIONS', path: '/premium', headers: { ...ofOffice, ...cors }, quota: 10 },
  ];
  for (const { quota, ...sent } of requests) {
    for (let i = 0; i < quota; i++) {
      assert.equal((await request({ port: reader.app.port, ...sent })).status, 200);
    }
  }

  const reaches = async (pattern: RegExp): Promise<boolean> =>
    (await metric(instance.app.adminUrl, pattern)) === requests.length;
  redis.freeze();
  for (const { method, path, headers } of requests) {
    const fields = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    const client = await RawClient.open(t, instance.app.port);
    client.socket.end(`${method} ${path} HTTP/1.1\r\nHost: a\r\n${fields.join('')}\r\n`);
  }
  await eventually('the clients have left', () => reaches(/^sluice_requests_total/));
  redis.thaw();
  await eventually('Redis has decided', () => reaches(/^sluice_decisions_total.*(plain|premium)/));
  await instance.app.stop();

  const denialsOf = (text: string) => find(reader, { text }).then(countsOf);
  await eventually('the history', async () => 'premium' in (await denialsOf('Office')));
  // A preflight takes no alternative route, so both limits have denied it.
  assert.deepEqual(await denialsOf('Office'), { premium: 1, other: 1 });
  await eventually('the history', async () => 'premium' in (await denialsOf('Acme')));
  assert.deepEqual(await denialsOf('Acme'), { plain: 1, premium: 1 });
});
