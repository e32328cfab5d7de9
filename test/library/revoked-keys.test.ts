/** The library refuses the clients that a gateway has shut out, and no other clients. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { createLimiter } from '../../src/library/index.ts';
import { hashText } from '../../src/request/keys/key-hash.ts';
import { escapeValue } from '../../src/request/keys/key-text.ts';
import { startInProcess } from '../support/instances/app.ts';
import { startRedis } from '../support/servers/redis.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

const KEYS = {
  api: 'header:x-api-key',
  team: 'customer:team',
  pair: ['path', 'header:x-api-key'],
  tenant: 'header:x-tenant',
  address: 'ip',
};
const LONG_TEAM = 'Müller, Söhne & Co = '.repeat(10).trim();

type Call = Readonly<Record<string, string | string[]>>;

/** Starts a gateway. Applications join it with its configuration file. */
async function start(redisUrl: string, block: readonly string[] = []) {
  const limits = Object.entries(KEYS).map(([name, key]) => [name, { key, rate: '1000000/1h' }]);
  const gateway = await startInProcess({
    redis: { url: redisUrl, timeout: PATIENCE },
    customers: 'header:x-api-key',
    block,
    limits: Object.fromEntries(limits),
    routes: [{ respond: {}, limits: Object.keys(KEYS) }],
  });
  const change = async (method: string, path: string, value?: object): Promise<void> => {
    const content = value && {
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(value),
    };
    const response = await fetch(`${gateway.adminUrl}/v1/${path}`, { method, ...content });
    assert.equal(response.status, 200, await response.text());
  };
  return {
    change,
    block: (client: string) => change('PUT', `blocked/${encodeURIComponent(client)}`, {}),
    join: () => createLimiter(gateway.configFile),
    [Symbol.asyncDispose]: () => gateway[Symbol.asyncDispose](),
  };
}

it('take and reserve refuse exactly the revoked clients', async () => {
  await using redis = await startRedis();
  await using gateway = await start(redis.url, ['header:x-api-key=in-file', 'customer:team=filed']);
  const teams = { a: 'debtor', b: 'filed', c: 'honest', leaked: 'honest', old: 'honest' };
  for (const [key, team] of Object.entries(teams)) {
    await gateway.change('PUT', `customers/${key}`, { team });
  }
  await gateway.change('POST', 'customers/leaked/rotate', { key: 'fresh', grace: '0s' });
  await gateway.change('POST', 'customers/old/rotate', { key: 'new', grace: '1h' });
  for (const client of [
    'header:x-api-key=stolen',
    'header:x-api-key=new',
    'header:x-api-key=a%2Ab',
    'header:x-tenant=evil',
    'customer:team=debtor',
    `customer:team=${escapeValue(LONG_TEAM)}`,
    '198.51.100.7',
    '203.0.113.0/24',
    '2001:db8:1::/48',
    '2001:db8:2::1',
  ]) {
    await gateway.block(client);
  }

  const revoked: Call[] = [
    ...['stolen', 'Bearer stolen', 'in-file', 'a', 'b', 'leaked', 'old', 'a*b'].flatMap((key) => [
      { api: key },
      { pair: ['/orders', key] },
    ]),
    ...['debtor', 'filed', LONG_TEAM].map((team) => ({ team })),
    ...['198.51.100.7', '203.0.113.9', '2001:db8:1:200::1'].map((address) => ({ address })),
    // The operator may have pasted this key, or have encoded `a*b`.
    { api: 'a%2Ab' },
    { tenant: 'evil' },
    { api: 'c', tenant: 'evil' },
  ];
  const honest: Call[] = [
    ...['c', 'fresh', 'Stolen', 'stolen,x', 'stole%6E', 'axb'].map((api) => ({ api })),
    // These values name a blocked client only in another source, or are the ID of one.
    ...['debtor', 'evil', '198.51.100.7', 'customer:team=debtor'].map((api) => ({ api })),
    ...[hashText('stolen'), `credential=${hashText('stolen')}`].map((api) => ({ api })),
    ...['honest', 'Debtor', 'stolen', 'a', 'debtor,x'].map((team) => ({ team })),
    ...['stolen', 'header:x-api-key=stolen'].map((tenant) => ({ tenant })),
    { pair: ['stolen', 'c'] },
    // The last address shares its counter with a blocked address.
    ...['198.51.100.8', '203.0.114.1', 'stolen', '2001:db8:2::2'].map((address) => ({ address })),
  ];

  const limiter = gateway.join();
  await using _closing = { [Symbol.asyncDispose]: () => limiter.close() };
  for (const method of ['take', 'reserve'] as const) {
    const refused: Call[] = [];
    for (const call of [...revoked, ...honest]) {
      if (!(await limiter[method](call)).allowed) refused.push(call);
    }
    assert.deepEqual(refused, revoked);
  }
});

it('take follows a block and an unblock, and charges nothing meanwhile', async () => {
  await using redis = await startRedis();
  await using gateway = await start(redis.url);
  await gateway.change('PUT', 'customers/a', { team: 'acme' });
  const limiter = gateway.join();
  await using _closing = { [Symbol.asyncDispose]: () => limiter.close() };
  const isAllowed = async () => (await limiter.take({ api: 'a' })).allowed;
  assert.equal(await isAllowed(), true);

  await gateway.block('customer:team=acme');
  await eventually('the key is refused', async () => !(await isAllowed()));
  assert.deepEqual((await limiter.take({ api: 'a', tenant: 't' })).denied, ['api']);
  assert.equal((await limiter.take({ tenant: 't' })).remaining, 999_999);

  await gateway.change('DELETE', 'blocked/customer:team=acme');
  await eventually('the key works again', isAllowed);
});

it('middleware refuses a revoked key that its option key returns', async () => {
  await using redis = await startRedis();
  await using gateway = await start(redis.url);
  await gateway.change('PUT', 'customers/leaked', {});
  await gateway.change('POST', 'customers/leaked/rotate', { key: 'fresh', grace: '0s' });
  await gateway.block('header:x-api-key=stolen');
  const limiter = gateway.join();
  await using _closing = { [Symbol.asyncDispose]: () => limiter.close() };

  // The key is in a place of the request in which Sluice does not search for it.
  const handle = limiter.fetch(() => new Response(), {
    limits: ['api'],
    key: (request) => new URL(request.url).pathname.slice(1),
  });
  const statuses: number[] = [];
  for (const key of ['stolen', 'leaked', 'fresh']) {
    statuses.push((await handle(new Request(`http://localhost/${key}`))).status);
  }
  assert.deepEqual(statuses, [403, 403, 200]);
});
