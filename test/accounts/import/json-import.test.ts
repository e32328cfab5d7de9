/** `PUT /v1/customers` misreads no entry, and names the invalid entries, but never by their key. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import type { Customer } from '../../../src/customers/records/record.ts';
import { Records } from '../../../src/customers/records/records.ts';
import type { Problem } from '../../../src/http/problems/problem-error.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { startAdminOnly } from '../../support/instances/admin-server.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';

type Shop = Awaited<ReturnType<typeof startShop>>;

function sendAsIs({ app }: Shop, body: string | Buffer, method = 'PUT', path = '/v1/customers') {
  const headers = { 'content-type': 'application/json' };
  return request({ port: app.adminPort, method, path, headers, body });
}

async function refusalOf(customers: object, config: object = SHOP): Promise<Problem> {
  await using shop = await startShop(config);
  const reply = await shop.admin('PUT', '/v1/customers', { customers });
  assert.equal(reply.status, 400);
  assert.deepEqual((await shop.admin('GET', '/v1/customers')).json(), { clients: [] });
  assert.doesNotMatch(reply.text() + shop.app.stdout(), /secret/);
  return reply.json() as Problem;
}

it('an import lists each invalid entry with its position, label and hash', async () => {
  const { detail, errors = [] } = await refusalOf({
    'secret-1': { label: 'Fine' },
    'secret-2': { label: 'ACME', plan: 'gold' },
    'secret-3': { label: 'Globex', firstDay: 32 },
    'secret-4': null,
    'secret-5==': { label: 'Initech' },
    'secret-6': { label: 'secret-6', team: '' },
    'header:x-api-key=secret-1': { label: 'Twice' },
  });

  assert.match(detail, /^entry 2 .* no limit has the plan "gold"; errors lists all 6 invalid/);
  const expected = [
    `entry 2 ("ACME", ${hashText('secret-2')}): no limit has the plan "gold" (first add`,
    `entry 3 ("Globex", ${hashText('secret-3')}): firstDay must be <= 31`,
    `entry 4 (${hashText('secret-4')}): the value must be object`,
    `entry 5 ("Initech", ${hashText('secret-5%3D%3D')}): this value does not identify a client`,
    `entry 6 (${hashText('secret-6')}): the team of`,
    `entry 7 ("Twice", credential=${hashText('secret-1')}): the import names`,
  ];
  assert.deepEqual(
    errors.map((error, i) => error.slice(0, expected[i]?.length)),
    expected,
  );
});

it('an import counts positions as they are written, also with a numeric key', async () => {
  await using shop = await startShop();
  const reply = await sendAsIs(shop, '{"customers":{"secret":{"plan":"gold"},"42":{}}}');
  assert.match((reply.json() as Problem).detail, /^entry 1 \(sha256=/);
});

it('an import does not quote a key that it could take for a claim', async () => {
  const jwt = { jwks: 'http://127.0.0.1:9/keys', issuer: 'issuer', audience: 'api' };
  const config = { jwt, customers: 'jwt:sub|header:x-api-key', routes: [{ respond: {} }] };
  const { detail } = await refusalOf({ secret: { team: '' } }, config);
  assert.match(detail, /^entry 1 .* not clear whether this is an API key/);
});

it('an import refuses a repeated name, unless its values are equal', async () => {
  await using shop = await startShop();
  const errors = {
    '{"customers":{"k":{"plan":"pro"},"\\u006b":{}}}': /entry 2 .* twice, with different values/,
    '{"customers":{"k":{"plan":"gold","plan":"pro"}}}': /entry 1 .* the field plan twice/,
    '{"customers":{"k":{}},"customers":{"other":{}}}': /the field customers twice/,
    [`{"customers":{${'"k":{},'.repeat(5_000)}"k":{}}}`]: /more than 5000 entries/,
  };
  for (const [body, error] of Object.entries(errors)) {
    const reply = await sendAsIs(shop, body);
    assert.equal(reply.status, 400);
    assert.match(reply.text(), error);
  }
  assert.equal(await shop.statusOf('k'), 401);

  const value = { label: 'a "b": {c}, [d] \\' };
  const entry = `"k" : ${JSON.stringify(value, undefined, 2)}`;
  const reply = await sendAsIs(shop, `\ufeff{ "customers": {\r\n${entry},\r\n${entry}\r\n} }`);
  assert.deepEqual(reply.json(), { imported: 1 });
  assert.deepEqual((await shop.admin('GET', '/v1/customers/k')).json(), value);
  assert.deepEqual((await sendAsIs(shop, '{"customers":{}}')).json(), { imported: 0 });
});

it('a body in Latin-1 is refused, unless it revokes a key', async () => {
  await using shop = await startShop();
  const customers = JSON.stringify({ customers: { k: { team: 'Müller' }, l: { team: 'Möller' } } });
  for (const encoding of ['latin1', 'utf16le'] as const) {
    const refused = await sendAsIs(shop, Buffer.from(`\ufeff${customers}`, encoding));
    assert.equal(refused.status, 400);
    assert.match(refused.text(), /not UTF-8.*save the file as UTF-8/);
  }
  assert.equal((await sendAsIs(shop, customers)).status, 200);

  const note = Buffer.from('{"reason":"gekündigt"}', 'latin1');
  await sendAsIs(shop, note, 'PUT', '/v1/blocked/header:x-api-key=k');
  await sendAsIs(shop, note, 'DELETE', '/v1/customers/l');
  assert.deepEqual([await shop.statusOf('k'), await shop.statusOf('l')], [403, 401]);
});

it('a new key with a percent escape must say how it is meant', async () => {
  const { detail, hint } = await refusalOf({ 'secret%2Bx%3D': {} });
  assert.match(`${detail} ${hint}`, /^entry 1 .* whether a % .* write %25/);

  await using shop = await startShop();
  assert.equal((await shop.admin('PUT', '/v1/customers/a%252Bx', {})).status, 400);
  const customers = { 'a%252Bx': {}, 'header:x-api-key=b%3D': {}, 'c%20d': {}, '100%': {} };
  assert.equal((await shop.admin('PUT', '/v1/customers', { customers })).status, 200);
  for (const key of ['a%2Bx', 'b=', 'c d', '100%']) assert.equal(await shop.statusOf(key), 200);

  const stored = { customers: { 'b%3D': { plan: 'pro' } } };
  assert.equal((await shop.admin('PUT', '/v1/customers', stored)).status, 200);
});

it('a team does not get a second quota by another encoding of its accents', async () => {
  const composed = 'Müller';
  const decomposed = composed.normalize('NFD');
  const { detail } = await refusalOf({ a: { team: composed }, b: { team: decomposed } });
  assert.match(detail, /^entry 2 .* encodes its accents differently/);

  await using shop = await startShop();
  const register = (key: string, team: string) =>
    shop.admin('POST', '/v1/customers', { key, team });
  assert.equal((await register('a', decomposed)).status, 200);
  assert.equal((await register('b', decomposed)).status, 200);
  const batch = (body: object) => shop.admin('POST', '/v1/customers/import', body);
  const [first, second] = ['Möller', 'Möller'.normalize('NFD')];
  const member = { key: 'd', team: first };
  const replies = [
    await register('c', composed),
    await shop.admin('PUT', '/v1/customers', { customers: { c: { team: composed } } }),
    await shop.admin('PUT', '/v1/customers/c', { team: composed }),
    await shop.admin('PUT', `/v1/teams/${encodeURIComponent(composed)}`, { plan: 'pro' }),
    await batch({ customers: [{ key: 'c', team: composed }] }),
    await batch({ teams: [{ name: composed }] }),
    await batch({ customers: [member, { key: 'e', team: second }] }),
    await batch({ teams: [{ name: second }], customers: [member] }),
  ];
  for (const reply of replies) assert.match(reply.text(), /encodes its accents differently/);
  assert.equal((await batch({ teams: [{ name: first }], customers: [member] })).status, 200);
});

it('both encodings of a team stay usable if both are stored', async () => {
  const records = new Records(systemClock);
  const teams = ['Müller', 'Müller'.normalize('NFD')];
  const customers: Customer[] = teams.map((team) => ({ team }));
  records.replica.merge(customers.map((value, i) => [`c:header:x-customer=${i}`, 1, value]));
  await using admin = await startAdminOnly({ records });

  const body = JSON.stringify({
    teams: teams.map((name) => ({ name, label: 'Mill' })),
    customers: teams.map((team, i) => ({ key: `new-${i}`, team })),
  });
  const headers = { 'content-type': 'application/json' };
  const reply = await admin.call({ method: 'POST', path: '/v1/customers/import', headers, body });
  assert.equal(reply.status, 200, reply.text());
});
