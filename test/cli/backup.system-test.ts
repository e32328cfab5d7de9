/** What `sluice backup` and `sluice restore` do with files, tokens and failures. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { it } from 'node:test';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { CommandResult } from '../support/instances/gateway-process.ts';
import { runSluice, startAsChildProcess } from '../support/instances/gateway-process.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { Client } from '../support/stored-samples/content.ts';
import { MID_MONTH } from '../support/time/endless-window.ts';
import { eventually } from '../support/time/eventually.ts';

const API_KEY = 'a-secret-key';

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
  return runSluice([command, file, '--admin', adminUrl], { env: { SLUICE_ADMIN_TOKEN: token } });
}

/** Returns the path of a backup with one customer, who has two requests left. */
async function writeBackup(): Promise<string> {
  await using source = await start();
  await new Client(source).admin('POST', '/v1/customers', { key: API_KEY, label: 'Zürich' });
  await new Client(source).spend('/', API_KEY, 1);

  const file = join(temporaryFolder('backup'), 'sluice.backup');
  const { stdout } = await run('backup', file, source);
  assert.equal(stdout, `saved 1 record and 1 quota to ${file}\n`);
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
  assert.deepEqual([code, stdout], [1, '']);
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
    [rewritten(text, (lines) => lines.replace('"version":1', '"version":2')), /has the format 2/],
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
  assertFails(await run('backup', file, emptied), /has no records, so the backup in .* was not/);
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

it('keeps a backup with units that the instance has lost, until their period expires', async () => {
  const file = await writeBackup();
  const text = readFileSync(file, 'utf8');
  const withUsage = (keptUntil: number): string => {
    const usage = { period: 'monthly:1-2', keptUntil, table: 'units', name: 'a', value: 7 };
    return rewritten(text, (lines) => `${lines}${JSON.stringify({ kind: 'usage', ...usage })}\n`);
  };
  await using survivor = await start();
  await new Client(survivor).admin('POST', '/v1/customers', { key: API_KEY });

  const kept = withUsage(Number.MAX_SAFE_INTEGER);
  writeFileSync(file, kept);
  assertFails(await run('backup', file, survivor), /has less usage .* was not replaced/);
  assert.equal(readFileSync(file, 'utf8'), kept);

  writeFileSync(file, withUsage(3));
  assert.equal((await run('backup', file, survivor)).code, 0);
});

it('says what the target cannot hold', async () => {
  const file = await writeBackup();
  const usage = { period: 'monthly:1-2', keptUntil: 3, table: 'units', name: 'a', value: 1 };
  const withUsage = (lines: string) => `${lines}${JSON.stringify({ kind: 'usage', ...usage })}\n`;
  writeFileSync(file, rewritten(readFileSync(file, 'utf8'), withUsage));

  await using target = await start({ limits: { monthly: { key: 'ip', rate: '3/1s' } } });
  const { code, stdout } = await run('restore', file, target);

  assert.equal(code, 0);
  assert.match(stdout, /^restored 1 record from/);
  assert.match(stdout, /^not restored: 1 usage count, because an instance without Redis/m);
  assert.match(stdout, /^not restored: 1 quota, because .* no limit monthly with the same/m);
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
    assert.equal((await run(command, file, target, token)).code, 0);
  }
});
