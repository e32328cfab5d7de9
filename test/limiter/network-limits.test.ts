/** `ipv4Prefix` and `ipv6Prefix` of one limit. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { countedAddress } from '../../src/base/network/counted-address.ts';
import { createLimiter } from '../../src/library/index.ts';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';

const NETWORKS = { key: 'ip', rate: '1/1h', ipv4Prefix: 24, ipv6Prefix: 48 };

function start(overrides: readonly object[] = []): Promise<RunningApp> {
  return startInProcess({
    trustedProxies: ['127.0.0.1'],
    block: ['203.0.113.9'],
    routes: [
      { match: { path: '/networks' }, respond: {}, limits: ['networks'] },
      { respond: {}, limits: ['addresses'] },
    ],
    limits: { networks: { ...NETWORKS, overrides }, addresses: { key: 'ip', rate: '1/1h' } },
  });
}

async function statuses({ port }: RunningApp, path: string, addresses: readonly string[]) {
  const found: number[] = [];
  for (const address of addresses) {
    found.push((await request({ port, path, headers: { 'X-Forwarded-For': address } })).status);
  }
  return found;
}

it('counts networks in one limit, and addresses in other limits and blocks', async () => {
  await using app = await start();
  const ipv4 = ['203.0.113.1', '203.0.113.2', '203.0.114.1', '203.0.113.9'];
  const ipv6 = ['2001:db8:1:100::1', '2001:db8:1:200::1', '2001:db8:2::1'];

  assert.deepEqual(await statuses(app, '/networks', ipv4), [200, 429, 200, 403]);
  assert.deepEqual(await statuses(app, '/networks', ipv6), [200, 429, 200]);
  assert.deepEqual(await statuses(app, '/', ipv4), [200, 200, 200, 403]);
  assert.deepEqual(await statuses(app, '/', ipv6), [200, 200, 200]);
});

it('applies overrides to networks, and exempts or blocks single addresses', async () => {
  await using app = await start([
    { key: '192.0.2.7', unlimited: true },
    { key: '192.0.2.8', deny: true },
    { key: '192.0.0.0/16', rate: '2/1h' },
  ]);
  const addresses = [1, 2, 3, 7, 8].map((host) => `192.0.2.${host}`);

  assert.deepEqual(await statuses(app, '/networks', addresses), [200, 200, 429, 200, 403]);
});

it('takes overrides of the admin API only for networks', async () => {
  await using app = await start();
  const override = (key: string) =>
    fetch(`${app.adminUrl}/v1/limits/networks/overrides/${encodeURIComponent(key)}`, {
      method: 'PUT',
      headers: { 'Content-Type': 'application/json' },
      body: JSON.stringify({ rate: '2/1h' }),
    });

  assert.match(await (await override('192.0.2.7')).text(), /counts the address as 192.0.2.0\/24/);
  assert.ok((await override('192.0.2.0/24')).ok);
  const addresses = [1, 2, 3].map((host) => `192.0.2.${host}`);
  assert.deepEqual(await statuses(app, '/networks', addresses), [200, 200, 429]);
});

it('counts and blocks clients behind a translator by their IPv4 addresses', async () => {
  await using app = await start();
  const clients = ['64:ff9b::198.51.100.1', '64:ff9b::c633:6402', '198.51.100.1'];

  assert.deepEqual(await statuses(app, '/', clients), [200, 200, 429]);
  assert.deepEqual(await statuses(app, '/', ['64:ff9b::203.0.113.9']), [403]);
});

it('counts networks in the library', async (t) => {
  const limiter = createLimiter({ rate: '1/1h', ipv4Prefix: 24 });
  t.after(() => limiter.close());

  assert.equal((await limiter.take('192.0.2.1')).allowed, true);
  assert.equal((await limiter.take('192.0.2.2')).allowed, false);
});

it('cuts IPv4 addresses within an octet, and keeps the name of a Unix socket', () => {
  const networks = [8, 12, 23, 31, 32].map((bits) => countedAddress('203.255.113.7', 56, bits));
  assert.deepEqual(networks, [
    '203.0.0.0/8',
    '203.240.0.0/12',
    '203.255.112.0/23',
    '203.255.113.6/31',
    '203.255.113.7',
  ]);
  assert.equal(countedAddress('unix', 56, 24), 'unix');
});
