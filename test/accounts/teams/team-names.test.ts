/** The name of a new team gets the same refusals and warnings at each entrance. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { teamId } from '../../../src/customers/records/team-id.ts';
import { request } from '../../support/clients/http.ts';
import { startAdminOnly } from '../../support/instances/admin-server.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startShop } from '../../support/instances/shop.ts';

type Call = readonly [method: string, path: string, body: object];

const IMPORT = '/v1/customers/import';

const ENTRANCES: Record<string, (team: string, key: string) => Call> = {
  signup: (team, key) => ['POST', '/v1/customers', { key, team }],
  PUT: (team, key) => ['PUT', `/v1/customers/${key}`, { team }],
  PATCH: (team) => ['PATCH', '/v1/customers/edited', { team }],
  'PUT of a list': (team, key) => ['PUT', '/v1/customers', { customers: { [key]: { team } } }],
  'import of a customer': (team, key) => ['POST', IMPORT, { customers: [{ key, team }] }],
  'import of a team': (name) => ['POST', IMPORT, { teams: [{ name }] }],
  'PUT of a team': (team) => ['PUT', `/v1/teams/${encodeURIComponent(team)}`, {}],
  'PATCH of a team': (team) => ['PATCH', `/v1/teams/${encodeURIComponent(team)}`, {}],
};

describe('a new team', () => {
  for (const [entrance, callOf] of Object.entries(ENTRANCES)) {
    it(`is checked at the entrance ${entrance}`, async () => {
      await using shop = await startShop();
      await shop.admin('PUT', '/v1/customers/edited', {});
      await shop.admin('PUT', '/v1/customers/a', { team: 'acme' });
      await shop.admin('PUT', '/v1/customers/b', { team: '00417' });
      await shop.admin('PUT', '/v1/teams/Globex%20Inc.', {});
      let keys = 0;
      const send = (team: string) => shop.admin(...callOf(team, `key-${keys++}`));

      for (const team of ['NULL', '\\N', 'None']) {
        const reply = await send(team);
        assert.equal(reply.status, 400, team);
        assert.match(reply.text(), /missing value/);
      }

      for (const [team, other] of [
        ['Acme', 'acme'],
        ['417', '00417'],
        ['globex inc', 'Globex Inc.'],
      ] as const) {
        const reply = await send(team);
        assert.equal(reply.status, 200, reply.text());
        assert.ok(
          reply.text().includes(`team ${team} looks like the team ${other},`),
          reply.text(),
        );
        assert.doesNotMatch((await send(team)).text(), /looks like/);
      }
      assert.doesNotMatch((await send('Nullarbor')).text(), /looks like|missing/);
    });
  }
});

it('a stored team whose name stands for a missing value keeps working', async () => {
  const records = new Records(systemClock);
  await records.put([{ kind: 'team', client: teamId('None'), value: { name: 'None' } }]);
  await using admin = await startAdminOnly({ records });
  const headers = { 'content-type': 'application/json' };

  for (const [method, path, body] of [
    ['PUT', '/v1/customers/jwt:sub=42', { team: 'None' }],
    ['PATCH', '/v1/teams/None', { label: 'None Ltd' }],
    ['DELETE', '/v1/teams/None', {}],
  ] as const) {
    const reply = await request({
      port: admin.port,
      method,
      path,
      headers,
      body: JSON.stringify(body),
    });
    assert.equal(reply.status, 200, reply.text());
  }
});

it('a team that has lost its last key looks like no new team', async () => {
  await using shop = await startShop();
  await shop.admin('PUT', '/v1/customers/a', { team: 'ACME' });
  await shop.admin('DELETE', '/v1/customers/a');

  assert.deepEqual((await shop.admin('PUT', '/v1/customers/b', { team: 'Acme' })).json(), {
    team: 'Acme',
  });
});

describe('sluice customer import', () => {
  const importFile = ({ app }: Awaited<ReturnType<typeof startShop>>, input: string) =>
    runInProcess(['customer', 'import', '-', '--admin', `127.0.0.1:${app.adminPort}`], { input });

  it('keeps a key in a team whose zeros a spreadsheet has dropped', async () => {
    await using shop = await startShop();
    await shop.admin('PUT', '/v1/customers/secret', { team: '00417' });

    assert.match((await importFile(shop, 'key,team\nsecret,417\n')).stderr, /same number/);
    assert.deepEqual((await shop.admin('GET', '/v1/customers/secret')).json(), { team: '00417' });
    assert.equal((await importFile(shop, 'key,team\nsecret,00418\n')).code, 0);
  });

  it('warns once of two teams in the file that look alike', async () => {
    await using shop = await startShop();

    const { stderr } = await importFile(shop, 'key,team\nk1,acme\nk2,Acme\nk3,Acme\n');

    assert.match(
      stderr,
      /^sluice: warning: 1 row: the team Acme looks like the team acme, .*row 3\n$/,
    );
  });
});
