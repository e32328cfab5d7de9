/** The check of a new customer's key spares unusual keys, and customers that are stored. */
import { it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { startTeamShop } from '../../support/instances/team-shop.ts';

it('a key with punctuation can be registered, imported and rotated to', async () => {
  await using shop = await startTeamShop();
  for (const key of ['$2b$x', '#a1,b;', 'c2VjcmV0==', 'id:secret', 'null-1', `'a"`]) {
    await shop.ok('POST', '/v1/customers', { key });
    await shop.ok('POST', '/v1/customers/import', { customers: [{ key: `${key}2` }] });
  }
  await shop.ok('POST', '/v1/customers/null-1/rotate', { key: '#a1,b;3', grace: '0s' });
});

it('a stored customer with a refused key can be changed, blocked, rotated and removed', async () => {
  await using shop = await startTeamShop();
  await shop.ok('PUT', `/v1/customers/credential=${hashText('$KEY')}`, {});

  await shop.ok('PUT', '/v1/customers/$KEY', { label: 'A' });
  await shop.ok('POST', '/v1/customers/import', { customers: [{ key: '$KEY', label: 'B' }] });
  await shop.ok('PUT', '/v1/blocked/header:x-api-key=$KEY', {});
  await shop.ok('POST', '/v1/customers/$KEY/rotate', { key: 'new', grace: '0s', block: 'lift' });
  await shop.ok('DELETE', '/v1/customers/$KEY');
});
