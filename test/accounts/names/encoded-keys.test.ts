/** A key with two possible IDs is one customer at every entrance. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { describe, it } from 'node:test';
import type { SearchResult } from '../../../src/accounts/search/search-schema.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startShop } from '../../support/instances/shop.ts';

const KEY = 'q3Zr8Kx1mVt0Lw5Yb7NcE2hJd9Gs4UaP6oFiRzT+W/M=';
const WRITTEN = `header:x-api-key=${KEY}`;
const IN_PATH = encodeURIComponent(WRITTEN);
const PLAIN_ID = `credential=${hashText(KEY)}`;

async function start() {
  const shop = await startShop();
  const admin = `127.0.0.1:${shop.app.adminPort}`;
  return {
    ...shop,
    run: (...args: string[]) => runInProcess([...args, '--admin', admin]),
    importByHash: () =>
      shop.admin('POST', '/v1/customers/import', {
        customers: [{ sha256: hash('sha256', KEY), label: 'Globex' }],
      }),
  };
}

describe('a Base64 key that was imported by its SHA-256', () => {
  it('gets no second customer', async () => {
    await using shop = await start();
    await shop.importByHash();
    await shop.admin('PUT', '/v1/customers/other', {});

    assert.equal((await shop.admin('POST', '/v1/customers', { key: KEY })).status, 409);
    const rotation = { key: KEY, grace: '0s' };
    assert.equal((await shop.admin('POST', '/v1/customers/other/rotate', rotation)).status, 409);
    await shop.admin('DELETE', '/v1/customers/other');
    await shop.admin('PUT', '/v1/customers', { customers: { [WRITTEN]: { label: 'Globex' } } });
    await shop.admin('PATCH', `/v1/customers/${IN_PATH}`, { plan: 'pro' });
    await shop.admin('POST', '/v1/customers/import', { customers: [{ key: KEY, team: 'g' }] });

    assert.deepEqual((await shop.admin('GET', '/v1/customers')).json(), {
      clients: [{ client: PLAIN_ID, label: 'Globex', plan: 'pro', team: 'g' }],
    });
  });

  it('is found by the key, with the counter of its requests', async () => {
    await using shop = await start();
    await shop.importByHash();
    await shop.statusOf(KEY);

    for (const text of [KEY, WRITTEN, 'Globex']) {
      const { selected } = (
        await shop.admin('POST', '/v1/search', { text })
      ).json() as SearchResult;
      assert.deepEqual(
        [selected?.client, selected?.quotas?.[0]?.counters[0]?.remaining],
        [PLAIN_ID, 599],
      );
    }
  });

  it('is blocked as that customer, and unblocked under each of its IDs', async () => {
    await using shop = await start();
    await shop.run('block', WRITTEN);
    await shop.importByHash();

    const { stdout, stderr } = await shop.run('block', WRITTEN);
    assert.deepEqual([stdout, stderr], [`${PLAIN_ID} (Globex) is blocked\n`, '']);

    assert.equal((await shop.run('unblock', WRITTEN)).code, 0);
    assert.equal(await shop.statusOf(KEY), 200);
  });

  it('loses an earlier denial by its key', async () => {
    await using shop = await start();
    const path = `/v1/limits/api/overrides/${IN_PATH}`;
    await shop.admin('PUT', path, { deny: true });
    await shop.importByHash();
    assert.equal(await shop.statusOf(KEY), 403);

    assert.equal((await shop.admin('DELETE', path)).status, 200);
    assert.equal(await shop.statusOf(KEY), 200);
  });
});

it('an unblock in the admin API names the block under the other ID of the key', async () => {
  await using shop = await start();
  await shop.admin('PUT', `/v1/blocked/${IN_PATH}`, {});
  await shop.admin('PUT', `/v1/blocked/${PLAIN_ID}`, {});

  const unblock = async () => (await shop.admin('DELETE', `/v1/blocked/${IN_PATH}`)).json();

  assert.deepEqual(await unblock(), { stillBlockedBy: PLAIN_ID });
  assert.deepEqual(await unblock(), {});
});

it('sluice block names the customer of a key that contains escapes', async () => {
  await using shop = await start();
  const key = 'Zq81nRv0%2Bm4Tb7Yc%3Dw2Hs6Kd';
  await shop.admin('POST', '/v1/customers', { key, label: 'ACME' });

  const { stdout, stderr } = await shop.run('block', `header:x-api-key=${key}`);

  assert.match(stdout, /\(ACME\) is blocked/);
  assert.deepEqual([stderr, await shop.statusOf(key)], ['', 403]);
});

it('a rotation asks about a block under the other ID of the key, or says that it has none', async () => {
  await using shop = await start();
  await shop.admin('POST', '/v1/customers', { key: KEY });
  await shop.admin('PUT', `/v1/blocked/${PLAIN_ID}`, {});
  const rotate = (name: string, body: object) =>
    shop.admin('POST', `/v1/customers/${name}/rotate`, { grace: '1d', ...body });

  assert.equal((await rotate(IN_PATH, { key: 'second' })).status, 409);
  await rotate(IN_PATH, { key: 'second', block: 'keep' });
  assert.equal(await shop.statusOf('second'), 403);

  await shop.admin('POST', '/v1/customers', { key: 'other' });
  assert.match((await rotate('other', { key: 'third', block: 'keep' })).text(), /is not blocked/);
});

it('an exemption of the key does not replace the exemption of its unused ID', async () => {
  await using shop = await start();
  await shop.admin('PUT', `/v1/exempt/${PLAIN_ID}`, {});
  await shop.admin('PUT', `/v1/exempt/${IN_PATH}`, {});

  assert.equal(
    ((await shop.admin('GET', '/v1/exempt')).json() as { clients: [] }).clients.length,
    2,
  );
});

it('a pasted key with escapes names the customer that its requests have', async () => {
  await using shop = await start();
  const key = 'dup%2Bfour';
  await shop.admin('POST', '/v1/customers', { key });
  await shop.admin('POST', '/v1/customers/import', {
    customers: [{ sha256: hash('sha256', key) }],
  });

  assert.equal((await shop.run('customer', 'remove', `header:x-api-key=${key}`)).code, 0);
  assert.equal(await shop.statusOf(key), 401);
});
