/** `sluice customer`, with a token that has only the scope `customers`. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';
import { inTerminal } from '../../support/instances/terminal.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { eventually } from '../../support/time/eventually.ts';

const TOKEN = 'a-token-long-enough';
const env = { SLUICE_ADMIN_TOKEN: TOKEN };
const KEY = 'secret+/%41==';
const ID = `credential=${hashText('secret+/%2541%3D%3D')}`;

async function start() {
  const tokens = { billing: { token: TOKEN, may: ['customers'] } };
  const instance = await startShop({ ...SHOP, admin: { listen: '127.0.0.1:0', tokens } });
  const flags = ['--admin', `127.0.0.1:${instance.app.adminPort}`];
  return {
    ...instance,
    flags,
    run: (...args: readonly string[]) => runInProcess(['customer', ...args, ...flags], { env }),
    add: (input: string, ...args: readonly string[]) =>
      runInProcess(['customer', 'add', ...args, ...flags], { env, input }),
  };
}

describe('sluice customer', () => {
  it('says that --expires ends the whole customer', async () => {
    await using shop = await start();
    await shop.add(KEY, '--label', 'ACME Corp');

    const set = await shop.run('set', 'ACME Corp', '--plan', 'pro', '--expires', '2999-01-31');
    const expected = /whole customer.*sluice\s+quota.*--rate/s;
    assert.match(set.stdout, expected);
    assert.match((await shop.run('set', '--help')).stdout.replaceAll(/\s+/g, ' '), expected);
    assert.doesNotMatch((await shop.run('set', 'ACME Corp', '--clear', 'expires')).stdout, /whole/);
  });

  it('warns of the customers in its list that are blocked', async () => {
    await using shop = await startShop();
    const list = () =>
      runInProcess(['customer', 'list', '--admin', `127.0.0.1:${shop.app.adminPort}`]);
    await shop.admin('PUT', '/v1/customers/a', { label: 'ACME Corp' });
    await shop.admin('PUT', '/v1/customers/b', { label: 'Globex' });
    await shop.admin('PUT', '/v1/blocked/192.0.2.7', {});
    const before = await list();
    assert.equal(before.stderr, '');

    await shop.admin('PUT', '/v1/blocked/header:x-api-key=b', {});
    assert.deepEqual(await list(), {
      ...before,
      stderr: `sluice: warning: credential=${hashText('b')} (Globex) is blocked\n`,
    });
  });

  it('adds a customer, changes it by its label, lists it and removes it', async () => {
    await using shop = await start();

    assert.deepEqual(await shop.add(`${KEY}\r\n`, '--label', 'ACME Corp', '--first-day', '5'), {
      code: 0,
      stdout: `added ${ID} (ACME Corp, first-day 5)\n`,
      stderr:
        `sluice: warning: ${ID}: firstDay has no effect until a limit has a monthly rate and ` +
        'does not count by team\n',
    });

    const set = await shop.run('set', 'ACME Corp', '--plan', 'pro', '--clear', 'first-day');
    assert.deepEqual(set.stdout.split('\n'), [
      `changed ${ID} (ACME Corp, plan pro)`,
      '  plan: (none) -> pro',
      '  first-day: 5 -> (none)',
      '',
    ]);
    const reply = await request({ port: shop.app.port, headers: { 'x-api-key': KEY } });
    assert.match(String(reply.header('ratelimit-policy')), /q=1500/);
    assert.ok((await shop.run('list')).stdout.includes(`\n${ID}  ACME Corp  pro`));

    assert.equal((await shop.run('remove', ID)).stdout, `removed ${ID} (ACME Corp, plan pro)\n`);
    assert.equal(await shop.statusOf(KEY), 401);
  });

  it('lists the customers that share a label, and changes none of them', async () => {
    await using shop = await start();
    for (const key of [KEY, 'second']) await shop.add(key, '--label', 'ACME');
    const { stdout: table } = await shop.run('list');

    for (const args of [
      ['remove', 'ACME'],
      ['set', 'ACME', '--plan', 'pro'],
    ]) {
      const { code, stderr } = await shop.run(...args);
      assert.equal(code, 1);
      assert.ok(stderr.endsWith(table.replaceAll(/ +(last used|unknown)$/gm, '')), stderr);
    }
    assert.equal((await shop.run('list')).stdout, table);
  });

  it('lists customers in the order of their labels', async () => {
    await using shop = await start();
    for (const label of ['Initech', 'acme', 'Globex'])
      await shop.add(`key-${label}`, '--label', label);
    assert.match((await shop.run('list')).stdout, /acme.*Globex.*Initech/s);
  });

  it('takes a date alone as 00:00 UTC, and prints that time', async () => {
    await using shop = await start();
    const { stdout } = await shop.add(KEY, '--expires', '2099-01-31');
    assert.match(stdout, /\(expires 2099-01-31T00:00:00(\.000)?Z\)\n$/);
    assert.match((await shop.run('set', ID, '--expires', '2099-02-30')).stderr, /no such day/);
  });

  it('refuses several keys, instead of registering only the first', async () => {
    await using shop = await start();
    const { code, stderr } = await shop.add(`${KEY}\nsecond-secret\n`);
    assert.match(stderr, /^(?!.*secret).*more than one line/);
    assert.deepEqual([code, await shop.statusOf(KEY)], [2, 401]);
    assert.equal((await shop.add(`${KEY}\r\n\r\n`)).code, 0);
  });

  it('does not register a hash or an ID as if it were a key', async () => {
    await using shop = await start();
    for (const input of [hashText('secret'), ID, 'header:x-api-key=secret']) {
      assert.match((await shop.add(input)).stderr, /^(?!.*secret).*give the key itself/, input);
    }
    for (const key of ['CN=shop', 'user:secret==', '192.0.2.7']) {
      assert.equal((await shop.add(key)).code, 0, key);
    }
  });

  it('explains mistakes without repeating a key', async () => {
    await using shop = await start();

    for (const [args, exitCode, expected] of [
      [['add'], 2, /kubectl exec and docker exec need -i/],
      [['add', KEY], 2, /standard input/],
      [['add', `--key=${KEY}`], 2, /unknown option/],
      [[KEY], 2, /unknown command/],
      [['remove', KEY], 1, /no customer has exactly this label/],
      [['set', KEY], 2, /nothing to change/],
      [['set', KEY, '--plan', ''], 2, /--clear plan/],
      [['set', KEY, '--expires', 'tomorrow'], 2, /--expires: use a date/],
      [['set', KEY, '--first-day', '0x10'], 2, /--first-day: use a whole number/],
    ] as const) {
      const { code, stdout, stderr } = await shop.run(...args);
      assert.equal(code, exitCode, stderr);
      assert.match(stderr, expected);
      assert.doesNotMatch(stdout + stderr, /secret/);
    }
  });

  it('prints its help without a subcommand, and after the word help', async () => {
    assert.match((await runInProcess(['customer'])).stderr, /^ {2}remove /m);
    assert.match((await runInProcess(['help', 'customer', 'set'])).stdout, /--clear <field>/);
  });

  it('does not report an empty list before the records are loaded', async () => {
    const redis = { url: `redis://127.0.0.1:${await freePort()}` };
    await using instance = await startShop({ ...SHOP, redis });
    const admin = `127.0.0.1:${instance.app.adminPort}`;

    const { code, stdout, stderr } = await runInProcess(['customer', 'list', '--admin', admin]);

    assert.deepEqual([code, stdout], [1, '']);
    assert.match(stderr, /has not loaded its records/);
  });

  it('sends the removal of an ID before the records are loaded', async () => {
    const redis = { url: `redis://127.0.0.1:${await freePort()}` };
    await using instance = await startShop({ ...SHOP, redis });
    const admin = `127.0.0.1:${instance.app.adminPort}`;

    const id = 'credential=sha256=ungWv48Bz-pBQUDeXa4iIw';
    const { stderr } = await runInProcess(['customer', 'remove', id, '--admin', admin]);

    assert.match(stderr, /responded with 503/);
    assert.doesNotMatch(stderr, /has not loaded its records/);
  });

  it('does not echo the key on a terminal', async (t) => {
    await using shop = await start();
    const terminal = inTerminal(['customer', 'add', ...shop.flags], 24, 80, env);
    t.after(() => terminal.stop());

    await eventually('the prompt appears', () => terminal.output().includes('API key: '));
    terminal.write(`${KEY}\r`);
    await eventually('the customer is added', () => terminal.output().includes(`added ${ID}`));

    assert.doesNotMatch(terminal.output(), /secret/);
  });

  it('lists the customers of all pages as JSON', async () => {
    await using shop = await start();
    const labels = Array.from({ length: 2_500 }, (_, i) => `Customer ${i}`);
    const customers = Object.fromEntries(labels.map((label, i) => [`key-${i}`, { label }]));
    await request({
      port: shop.app.adminPort,
      method: 'PUT',
      path: '/v1/customers',
      headers: { authorization: `Bearer ${TOKEN}`, 'content-type': 'application/json' },
      body: JSON.stringify({ customers }),
    });

    const { stdout } = await shop.run('list', '--json');

    const { clients } = JSON.parse(stdout) as { clients: { label: string }[] };
    assert.deepEqual(clients.map(({ label }) => label).sort(), labels.sort());
  });
});
