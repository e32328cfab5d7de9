/** `sluice quota`: shows and resets the quota of a client on a running instance. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request as forward } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';

const TOKEN = 'a-token-long-enough';

const KEY = 'sk.live-Secret+1==';
const ACME = `credential=${hashText('sk.live-Secret+1%3D%3D')}`;

/** Starts an instance with customers, and a proxy that records the URLs that the command requests. */
async function startWithCustomers(limit: object, customers: object) {
  const app = await startInProcess({
    log: { level: 'debug' },
    customers: 'header:x-api-key',
    routes: [{ respond: {}, limits: ['api'] }],
    limits: { api: { key: 'header:x-api-key|ip', rate: '1/1h', ...limit } },
  });
  const imported = await request({
    port: app.adminPort,
    method: 'PUT',
    path: '/v1/customers',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ customers }),
  });
  assert.equal(imported.status, 200);

  const urls: string[] = [];
  const proxy = createServer((incoming, outgoing) => {
    const { url: path = '', method, headers } = incoming;
    urls.push(`${method} ${path}`);
    const target = { host: '127.0.0.1', port: app.adminPort, path, method, headers };
    incoming.pipe(
      forward(target, (reply) => reply.pipe(outgoing.writeHead(reply.statusCode ?? 502))),
    );
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const admin = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;

  return {
    app,
    urls,
    quota: (...args: readonly string[]) => runInProcess(['quota', '--admin', admin, ...args]),
    async status(key?: string): Promise<number> {
      const headers = key === undefined ? {} : { 'x-api-key': key };
      return (await request({ port: app.port, headers })).status;
    },
    async [Symbol.asyncDispose]() {
      await proxy[Symbol.asyncDispose]();
      await app[Symbol.asyncDispose]();
    },
  };
}

describe('sluice quota', () => {
  it('shows the limits of a client, and resets only the named limit', async () => {
    await using app = await startInProcess({
      admin: { listen: '127.0.0.1:0', tokens: { oncall: TOKEN } },
      routes: [{ respond: {}, limits: ['api', 'address', 'tenant'] }],
      limits: {
        api: { key: 'header:x-api-key|ip', rate: '1/1h' },
        address: { key: 'ip', rate: '100/1h' },
        tenant: { key: 'header:x-tenant', rate: '100/1h' },
      },
    });
    const quota = (...args: readonly string[]) =>
      runInProcess(['quota', ...args, '--admin', `127.0.0.1:${app.adminPort}`], {
        env: { SLUICE_ADMIN_TOKEN: TOKEN },
      });
    const status = async (headers = {}): Promise<number> =>
      (await request({ port: app.port, headers: { 'x-tenant': 'acme', ...headers } })).status;
    const withKey = { 'x-api-key': 'secret==' };
    assert.deepEqual([await status(), await status(withKey)], [200, 200]);

    const [shown, byHash, unnamed, otherSource, mistyped] = await Promise.all([
      quota('127.0.0.1'),
      quota(`header:x-api-key=${hashText('secret%3D%3D')}`),
      quota('127.0.0.1', '--reset'),
      quota('jwt:sub=acme', '--limit', 'tenant', '--reset'),
      quota('127.0.0.9', '--limit', 'api', '--reset'),
    ]);
    assert.deepEqual([shown.code, shown.stderr], [0, '']);
    assert.match(shown.stdout, /^api \(this instance only\): 0 of 1 left \(1\/1h .*\), full in /m);
    assert.match(shown.stdout, /^address .*: 98 of 100 left /m);
    assert.match(shown.stdout, /^tenant: not shown, because it counts by header:x-tenant$/m);
    assert.match(byHash.stdout, /^address: counts by IP address, .*quota ADDRESS --limit address/m);
    assert.match(byHash.stdout, /^api .*: 0 of 1 left /m);
    assert.deepEqual([unnamed.code, otherSource.code, mistyped.code], [2, 1, 1]);
    assert.match(mistyped.stderr, /nothing to reset, because ip=127\.0\.0\.9 has no counter/);
    assert.equal(await status(withKey), 429);

    const reset = await quota('header:x-api-key=secret==', '--limit', 'api', '--reset');
    assert.deepEqual([reset.code, reset.stderr], [0, '']);
    assert.match(reset.stdout, /, before the reset: 0 of 1 left /);
    assert.match(reset.stdout, /: 0 of 1 left .*\n.*: reset the quota of credential=sha256=\S+\n$/);
    assert.doesNotMatch(reset.stdout + app.stdout(), /secret==|secret%/);
    assert.deepEqual([await status(withKey), await status()], [200, 429]);
  });

  it('shows only the customer with the exact label, if there is one', async () => {
    await using running = await startWithCustomers(
      {},
      { a: { label: 'Acme' }, b: { label: 'Acme Labs' } },
    );
    const [exact, part] = await Promise.all([running.quota('Acme'), running.quota('Acm')]);
    assert.match(exact.stdout, /^credential=\S+ \(Acme\), matched by label\n/);
    assert.doesNotMatch(exact.stdout, /Labs/);
    assert.match(part.stdout, /^2 clients match/);
  });

  it('finds a customer by label, key and hash, and puts the key into no URL or output', async () => {
    await using running = await startWithCustomers(
      { ban: '2h', plans: { pro: { rate: '2/1h' } } },
      { [ACME]: { label: 'Acme (EU)', plan: 'pro' } },
    );
    const { app, urls, quota, status } = running;
    assert.deepEqual([await status(KEY), await status(KEY), await status(KEY)], [200, 200, 429]);

    const outputs: string[] = [];
    for (const [text, matchedBy] of [
      ['Acme (EU)', 'label'],
      [KEY, 'key'],
      [`${ACME.replace('credential=', '')}  banned`, 'hash'],
    ] as const) {
      const { code, stdout, stderr } = await quota(text);
      const [who, , denials, counter = '', ban = ''] = stdout.split('\n');
      assert.deepEqual([code, stderr], [0, '']);
      assert.equal(who, `${ACME} (Acme (EU), plan pro), matched by ${matchedBy}`);
      assert.equal(
        denials,
        'earlier denials: see the log, because they are recorded only with Redis',
      );
      assert.match(counter, /^api .*: 0 of 2 left .*, plan pro$/);
      assert.match(ban, /^api .*: banned for /);
      outputs.push(stdout);
    }

    const [mistyped, unused, likeOption, reset] = await Promise.all([
      quota(`${KEY}x`),
      quota(`header:x-api-key=${KEY}x`),
      quota(`-${KEY}`),
      quota(KEY, '--limit', 'api', '--reset'),
    ]);
    assert.deepEqual([mistyped.code, unused.code, likeOption.code, reset.code], [1, 0, 2, 0]);
    assert.equal(mistyped.stdout, '');
    assert.match(mistyped.stderr, /no customer and no counter matches/);
    assert.match(unused.stdout, /^no customer and no counter matches \(.*see the log\)\n$/);
    assert.match(reset.stdout, /reset the quota of credential=\S+, and ended its ban\n$/);
    assert.equal(await status(KEY), 200);

    outputs.push(...[mistyped, unused, likeOption, reset].map((run) => run.stdout + run.stderr));
    assert.equal(urls.filter((url) => url.startsWith('DELETE')).length, 1);
    assert.doesNotMatch([...urls, ...outputs, app.stdout()].join('\n'), /Secret/i);
  });

  it('lists several matches, and resets only a client that is certain', async () => {
    await using running = await startWithCustomers(
      {},
      {
        a: { label: 'Twin' },
        b: { label: 'Twin' },
        c: { label: 'Solo\x1b[2J Ltd' },
        d: { label: 'Duo' },
        e: { label: 'Duo staging' },
      },
    );
    const { urls, quota, status } = running;
    const keys = ['a', 'b', 'c', 'd', 'e', '127.7.0.9'];
    for (const key of keys) await status(key);
    const reset = (text: string) => quota(text, '--limit', 'api', '--reset');

    const [listed, ...refused] = await Promise.all([
      quota('twin'),
      ...['Twin', 'Solo', '127.7.0.9'].map(reset),
    ]);
    assert.equal(listed.code, 0);
    assert.match(
      listed.stdout,
      /^2 clients match.*\n(credential=\S+ \(Twin\), matched by label\nlast used: .*\n){2}$/,
    );
    for (const { code, stdout, stderr } of refused) {
      assert.equal(code, 1);
      assert.match(stderr, /nothing was reset, because it is not certain which client you mean/);
      assert.ok(!stdout.includes('\x1b'));
    }
    assert.deepEqual(
      urls.filter((url) => url.startsWith('DELETE')),
      [],
    );

    const resets = await Promise.all([reset(`credential=${hashText('b')}`), reset('Duo')]);
    assert.deepEqual(
      resets.map(({ code }) => code),
      [0, 0],
    );
    assert.deepEqual(await Promise.all(keys.map(status)), [429, 200, 429, 200, 429, 429]);
  });

  it('does not reset the IP address that a value looks like', async () => {
    await using running = await startWithCustomers({}, {});
    const { quota, status } = running;
    const statuses = async () => [await status('127.0.0.1'), await status()];
    const reset = async (text: string) => (await quota(text, '--limit', 'api', '--reset')).code;
    assert.deepEqual(await statuses(), [200, 200]);

    assert.equal(await reset('127.0.0.1'), 1);
    assert.deepEqual(await statuses(), [429, 429]);
    assert.equal(await reset('header:x-api-key=127.0.0.1'), 0);
    assert.deepEqual(await statuses(), [200, 429]);
    assert.equal(await reset('ip=127.0.0.1'), 0);
    assert.deepEqual(await statuses(), [429, 200]);
  });

  it('prints only JSON with --json, and keeps its exit codes', async () => {
    await using running = await startWithCustomers({}, { [ACME]: { label: 'Acme' } });
    const found = await running.quota(KEY, '--json');
    const [match] = JSON.parse(found.stdout).matches;
    assert.deepEqual([found.code, match.client, match.quotas[0].limit], [0, ACME, 'api']);
    assert.doesNotMatch(found.stdout, /Secret/);

    const unused = await running.quota('192.0.2.1', '--json');
    assert.deepEqual([unused.code, JSON.parse(unused.stdout).matches], [0, []]);
    const unknown = await running.quota('Globex', '--json');
    assert.deepEqual([unknown.code, JSON.parse(unknown.stdout).matches], [1, []]);
  });
});
