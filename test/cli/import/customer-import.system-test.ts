/** `sluice customer import` and `list --csv`, judged by the requests that are then served. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { MAX_BATCH_ENTRIES } from '../../../src/accounts/import/import-entries.ts';
import { RecordRoom } from '../../../src/accounts/writes/record-room.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { request } from '../../support/clients/http.ts';
import { startAdminOnly } from '../../support/instances/admin-server.ts';
import { logLines } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { SHOP, startShop } from '../../support/instances/shop.ts';
import { startTeamShop } from '../../support/instances/team-shop.ts';
import { inTerminal } from '../../support/instances/terminal.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

function customer(adminPort: number, args: readonly string[], input?: string) {
  const flags = ['--admin', `127.0.0.1:${adminPort}`];
  return runInProcess(['customer', ...args, ...flags], input === undefined ? {} : { input });
}

async function start(config: object = SHOP) {
  const shop = await startShop(config);
  const { adminPort } = shop.app;
  return {
    ...shop,
    importFile: (content: string, ...args: readonly string[]) =>
      customer(adminPort, ['import', '-', ...args], content),
    list: (...args: readonly string[]) => customer(adminPort, ['list', ...args]),
    read: async (path: string) => (await shop.admin('GET', path)).json(),
    changes: () => logLines(shop.app).filter(({ msg }) => msg === 'record changed').length,
  };
}

/** Returns rows with the columns `key`, `label` and `team`. */
function filler(count: number): string {
  return Array.from({ length: count }, (_, i) => `secret-${i},Customer ${i},big\n`).join('');
}

describe('sluice customer import', () => {
  it('stores nothing if the records have room for each batch, but not for the file', async () => {
    const records = new Records(systemClock);
    const maxBytes = MAX_BATCH_ENTRIES * 1_000;
    const recordRoom = new RecordRoom(records.replica, maxBytes, systemClock, silentLogger);
    await using admin = await startAdminOnly({ records, recordRoom });

    const file = `key,label,team\n${filler(2 * MAX_BATCH_ENTRIES)}`;
    const { code, stderr } = await customer(admin.port, ['import', '-'], file);
    assert.equal(code, 1);
    assert.match(stderr, /nothing was changed, .* the limit for imports/);
    assert.equal(records.size, 0);
  });

  it('adds keys and teams to a fleet, and later changes only the given columns', async () => {
    await using redis = await startRedis();
    const config = {
      ...SHOP,
      routes: [{ respond: {}, requireCustomer: true, limits: ['api', 'monthly'] }],
      limits: { ...SHOP.limits, monthly: { key: 'customer:team', rate: '100/1mo' } },
      redis: { url: redis.url, timeout: PATIENCE },
    };
    await using a = await start(config);
    await using b = await start(config);

    const added = await a.importFile(
      '\ufeffLabel;Key;Team;Plan;Team Label;Team Plan;Team First Day\r\n' +
        'ACME live;secret+/%41==;acme;;ACME Corp;pro;17\r\n;;;;;;\r\n' +
        'ACME test;secret-2;acme;pro;;;\r\nACME test;secret-2;acme;pro;;;\r\n',
    );
    assert.deepEqual(added, {
      code: 0,
      stdout:
        'teams: 1 added, 0 changed, 0 unchanged\ncustomers: 2 added, 0 changed, 0 unchanged\n',
      stderr: '',
    });
    const served = await request({ port: a.app.port, headers: { 'x-api-key': 'secret+/%41==' } });
    assert.match(String(served.header('ratelimit-policy')), /q=1500/);

    await eventually('the other instance has the keys', async () => {
      return (await b.statusOf('secret-2')) === 200;
    });
    const update = 'key,plan,expires\nsecret-2,,2999-01-31\nsecret-3,,\n';
    assert.equal(
      (await b.importFile(update, '--dry-run')).stdout,
      'row 2: changes the expires, clears the plan\n' +
        'customers: 1 added, 1 changed, 0 unchanged; plan cleared for 1\n' +
        'dry run: nothing was changed\n',
    );
    assert.equal(b.changes(), 0);

    assert.equal((await b.importFile(update)).code, 0);
    const expected = { label: 'ACME test', team: 'acme', expires: '2999-01-31T00:00:00Z' };
    assert.deepEqual(await b.read('/v1/customers/secret-2'), expected);
    const team = { label: 'ACME Corp', plan: 'pro', firstDay: 17 };
    assert.deepEqual(await b.read('/v1/teams/acme'), team);
    assert.doesNotMatch(a.app.stdout() + b.app.stdout(), /secret/);
  });

  it('lists every bad row of all batches, without keys, and stores nothing', async () => {
    await using shop = await start();
    const good = filler(MAX_BATCH_ENTRIES).replaceAll('\n', ',,\n');
    const { code, stdout, stderr } = await shop.importFile(
      `key,label,team,plan,teamPlan\n${good}` +
        'Bearer secret-0,Other Inc.,big,,\n' +
        'secret-a,Initech\x1b[2K,,gold,\n' +
        '1.23E+15,Hooli,,,\n' +
        'secret-b,Key secret-b,t,,gold\n' +
        'secret-c,Umbrella,t,,pro\n' +
        'Stark,secret-d\n' +
        'credential=sha256=ungWv48Bz-pBQUDeXa4iIw,Wayne,,,\n' +
        'pro,Swapped,,secret-4eC39Hq,\n' +
        'Wonka Inc.,secret-e,,,\n',
    );

    const expected = [
      /^sluice: row 2 \(Customer 0\): row 502 has the same key, but another label/,
      /^sluice: row 502 \(Other Inc.\): row 2 has the same key/,
      /^sluice: row 503 \(Initech\ufffd\[2K\): no limit has the plan of this row .* pro/,
      /^sluice: row 504 \(Hooli\): .* scientific notation/,
      /^sluice: row 505: row 506 has the same team, but another teamPlan/,
      /^sluice: row 506 \(Umbrella\): row 505 has the same team/,
      /^sluice: row 507: it has only 2 of/,
      /^sluice: row 508 \(Wayne\): the key is an ID/,
      /^sluice: row 509 \(Swapped\): no limit has the plan of this row/,
      /^sluice: row 510: the key contains a space/,
      /^sluice: nothing was imported, because 10 rows are invalid$/,
    ];
    const lines = stderr.trimEnd().split('\n');
    assert.equal(lines.length, expected.length, stderr);
    for (const [i, pattern] of expected.entries()) assert.match(lines[i] ?? '', pattern);
    assert.doesNotMatch(stderr, /secret/);
    assert.deepEqual([code, stdout, shop.changes()], [1, '', 0]);
  });

  it('writes a list that is read back without a change, and that fills a new fleet', async () => {
    await using shop = await start();
    await using other = await start();
    const labels = ['=1+1', "'=1+1", 'a;-b, "c"\r\nd', 'Müller\u200cx', ' padded ', '', 'a\x1b[2K'];
    for (const [i, label] of labels.entries()) {
      const fields = { label, team: '-acme', firstDay: 5, expires: '2999-01-31T18:00:00+01:00' };
      await shop.admin('POST', '/v1/customers', { key: `secret-${i}`, ...fields });
    }
    await shop.admin('PUT', '/v1/customers/jwt:sub=a%252Ab%252C', {});
    await shop.admin('PUT', '/v1/teams/-acme', { label: '@home', plan: 'pro', firstDay: 17 });
    const changes = shop.changes();

    const { stdout: file } = await shop.list('--csv');
    assert.ok(!file.includes('secret') && !file.includes('\x1b') && !file.includes('"=1'), file);
    assert.equal(
      (await shop.importFile(file)).stdout,
      'teams: 0 added, 0 changed, 1 unchanged\ncustomers: 0 added, 0 changed, 8 unchanged\n',
    );
    assert.equal(shop.changes(), changes);

    await other.importFile(file);
    assert.equal(await other.statusOf('secret-0'), 200);
    const exact = [0, 1, 2, 3].map((i) => `/v1/customers/secret-${i}`);
    for (const path of [...exact, '/v1/teams/-acme']) {
      assert.deepEqual(await other.read(path), await shop.read(path));
    }
  });

  it('stops at unknown columns with values, until --ignore-column names each', async () => {
    await using shop = await start();
    const file = 'key,Enabled,revoked_at,empty\nsecret-1,TRUE,,\nsecret-2,FALSE,2020-01-31,\n';

    const refused = await shop.importFile(file);
    assert.match(refused.stderr, /column 2 \("Enabled"\), column 3 \("revoked_at"\); /);
    assert.match(refused.stderr, /all rows will become active .*--ignore-column/);
    assert.doesNotMatch(refused.stderr, /secret|FALSE|2020|empty/);
    assert.equal((await shop.importFile(file, '--dry-run')).stderr, refused.stderr);

    const flags = ['--ignore-column', 'enabled', '--ignore-column'];
    const partly = await shop.importFile(file, ...flags, 'other');
    assert.match(partly.stderr, /know column 3 \("revoked_at"\); /);
    const withoutName = await shop.importFile('key\nsecret-1\n', ...flags, '--dry-run');
    assert.match(withoutName.stderr, /--ignore-column has no value/);
    assert.deepEqual([refused.code, partly.code, shop.changes()], [1, 1, 0]);

    const imported = await shop.importFile(file, ...flags, 'Revoked At');
    assert.deepEqual([imported.code, imported.stderr], [0, '']);
    assert.equal(await shop.statusOf('secret-1'), 200);
  });

  it('never advises to rename a column with hashes or IDs to key', async () => {
    await using shop = await start();
    for (const header of ['key_hash,label', 'keyId,label', 'id,key_hash']) {
      const { code, stderr } = await shop.importFile(`${header}\nsecret,secret\n`);
      assert.equal(code, 1);
      assert.doesNotMatch(stderr, /rename it to|secret/);
    }
    assert.equal(shop.changes(), 0);
  });

  it('reads its own list without flags, also after a spreadsheet has saved it', async () => {
    await using shop = await start();
    await shop.importFile('key,team,teamPlan\nheir,acme,pro\nrotated,acme,\nblocked,,\n');
    const rotated = await shop.admin('POST', '/v1/customers/rotated/rotate', {
      key: 'successor',
      grace: '1h',
    });
    const blocked = await shop.admin('PUT', '/v1/blocked/header:x-api-key=blocked', {});
    assert.deepEqual([rotated.status, blocked.status], [200, 200]);

    const { stdout: file } = await shop.list('--csv');
    const saved = file.replaceAll('"', '').replaceAll(',', ';').replaceAll('\r\n', ';;\r\n');
    for (const content of [file, saved]) {
      const { code, stdout, stderr } = await shop.importFile(content);
      assert.equal(code, 0, stderr);
      assert.match(stdout, /customers: 0 added, 0 changed, 3 unchanged/);
    }
  });

  it('groups the warnings of all batches, in a dry run as in the import', async () => {
    await using shop = await startTeamShop();
    const file =
      'key,label,team,firstDay\nsecret-a,Own day,acme,17\nsecret-b,Key secret-b,,\n' +
      `${filler(MAX_BATCH_ENTRIES).replaceAll(',big\n', ',,\n')}secret-c,Both\x1b[2K,,3\n`;
    const importFile = (...args: readonly string[]) =>
      customer(shop.app.adminPort, ['import', '-', ...args], file);

    const dryRun = await importFile('--dry-run');
    const [day = '', team = '', dayWithoutTeam = '', ...rest] = dryRun.stderr.split('\n');
    assert.match(day, /^sluice: warning: 1 row: firstDay has no effect .*column teamFirstDay/);
    assert.match(day, /; see row 2 \(Own day\)$/);
    assert.match(dayWithoutTeam, /: 1 row: firstDay .* by team; see row 504 \(Both\ufffd\[2K\)$/);
    assert.match(team, /^sluice: warning: 502 rows: the customer has no team, .*column team\)/);
    assert.match(team, /; see row 3, row 4 \(Customer 0\), .* \(Customer 3\), and 497 more$/);
    assert.deepEqual([dryRun.code, rest], [0, ['']]);
    assert.doesNotMatch(dryRun.stderr, /secret|sha256|sluice (team|customer) set/);

    assert.equal((await importFile()).stderr, dryRun.stderr);
    assert.equal(await shop.statusOf('secret-b'), 429);
    assert.equal((await importFile()).stderr, dryRun.stderr, 'unchanged rows are still denied');
  });

  it('warns in a dry run of a billing day that no limit uses', async () => {
    await using shop = await start();
    const file = 'key,label,team,teamFirstDay\nsecret,ACME,acme,17\n';
    const { stderr } = await shop.importFile(file, '--dry-run');
    assert.match(stderr, /^sluice: warning: 1 row: .*no effect .*team; see row 2 \(ACME\)\n$/);
    assert.equal((await shop.importFile(file)).stderr, stderr);
  });

  it('warns of a billing day that begins later, because its team has usage', async () => {
    await using shop = await startTeamShop();
    const importFile = (day: string, ...args: readonly string[]) =>
      customer(
        shop.app.adminPort,
        ['import', '-', ...args],
        `key,team,teamFirstDay\nsecret-1,idle,${day}\nsecret-2,busy,${day}\n`,
      );
    await importFile('');
    await shop.useUp('secret-2');

    const dryRun = await importFile('17', '--dry-run');
    assert.match(
      dryRun.stderr,
      /^sluice: warning: 1 row: .* see row 3 from 2090-02-01T\S+ to 2090-02-17T\S+\n$/,
    );
    assert.doesNotMatch((await shop.admin('GET', '/v1/teams/busy')).text(), /firstDay/);
    const { code, stderr } = await importFile('17');
    assert.deepEqual([code, stderr], [0, dryRun.stderr]);
  });

  it('imports a key that looks like a SHA-256, and names the column for hashes', async () => {
    await using shop = await start();
    const key = hash('sha256', 'k1');
    const { stderr } = await shop.importFile(`key,label\n${key},ACME\n${key}0,Longer\n`);
    assert.match(stderr, /^sluice: warning: 1 row: .*column sha256.*; see row 2 \(ACME\)\n$/);
    assert.ok(!stderr.includes(key));
    assert.equal(await shop.statusOf(key), 200);
  });

  it('lists all pages of one team, without its rotated keys', async () => {
    await using shop = await start();
    await shop.importFile(`key,label,team\n${filler(1_002)}other,Other,big&small\n`);
    await shop.admin('POST', '/v1/customers/secret-7/rotate', { key: 'new', grace: '0s' });

    const { stdout, stderr } = await shop.list('--team', 'big', '--csv');
    assert.equal(stdout.match(/"Customer \d+"/g)?.length, 1_002);
    assert.doesNotMatch(stdout, /Other/);
    assert.equal(stderr, 'sluice: warning: 1 rotated key is left out\n');
    assert.match((await shop.list('--team', 'big&small')).stdout, /^ID .*\n.* Other .*\n$/);
  });

  it('takes a SHA-256 in place of a key, and warns of a salt', async () => {
    await using shop = await start();
    const hashes = [hash('sha256', 'k1', 'hex').toUpperCase(), hash('sha256', 'k2', 'base64')];
    const { stderr } = await shop.importFile(`sha256\n${hashes.join('\n')}\n`);
    assert.match(stderr, /warning: a sha256 matches no request if it has a salt/);
    assert.deepEqual([await shop.statusOf('k1'), await shop.statusOf('k2')], [200, 200]);
  });

  it('has saved all batches when it ends, on an instance without Redis', async () => {
    const config = { ...SHOP, data: temporaryFolder('import') };
    await using first = await startAsChildProcess({ config });
    const file = join(temporaryFolder('import'), 'customers.csv');
    writeFileSync(file, `key,label,team\n${filler(MAX_BATCH_ENTRIES + 1)}`);

    const args = ['customer', 'import', file, '--admin', `127.0.0.1:${first.adminPort}`];
    const terminal = inTerminal(args, 24, 80, {});
    await eventually('the import has ended', () => terminal.code() !== null);
    await first.kill9();
    await eventually('the summary has arrived', () => terminal.output().includes('501 added'));
    assert.match(terminal.output(), /checking customers: 500 of 501.*storing changes: 500 of 501/s);

    await using second = await startAsChildProcess({ config });
    for (const key of ['secret-0', `secret-${MAX_BATCH_ENTRIES}`]) {
      const { status } = await request({ port: second.port, headers: { 'x-api-key': key } });
      assert.equal(status, 200);
    }
  });

  it('refuses too many rows without asking an instance', async () => {
    const { code, stderr } = await customer(
      await freePort(),
      ['import', '-'],
      `key\n${'k\n'.repeat(100_001)}`,
    );
    assert.equal(code, 1);
    assert.match(stderr, /^sluice: the file has more than 100,000 rows \(Sluice supports/);
  });
});
