/** No change of a record is accepted silently if it has no effect. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';

const HASH = hashText('secret');
const ID = `credential=${HASH}`;
const CUSTOMER = '/v1/customers/secret';
const UNLIMITED = { unlimited: true };
const PAST = { expires: '2020-01-31T00:00:00Z' };

const LIMITS = {
  ...SHOP.limits,
  address: { key: 'ip', rate: '1/1m' },
  parts: { key: ['ip', 'method'], rate: '1/1m' },
  everybody: { key: 'global', rate: '1/1m' },
  bucket: { key: 'header:x-api-key', rate: '1/1m', algorithm: 'token-bucket' },
  team: { key: 'customer:team', rate: '1/1mo' },
};

/** Each limit has a route of its own, so that no limit keeps an override from taking effect. */
function start(limits: object = LIMITS, settings: object = {}) {
  const routeOf = (name: string) => ({ match: { path: `/${name}` }, respond: {}, limits: [name] });
  const routes = [...Object.keys(limits).map(routeOf), ...SHOP.routes];
  return startShop({ ...SHOP, limits, routes, ...settings });
}

type Instance = Awaited<ReturnType<typeof start>>;
type Change = readonly [method: string, path: string, body: object];

const put = (list: string, name: string, body: object = {}): Change => [
  'PUT',
  `/v1/${list}/${encodeURIComponent(name)}`,
  body,
];
const override = (limit: string, key: string, body: object = UNLIMITED): Change =>
  put(`limits/${limit}/overrides`, key, body);
const importOf = (customers: object): Change => ['PUT', '/v1/customers', { customers }];

/** Returns each request that can set these fields of a customer. */
function changesOfCustomer(fields: object): Change[] {
  return [
    ['PUT', CUSTOMER, fields],
    ['PATCH', CUSTOMER, fields],
    ['POST', '/v1/customers', { key: 'new-secret', ...fields }],
    importOf({ secret: fields }),
  ];
}

async function assertRefused(instance: Instance, change: Change, expected: RegExp): Promise<void> {
  const reply = await instance.admin(...change);
  assert.equal(reply.status, 400, JSON.stringify(change));
  assert.match(problemOf(reply).detail, expected);
  assert.doesNotMatch(reply.text(), /secret/);
}

/** Sends a change that must be stored, and returns its warning. */
async function warningOf(instance: Instance, change: Change): Promise<string> {
  const reply = await instance.admin(...change);
  assert.equal(reply.status, 200, `${JSON.stringify(change)}: ${reply.text()}`);
  return (reply.json() as { warning?: string }).warning ?? '';
}

async function assertAccepted(instance: Instance, changes: readonly Change[]): Promise<void> {
  for (const change of changes) {
    assert.equal(await warningOf(instance, change), '', JSON.stringify(change));
  }
}

describe('a change that can never have an effect is refused', () => {
  it('if its expiry cannot be read', async () => {
    await using instance = await start();
    const changesOf = (expires: string): Change[] => [
      ...changesOfCustomer({ expires }),
      put('blocked', '192.0.2.7', { expires }),
      put('exempt', '192.0.2.8', { expires }),
      override('api', 'secret', { ...UNLIMITED, expires }),
    ];

    await assertAccepted(instance, changesOf('2999-01-31T00:00:00.123456+00:00'));
    for (const expires of [
      '2999-01-31T00:00:00+00',
      '2999-12-31T23:59:60Z',
      '2999-02-30T00:00:00Z',
    ]) {
      for (const change of changesOf(expires)) await assertRefused(instance, change, /expires/);
    }
  });

  it('if its team would look like another team, or like none', async () => {
    await using instance = await start();

    await assertAccepted(instance, changesOfCustomer({ team: 'Müller & می\u200cخواهم GmbH' }));
    for (const team of ['acme\r', ' acme', '\ufeffacme', 'acme\u200e', 'ac\nme', '']) {
      for (const change of changesOfCustomer({ team })) {
        await assertRefused(instance, change, /the team of credential=sha256=/);
      }
    }
  });

  it('if its key has white space around it', async () => {
    await using instance = await start();
    const changesOf = (key: string): Change[] => [
      put('customers', key),
      importOf({ [key]: {} }),
      put('exempt', `header:x-api-key=${key}`),
      put('blocked', `header:x-api-key=${key}`),
      override('api', key),
    ];

    for (const key of ['secret ', ' secret', '\ufeffsecret']) {
      for (const change of changesOf(key)) await assertRefused(instance, change, /white space/);
    }
    await assertRefused(instance, override('parts', '192.0.2.7, GET'), /white space/);
    await assertAccepted(instance, [...changesOf('a%20secret'), ...changesOf('secret%20')]);
  });

  it('unless it blocks or removes a stored customer, whatever its spelling', async () => {
    await using instance = await start();
    const client = 'header:x-api-key=secret 192.0.2.7';

    await assertRefused(instance, put('blocked', client), /several clients/);
    await assertAccepted(instance, [put('customers', client.replace(' ', '%20'))]);
    assert.equal(await instance.statusOf('secret 192.0.2.7'), 200);

    await assertAccepted(instance, [put('blocked', client)]);
    assert.equal(await instance.statusOf('secret 192.0.2.7'), 403);
    const [, path] = put('customers', client);
    assert.equal((await instance.admin('DELETE', path)).status, 200);
  });

  it('if it names a customer by a shortened hash', async () => {
    await using instance = await start();

    await assertRefused(instance, put('customers', ID.slice(0, -1)), /22 characters/);
    await assertAccepted(instance, [put('customers', ID)]);
  });

  it('if an import has different values for one customer, or hides invalid ones', async () => {
    await using instance = await start();

    await assertRefused(instance, importOf({ secret: { plan: 'pro' }, [ID]: {} }), /twice/);
    await assertRefused(
      instance,
      importOf({ 'a\nsecret': { plna: 'pro' } }),
      /unknown field "plna"/,
    );
    await assertAccepted(instance, [importOf({ secret: { plan: 'pro' }, [ID]: { plan: 'pro' } })]);
  });

  it('if no key of its limit can match the override', async () => {
    await using instance = await start();

    for (const [limit, key, expected] of [
      ['address', 'secret', /not an address/],
      ['everybody', 'secret', /all requests have the key global/],
      ['parts', '192.0.2.7', /has 1 part/],
      ['parts', '2001:db8::1,GET', /counts the address as 2001:db8::\/56/],
      ['bucket', '192.0.2.0/24', /is a network/],
      ['bucket', 'ip=192.0.2.7', /counts by header:x-api-key/],
      ['team', ID, /counts by customer:team/],
      ['api', 'jwt:sub=42', /counts by header:x-api-key\|ip/],
      ['api', 'ip=secret', /not an address/],
    ] as const) {
      await assertRefused(instance, override(limit, key), expected);
    }
    await assertAccepted(instance, [
      override('address', 'ip=192.0.2.7'),
      override('address', HASH),
      override('everybody', 'global'),
      override('parts', '2001:db8::/56,GET'),
      override('parts', HASH),
      override('team', 'customer:team=ACME, Inc.'),
      override('api', ID),
      override('api', 'c2VjcmV0=='),
      override('api', 'header:x-api-key=192.0.2.7'),
      override('api', 'ip=2001:db8::/56'),
    ]);
  });

  it('if its limit would ignore a number of the override', async () => {
    await using instance = await start();

    for (const [limit, numbers, expected] of [
      ['api', { rate: '5/1m', max: 5 }, /max is not supported/],
      ['bucket', { burst: 5, max: 5 }, /max is not supported/],
      ['api', { rate: '5/1m', burst: 5 }, /burst is not supported/],
      ['api', { rate: [] }, /./],
      ['api', { rate: '$5/1m' }, /./],
      ['api', { unlimited: false }, /no effect/],
    ] as const) {
      await assertRefused(instance, override(limit, 'secret', numbers), expected);
    }
    await assertAccepted(instance, [override('bucket', 'secret', { rate: '5/1m', burst: 9 })]);
  });
});

describe('a change is stored with a warning', () => {
  it('if the record has already expired', async () => {
    await using instance = await start();
    await instance.admin('PUT', CUSTOMER, {});

    for (const change of [
      put('customers', 'secret', PAST),
      put('blocked', '192.0.2.7', PAST),
      put('exempt', '192.0.2.7', PAST),
      override('api', 'secret', { ...UNLIMITED, ...PAST }),
    ]) {
      assert.match(await warningOf(instance, change), /expires is in the past/);
    }
    assert.equal(await instance.statusOf('secret'), 401);

    const warning = await warningOf(instance, importOf({ valid: {}, secret: PAST, other: PAST }));
    assert.ok(warning.startsWith(ID), warning);
    assert.match(warning, /1 more record/);
    assert.equal(await instance.statusOf('valid'), 200);
  });

  it('if the configuration does not read what the record names', async () => {
    await using instance = await start();

    for (const [change, expected] of [
      [put('blocked', 'jwt:sub=42'), /require the jwt block/],
      [put('blocked', 'certificate=CN=shop'), /tls\.clientCa/],
      [put('exempt', 'header:x-internal=yes'), /trustedProxies/],
      [put('customers', 'jwt:sub=42'), /customers are identified by header:x-api-key/],
      [put('customers', 'ip=192.0.2.7', { team: 'acme' }), /customers are identified by/],
      [put('customers', 'secret', { firstDay: 15 }), /firstDay has no effect/],
    ] as const) {
      assert.match(await warningOf(instance, change), expected);
    }
  });

  it('but without one if the configuration reads it', async () => {
    const monthly = { key: 'header:x-api-key', rate: '1/1mo' };
    await using instance = await start({ ...LIMITS, monthly }, { trustedProxies: ['10.0.0.1'] });

    await assertAccepted(instance, [
      put('blocked', 'header:x-internal=yes'),
      put('exempt', 'header:x-internal=no'),
      put('customers', 'ip=192.0.2.7', { label: 'Office' }),
      put('customers', 'secret', { firstDay: 15, team: 'acme' }),
    ]);
  });
});

describe('a dry run', () => {
  it('is refused where it would change a record', async () => {
    await using shop = await startShop();
    await shop.admin('PUT', CUSTOMER, {});

    for (const [method, path] of [
      ['DELETE', CUSTOMER],
      ['PUT', '/v1/customers/other'],
    ] as const) {
      const reply = await shop.admin(
        method,
        `${path}?dryRun=true`,
        method === 'PUT' ? {} : undefined,
      );
      assert.match(problemOf(reply).detail, /unknown query parameter "dryRun"/);
    }
    assert.deepEqual([await shop.statusOf('secret'), await shop.statusOf('other')], [200, 401]);
  });
});

describe('a registration without a source', () => {
  it('is refused only if it could store an API key in plain text', async () => {
    const body = { key: 'secret' };
    const startWith = (customers: string) => startShop({ customers, routes: [{ respond: {} }] });
    await using mixed = await startWith('header:x-tenant|header:x-api-key');
    const refused = await mixed.admin('POST', '/v1/customers', body);
    assert.match(problemOf(refused).detail, /not clear whether this is an API key/);

    const named = await mixed.admin('POST', '/v1/customers', {
      ...body,
      source: 'header:x-api-key',
    });
    assert.deepEqual(named.json(), { client: ID });

    await using keysFirst = await startWith('header:x-api-key|header:x-tenant');
    assert.deepEqual((await keysFirst.admin('POST', '/v1/customers', body)).json(), { client: ID });
  });
});
