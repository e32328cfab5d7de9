/** What the admin API allows and reports for the keys of a team, especially of a blocked team. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PAGE_SIZE } from '../../../src/accounts/route-options.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const ACME = '/v1/blocked/customer:team=acme';
const ADA = '/v1/customers/ada';
const SCOPES = { sales: ['customers'], oncall: ['block'], both: ['customers', 'block'] };

type Token = keyof typeof SCOPES;

async function start(settings: object = {}) {
  const tokenOf = (name: string): string => `the-token-with-the-name-${name}`;
  const tokens = Object.fromEntries(
    Object.entries(SCOPES).map(([name, may]) => [name, { token: tokenOf(name), may }]),
  );
  const shop = await startShop({ ...SHOP, admin: { listen: '127.0.0.1:0', tokens }, ...settings });
  const call = (token: Token, method: string, path: string, body?: object) =>
    request({
      port: shop.app.adminPort,
      method,
      path,
      headers: { authorization: `Bearer ${tokenOf(token)}`, 'content-type': 'application/json' },
      ...(body && { body: JSON.stringify(body) }),
    });
  return { ...shop, call };
}

const WAYS_OUT = [
  ['PATCH', ADA, { team: 'other' }],
  ['PATCH', ADA, { team: null }],
  ['PATCH', ADA, { expires: '2100-01-01T00:00:00Z' }],
  ['PUT', ADA, { label: 'Ada' }],
  ['PUT', ADA, { team: 'acme', expires: '2000-01-01T00:00:00Z' }],
  ['PUT', '/v1/customers', { customers: { ada: { team: 'other' }, new: {} } }],
  ['DELETE', ADA, undefined],
] as const;

describe('a key of a blocked team', () => {
  for (const place of ['a record', 'the file']) {
    it(`leaves the team only with the scope block, if ${place} has the block`, async () => {
      await using shop = await start(place === 'the file' ? { block: ['customer:team=acme'] } : {});
      if (place === 'a record') await shop.call('oncall', 'PUT', ACME, {});

      for (const [method, path, body] of WAYS_OUT) {
        assert.equal((await shop.call('sales', 'PUT', ADA, { team: 'acme' })).status, 200);

        const { status, detail } = problemOf(await shop.call('sales', method, path, body));
        assert.equal(status, 403, `${method} ${JSON.stringify(body)}`);
        assert.match(
          detail,
          /lacks the scope "block", .* leave the blocked team customer:team=acme/,
        );
        assert.deepEqual((await shop.call('sales', 'GET', ADA)).json(), { team: 'acme' });
        assert.equal(await shop.statusOf('ada'), 403);

        assert.equal((await shop.call('both', method, path, body)).status, 200);
      }
    });
  }

  it('can get another plan and label, and leaves once the team is unblocked', async () => {
    await using shop = await start();
    await shop.call('sales', 'PUT', ADA, { team: 'acme', expires: '2100-01-01T00:00:00Z' });
    await shop.call('oncall', 'PUT', ACME, {});

    const patch = async (body: object) => (await shop.call('sales', 'PATCH', ADA, body)).status;
    assert.equal(await patch({ plan: 'pro', label: 'Ada' }), 200);
    assert.equal(await patch({ expires: null, team: 'acme' }), 200);
    await shop.call('oncall', 'DELETE', ACME);
    assert.equal(await patch({ team: 'other' }), 200);
  });

  it('stays if another instance has only just blocked the team', async () => {
    await using redis = await startRedis();
    const shared = { redis: { url: redis.url, timeout: PATIENCE } };
    await using here = await start(shared);
    await using there = await start(shared);
    await here.call('sales', 'PUT', ADA, { team: 'acme' });

    await there.call('oncall', 'PUT', ACME, {});
    assert.equal((await here.call('sales', 'PATCH', ADA, { team: 'other' })).status, 403);
  });

  it('is reported as still blocked when only the key is unblocked', async () => {
    await using shop = await start();
    const key = '/v1/blocked/header:x-api-key=ada';
    await shop.call('sales', 'PUT', ADA, { team: 'acme' });
    await shop.call('oncall', 'PUT', ACME, {});
    await shop.call('oncall', 'PUT', key, {});

    const removed = await shop.call('oncall', 'DELETE', key);
    assert.deepEqual(removed.json(), { stillBlockedBy: 'customer:team=acme' });
    const { status, hint } = problemOf(await shop.call('oncall', 'DELETE', key));
    assert.deepEqual([status, hint], [404, 'unblock that team instead']);
  });
});

it('GET /v1/customers?team= lists exactly the keys of that team, in pages', async () => {
  await using shop = await startShop();
  const keys = Array.from({ length: PAGE_SIZE + 5 }, (_, i) => `key-${i}`);
  const members = Object.fromEntries(keys.map((key) => [key, { team: 'Blue & Co' }]));
  const customers = { ...members, other: { team: 'blue & co' }, alone: {} };
  await shop.admin('PUT', '/v1/customers', { customers });

  const pageOf = async (query: Record<string, string>) => {
    const reply = await shop.admin('GET', `/v1/customers?${new URLSearchParams(query)}`);
    return reply.json() as { clients: { client: string }[]; next?: string };
  };
  const first = await pageOf({ team: 'Blue & Co' });
  const second = await pageOf({ team: 'Blue & Co', after: first.next ?? '' });
  assert.equal(second.next, undefined);
  assert.deepEqual(
    [...first.clients, ...second.clients].map(({ client }) => client),
    keys.map((key) => `credential=${hashText(key)}`).sort(),
  );
  assert.deepEqual(await pageOf({ team: 'nobody' }), { clients: [] });
  assert.equal((await shop.admin('GET', '/v1/customers?team=')).status, 400);
  assert.equal((await shop.admin('GET', '/v1/blocked?team=acme')).status, 400);
});
