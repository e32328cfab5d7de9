/** `If-None-Match` keeps a change from replacing a record. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { PATIENCE } from '../../support/time/patience.ts';

type Shop = Awaited<ReturnType<typeof startShop>>;

async function create({ app }: Shop, method: string, path: string, body: object): Promise<number> {
  const headers = { 'content-type': 'application/json', 'if-none-match': '*' };
  const reply = await request({
    port: app.adminPort,
    method,
    path,
    headers,
    body: JSON.stringify(body),
  });
  return reply.status;
}

it('of two simultaneous creations on two instances, one gets a 412', async () => {
  await using redis = await startRedis();
  const config = { ...SHOP, redis: { url: redis.url, timeout: PATIENCE } };
  await using a = await startShop(config);
  await using b = await startShop(config);

  for (const [path, values] of [
    ['/v1/customers/secret', [{ label: 'A' }, { label: 'B' }]],
    ['/v1/teams/acme', [{ label: 'A' }, { label: 'B' }]],
    ['/v1/blocked/192.0.2.7', [{ reason: 'a' }, { reason: 'b' }]],
    ['/v1/exempt/192.0.2.7', [{ reason: 'a' }, { reason: 'b' }]],
    ['/v1/limits/api/overrides/secret', [{ rate: '1/1m' }, { rate: '2/1m' }]],
  ] as const) {
    const statuses = await Promise.all([
      create(a, 'PUT', path, values[0]),
      create(b, 'PUT', path, values[1]),
    ]);

    assert.deepEqual(statuses.toSorted(), [200, 412], path);
    assert.deepEqual((await a.admin('GET', path)).json(), values[statuses.indexOf(200)]);

    await a.admin('DELETE', path);
    assert.equal(await create(b, 'PUT', path, values[1]), 200, path);
  }
});

it('a request that changes several records refuses the header', async () => {
  await using shop = await startShop();
  await shop.admin('PUT', '/v1/customers/old', { label: 'ACME' });

  assert.equal(await create(shop, 'PUT', '/v1/customers', { customers: { old: {} } }), 400);
  assert.equal(await create(shop, 'POST', '/v1/customers/import', { customers: [] }), 400);
  assert.equal(
    await create(shop, 'POST', '/v1/customers/old/rotate', { key: 'k', grace: '0s' }),
    400,
  );
  assert.deepEqual((await shop.admin('GET', '/v1/customers/old')).json(), { label: 'ACME' });
});
