/** A block says whom it has stopped, and whether it may have stopped no client. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { problemOf } from '../../support/instances/admin-server.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { PATIENCE } from '../../support/time/patience.ts';

type Shop = Awaited<ReturnType<typeof startShop>>;

const KEY = 'sk-live-4f9c2a71';
const UNKNOWN = /no customer is registered with this API key/;

function run({ app }: Shop, args: string[], options: Parameters<typeof runInProcess>[1] = {}) {
  return runInProcess([...args, '--admin', `127.0.0.1:${app.adminPort}`], options);
}

const block = (shop: Shop, key: string) => run(shop, ['block', `header:x-api-key=${key}`]);

it('names the customer of a key, and warns if no customer has it', async () => {
  await using shop = await startShop();
  assert.equal((await block(shop, 'before-any-customer')).stderr, '');
  await shop.admin('PUT', `/v1/customers/${KEY}`, { label: 'Globex' });
  await shop.admin('PUT', '/v1/customers/unlabeled', { team: 'acme' });

  const mistyped = await block(shop, KEY.slice(0, -1));
  assert.equal(mistyped.code, 0);
  assert.match(mistyped.stderr, UNKNOWN);
  assert.equal(await shop.statusOf(KEY.slice(0, -1)), 403);

  const right = await block(shop, KEY);
  assert.match(right.stdout, /\(Globex\) is blocked/);
  assert.equal(right.stderr, '');
  assert.match((await block(shop, 'unlabeled')).stdout, /team acme\) is blocked/);
  assert.equal((await run(shop, ['block', '192.0.2.7'])).stderr, '');
});

it('finds a customer that another instance has just added', async () => {
  await using redis = await startRedis();
  const config = { ...SHOP, redis: { url: redis.url, timeout: PATIENCE } };
  await using a = await startShop(config);
  await using b = await startShop(config);
  await b.admin('PUT', '/v1/customers/other', {});

  await a.admin('PUT', `/v1/customers/${KEY}`, { label: 'Globex' });
  const reply = await b.admin('PUT', `/v1/blocked/header:x-api-key=${KEY}`, {});

  assert.deepEqual(reply.json(), { customer: { label: 'Globex' } });
});

it('reveals no customer to a token with only the scope block', async () => {
  const [token, onCall] = ['root-token-0123456789', 'on-call-token-0123456789'];
  const tokens = { 'on-call': { token: onCall, may: ['block'] } };
  await using shop = await startShop({ ...SHOP, admin: { listen: '127.0.0.1:0', token, tokens } });
  const root = { env: { SLUICE_ADMIN_TOKEN: token }, input: KEY };
  assert.equal((await run(shop, ['customer', 'add', '--label', 'Globex'], root)).code, 0);

  for (const key of [KEY, 'unknown', 'YWJjZA==']) {
    const args = ['block', `header:x-api-key=${key}`];
    const { code, stdout, stderr } = await run(shop, args, { env: { SLUICE_ADMIN_TOKEN: onCall } });
    assert.deepEqual([code, stderr], [0, '']);
    assert.match(stdout, /^credential=\S+ is blocked\n$/);
  }
});

it('an instance that only serves Envoy refuses blocks and rotations', async () => {
  await using redis = await startRedis();
  await using service = await startShop({
    redis: { url: redis.url, timeout: PATIENCE },
    rateLimitService: { listen: '127.0.0.1:0', config: temporaryFolder('rls') },
  });

  for (const [method, path, body] of [
    ['PUT', '/v1/blocked/192.0.2.9', {}],
    ['POST', '/v1/customers/jwt:sub=42/rotate', { key: 'new', grace: '0s' }],
  ] as const) {
    const { status, detail } = problemOf(await service.admin(method, path, body));
    assert.equal(status, 400);
    assert.match(detail, /only serves Envoy/);
  }
  assert.equal((await run(service, ['block', '192.0.2.9'])).code, 1);
});
