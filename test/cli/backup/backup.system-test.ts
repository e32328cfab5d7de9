/** What `sluice backup` and `sluice restore` do with files, tokens and failures. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { json } from 'node:stream/consumers';
import { it } from 'node:test';
import { DAY_MS } from '../../../src/base/units.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import type { CommandResult } from '../../support/instances/gateway-process.ts';
import { runSluice, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { Client } from '../../support/stored-samples/content.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';

const API_KEY = 'a-secret-key';

const NOTICE = 'saving a backup, which takes at least 6 seconds with Redis\n';

const SHOP = {
  customers: 'header:x-api-key',
  limits: { monthly: { key: 'header:x-api-key', rate: '3/1mo', calendar: MID_MONTH } },
  routes: [{ respond: { body: 'ok' }, requireCustomer: true, limits: ['monthly'] }],
};

function start(more: object = {}): Promise<RunningApp> {
  return startInProcess({ ...SHOP, data: temporaryFolder('data'), ...more });
}

function run(
  command: string,
  file: string,
  { adminUrl }: Pick<RunningApp, 'adminUrl'>,
  token = '',
): Promise<CommandResult> {
  return runInProcess([command, file, '--admin', adminUrl], { env: { SLUICE_ADMIN_TOKEN: token } });
}

/** Returns the path of a backup with one customer, who has two requests left. */
async function writeBackup(): Promise<string> {
  await using source = await start();
  await new Client(source).admin('POST', '/v1/customers', { key: API_KEY, label: 'Zürich' });
  await new Client(source).spend('/', API_KEY, 1);

  const file = join(temporaryFolder('backup'), 'sluice.backup');
  const { stdout } = await run('backup', file, source);
  assert.equal(stdout, `${NOTICE}saved 1 record and 1 quota to ${file}\n`);
  return file;
}

/** Returns a backup with changed lines, and a checksum that fits them. */
function rewritten(text: string, change: (lines: string) => string): string {
  const trailerAt = text.lastIndexOf('{"kind":"end"');
  const lines = change(text.slice(0, trailerAt));
  const sha256 = createHash('sha256').update(lines).digest('hex');
  return `${lines}${JSON.stringify({ ...JSON.parse(text.slice(trailerAt)), sha256 })}\n`;
}

function assertFails({ code, stdout, stderr }: CommandResult, message: RegExp): void {
  assert.match(stderr, message);
  assert.deepEqual([code, stdout.replace(NOTICE, '')], [1, '']);
}

it('writes a private file without keys, and restores it only if it is intact', async () => {
  const file = await writeBackup();
  const text = readFileSync(file, 'utf8');
  assert.equal(statSync(file).mode & 0o777, 0o600);
  assert.ok(!text.includes(API_KEY));

  await using target = await start();
  const damaged: [string, RegExp][] = [
    [text.slice(0, text.lastIndexOf('{"kind":"end"')), /nothing was restored, .* is truncated/],
    [text.slice(0, -20), /is truncated/],
    [text.replace('Zürich', 'Basel'), /its checksum differs/],
    [rewritten(text, (lines) => lines.replace('"version":2', '"version":3')), /has the format 3/],
    ['listen: 8080\n', /is not a backup of Sluice/],
    ['', /is empty/],
  ];
  for (const [content, message] of damaged) {
    writeFileSync(file, content);
    assertFails(await run('restore', file, target), message);
  }
  assert.equal(await new Client(target).send('/', API_KEY), 401);

  writeFileSync(file, text);
  assert.match((await run('restore', file, target)).stdout, /^restored 1 record and 1 quota from/);
  await new Client(target).assertLeft('/', API_KEY, 2);
});

it('keeps a file that is not a backup, or whose replacement is empty or incomplete', async () => {
  const file = await writeBackup();
  const text = readFileSync(file, 'utf8');
  const [header] = text.split('\n');

  await using emptied = await start();
  await new Client(emptied).admin('POST', '/v1/customers', { key: 'first-signup' });
  assertFails(await run('backup', file, emptied), /lacks 1 record of the backup in .* was not/);
  assertFails(await run('backup', emptied.configFile, emptied), /is not a backup of Sluice/);
  assertFails(await run('backup', join(file, 'below'), emptied), /cannot write/);

  await using aborting = await startUpstream((_request, response) => {
    response.write(`${header}\n`, () => response.destroy());
  });
  assertFails(await run('backup', file, { adminUrl: aborting.url }), /has aborted its response/);
  await using cutting = await startUpstream((_request, response) => response.end(`${header}\n`));
  assertFails(await run('backup', file, { adminUrl: cutting.url }), /is truncated/);

  assert.equal(readFileSync(file, 'utf8'), text);
  assert.deepEqual(readdirSync(dirname(file)), ['sluice.backup']);
});

it('replaces a backup after removals and expiries, but not after a loss', async () => {
  const file = await writeBackup();
  const text = readFileSync(file, 'utf8');
  await using survivor = await start();
  await run('restore', file, survivor);

  const daysAgo = (days: number): number => Date.now() - days * DAY_MS;
  const periodUntil = (end: number): string => `monthly:1-${Math.floor(end / 1_000)}`;
  const usage = { kind: 'usage', period: 'monthly:1-2', table: 'units', name: 'a', value: 7 };
  const adjustment = { kind: 'adjustment', key: 'a', id: 'x', units: -1, reason: 'r', at: 1 };
  const expired = (days: number): object => {
    const expires = new Date(daysAgo(days)).toISOString();
    return { kind: 'record', record: ['c:ip=203.0.113.7', 1, { expires }] };
  };
  const replace = (entry: object, createdAt = Date.now(), target = survivor) => {
    const date = `"createdAt":"${new Date(createdAt).toISOString()}"`;
    const change = (lines: string): string =>
      `${lines.replace(/"createdAt":"[^"]+"/, date)}${JSON.stringify(entry)}\n`;
    writeFileSync(file, rewritten(text, change));
    return run('backup', file, target);
  };

  assertFails(await replace({ ...usage, keptUntil: daysAgo(-9) }), /lacks 1 usage count of/);
  assertFails(await replace({ ...adjustment, period: periodUntil(daysAgo(9)) }), /1 adjustment/);
  assertFails(await replace(expired(9)), /lacks 1 record of/);
  assert.equal((await replace({ ...usage, keptUntil: 3 })).code, 0);
  assert.equal((await replace({ ...adjustment, period: periodUntil(daysAgo(101)) })).code, 0);
  assert.equal((await replace(expired(31))).code, 0);

  const purged = { kind: 'record', record: ['c:ip=203.0.113.7', 1, {}] };
  assert.equal((await replace(purged, daysAgo(40))).code, 0);
  await using emptied = await start();
  assertFails(await replace(purged, daysAgo(40), emptied), /lacks 2 records of/);

  await new Client(survivor).admin('DELETE', `/v1/customers/${API_KEY}`);
  assert.equal((await replace(expired(31))).code, 0);
});

it('compares a period that has ended by its sum, and a running period by key', async () => {
  const file = await writeBackup();
  const text = readFileSync(file, 'utf8');
  const withUsage = (end: number, units: Record<string, number>): string => {
    const period = `monthly:1-${Math.floor(end / 1_000)}`;
    const set = { kind: 'usage', period, keptUntil: end + 100 * DAY_MS, table: 'units' };
    const entries = Object.entries(units).map(([name, value]) => ({ ...set, name, value }));
    const added = entries.map((entry) => `${JSON.stringify(entry)}\n`).join('');
    return rewritten(text, (lines) => lines + added);
  };
  const replace = async (end: number, units: Record<string, number>): Promise<CommandResult> => {
    writeFileSync(file, withUsage(end, { a: 5, b: 5 }));
    await using source = await startUpstream((_, response) => response.end(withUsage(end, units)));
    return await run('backup', file, { adminUrl: source.url });
  };
  const [ended, running] = [Date.now() - DAY_MS, Date.now() + DAY_MS];

  assert.equal((await replace(ended, { a: 4, b: 6 })).code, 0);
  assertFails(await replace(ended, { a: 4, b: 5 }), /lacks 1 usage count of/);
  assert.equal((await replace(running, { a: 5, b: 6 })).code, 0);
  assertFails(await replace(running, { a: 4, b: 60 }), /lacks 1 usage count of/);
});

it('counts and lists the records that an import before the restore has changed', async () => {
  const file = await writeBackup();
  await using target = await start();
  await new Client(target).admin('POST', '/v1/customers', { key: API_KEY, label: 'Basel' });

  const { code, stdout, stderr } = await run('restore', file, target);

  assert.equal(code, 3);
  assert.match(stdout, /^restored 1 quota from .*\nnot restored: 1 record, because the target has/);
  assert.match(stdout, /restore into an empty Sluice/);
  assert.match(stderr, /^sluice: warning: the customer .*"Zürich".* keeps .*"Basel"/);
  assert.ok(!stderr.includes(API_KEY));
});

it('says what the target cannot hold', async () => {
  const file = await writeBackup();
  const usage = { period: 'monthly:1-2', keptUntil: 3, table: 'units', name: 'a', value: 1 };
  const withUsage = (lines: string) => `${lines}${JSON.stringify({ kind: 'usage', ...usage })}\n`;
  writeFileSync(file, rewritten(readFileSync(file, 'utf8'), withUsage));

  await using target = await start({ limits: { monthly: { key: 'ip', rate: '3/1s' } } });
  const { code, stdout } = await run('restore', file, target);

  assert.equal(code, 3);
  assert.match(stdout, /^restored 1 record from/);
  assert.match(stdout, /^not restored: 1 usage count, because an instance without Redis/m);
  assert.match(stdout, /^not restored: 1 quota, because .* no limit monthly with the same/m);
});

it('sends the batches before the usage, and adds up what may have been dropped', async () => {
  const file = await writeBackup();
  const added = ['countedSince', ...Array(1_000).fill('usage'), 'batches'];
  const lines = added.map((kind) => `${JSON.stringify({ kind })}\n`).join('');
  writeFileSync(
    file,
    rewritten(readFileSync(file, 'utf8'), (text) => text + lines),
  );

  const kinds: string[] = [];
  const period = { limit: 'monthly', from: 'FROM', to: 'TO' };
  const dropped = [
    { ...period, units: 30 },
    { ...period, units: 750_000, currency: 'USD' },
  ];
  await using target = await startUpstream(async (request, response) => {
    const { entries } = (await json(request)) as { entries: { kind: string }[] };
    kinds.push(...entries.map(({ kind }) => kind));
    response.end(JSON.stringify({ skipped: [], warnings: [], dropped }));
  });
  const { code, stdout } = await run('restore', file, { adminUrl: target.url });

  assert.deepEqual(kinds.slice(2), ['countedSince', 'batches', ...Array(1_000).fill('usage')]);
  assert.equal(code, 0);
  assert.match(stdout, /^up to 60 units of monthly from FROM to TO may have been dropped/m);
  assert.match(stdout, /^up to \$1\.50 of monthly /m);
});

it('restores into an instance with workers', async () => {
  const file = await writeBackup();
  const config = { ...SHOP, data: temporaryFolder('data'), workers: 2 };
  await using target = await startAsChildProcess({ config });

  assert.equal((await run('restore', file, target)).code, 0);

  const sluice = new Client(target);
  await sluice.assertShows(`/v1/limits/monthly/keys/${API_KEY}`, { counters: [{ remaining: 2 }] });
  await eventually('the key is throttled', async () => (await sluice.send('/', API_KEY)) === 429);
});

it('needs the scope all', async () => {
  const file = await writeBackup();
  const [limited, token] = ['l'.repeat(32), 'a'.repeat(32)];
  const tokens = { limited: { token: limited, may: ['read', 'customers', 'block'] } };
  await using target = await start({ admin: { listen: '127.0.0.1:0', token, tokens } });

  for (const command of ['restore', 'backup']) {
    assertFails(await run(command, file, target, limited), /responded with 403/);
    const env = { SLUICE_ADMIN_TOKEN: token };
    assert.equal((await runSluice([command, file, '--admin', target.adminUrl], { env })).code, 0);
  }
});
