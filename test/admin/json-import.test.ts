/** `PUT /v1/customers` names all of its invalid entries, and never by their key. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Problem } from '../../src/http/problems/problem-error.ts';
import { hashText } from '../../src/request/keys/key-hash.ts';
import { SHOP, startShop } from '../support/instances/shop.ts';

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

it('an import gives no position if a numeric key has changed the order of the entries', async () => {
  const { detail } = await refusalOf({ secret: { plan: 'gold', label: 'ACME' }, 42: {} });
  assert.match(detail, /^the entry \("ACME", sha256=/);
});

it('an import does not quote a key that it could take for a claim', async () => {
  const jwt = { jwks: 'http://127.0.0.1:9/keys', issuer: 'issuer', audience: 'api' };
  const config = { jwt, customers: 'jwt:sub|header:x-api-key', routes: [{ respond: {} }] };
  const { detail } = await refusalOf({ secret: { team: '' } }, config);
  assert.match(detail, /^entry 1 .* not clear whether this is an API key/);
});
