/** `sluice quota` accepts each key that `sluice top` prints. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startShop } from '../../support/instances/shop.ts';

const LOGIN_KEY = ['ip', 'body:username|ip'];
const LONG_TENANT = 'tenant '.repeat(30).trim();

/** Starts an instance whose limit `only` has denied the second of two equal requests. */
async function startWithDenial(limit: object) {
  const shop = await startShop({
    customers: 'header:x-api-key',
    routes: [{ respond: {}, limits: ['only'] }],
    limits: { only: { rate: '1/1h', ...limit } },
  });
  await shop.admin('PUT', '/v1/customers/secret', { label: 'ACME Corp', team: 'acme' });

  const headers = {
    'content-type': 'application/json',
    'user-agent': 'Crawler/1.0 (+*, compatible)',
    'x-api-key': 'secret',
    'x-tenant': LONG_TENANT,
  };
  const send = async (): Promise<number> => {
    const body = '{"username":"Bob"}';
    return (await request({ port: shop.app.port, method: 'POST', path: '/a', headers, body }))
      .status;
  };
  assert.deepEqual([await send(), await send()], [200, 429]);

  const run = (...args: readonly string[]) =>
    runInProcess([...args, '--admin', `127.0.0.1:${shop.app.adminPort}`]);
  return { ...shop, send, run };
}

const LIMITS: Readonly<Record<string, object>> = {
  'an address and a user': { key: LOGIN_KEY },
  'an address and a user in plain text': { key: LOGIN_KEY, showKey: ['body:username'] },
  'a customer and a method, with a ban': { key: ['header:x-api-key', 'method'], ban: '1h' },
  'two parts, the first with its source': { key: ['header:x-user|header:x-api-key', 'path'] },
  'a team whose name is a part of a label': { key: 'customer:team' },
  'a path': { key: 'path' },
  'all clients': { key: 'global' },
  'a user agent and a network': { key: ['header:user-agent', 'ip'], ipv4Prefix: 24 },
  'a name that is cut': { key: 'header:x-tenant', showKey: ['header:x-tenant'] },
};

describe('sluice quota shows and resets the key that sluice top prints', () => {
  for (const [title, limit] of Object.entries(LIMITS)) {
    it(`for ${title}`, async () => {
      await using shop = await startWithDenial(limit);
      const { stdout } = await shop.run('top', '--once');
      const printed = /^ +2 +1 {2}(.+)$/m.exec(stdout)?.[1];
      assert.ok(printed !== undefined, stdout);

      const shown = await shop.run('quota', printed);
      assert.deepEqual([shown.code, shown.stderr], [0, ''], printed);
      assert.match(shown.stdout, /^only .*: 0 of 1 left/m);

      const reset = await shop.run('quota', printed, '--limit', 'only', '--reset');
      assert.deepEqual([reset.code, reset.stderr], [0, ''], printed);
      assert.equal(await shop.send(), 200);
    });
  }
});

it('a team that sluice top prints wins over a label in another case', async () => {
  await using shop = await startWithDenial({ key: 'customer:team' });
  await shop.admin('PUT', '/v1/customers/other', { label: 'Acme', team: 'acme-eu' });

  await shop.run('quota', 'acme', '--limit', 'only', '--reset');
  assert.equal(await shop.send(), 200);
});

describe('the key of a login', () => {
  it('can be written with the name of the user, which the output does not repeat', async () => {
    await using shop = await startWithDenial({ key: LOGIN_KEY });

    for (const mistake of ['127.0.0.1,alice', '127.0.0.1', 'bob']) {
      const { code, stderr } = await shop.run('quota', mistake, '--limit', 'only', '--reset');
      assert.equal(code, 1);
      assert.match(stderr, /has the parts ip and body:username\|ip: write them in this order/);
    }
    assert.equal(await shop.send(), 429);

    const reset = await shop.run('quota', '127.0.0.1,Bob', '--limit', 'only', '--reset');
    assert.doesNotMatch(reset.stdout + reset.stderr, /bob/i);
    assert.equal(await shop.send(), 200);
  });

  it('is refused by sluice block, which names the address', async () => {
    await using shop = await startWithDenial({ key: LOGIN_KEY });

    const { code, stderr } = await shop.run('block', `127.0.0.1,${hashText('bob')}`);
    assert.equal(code, 2);
    assert.match(stderr, /several parts.*on all routes.*: 127\.0\.0\.1\)$/m);
  });
});

it('sluice block names the source of each part that it could block, but no credential', async () => {
  await using shop = await startWithDenial({ key: ['header:x-api-key', 'method'] });

  const copied = await shop.run('block', `${hashText('secret')},POST`);
  assert.ok(copied.stderr.includes(`: header:x-api-key=${hashText('secret')})`), copied.stderr);

  const typed = await shop.run('block', 'secret,POST');
  assert.match(typed.stderr, /^(?!.*secret).*several parts/);
});
