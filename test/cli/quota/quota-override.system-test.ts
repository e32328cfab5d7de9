/** `sluice quota --rate`: gives one client another rate for some time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { runInProcess } from '../../support/instances/command.ts';
import { startShop } from '../../support/instances/shop.ts';
import { startRedis } from '../../support/servers/redis.ts';

const DAY_MS = 86_400_000;
const OVERRIDE = '/v1/limits/api/overrides/secret';
const RAISE = ['--limit', 'api', '--rate', '3/1h', '--for', '1d'];
const REMOVE = ['--limit', 'api', '--remove-override'];

async function start(api: object = {}, settings: object = {}) {
  const shop = await startShop({
    ...settings,
    customers: 'header:x-api-key',
    routes: [{ respond: {}, limits: ['api', 'address'] }],
    limits: {
      api: { key: 'header:x-api-key', rate: '1/1h', ...api },
      address: { key: 'ip', rate: '20/1h' },
    },
  });
  await shop.admin('PUT', '/v1/customers/secret', { label: 'ACME Corp', team: 'acme' });
  return {
    ...shop,
    quota: (...args: readonly string[]) =>
      runInProcess(['quota', ...args, '--admin', `127.0.0.1:${shop.app.adminPort}`]),
    /** Sends five requests, and returns how many were allowed. */
    async allowed(key = 'secret'): Promise<number> {
      const statuses = await Promise.all(Array.from({ length: 5 }, () => shop.statusOf(key)));
      return statuses.filter((status) => status === 200).length;
    },
  };
}

describe('sluice quota --rate', () => {
  it('raises the limit of one customer for a day, shows the end, and removes it', async () => {
    await using shop = await start();
    assert.equal(await shop.allowed(), 1);

    const startedAt = Date.now();
    const raised = await shop.quota('ACME Corp', ...RAISE);
    assert.deepEqual([raised.code, raised.stderr], [0, '']);
    const { expires } = (await shop.admin('GET', OVERRIDE)).json() as { expires: string };
    const setAt = Date.parse(expires) - DAY_MS;
    assert.ok(setAt >= startedAt - 1_000 && setAt <= Date.now() + 1_000, expires);
    const until = `until ${expires.replace(/\.\d+Z$/, 'Z')}`;
    assert.ok(raised.stdout.includes(`gets 3/1h ${until}`), raised.stdout);
    assert.deepEqual([await shop.allowed(), await shop.allowed('other')], [2, 1]);

    const shown = await shop.quota('ACME Corp');
    assert.match(shown.stdout, new RegExp(`0 of 3 left .*by an override ${until}`));

    const removed = await shop.quota('ACME Corp', ...REMOVE);
    assert.deepEqual([removed.code, removed.stderr], [0, '']);
    assert.match((await shop.quota('ACME Corp')).stdout, / 0 of 1 left /);

    const again = await shop.quota('ACME Corp', ...REMOVE);
    assert.equal(again.code, 1);
    assert.match(again.stderr, /has no override/);
  });

  it('ends at the start of the day in --expires', async () => {
    await using shop = await start();

    const { stdout } = await shop.quota('ACME Corp', ...RAISE.slice(0, 4), '--expires=2999-01-31');
    assert.match(stdout, /gets 3\/1h until 2999-01-31T00:00:00Z\n/);
    const stored = (await shop.admin('GET', OVERRIDE)).json();
    assert.deepEqual(stored, { rate: '3/1h', expires: '2999-01-31T00:00:00.000Z' });
  });

  it('replaces a temporary override, takes several rates, and prints the warnings', async () => {
    await using shop = await start({ rate: ['1/1h', '20/1d'] });
    const raise = (rate: string) =>
      shop.quota('ACME Corp', '--limit', 'api', '--rate', rate, '--for', '1d');

    const warned = await raise('50/1h');
    assert.equal(warned.code, 0);
    assert.match(warned.stderr, /warning: .*20\/1d no longer applies/);
    assert.match(warned.stderr, /"address".*20\/1h/);

    assert.equal((await raise('4/1h, 20/1d')).stderr, '');
    assert.equal(await shop.allowed(), 4);
  });

  it('keeps an override without an end, shows it, and says how to remove it', async () => {
    await using shop = await start();
    await shop.admin('PUT', OVERRIDE, { rate: '2/1h' });

    const refused = await shop.quota('ACME Corp', ...RAISE);
    assert.equal(refused.code, 1);
    assert.match(refused.stdout, / 2 of 2 left \(2\/1h .*by an override without an end/);
    assert.match(refused.stderr, /nothing was changed.*--remove-override/);
    assert.deepEqual((await shop.admin('GET', OVERRIDE)).json(), { rate: '2/1h' });
  });

  it('keeps an override that lasts longer than the new one', async () => {
    await using shop = await start();
    await shop.admin('PUT', OVERRIDE, { rate: '2/1h', expires: '2999-01-31T00:00:00Z' });

    const refused = await shop.quota('ACME Corp', ...RAISE);
    assert.match(refused.stdout, /by an override until 2999-01-31T00:00:00Z/);
    assert.match(refused.stderr, /nothing was changed.*lasts longer.*--remove-override/);
    assert.equal(await shop.allowed(), 2);
  });

  it('keeps an override in the configuration, and one that denies the client', async () => {
    await using shop = await start({ overrides: [{ key: 'partner', rate: '2/1h' }] });
    await shop.admin('PUT', OVERRIDE, { deny: true, expires: '2999-01-31T00:00:00Z' });

    for (const flags of [RAISE, REMOVE]) {
      const refused = await shop.quota('header:x-api-key=partner', ...flags);
      assert.match(refused.stderr, /nothing was changed.*configuration file/);
    }
    assert.match((await shop.quota('ACME Corp', ...RAISE)).stderr, /nothing was changed.*denies/);
    assert.deepEqual([await shop.allowed('partner'), await shop.allowed()], [2, 0]);
  });

  it('keeps a pattern that may apply to a label, and never prints the pattern', async () => {
    await using shop = await start({ overrides: [{ key: 'sec*', rate: '2/1h' }] });
    assert.match((await shop.quota('secret', ...RAISE)).stderr, /nothing was changed.*file/);

    const { code, stdout, stderr } = await shop.quota('ACME Corp', ...RAISE);
    assert.equal(code, 0);
    assert.match(stdout, /plan unknown/);
    assert.match(stderr, /warning: an override in the configuration file may apply/);
    assert.doesNotMatch(stdout + stderr, /sec\*/);
    assert.equal(await shop.allowed(), 2);
    assert.match((await shop.quota('secret')).stdout, /0 of 2 left .*configuration file/);
    assert.match((await shop.quota('secret', ...RAISE)).stderr, /nothing was changed.*file/);

    await shop.admin('PUT', '/v1/customers/other', { label: 'Globex' });
    assert.equal((await shop.quota('Globex', ...RAISE)).code, 0);
    assert.equal(await shop.allowed('other'), 3);
    assert.match((await shop.quota('Globex')).stdout, /3 used .*override until/);
    assert.equal((await shop.quota('Globex', ...REMOVE)).code, 0);
  });

  it('does not lift a denial in the file, and says so', async () => {
    await using shop = await start({ overrides: [{ key: 'sec*', deny: true }] });
    const refused = await shop.admin('PUT', OVERRIDE, { unlimited: true });
    assert.equal(refused.status, 400);
    assert.match(refused.text(), /configuration file denies this key/);

    assert.match((await shop.quota('ACME Corp', ...RAISE)).stderr, /has no effect if .* denies/);
    assert.equal(await shop.allowed(), 0);
    assert.match((await shop.quota('secret')).stdout, /denies each request.*configuration file/);
  });

  it('admits a client although a final * denies all others', async () => {
    const overrides = [
      { key: 'listed', rate: '2/1h' },
      { key: '*', deny: true },
    ];
    await using shop = await start({ overrides });

    const raised = await shop.quota('ACME Corp', ...RAISE);
    assert.deepEqual([raised.code, raised.stderr], [0, '']);
    assert.equal((await shop.quota('typo', ...RAISE)).code, 1);
    assert.deepEqual([await shop.allowed(), await shop.allowed('typo')], [3, 0]);
  });

  it('changes a team whose name has a *, and no other team', async () => {
    await using shop = await start({ key: 'customer:team' });
    await shop.admin('PUT', '/v1/customers/star', { team: 'ac*' });

    assert.equal((await shop.quota('ac*', ...RAISE)).code, 0);
    assert.deepEqual([await shop.allowed('star'), await shop.allowed()], [3, 1]);
  });

  it('lists a customer and the stranger who has sent its name, with IDs that work', async () => {
    await using shop = await start();
    await Promise.all([shop.allowed('acme'), shop.allowed('ACME Corp')]);

    for (const name of ['acme', 'ACME Corp']) {
      for (const flags of [RAISE, ['--limit', 'api', '--reset']]) {
        const { code, stdout, stderr } = await shop.quota(name, ...flags);
        assert.equal(code, 1);
        // `acme` is also the name of the customer's team.
        assert.match(stdout, name === 'acme' ? /^3 clients match/ : /^2 clients match/);
        assert.match(stderr, /not certain which client/);
      }
    }
    assert.deepEqual([await shop.allowed('acme'), await shop.allowed('ACME Corp')], [0, 0]);

    const [id = ''] = /^\S+(?= \(ACME Corp)/m.exec((await shop.quota('acme')).stdout) ?? [];
    assert.equal((await shop.quota(id, ...RAISE)).code, 0);
    assert.equal(await shop.allowed(), 3);
  });

  it('says so if a team or an address has won over the label of a customer', async () => {
    await using shop = await start({ key: 'customer:team' });
    await shop.admin('PUT', '/v1/customers/other', { label: 'acme', team: 'blue' });

    const { stdout, stderr } = await shop.quota('acme', ...RAISE);
    assert.match(stdout, /^customer:team=acme, /);
    assert.match(stderr, /warning: the name is also the label of credential=/);
  });

  it('changes nothing while the instance lacks the records', async () => {
    await using redis = await startRedis();
    await redis.kill9();
    await using shop = await start({ sharing: 'local' }, { redis: { url: redis.url } });

    const { code, stderr } = await shop.quota('header:x-api-key=secret', ...RAISE);
    assert.equal(code, 1);
    assert.match(stderr, /nothing was changed, because .* has not received the records/);
  });

  it('says that the whole team gets the rate', async () => {
    await using shop = await start({ key: 'customer:team' });
    await shop.admin('PUT', '/v1/customers/second', { team: 'acme' });

    assert.match((await shop.quota('ACME Corp', ...RAISE)).stdout, /the team acme gets 3\/1h/);
    assert.equal(await shop.allowed('second'), 3);
  });

  it('accepts a client that has used nothing, if it is named with its source', async () => {
    await using shop = await start();

    assert.equal((await shop.quota('new*key', ...RAISE)).code, 1);
    const raised = await shop.quota('header:x-api-key=new*key', ...RAISE);
    assert.equal(raised.code, 0);
    assert.match(raised.stderr, /warning: .*check the spelling/);
    assert.doesNotMatch(raised.stdout, /new\*key/);
    assert.equal(await shop.allowed('new*key'), 3);
  });

  it('changes nothing if the client is uncertain, or the flags are incomplete', async () => {
    await using shop = await start();

    for (const [args, code, expected] of [
      [['ACME', ...RAISE], 1, /not certain which client/],
      [['ACME Corp', '--limit', 'address', ...RAISE.slice(2)], 1, /does not count by this client/],
      [['ACME Corp', ...RAISE.slice(2)], 2, /--rate needs --limit/],
      [['ACME Corp', ...RAISE.slice(0, 4)], 2, /--rate needs --for/],
      [['ACME Corp', '--limit', 'api', '--for', '1d'], 2, /--for needs --rate/],
      [['ACME Corp', '--limit', 'api', '--rate', '3', '--for', '1d'], 2, /--rate: use count/],
      [['ACME Corp', '--limit', 'api', '--reset', '--expires=2999-01-31'], 2, /needs --rate/],
      [['ACME Corp', ...RAISE.slice(0, 4), '--expires=2020-01-31'], 2, /is in the past/],
      [['ACME Corp', ...RAISE, '--expires=2999-01-31'], 2, /cannot be used with/],
      [['ACME Corp', ...RAISE, '--reset'], 2, /cannot be used with/],
    ] as const) {
      const result = await shop.quota(...args);
      assert.equal(result.code, code, result.stderr);
      assert.match(result.stderr, expected);
    }
    assert.equal(await shop.allowed(), 1);
  });
});
