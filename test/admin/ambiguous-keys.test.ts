/** A plain IP address in the path of a key: which counter it resets, and which rate it shows. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { problemOf } from '../support/instances/admin-server.ts';
import { startShop } from '../support/instances/shop.ts';

const KEYS = '/v1/limits/api/keys';
const ADDRESS = '192.0.2.7';

async function start(api: object) {
  const shop = await startShop({
    trustedProxies: ['127.0.0.1'],
    routes: [{ respond: {}, limits: ['api'] }],
    limits: { api: { key: 'header:x-api-key|ip', rate: '1/1h', ...api } },
  });
  const send = async (headers: Record<string, string>): Promise<number> =>
    (await request({ port: shop.app.port, headers })).status;
  return {
    ...shop,
    fromAddress: () => send({ 'x-forwarded-for': ADDRESS }),
    withKey: () => send({ 'x-api-key': ADDRESS }),
  };
}

describe('a value that is both an IP address and an API key', () => {
  it('resets neither if both have a counter, until the request names one', async () => {
    await using shop = await start({});
    await Promise.all([shop.fromAddress(), shop.withKey()]);

    const refused = await shop.admin('DELETE', `${KEYS}/${ADDRESS}`);
    assert.equal(refused.status, 409);
    assert.match(problemOf(refused).hint ?? '', /ip=.*exact=true/);
    assert.deepEqual([await shop.fromAddress(), await shop.withKey()], [429, 429]);

    await shop.admin('DELETE', `${KEYS}/ip=${ADDRESS}`);
    assert.deepEqual([await shop.fromAddress(), await shop.withKey()], [200, 429]);
    await shop.admin('DELETE', `${KEYS}/${ADDRESS}?exact=true`);
    assert.deepEqual([await shop.fromAddress(), await shop.withKey()], [429, 200]);
  });

  it('resets the only one that has a counter', async () => {
    await using shop = await start({});
    for (const send of [shop.fromAddress, shop.withKey]) {
      await send();
      assert.equal((await shop.admin('DELETE', `${KEYS}/${ADDRESS}`)).status, 200);
      assert.equal(await send(), 200);
      await shop.admin('DELETE', `${KEYS}/${ADDRESS}`);
    }
  });

  it('ends a ban unless both are banned', async () => {
    await using shop = await start({ ban: { for: '1h', after: 1 } });
    const unban = async () => (await shop.admin('DELETE', `${KEYS}/${ADDRESS}/ban`)).status;
    for (const send of [shop.withKey, shop.fromAddress, shop.fromAddress]) await send();
    assert.equal(await unban(), 200);

    for (const send of [shop.withKey, shop.fromAddress, shop.fromAddress]) await send();
    assert.equal(await unban(), 409);
    assert.deepEqual([await shop.fromAddress(), await shop.withKey()], [429, 429]);
  });
});

describe('an IP address in a limit that counts by network', () => {
  it('is shown with its own rate, and not with the rate of the first address', async () => {
    const overrides = [
      { key: '192.0.2.0', deny: true },
      { key: ADDRESS, unlimited: true },
      { key: '2001:db8::7', unlimited: true },
    ];
    await using shop = await start({ key: 'ip', ipv4Prefix: 24, overrides });

    for (const [clientIp, isLimited] of [
      [ADDRESS, false],
      ['192.0.2.8', true],
      ['2001:db8::7', false],
      ['2001:db8::8', true],
    ] as const) {
      const replies = await Promise.all([
        shop.admin('GET', `${KEYS}/${clientIp}`),
        shop.admin('POST', '/v1/search', { text: clientIp }),
        shop.admin('POST', '/v1/explain', { url: 'http://a/', clientIp }),
      ]);
      for (const reply of replies) {
        assert.equal(reply.status, 200);
        assert.equal(reply.text().includes('"remaining":1'), isLimited, reply.text());
      }
    }
  });
});
