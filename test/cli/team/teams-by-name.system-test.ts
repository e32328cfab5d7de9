/** `sluice block`, `sluice quota` and `sluice top` know a team by its name and by its label. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { runSluice } from '../../support/instances/gateway-process.ts';
import { startShop } from '../../support/instances/shop.ts';

const ADA = `credential=${hashText('ada')}`;

/** Starts an instance with the team `acme`, whose key `ada` inherits its plan. */
async function start(keyLabel = 'Ada') {
  const shop = await startShop({
    customers: 'header:x-api-key',
    routes: [{ respond: {}, limits: ['by-team', 'by-key'] }],
    limits: {
      'by-team': { key: 'customer:team', rate: '5/1h', plans: { pro: { rate: '50/1h' } } },
      'by-key': { key: 'header:x-api-key', rate: '7/1h', plans: { pro: {} } },
    },
  });
  const team = await shop.admin('PUT', '/v1/teams/acme', { label: 'ACME Corp', plan: 'pro' });
  assert.equal(team.status, 200);
  await shop.admin('PUT', '/v1/customers/ada', { label: keyLabel, team: 'acme' });

  const run = (...args: readonly string[]) =>
    runInProcess([...args, '--admin', `127.0.0.1:${shop.app.adminPort}`]);
  return { ...shop, run };
}

describe('sluice block', () => {
  it('blocks, lists and unblocks a team by its ID or its label', async () => {
    await using shop = await start();

    const blocked = await shop.run('block', 'ACME Corp', '--reason', 'unpaid');
    assert.deepEqual(
      [blocked.stdout, blocked.stderr],
      ['customer:team=acme (ACME Corp) is blocked\n', ''],
    );
    assert.equal(await shop.statusOf('ada'), 403);
    const { stdout: list } = await shop.run('block', '--list');
    assert.match(list, /customer:team=acme +ACME Corp +never +unpaid/);
    assert.match((await shop.run('quota', 'Ada')).stdout, /, blocked with its team\), matched/);

    const unblocked = await shop.run('unblock', 'customer:team=acme');
    assert.equal(unblocked.stdout, 'customer:team=acme is unblocked\n');
    assert.equal(await shop.statusOf('ada'), 200);
  });

  it('blocks nobody by a label that a team shares with a key', async () => {
    await using shop = await start('ACME Corp');
    const { code, stderr } = await shop.run('block', 'ACME Corp');
    assert.equal(code, 1);
    assert.ok(stderr.includes(`use one of these IDs: customer:team=acme, ${ADA}`), stderr);
    assert.equal(await shop.statusOf('ada'), 200);
  });

  it('lists 20 of many clients with one label, and says that there are more', async () => {
    await using shop = await start();
    const entries = Array.from({ length: 30 }, (_, i) => [`key-${i}`, { label: 'Trial' }]);
    await shop.admin('PUT', '/v1/customers', { customers: Object.fromEntries(entries) });

    for (const command of [['block'], ['customer', 'remove']]) {
      const { code, stderr } = await shop.run(...command, 'Trial');
      assert.equal(code, 1);
      assert.match(stderr, /more than 20 (clients|customers) match/);
      assert.equal(stderr.match(/credential=/g)?.length, 20);
    }
    assert.equal(await shop.statusOf('key-0'), 200);
  });

  it('suggests the ID for the bare name of a team, with or without a record', async () => {
    await using shop = await start();
    await shop.admin('PUT', '/v1/customers/bob', { team: 'Müller Söhne' });
    for (const [name, id] of [
      ['acme', 'customer:team=acme'],
      ['Müller Söhne', 'customer:team=M%C3%BCller%20S%C3%B6hne'],
    ] as const) {
      const { code, stderr } = await shop.run('block', name);
      assert.equal(code, 2);
      assert.ok(stderr.includes('is the name of a team') && stderr.includes(id), stderr);
      assert.doesNotMatch(stderr, /sluice top/);
    }
    assert.deepEqual([await shop.statusOf('ada'), await shop.statusOf('bob')], [200, 200]);
  });

  it('warns of a team without keys, and names the team that has this label', async () => {
    await using shop = await start();
    const { stderr } = await shop.run('block', 'customer:team=ACME Corp', 'customer:team=acne');
    assert.match(stderr, /has no keys.*the label of customer:team=acme.*\n.*check the spelling/);
    assert.equal(await shop.statusOf('ada'), 200);
  });
});

describe('sluice quota', () => {
  it('finds a team by its name and label, and shows the plan that a key inherits', async () => {
    await using shop = await start();
    await shop.statusOf('ada');

    for (const [text, matchedBy] of [
      ['acme', 'name'],
      ['acme corp', 'label'],
      ['corp', 'a part of the label'],
    ] as const) {
      const { stdout } = await shop.run('quota', text);
      assert.ok(
        stdout.startsWith(`customer:team=acme (ACME Corp, plan pro), matched by ${matchedBy}\n`),
        stdout,
      );
      assert.match(stdout, /^by-team.*: 49 of 50 left/m);
    }
    const { stdout } = await shop.run('quota', 'Ada');
    assert.ok(stdout.startsWith(`${ADA} (Ada, plan pro from its team, team acme "ACME Corp")`));
    assert.match((await shop.run('top', '--once')).stdout, /acme \(ACME Corp, plan pro\)/);
  });

  it('takes a label of a team and its key for what the limit counts', async () => {
    await using shop = await start('ACME Corp');
    await shop.statusOf('ada');
    const reset = (limit: string) => shop.run('quota', 'ACME Corp', '--limit', limit, '--reset');

    const ofTeam = await reset('by-team');
    assert.deepEqual([ofTeam.code, ofTeam.stderr], [0, '']);
    assert.match(ofTeam.stdout, /reset the quota of customer:team=acme\n/);
    const ofKey = await reset('by-key');
    assert.ok(ofKey.stdout.includes(`reset the quota of ${ADA}\n`), ofKey.stderr);

    await shop.admin('PUT', '/v1/customers/bob', { label: 'ACME Corp', team: 'other' });
    assert.match((await reset('by-team')).stderr, /not certain which client/);
  });
});

it('a label means the new key after a rotation, and the old key shows its state', async () => {
  await using shop = await start();
  const rotated = await shop.admin('POST', '/v1/customers/ada/rotate', { key: 'new', grace: '0s' });
  assert.equal(rotated.status, 200, rotated.text());

  const { stdout } = await shop.run('quota', 'Ada');
  assert.ok(stdout.startsWith(`credential=${hashText('new')} (Ada, `), stdout);
  assert.match((await shop.run('quota', ADA)).stdout, /rotated, refused\), matched/);
  assert.match((await shop.admin('GET', '/v1/customers?team=acme')).text(), /"hasEnded":true/);

  for (const code of [0, 1]) {
    const unblocked = await shop.run('unblock', ADA);
    assert.equal(unblocked.code, code);
    assert.match(unblocked.stderr, /has been rotated, so it is still refused/);
  }
});

it('block and rotate say how to name a leaked key, and that way works', async () => {
  await using shop = await start();
  const leaked = 'sk_705f0c1d9a';
  await shop.admin('PUT', `/v1/customers/${leaked}`, { label: 'Bob' });
  const rotate = (name: string) =>
    runSluice(
      ['customer', 'rotate', name, '--grace', '0s', '--admin', `127.0.0.1:${shop.app.adminPort}`],
      { input: 'sk_27e1b3c4d5\n' },
    );

  for (const { stderr } of [await shop.run('block', leaked), await rotate(leaked)]) {
    assert.match(stderr, /write header:x-api-key=<key>/);
    assert.ok(!stderr.includes(leaked), stderr);
  }

  const [id = ''] = (await shop.run('quota', leaked)).stdout.split(' ');
  assert.equal(id, `credential=${hashText(leaked)}`);
  assert.equal((await rotate(`header:x-api-key=${leaked}`)).code, 0);
  assert.equal(await shop.statusOf(leaked), 403);

  assert.equal((await shop.run('block', 'header:x-api-key=sk_unregistered')).code, 0);
  assert.equal(await shop.statusOf('sk_unregistered'), 403);
});

it('team set names a team that looks like a team without keys', async () => {
  await using shop = await start();
  await shop.admin('PUT', '/v1/customers/bob', { team: 't0001' });
  await shop.admin('PUT', '/v1/teams/Initech', {});
  const warningOf = async (name: string) =>
    (await shop.run('team', 'set', name, '--plan', 'pro')).stderr;

  assert.match(await warningOf('T0001'), /looks like the team t0001, but/);
  assert.match(await warningOf('initech.'), /looks like the team Initech, but/);
  assert.deepEqual([await warningOf('t0001'), await warningOf('t0002')], ['', '']);
});
