/** Only an explicit command ends a block or a removal, with each way of sharing records. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { DAY_MS } from '../../../src/base/units.ts';
import type { Reply } from '../../support/clients/http.ts';
import { formatRequest, request } from '../../support/clients/http.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { runInProcess } from '../../support/instances/command.ts';
import type { Instance } from '../../support/instances/record-fleets.ts';
import { RECORD_FLEETS } from '../../support/instances/record-fleets.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRelay } from '../../support/stand-ins/relay.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const SHORT = { expires: '2998-01-01T00:00:00Z' };
const LONG = { expires: '2999-01-01T00:00:00Z' };
const JSON_TYPE = { 'content-type': 'application/json' };
const RECORDS = 'shop:{fleet}:records';

type Call = readonly [method: string, path: string, body?: object];

const blockOf = (key: string): string => `/v1/blocked/header:x-api-key=${key}`;

function optionsOf({ adminPort }: Instance, [method, path, body]: Call, headers = {}) {
  const json = body && { body: JSON.stringify(body) };
  return { port: adminPort, method, path, headers: { ...JSON_TYPE, ...headers }, ...json };
}

function call(instance: Instance, ...sent: Call): Promise<Reply> {
  return request(optionsOf(instance, sent));
}

/** Makes a call that must succeed, and returns its JSON. */
async function change(instance: Instance, ...sent: Call): Promise<Record<string, unknown>> {
  const reply = await call(instance, ...sent);
  assert.equal(reply.status, 200, reply.text());
  return reply.json() as Record<string, unknown>;
}

async function expectStatus(instances: readonly Instance[], key: string, status: number) {
  for (const { port } of instances) {
    const send = () => request({ port, headers: { 'x-api-key': key } });
    await eventually(`${key} gets a ${status}`, async () => (await send()).status === status);
  }
}

async function start(t: TestContext, settings: object): Promise<Instance> {
  const shop = await startShop({ ...SHOP, ...settings });
  t.after(() => shop[Symbol.asyncDispose]());
  return shop.app;
}

function redisOf({ url }: Redis): object {
  return { redis: { url, keyPrefix: 'shop', timeout: PATIENCE } };
}

/** Opens a connection. Returns the function that sends a call on it, and resolves with the reply. */
async function connectEarly(t: TestContext, instance: Instance) {
  const client = await RawClient.open(t, instance.adminPort);
  // Connections are accepted in order.
  await call(instance, 'GET', '/healthz');
  // Versions have whole milliseconds, so a revocation must not follow within a few of them.
  const acceptedAt = Date.now();
  await eventually('the clock has advanced', () => Date.now() > acceptedAt + 10);
  return (sent: Call): Promise<string> => {
    client.send(String(formatRequest(optionsOf(instance, sent))));
    return client.until((text) => text.endsWith('}'));
  };
}

for (const [name, startFleet] of Object.entries(RECORD_FLEETS)) {
  it(`with ${name}`, async (t) => {
    const fleet = await startFleet(t, SHOP);
    const [a, b] = fleet;

    await t.test('a shorter block leaves a longer one, and a longer one extends it', async () => {
      const path = blockOf('long');
      await change(a, 'PUT', path, { ...LONG, reason: 'leaked' });
      for (const shorter of [SHORT, { expires: '2001-01-01T00:00:00Z' }]) {
        const { warning, ...block } = await change(b, 'PUT', path, shorter);
        assert.deepEqual(block, { ...LONG, reason: 'leaked' });
        assert.match(String(warning), /^the longer block until 2999\S+ stays/);
      }
      assert.deepEqual(await change(b, 'GET', path), { ...LONG, reason: 'leaked' });

      await change(b, 'PUT', path, {});
      assert.match(
        String((await change(a, 'PUT', path, LONG))['warning']),
        /permanent block stays/,
      );
      await change(a, 'DELETE', path);
      assert.equal((await change(a, 'PUT', path, SHORT))['expires'], SHORT.expires);
    });

    await t.test('of simultaneous blocks, the longest holds', async () => {
      const path = blockOf('race');
      await Promise.all([change(a, 'PUT', path, LONG), change(b, 'PUT', path, SHORT)]);
      for (const each of fleet) {
        const read = async () => (await call(each, 'GET', path)).text();
        await eventually('the long block', async () => (await read()) === JSON.stringify(LONG));
      }
    });

    await t.test('simultaneous edits of different fields all hold', async () => {
      const path = '/v1/customers/edited';
      await change(a, 'PUT', path, {});
      await expectStatus(fleet, 'edited', 200);
      await Promise.all([
        change(a, 'PATCH', path, { plan: 'pro' }),
        change(b, 'PATCH', path, { label: 'ACME' }),
      ]);
      for (const each of fleet) {
        const count = async () => Object.keys(await change(each, 'GET', path)).length;
        await eventually('both fields', async () => (await count()) === 2);
        assert.deepEqual(await change(each, 'GET', path), { plan: 'pro', label: 'ACME' });
      }
    });

    await t.test('a late request undoes no removal, but its repetition does', async (t) => {
      const path = '/v1/customers/late';
      const calls: Call[] = [
        ['PUT', path, {}],
        ['POST', '/v1/customers', { key: 'late' }],
        ['PUT', '/v1/customers', { customers: { other: {}, late: {} } }],
      ];
      for (const late of calls) {
        await change(b, 'PUT', path, {});
        const send = await connectEarly(t, a);
        await change(b, 'DELETE', path);

        const [, location = ''] =
          /^HTTP\/1\.1 307 .*^location: (\.\/\S+)/ms.exec(await send(late)) ?? [];
        assert.equal(
          new URL(location, `http://proxy/prefix${late[1]}`).pathname,
          `/prefix${late[1]}`,
        );
        assert.equal((await call(a, 'GET', path)).status, 404);
        await change(a, ...late);
      }
    });

    await t.test('a late unblock undoes no block, not even one that changed nothing', async (t) => {
      const path = blockOf('again');
      await change(a, 'PUT', path, {});
      const send = await connectEarly(t, a);
      await change(b, 'PUT', path, SHORT);

      assert.match(await send(['DELETE', path]), /^HTTP\/1\.1 307 /);
      await expectStatus(fleet, 'again', 403);
    });

    await t.test('a late block and a late removal apply', async (t) => {
      const [block, remove] = [await connectEarly(t, a), await connectEarly(t, a)];
      await change(b, 'PUT', '/v1/customers/kept', {});
      await change(b, 'PUT', blockOf('kept'), SHORT);
      await change(b, 'DELETE', blockOf('kept'));

      assert.match(await remove(['DELETE', '/v1/customers/kept']), /^HTTP\/1\.1 200 /);
      assert.match(await block(['PUT', blockOf('kept'), SHORT]), /^HTTP\/1\.1 200 /);
      await expectStatus(fleet, 'kept', 403);
    });

    await t.test('a pool that blocks and then unblocks sees no error and no redirect', async () => {
      const send = async ({ adminPort }: Instance, method: string, key: number) => {
        const url = `http://127.0.0.1:${adminPort}${blockOf(`pool-${key}`)}`;
        const response = await fetch(url, { method, headers: JSON_TYPE, body: '{}' });
        const text = await response.text();
        assert.deepEqual([response.status, response.redirected], [200, false], text);
      };
      const toggle = async (key: number) => {
        for (let round = 0; round < 5; round++) {
          await send(b, 'PUT', key);
          await send(a, 'DELETE', key);
        }
      };
      await Promise.all([1, 2, 3, 4].map(toggle));
    });

    await t.test('If-Match stops a late request whose connection is new', async () => {
      const path = '/v1/customers/proxied';
      const readTag = async () => String((await call(b, 'GET', path)).header('etag'));
      const put = async (tag: string) =>
        (await request(optionsOf(a, ['PUT', path, {}], { 'if-match': tag }))).status;

      const ofUnknown = await readTag();
      assert.deepEqual([await put('*'), await put(ofUnknown)], [412, 200]);
      await expectStatus(fleet, 'proxied', 200);
      const ofCustomer = await readTag();
      await change(b, 'DELETE', path);

      assert.deepEqual([await put(ofUnknown), await put(ofCustomer)], [412, 412]);
      assert.equal(await put(`"other", ${await readTag()}`), 200);
    });
  });
}

it('a version from a clock that is ahead does not stop an unblock', async () => {
  await using redis = await startRedis();
  await redis.cli('ZADD', RECORDS, String(Date.now() + DAY_MS), 'c:ahead {}');
  await using a = await startShop({ ...SHOP, ...redisOf(redis) });
  await using b = await startShop({ ...SHOP, ...redisOf(redis) });

  await change(a.app, 'PUT', blockOf('key'), {});
  const url = `http://127.0.0.1:${b.app.adminPort}${blockOf('key')}`;
  assert.equal((await fetch(url, { method: 'DELETE' })).status, 200);
});

it('the removal of an unknown customer holds when an older copy is written back', async () => {
  await using redis = await startRedis();
  await using shop = await startShop({ ...SHOP, ...redisOf(redis) });
  const admin = `127.0.0.1:${shop.app.adminPort}`;

  const { stderr } = await runInProcess(['customer', 'remove', 'jwt:sub=42', '--admin', admin]);
  assert.match(stderr, /there is no such customer/);
  assert.equal(await redis.cli('ZRANGE', RECORDS, '0', '-1'), 'c:jwt:sub=42 null');

  assert.equal((await shop.admin('DELETE', '/v1/customers/new')).status, 404);
  await change(shop.app, 'POST', '/v1/customers', { key: 'new' });
  await expectStatus([shop.app], 'new', 200);
});

it('a full Redis accepts blocks and removals, but no new customer', async () => {
  await using redis = await startRedis();
  await using shop = await startShop({ ...SHOP, ...redisOf(redis) });
  await change(shop.app, 'PUT', '/v1/customers/known', {});
  await redis.cli('CONFIG', 'SET', 'maxmemory', '1');

  await change(shop.app, 'PUT', blockOf('first'), {});
  await change(shop.app, 'PUT', blockOf('second'), SHORT);
  await change(shop.app, 'DELETE', '/v1/customers/known');
  assert.equal((await shop.admin('DELETE', '/v1/customers/unknown')).status, 404);
  assert.match(problemOf(await shop.admin('PUT', '/v1/customers/new', {})).detail, /OOM/);
});

describe('a revocation waits for a replica', () => {
  const has = async (redis: Redis, text: string) =>
    (await redis.cli('ZRANGE', RECORDS, '0', '-1')).includes(text);

  async function startReplicated(t: TestContext) {
    const primary = await startRedis({ args: ['--repl-diskless-sync-delay', '0'] });
    const link = await startRelay(primary.port);
    const replica = await startRedis({ args: ['--replicaof', '127.0.0.1', String(link.port)] });
    const address = await startRelay(primary.port);
    const instance = await start(
      t,
      redisOf({ ...primary, url: `redis://127.0.0.1:${address.port}` }),
    );
    for (const each of [address, replica, link, primary])
      t.after(() => each[Symbol.asyncDispose]());

    const isOnline = async () => (await primary.cli('INFO', 'replication')).includes('=online');
    await eventually('the replica is online', isOnline);
    return { primary, replica, link, address, instance };
  }

  /** Repeats a call, as its 503 asks. A replica on a busy machine can be late. */
  async function confirm(instance: Instance, ...sent: Call): Promise<void> {
    await eventually('a 200', async () => (await call(instance, ...sent)).status === 200);
  }

  it('and so does its repetition, but no other change', async (t) => {
    const { replica, link, instance } = await startReplicated(t);
    await change(instance, 'PUT', '/v1/customers/jwt:sub=1', {});
    await confirm(instance, 'PUT', blockOf('long'), { reason: 'confirmed' });
    assert.ok(await has(replica, 'confirmed'));

    link.cut();
    const revocations: Call[] = [
      ['PUT', blockOf('new'), { reason: 'unconfirmed' }],
      ['PUT', blockOf('long'), SHORT],
      ['DELETE', '/v1/customers/jwt:sub=1'],
      ['DELETE', '/v1/customers/jwt:sub=1'],
    ];
    for (const reply of await Promise.all(revocations.map((each) => call(instance, ...each)))) {
      const { status, detail, hint } = problemOf(reply);
      assert.equal(status, 503);
      assert.match(detail, /^the change applies, but a failover .* no replica/);
      assert.match(String(hint), /^repeat the change/);
    }
    await expectStatus([instance], 'new', 403);
    await change(instance, 'PUT', '/v1/customers/other', {});
    await change(instance, 'DELETE', blockOf('long'));

    link.restore();
    await eventually('the replica is back', () => has(replica, 'unconfirmed'));
    await Promise.all(revocations.map((each) => confirm(instance, ...each)));
  });

  it('and is not confirmed by a new primary that lacks it', async (t) => {
    const { primary, replica, link, address, instance } = await startReplicated(t);
    link.cut();
    const reply = call(instance, 'PUT', blockOf('key'), { reason: 'lost' });
    await eventually('the primary has the block', () => has(primary, 'lost'));

    await replica.cli('REPLICAOF', 'NO', 'ONE');
    address.switchTo(replica.port);
    address.reset();
    assert.equal((await reply).status, 503);
    await confirm(instance, 'PUT', blockOf('key'), { reason: 'repeated' });
    assert.ok(await has(replica, 'repeated'));
  });

  it('so a failover can neither undo a rotation nor extend its grace period', async (t) => {
    const { primary, replica, link, address, instance } = await startReplicated(t);
    const rotation = (grace: string): Call => [
      'POST',
      '/v1/customers/old/rotate',
      { key: 'new', grace },
    ];
    await change(instance, 'PUT', '/v1/customers/old', {});
    await confirm(instance, ...rotation('7d'));

    // Unlike `0s`, this grace period writes no block.
    link.cut();
    assert.equal((await call(instance, ...rotation('1ms'))).status, 503);
    await replica.cli('REPLICAOF', 'NO', 'ONE');
    const unaware = await start(t, redisOf(replica));
    await change(unaware, ...rotation('7d'));
    await expectStatus([unaware], 'old', 200);

    address.switchTo(replica.port);
    address.reset();
    await primary.stop();
    await expectStatus([instance, unaware], 'old', 403);

    await replica.cli('FLUSHALL');
    const later = await start(t, redisOf(replica));
    await expectStatus([later], 'old', 403);
    await expectStatus([later], 'new', 200);
  });

  it('unless Redis does not permit INFO', async (t) => {
    const { primary, link, instance } = await startReplicated(t);
    await primary.cli('ACL', 'SETUSER', 'default', '-info');
    link.cut();
    await change(instance, 'PUT', blockOf('key'), {});
  });

  it('of the primary that has the records, in a Cluster', async (t) => {
    const cluster = await startRedisCluster({ nodeTimeoutMs: 60_000 });
    const urls = cluster.nodes.map(({ url }) => url);
    const instance = await start(t, {
      redis: { cluster: urls, keyPrefix: 'shop', timeout: PATIENCE },
    });
    t.after(() => cluster.stop());
    await confirm(instance, 'PUT', blockOf('first'), {});

    const info = await (await cluster.primaryOf(RECORDS)).cli('INFO', 'replication');
    const replica = cluster.nodes.find(({ port }) => info.includes(`port=${port},`));
    assert.ok(replica);
    replica.freeze();
    assert.equal((await call(instance, 'PUT', blockOf('second'), {})).status, 503);
    replica.thaw();
    await confirm(instance, 'PUT', blockOf('second'), {});
  });
});
