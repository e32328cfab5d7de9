/** A request can reach another instance than the one before it, as behind a Kubernetes Service. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { PATIENCE } from '../../support/time/patience.ts';

it('an instance finds what another instance has just changed', async () => {
  await using redis = await startRedis();
  const config = { ...SHOP, redis: { url: redis.url, timeout: PATIENCE } };
  await using a = await startShop(config);
  await using b = await startShop(config);

  for (const [path, value] of [
    ['/v1/customers/secret', { label: 'ACME' }],
    ['/v1/blocked/192.0.2.7', { reason: 'scraping' }],
    ['/v1/exempt/192.0.2.7', { reason: 'partner' }],
    ['/v1/limits/api/overrides/secret', { unlimited: true }],
  ] as const) {
    await a.admin('PUT', path, value);
    assert.deepEqual((await b.admin('DELETE', path)).json(), value);
    assert.equal((await b.admin('DELETE', path)).status, 404);
  }

  await a.admin('POST', '/v1/customers', { key: 'second' });
  assert.equal((await b.admin('PATCH', '/v1/customers/second', { plan: 'pro' })).status, 200);

  await a.admin('DELETE', '/v1/customers/second');
  assert.equal((await b.admin('POST', '/v1/customers', { key: 'second' })).status, 200);

  await a.admin('POST', '/v1/customers', { key: 'third', label: 'Globex' });
  const found = await b.admin('POST', '/v1/customers/search', { text: 'Globex' });
  assert.match(found.text(), /"label":"Globex"/);
});

it('an override is checked against a customer that another instance has just added', async () => {
  await using redis = await startRedis();
  const limits = { api: { key: 'customer:team', whenMissing: 'deny', rate: '600/1m' } };
  const config = { ...SHOP, limits, redis: { url: redis.url, timeout: PATIENCE } };
  await using a = await startShop(config);
  await using b = await startShop(config);

  await a.admin('POST', '/v1/customers', { key: 'secret', team: 'acme' });
  const reply = await b.admin('PUT', '/v1/limits/api/overrides/secret', { rate: '900/1m' });

  assert.match(problemOf(reply).detail, /API key of a customer/);
});

it('an instance without its Redis does not claim that a record is missing', async () => {
  await using redis = await startRedis();
  await using instance = await startShop({
    ...SHOP,
    redis: { url: redis.url, timeout: PATIENCE },
  });
  await instance.admin('PUT', '/v1/customers/known', { label: 'ACME' });
  await redis.stop();

  for (const [method, path, body] of [
    ['PATCH', '/v1/customers/secret', { plan: 'pro' }],
    ['POST', '/v1/customers/search', { text: 'Globex' }],
  ] as const) {
    const { status, detail } = problemOf(await instance.admin(method, path, body));
    assert.equal(status, 503);
    assert.match(detail, /cannot fetch the latest changes/);
  }
  assert.equal((await instance.admin('DELETE', '/v1/customers/secret')).status, 503);
  const known = await instance.admin('POST', '/v1/customers/search', { text: 'ACME' });
  assert.equal(known.status, 200);
});

it('an instance without its Redis still ends a ban that it keeps in memory', async () => {
  await using redis = await startRedis();
  await using instance = await startShop({
    redis: { url: redis.url, timeout: PATIENCE },
    routes: [{ respond: {}, limits: ['login'] }],
    limits: { login: { key: 'ip', rate: '1/1h', sharing: 'local', ban: '1d' } },
  });
  for (let i = 0; i < 3; i++) await request({ port: instance.app.port });
  const lookUp = async () =>
    (await instance.admin('GET', '/v1/limits/login/keys/127.0.0.1')).text();
  assert.match(await lookUp(), /bannedMs/);
  await redis.stop();

  const reply = await instance.admin('DELETE', '/v1/blocked/127.0.0.1');

  assert.match(problemOf(reply).detail, /^the bans have ended, but a block may remain/);
  assert.doesNotMatch(await lookUp(), /bannedMs/);
});
