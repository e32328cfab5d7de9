/** The error for a body that does not fit its route names the cause and the fix. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { startTeamShop } from '../support/instances/team-shop.ts';

const BLOCK = '/v1/blocked/192.0.2.7';
const EXAMPLE = /expires must match.*2030-01-31T00:00:00Z/;

it('a schema error names the field and the fix, but no key', async () => {
  await using shop = await startTeamShop();
  for (const [method, path, body, expected] of [
    ['PUT', BLOCK, { for: '1h' }, /body has the unknown field "for".*reason.*expires/],
    ['PUT', BLOCK, { expires: '31.01.2030' }, EXAMPLE],
    ['PATCH', '/v1/customers/a', { expires: '31.01.2030' }, EXAMPLE],
    ['PUT', '/v1/customers', { customers: { sk_1: { expires: 'soon' } } }, EXAMPLE],
    ['PUT', '/v1/customers', { customers: { sk_1: { name: 'A' } } }, /field "name".*label/],
    ['PUT', '/v1/customers', { customers: {}, sk_1: {} }, /an unknown field.*customers/],
    ['POST', '/v1/customers/a/rotate', { key: 'b', grace: '0s', block: 'no' }, /keep, lift/],
  ] as const) {
    const reply = await shop.admin(method, path, body);
    assert.equal(reply.status, 400);
    assert.match(reply.text().replaceAll('\\', ''), expected);
    assert.doesNotMatch(reply.text(), /sk_1/);
  }
});

it('a 413 names the limit of its route', async () => {
  await using shop = await startTeamShop();
  const reply = await shop.admin('PUT', BLOCK, { reason: 'a'.repeat(2 * 1024 * 1024) });
  assert.equal(reply.status, 413);
  assert.match(reply.text(), /larger than 2 MiB/);
});
