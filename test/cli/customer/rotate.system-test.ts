/** `sluice customer rotate`, with each way of sharing records, and at each entry point. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { it } from 'node:test';
import { createLimiter } from '../../../src/library/index.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import { startInProcess, startInProcessWithForwardAuth } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import type { Instance } from '../../support/instances/record-fleets.ts';
import { RECORD_FLEETS } from '../../support/instances/record-fleets.ts';
import { SHOP } from '../../support/instances/shop.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const idOf = (key: string): string => `credential=${hashText(key)}`;

function sluice({ adminPort }: Instance, args: readonly string[], input = '') {
  return runInProcess([...args, '--admin', `127.0.0.1:${adminPort}`], { input });
}

function rotate(instance: Instance, key: string, ...flags: readonly string[]) {
  return sluice(instance, ['customer', 'rotate', 'ACME', ...flags], `${key}\n`);
}

async function change({ adminPort: port }: Instance, method: string, path: string, body?: object) {
  const headers = { 'content-type': 'application/json' };
  const reply = await request({ port, method, path, headers, body: JSON.stringify(body ?? {}) });
  assert.equal(reply.status, 200, reply.text());
}

async function expectStatus(instances: readonly Instance[], key: string, status: number) {
  for (const { port } of instances) {
    const send = () => request({ port, headers: { 'x-api-key': key } });
    await eventually(`${key} gets a ${status}`, async () => (await send()).status === status);
  }
}

async function openStream(t: TestContext, { port }: Instance, key: string): Promise<RawClient> {
  const client = await RawClient.open(t, port);
  client.send(`GET /stream HTTP/1.1\r\nHost: a\r\nX-Api-Key: ${key}\r\n\r\n`);
  await client.until((text) => text.includes('first event'));
  return client;
}

for (const [name, startFleet] of Object.entries(RECORD_FLEETS)) {
  it(`with ${name}, the old key and its streams end with the grace period`, async (t) => {
    await using upstream = await startUpstream((_, response) => response.write('first event'));
    // The route of the streams has neither a limit nor `requireCustomer`.
    const fleet = await startFleet(t, {
      ...SHOP,
      upstreams: { events: { servers: [upstream.url] } },
      routes: [{ match: { path: '/stream' }, upstream: 'events' }, ...SHOP.routes],
    });
    const [a, b] = fleet;
    await change(a, 'PUT', '/v1/customers/old', { label: 'ACME' });
    await expectStatus(fleet, 'old', 200);
    const oldStreams = [await openStream(t, a, 'old'), await openStream(t, b, 'old')];

    const rotated = await rotate(a, 'new', '--grace', '7d');
    assert.deepEqual([rotated.code, rotated.stderr], [0, '']);
    await expectStatus(fleet, 'new', 200);
    await expectStatus(fleet, 'old', 200);
    const newStream = await openStream(t, a, 'new');
    assert.ok(oldStreams.every(({ ended, failed }) => !ended && !failed));

    // The sweep after this change is over before the end, so only the end itself can close them.
    await change(b, 'POST', '/v1/customers/old/rotate', { key: 'new', grace: '3s' });
    for (const stream of oldStreams) await stream.closed();
    await expectStatus(fleet, 'old', 403);

    const repeated = await rotate(a, 'new', '--grace', '7d');
    assert.match(repeated.stdout, /^already rotated .*\n {2}the old key \S+ is refused\n$/);
    assert.deepEqual([newStream.ended, newStream.failed], [false, false]);
    newStream.socket.destroy();
  });
}

it('the commands show a rotated key, ask about its block, and never print a key', async () => {
  await using app = await startInProcess(SHOP);
  await change(app, 'PUT', '/v1/customers/old-secret', { label: 'ACME', plan: 'pro' });
  await change(app, 'PUT', `/v1/limits/api/overrides/${idOf('old-secret')}`, { rate: '7/1m' });
  await change(app, 'PUT', `/v1/blocked/${idOf('old-secret')}`);
  const [oldId, newId] = [idOf('old-secret'), idOf('new-secret')];

  for (const [flags, code, message] of [
    [[], 2, /--grace is required/],
    [['--grace', '7'], 2, /--grace: use a whole number and a unit/],
    [['--grace', '0s', '--keep-block', '--lift-block'], 2, /cannot be used with/],
    [['--grace', '0s'], 1, /--keep-block.*--lift-block\)\)\n$/],
  ] as const) {
    const refused = await rotate(app, 'new-secret', ...flags);
    assert.match(refused.stderr, message);
    assert.equal(refused.code, code);
  }

  const rotated = await rotate(app, 'new-secret', '--grace', '0s', '--lift-block');
  assert.deepEqual(rotated.stdout.split('\n'), [
    `rotated to ${newId} (ACME, plan pro)`,
    `  the old key ${oldId} is refused`,
    '  copied overrides: api',
    '  quotas that count by key, and so start again: api',
    '',
  ]);
  assert.doesNotMatch(app.stdout(), /-secret/);

  const list = await sluice(app, ['customer', 'list']);
  const rows = list.stdout.split('\n').filter((row) => row.endsWith('rotated, refused'));
  assert.deepEqual([rows.map((row) => row.split(' ')[0]), list.stderr], [[oldId], '']);
  assert.match((await sluice(app, ['quota', oldId])).stdout, /^\S+ \(.*rotated, refused/);
  const byLabel = await sluice(app, ['quota', 'ACME']);
  assert.ok(byLabel.stdout.startsWith(newId) && !byLabel.stdout.includes(oldId), byLabel.stdout);

  assert.match((await sluice(app, ['unblock', oldId])).stderr, /rotated, so it is still refused/);
  await expectStatus([app], 'old-secret', 403);
  const undone = await sluice(app, ['customer', 'unrotate', oldId]);
  assert.match(undone.stderr, /has the same label/);
  await expectStatus([app], 'old-secret', 200);
});

it('forward auth, the library and an instance that starts later refuse the old key', async () => {
  await using redis = await startRedis();
  const config = { ...SHOP, redis: { url: redis.url, timeout: PATIENCE } };
  await using first = await startInProcess(config);
  await change(first, 'PUT', '/v1/customers/old', { label: 'ACME' });
  // Unlike `0s`, this grace period writes no block.
  await change(first, 'POST', '/v1/customers/old/rotate', { key: 'new', grace: '1ms' });

  await using later = await startInProcessWithForwardAuth(config);
  await expectStatus([later], 'old', 403);
  const limiter = createLimiter(first.configFile);
  const handler = limiter.fetch(() => new Response('ok'), { clientIp: () => '192.0.2.1' });
  try {
    for (const [key, status] of Object.entries({ old: 403, new: 200 })) {
      const headers = {
        'X-Api-Key': key,
        'X-Forwarded-Method': 'GET',
        'X-Forwarded-Host': 'a.example',
        'X-Forwarded-Uri': '/',
        'X-Forwarded-For': '192.0.2.1',
      };
      const checked = await request({ port: later.forwardAuthPort, path: '/v1/check', headers });
      assert.equal(checked.status, status);

      const sent = new Request('http://a.example/', { headers: { 'X-Api-Key': key } });
      assert.equal((await handler(sent)).status, status);
      assert.equal((await limiter.take(key)).allowed, status === 200);
    }
  } finally {
    await limiter.close();
  }
});

it('a full Redis ends a leaked key, and a repetition finishes the rotation', async () => {
  await using redis = await startRedis();
  const routes = [{ respond: {}, requireCustomer: true }];
  const settings = { url: redis.url, timeout: PATIENCE };
  await using app = await startInProcess({ customers: SHOP.customers, routes, redis: settings });
  await change(app, 'PUT', '/v1/customers/old', { label: 'ACME' });

  await redis.cli('config', 'set', 'maxmemory', '1');
  const interrupted = await rotate(app, 'new', '--grace', '0s');
  assert.match(interrupted.stderr, /unfinished, and the old key stops at .*repeat it/);
  assert.equal(interrupted.code, 1);
  await expectStatus([app], 'old', 403);
  await expectStatus([app], 'new', 401);

  await redis.cli('config', 'set', 'maxmemory', '0');
  await eventually('the rotation is finished', async () => {
    return (await rotate(app, 'new', '--grace', '7d')).code === 0;
  });
  await expectStatus([app], 'new', 200);
  await expectStatus([app], 'old', 403);
});
