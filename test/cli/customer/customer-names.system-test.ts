/** A customer has the same names in `sluice quota`, `customer`, `block` and `unblock`. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { SHOP } from '../../support/instances/shop.ts';

const TOKEN = 'a-token-long-enough';

const idOf = (key: string): string => `credential=${hashText(key)}`;

/** Starts an instance with these labels by API key. Each token is named after its scopes. */
async function start(labels: Readonly<Record<string, string>>) {
  const tokens = Object.fromEntries(
    ['all', 'block', 'block-read', 'block-customers'].map((name) => [
      name,
      { token: `${TOKEN}-${name}`, may: name.split('-') },
    ]),
  );
  const app = await startInProcess({ ...SHOP, admin: { listen: '127.0.0.1:0', tokens } });
  const customers = Object.entries(labels).map(([key, label]) => [key, { label }]);
  const imported = await request({
    port: app.adminPort,
    method: 'PUT',
    path: '/v1/customers',
    headers: { authorization: `Bearer ${TOKEN}-all`, 'content-type': 'application/json' },
    body: JSON.stringify({ customers: Object.fromEntries(customers) }),
  });
  assert.equal(imported.status, 200);

  const runAs = (name: string, ...args: readonly string[]) =>
    runInProcess([...args, '--admin', app.adminUrl], {
      env: { SLUICE_ADMIN_TOKEN: `${TOKEN}-${name}` },
    });
  return {
    runAs,
    run: (...args: readonly string[]) => runAs('all', ...args),
    async statusOf(key: string): Promise<number> {
      return (await request({ port: app.port, headers: { 'x-api-key': key } })).status;
    },
    [Symbol.asyncDispose]: () => app[Symbol.asyncDispose](),
  };
}

describe('the names of a customer', () => {
  it('are its exact label, its ID, and its hash as sluice top prints it', async () => {
    const label = 'Globex, Inc. (EU)';
    await using shop = await start({ secret: label, other: label.toUpperCase() });
    await shop.statusOf('secret');
    const [fromTop = ''] = /sha256=.*/.exec((await shop.run('top', '--once')).stdout) ?? [];
    assert.equal(fromTop, `${hashText('secret')} (${label})`);

    for (const name of [label, idOf('secret'), fromTop]) {
      assert.equal((await shop.run('block', name)).code, 0, name);
      assert.deepEqual([await shop.statusOf('secret'), await shop.statusOf('other')], [403, 200]);
      assert.equal((await shop.run('unblock', name)).code, 0, name);
      assert.equal(await shop.statusOf('secret'), 200);

      const [reset, set] = await Promise.all([
        shop.run('quota', name, '--limit', 'api', '--reset'),
        shop.run('customer', 'set', name, '--first-day', '2'),
      ]);
      assert.ok(reset.stdout.endsWith(`reset the quota of ${idOf('secret')}\n`), reset.stderr);
      assert.ok(set.stdout.startsWith(`changed ${idOf('secret')}`), set.stderr);
    }
  });

  it('change nothing unless exactly one customer matches', async () => {
    await using shop = await start({ a: 'Twin', b: 'Twin', c: 'Globex' });

    const twins = await shop.run('block', 'Globex', 'Twin');
    assert.deepEqual([twins.code, twins.stdout], [1, '']);
    assert.ok(twins.stderr.includes(idOf('a')) && twins.stderr.includes(idOf('b')), twins.stderr);
    for (const name of ['Glob', 'globex', hashText('unknown')]) {
      const { code, stderr } = await shop.run('block', name);
      assert.equal(code, 2);
      assert.match(stderr, /no customer or team has exactly this label or hash/);
    }
    assert.equal((await shop.run('block', '--list')).stdout, 'no client is blocked\n');
  });

  it('yield to an IP address or an ID', async () => {
    await using shop = await start({ a: '127.0.0.1', b: idOf('c'), c: 'Globex' });

    assert.equal((await shop.run('block', idOf('c'))).code, 0);
    assert.deepEqual([await shop.statusOf('b'), await shop.statusOf('c')], [200, 403]);
    assert.equal((await shop.run('customer', 'remove', idOf('c'))).code, 0);
    assert.equal((await shop.run('customer', 'remove', idOf('c'))).code, 1);
    assert.equal(await shop.statusOf('b'), 200);

    const reset = await shop.run('quota', '127.0.0.1', '--limit', 'api', '--reset');
    assert.match(reset.stderr, /nothing to reset, because ip=127\.0\.0\.1 has no counter/);
    assert.equal((await shop.run('block', '127.0.0.1')).stdout, 'ip=127.0.0.1 is blocked\n');
  });

  it('cause a warning if a label is written as a key', async () => {
    await using shop = await start({ secret: 'Globex', same: 'same' });

    const { code, stdout, stderr } = await shop.run('block', 'header:x-api-key=Globex');
    assert.deepEqual([code, stdout], [0, `${idOf('Globex')} is blocked\n`]);
    assert.match(stderr, /^sluice: warning: .* the label of the customer credential=/m);
    assert.equal(await shop.statusOf('secret'), 200);
    assert.equal((await shop.run('block', 'header:x-api-key=same')).stderr, '');
  });

  it('are known only to tokens that may read customers', async () => {
    await using shop = await start({ a: 'Globex', b: 'Initech' });

    const blocked = await shop.runAs('block-read', 'block', 'Globex', idOf('a'));
    assert.equal(blocked.stdout, `${idOf('a')} (Globex) is blocked\n`);
    assert.equal((await shop.runAs('block-customers', 'block', 'Initech')).code, 0);
    for (const token of ['block-read', 'block-customers']) {
      const { stdout } = await shop.runAs(token, 'block', '--list');
      assert.ok(stdout.includes(`\n${idOf('a')}  Globex   never\n`), stdout);
    }

    const [byLabel, byValue, list] = await Promise.all([
      shop.runAs('block', 'unblock', 'Globex'),
      shop.runAs('block', 'block', 'header:x-api-key=Globex', '192.0.2.1'),
      shop.runAs('block', 'block', '--list'),
    ]);
    assert.match(
      byLabel.stderr,
      /by label or hash, because .* lacks the scope "read" or "customers"/,
    );
    assert.deepEqual([byLabel.code, byValue.code, byValue.stderr], [2, 0, '']);
    assert.doesNotMatch(list.stdout, /label|Globex/);
    assert.equal((await shop.runAs('block', 'unblock', idOf('a'))).code, 0);
  });
});
