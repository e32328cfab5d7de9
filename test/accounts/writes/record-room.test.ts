/** The bound on the size of the records, and the changes that pass in spite of it. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { maxRecordBytes, RecordRoom } from '../../../src/accounts/writes/record-room.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { Customer, Team } from '../../../src/customers/records/record.ts';
import type { RecordVersion } from '../../../src/customers/records/record-format.ts';
import { bytesOfRecord } from '../../../src/customers/records/record-size.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { startAdminOnly } from '../../support/instances/admin-server.ts';
import { startShop } from '../../support/instances/shop.ts';

const MIB = 1024 ** 2;
/** About 50 customers. */
const MAX_BYTES = 25_500;
const OVERRIDE = '/v1/limits/per-client/overrides/192.0.2.7';

async function start() {
  const records = new Records(systemClock);
  const warnings: unknown[] = [];
  const logger = { ...silentLogger, warn: (fields: unknown) => void warnings.push(fields) };
  const recordRoom = new RecordRoom(records.replica, MAX_BYTES, systemClock, logger);
  const running = await startAdminOnly({ records, recordRoom });
  const headers = { 'content-type': 'application/json' };
  const call = (method: string, path: string, body?: object) =>
    running.call({ method, path, headers, ...(body && { body: JSON.stringify(body) }) });
  return {
    records,
    recordRoom,
    warnings,
    call,
    statusOf: async (...args: Parameters<typeof call>) => (await call(...args)).status,
    [Symbol.asyncDispose]: () => running[Symbol.asyncDispose](),
  };
}

function keys(count: number, prefix = 'key'): string[] {
  return Array.from({ length: count }, (_, i) => `${prefix}-${i}`);
}

function importOf(names: readonly string[], value: object = {}): object {
  return { customers: Object.fromEntries(names.map((name) => [name, value])) };
}

/** Returns records that are larger than the bound together, as another instance has stored them. */
function tooMany(prefix: string, value: object | null = {}): RecordVersion[] {
  return keys(100).map((key) => [`${prefix}header:x-customer=other-${key}`, 1, value]);
}

describe('the size of the records', () => {
  it('stops imports before it stops signups, and a removal makes room', async () => {
    await using admin = await start();
    assert.equal(await admin.statusOf('POST', '/v1/customers', { key: 'key-0' }), 200);
    assert.deepEqual(admin.warnings, []);
    // A key with two spellings needs room only once.
    const twice = [...keys(40), ...keys(40, 'header:x-customer=key')];
    assert.equal(await admin.statusOf('PUT', '/v1/customers', importOf(twice)), 200);
    const refused = await admin.call('PUT', '/v1/customers', importOf(keys(50)));
    assert.equal(refused.status, 507);
    assert.match(refused.text(), /limit for imports.*more memory/);
    assert.equal(admin.records.size, 40);

    const statuses: number[] = [];
    for (const key of keys(20, 'new')) {
      statuses.push(await admin.statusOf('POST', '/v1/customers', { key }));
    }
    assert.match(statuses.join(' '), /^(200 ){10,}(507 ?)+$/);
    assert.equal(admin.warnings.length, 1);
    assert.ok(admin.recordRoom.usedShare > 0.95 && admin.recordRoom.usedShare <= 1);

    assert.equal(await admin.statusOf('DELETE', '/v1/customers/key-0'), 200);
    assert.equal(await admin.statusOf('POST', '/v1/customers', { key: 'new-19' }), 200);
  });

  it('refuses only what adds or enlarges a record', async () => {
    await using admin = await start();
    const existing = importOf(keys(2), { label: 'ACME' });
    await admin.call('PUT', '/v1/customers', existing);
    await admin.call('PUT', OVERRIDE, { rate: '5/1m' });
    admin.records.replica.merge(tooMany('c:'));

    const longer = { label: 'ACME Corporation' };
    const expires = '2100-01-01T00:00:00Z';
    const calls: [status: number, method: string, path: string, body?: object][] = [
      [507, 'PUT', '/v1/customers/new', {}],
      [507, 'PATCH', '/v1/customers/key-0', longer],
      [507, 'PUT', '/v1/customers', importOf(keys(2), longer)],
      [507, 'POST', '/v1/customers/import', { customers: [{ key: 'key-0', ...longer }] }],
      [507, 'POST', '/v1/customers/import', { teams: [{ name: 'acme' }] }],
      [507, 'PUT', '/v1/teams/acme', {}],
      [507, 'PUT', '/v1/exempt/192.0.2.8', {}],
      [507, 'PUT', `${OVERRIDE}0`, { rate: '5/1m' }],
      [409, 'POST', '/v1/customers', { key: 'key-0', ...longer }],
      [
        400,
        'PATCH',
        '/v1/customers/key-0',
        { expires: expires.replace('Z', `.${'0'.repeat(99)}Z`) },
      ],
      [200, 'PUT', '/v1/customers', existing],
      [200, 'POST', '/v1/customers/import', { customers: [{ key: 'key-1', plan: 'pro' }] }],
      [200, 'PATCH', '/v1/customers/key-0', { plan: 'pro', firstDay: 17, expires }],
      [200, 'PUT', OVERRIDE, { rate: '50000/1m' }],
      [200, 'PUT', `${OVERRIDE}0`, { deny: true }],
      [200, 'PUT', '/v1/blocked/198.51.100.1', { reason: 'scraping' }],
      [200, 'PUT', '/v1/customers/unknown', { expires: '2020-01-01T00:00:00Z' }],
      [200, 'POST', '/v1/customers/key-0/rotate', { key: 'successor', grace: '1d' }],
      [200, 'GET', '/v1/customers/successor'],
      [200, 'DELETE', '/v1/customers/key-1'],
    ];
    for (const [status, method, path, body] of calls) {
      const reply = await admin.call(method, path, body);
      assert.equal(reply.status, status, `${method} ${path}: ${reply.text()}`);
    }
  });

  it('counts blocks, denials and tombstones only against imports', async () => {
    for (const stored of [tooMany('b:'), tooMany('o:api:', { deny: true }), tooMany('c:', null)]) {
      await using admin = await start();
      admin.records.replica.merge(stored);
      assert.equal(await admin.statusOf('PUT', '/v1/customers', importOf(['new'])), 507);
      assert.equal(await admin.statusOf('POST', '/v1/customers', { key: 'new' }), 200);
    }
  });

  it('stores no team of a refused batch, and adds up the batches of a dry run', async () => {
    await using admin = await start();
    const path = '/v1/customers/import';
    const customers = keys(60).map((key) => ({ key }));
    assert.equal(await admin.statusOf('POST', path, { teams: [{ name: 'acme' }], customers }), 507);
    assert.equal(admin.records.size, 0);

    const first = await admin.call('POST', path, { customers: customers.slice(30), dryRun: true });
    const { addedBytes } = first.json() as { addedBytes: number };
    const second = { customers: customers.slice(0, 30), dryRun: true };
    assert.equal(await admin.statusOf('POST', path, second), 200);
    assert.equal(await admin.statusOf('POST', path, { ...second, addedBytes }), 507);
  });

  it('gives its room to only one of two simultaneous imports', async () => {
    await using admin = await start();
    const store = Promise.withResolvers<void>();
    const first = admin.recordRoom.runImport(MAX_BYTES / 2, () => store.promise);
    assert.equal(await admin.statusOf('PUT', '/v1/customers', importOf(keys(30))), 507);

    store.reject(new Error('Redis is down'));
    await assert.rejects(first);
    assert.equal(await admin.statusOf('PUT', '/v1/customers', importOf(keys(30))), 200);
  });

  it('has a bound that grows with the smallest heap of the instance', () => {
    const boundOf = (processMib: number, heapMib: number): number =>
      maxRecordBytes({
        processBytes: processMib * MIB,
        oldSpaceBytes: heapMib * MIB,
        semiSpaceBytes: 0,
      }) / MIB;
    assert.equal(boundOf(256, 128), 110);
    assert.equal(boundOf(16_384, 256), 110);
    assert.equal(boundOf(2_048, 1_024), 440);
    // A supervisor has a large heap, but its workers get only half of their part of the memory.
    assert.equal(boundOf(1_024, 2_048), 220);
  });
});

it('the bounds hold the numbers of keys that input-limits.md gives', () => {
  const customer: Customer = { label: 'Customer 123456', team: 'team-12345' };
  const team: Team = { name: 'team-12345', label: 'Team 12345' };
  const keyBytes = bytesOfRecord(`c:header:x-api-key=${hashText('key')}`, customer);
  const withTeam = keyBytes + bytesOfRecord(`t:customer:team=${team.name}`, team) / 5;
  const chart = { processBytes: 512 * MIB, oldSpaceBytes: 256 * MIB, semiSpaceBytes: 0 };
  const maxBytes = maxRecordBytes(chart);
  assert.ok(160_000 * withTeam <= maxBytes);

  const room = new RecordRoom(
    new Records(systemClock).replica,
    maxBytes,
    systemClock,
    silentLogger,
  );
  room.checkImport(125_000 * withTeam);
  assert.throws(() => room.checkImport(135_000 * withTeam), /88 MiB/);
});

it('an instance exports the share of the bound that its records use', async () => {
  await using shop = await startShop();
  await shop.admin('PUT', '/v1/customers/abc', {});
  const metrics = (await shop.admin('GET', '/metrics')).text();
  const [, share] = /^sluice_records_used_ratio (.+)$/m.exec(metrics) ?? [];
  assert.ok(Number(share) > 0 && Number(share) < 0.001, share);
});

it('an override has at most 100 rates', async () => {
  await using shop = await startShop();
  const rate = Array.from({ length: 101 }, (_, i) => `${1_000 + i}/${i + 1}s`);
  const path = '/v1/limits/api/overrides/abc';
  const refused = await shop.admin('PUT', path, { rate });
  assert.equal(refused.status, 400);
  assert.match(refused.text(), /more than 100 rates/);
  assert.equal((await shop.admin('PUT', path, { rate: rate.slice(1) })).status, 200);
});

it('a stored override with more rates keeps its shortest and longest, and is removed', async () => {
  await using shop = await startShop();
  const rate = Array.from({ length: 3_000 }, (_, i) => `${1_000 + i}/${i + 1}h`);
  rate.splice(1_500, 0, '2/1mo');
  const record = [`o:api:${hashText('abc')}`, 1, { rate }];
  const entries = [{ kind: 'record', record }];
  const backup = { version: 1, createdAt: '2020-01-01T00:00:00Z', entries };
  assert.equal((await shop.admin('POST', '/v1/restore', backup)).status, 200);
  await shop.admin('PUT', '/v1/customers/abc', {});

  const reply = await request({ port: shop.app.port, headers: { 'x-api-key': 'abc' } });
  const policies = String(reply.header('ratelimit-policy'));
  assert.equal(policies.split(', ').length, 100);
  assert.match(policies, /q=1000;.*q=3999;/);
  assert.deepEqual([await shop.statusOf('abc'), await shop.statusOf('abc')], [200, 429]);
  assert.match(shop.app.stdout(), /ignoring some rates of an override/);

  const removed = await shop.admin('DELETE', '/v1/limits/api/overrides/abc');
  assert.deepEqual(removed.json(), { rate });
  assert.equal(await shop.statusOf('abc'), 200);
});
