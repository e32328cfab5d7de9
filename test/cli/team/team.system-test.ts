/** `sluice team`, with a token that has only the scope `customers`. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ListedCustomer } from '../../../src/cli/customer/customer-lookup.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { runSluice } from '../../support/instances/gateway-process.ts';
import { startTeamShop } from '../../support/instances/team-shop.ts';

const TOKEN = 'a-token-long-enough';

describe('sluice team', () => {
  it('creates a team, says where a change does not apply, lists and removes it', async () => {
    const tokens = { billing: { token: TOKEN, may: ['customers'] } };
    await using shop = await startTeamShop({ admin: { listen: '127.0.0.1:0', tokens } });
    const admin = ['--admin', `127.0.0.1:${shop.app.adminPort}`];
    const env = { SLUICE_ADMIN_TOKEN: TOKEN };
    const run = (...args: readonly string[]) => runInProcess(['team', ...args, ...admin], { env });
    const addKey = (key: string, fields: object) =>
      shop.admin('PUT', `/v1/customers/${key}`, fields, { authorization: `Bearer ${TOKEN}` });

    const create = ['team', 'set', 'acme', '--label', 'ACME Corp', ...admin];
    assert.deepEqual(await runSluice(create, { env }), {
      code: 0,
      stdout: 'added team acme (ACME Corp)\nno key is in this team yet\n',
      stderr: '',
    });

    await addKey('a', { team: 'acme' });
    await addKey('b', { team: 'acme', plan: 'max', label: 'CI\u001b[2J' });
    await shop.useUp('a');
    const { stdout } = await run('set', 'acme', '--plan', 'pro', '--first-day', '17');
    const lines = stdout.split('\n');
    assert.deepEqual(lines.slice(0, 3), [
      'changed team acme (ACME Corp, plan pro, first-day 17)',
      '  plan: (none) -> pro',
      '  first-day: (none) -> 17',
    ]);
    assert.match(lines[3] ?? '', /^these keys keep their own plan/);
    assert.ok(lines[4]?.startsWith(`  credential=${hashText('b')} (CI`));
    assert.ok(!stdout.includes('\u001b'));
    assert.equal(lines[6], '  monthly: 2090-02-01T00:00:00.000Z to 2090-02-17T00:00:00.000Z');

    assert.match((await run('list')).stdout, /^acme +ACME Corp +pro +17 +2$/m);

    const refused = await run('remove', 'acme');
    assert.equal(refused.code, 1);
    assert.match(refused.stderr, /1 key inherits the plan of this team/);

    await run('set', 'acme', '--clear', 'plan');
    assert.equal(
      (await run('remove', 'acme')).stdout,
      'removed team acme (ACME Corp, first-day 17)\n' +
        '2 keys stay in this team (see sluice customer list --team)\n',
    );
  });

  it('refuses wrong flags before it calls an instance', async () => {
    for (const [args, cause] of [
      [['acme'], /nothing to change/],
      [['acme', '--plan', ''], /--plan is empty/],
      [['acme', '--clear', 'team'], /use one of label, plan, first-day/],
      [['', '--plan', 'pro'], /name of the team is empty/],
    ] as const) {
      const { code, stderr } = await runInProcess(['team', 'set', ...args]);
      assert.equal(code, 2);
      assert.match(stderr, cause);
    }
  });
});

it('sluice customer list shows the plan that a key inherits from its team', async () => {
  await using shop = await startTeamShop();
  await shop.admin('PUT', '/v1/teams/acme', { plan: 'pro' });
  await shop.admin('PUT', '/v1/customers/a', { label: 'heir', team: 'acme' });
  await shop.admin('PUT', '/v1/customers/b', { label: 'own', team: 'acme', plan: 'max' });
  await shop.admin('PUT', '/v1/customers/c', { label: 'free', team: 'globex' });
  const run = (...args: readonly string[]) =>
    runInProcess(['customer', ...args, '--admin', `127.0.0.1:${shop.app.adminPort}`]);

  const { stdout } = await run('list');
  assert.match(stdout, / heir +pro \(from team\) +acme /);
  assert.match(stdout, / own +max +acme /);
  assert.match(stdout, / free +- +globex /);

  const { clients } = JSON.parse((await run('list', '--json', '--team', 'acme')).stdout);
  const byLabel = Object.groupBy<string, ListedCustomer>(clients, ({ label = '' }) => label);
  assert.deepEqual([byLabel.heir?.[0]?.plan, byLabel.heir?.[0]?.inheritedPlan], [undefined, 'pro']);
  assert.deepEqual([byLabel.own?.[0]?.plan, byLabel.own?.[0]?.inheritedPlan], ['max', undefined]);

  // The table of the customers that share a label comes from the search.
  await shop.admin('PUT', '/v1/customers/d', { label: 'heir' });
  assert.match((await run('remove', 'heir')).stderr, / heir +pro \(from team\) +acme /);
});
