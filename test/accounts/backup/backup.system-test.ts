/** How `POST /v1/restore` merges what `GET /v1/backup` has saved with what the target has. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { BackupEntry } from '../../../src/accounts/backup/backup-entries.ts';
import type { RestoreReport } from '../../../src/accounts/backup/restore-report.ts';
import { TARGET_DIFFERS } from '../../../src/accounts/backup/restore-report.ts';
import { DAY_MS } from '../../../src/base/units.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { Client } from '../../support/stored-samples/content.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

interface Backup {
  readonly version: number;
  readonly createdAt: string;
  readonly entries: readonly BackupEntry[];
}

interface Instance extends RunningApp {
  readonly sluice: Client;
}

interface UsageList {
  readonly usage: readonly { readonly label: string; readonly units: number }[];
  readonly incompleteSince?: string | null;
}

const MONTHLY = { key: 'header:x-api-key', rate: '5/1mo', calendar: MID_MONTH };

async function start(more: object = {}, limit: object = {}): Promise<Instance> {
  const app = await startInProcess({
    data: temporaryFolder('data'),
    log: { access: 'off' },
    customers: 'header:x-api-key',
    limits: { monthly: { ...MONTHLY, ...limit } },
    routes: [{ respond: { body: 'ok' }, requireCustomer: true, limits: ['monthly'] }],
    ...more,
  });
  await eventually('the instance is ready', async () => (await fetch(`${app.adminUrl}/readyz`)).ok);
  return { ...app, sluice: new Client(app) };
}

function startOn({ url }: Redis, keyPrefix: string, limit: object = {}): Promise<Instance> {
  return start({ redis: { url, keyPrefix, timeout: PATIENCE } }, limit);
}

async function backUp({ adminUrl }: Instance): Promise<Backup> {
  const response = await fetch(`${adminUrl}/v1/backup`);
  const lines = (await response.text()).trim().split('\n');
  assert.equal(response.status, 200, lines[0]);
  const [{ version, createdAt }, ...rest] = lines.map((line) => JSON.parse(line));
  assert.equal(rest.pop().kind, 'end');
  return { version, createdAt, entries: rest };
}

function restore({ sluice }: Instance, backup: Backup, more: object = {}): Promise<RestoreReport> {
  return sluice.admin('POST', '/v1/restore', { ...backup, isLast: true, ...more });
}

async function register({ sluice }: Instance, ...keys: string[]): Promise<void> {
  for (const key of keys) await sluice.admin('PUT', `/v1/customers/${key}`, { label: key });
}

function adjust(
  { sluice }: Instance,
  client: string,
  id: string,
  units: number,
  period = 'current',
): Promise<void> {
  const adjustments = [{ client, id, units, period, reason: 'test' }];
  return sluice.admin('POST', '/v1/limits/monthly/usage/adjustments', { adjustments });
}

function readUsage({ sluice }: Instance, period = 'current'): Promise<UsageList> {
  return sluice.admin('GET', `/v1/limits/monthly/usage?period=${period}`);
}

async function unitsOf(instance: Instance): Promise<Record<string, number>> {
  const { usage } = await readUsage(instance);
  return Object.fromEntries(usage.map(({ label, units }) => [label, units]));
}

describe('a restore', { concurrency: true }, () => {
  it('keeps later changes, adds the counts, and names a lost revocation', async () => {
    await using redis = await startRedis();
    await using source = await startOn(redis, 'source');
    await register(source, 'kept', 'busy', 'revoked-later', 'removed', 'imported-again');
    await source.sluice.admin('DELETE', '/v1/customers/removed');
    await source.sluice.admin('DELETE', '/v1/customers/imported-again');
    await source.sluice.spend('/', 'kept', 3);
    await source.sluice.spend('/', 'busy', 1);
    const backup = await backUp(source);
    const values = backup.entries.flatMap((each) => (each.kind === 'record' ? [each.record] : []));
    assert.deepEqual([values[0]?.[2], values[1]?.[2]], [null, null], 'revocations come first');

    await using target = await startOn(redis, 'target');
    await register(target, 'busy', 'revoked-later', 'imported-again');
    await target.sluice.admin('DELETE', '/v1/customers/revoked-later');
    await target.sluice.spend('/', 'busy', 2);
    const { warnings, gap } = await restore(target, backup, { trafficStopped: true });
    await restore(target, backup);

    assert.equal(warnings.length, 2, 'a value that was set again gets no warning');
    assert.match(String(warnings[0]), /^a later change has replaced a revocation .* customer /);
    assert.match(String(warnings[1]), /has {"label":"revoked-later"}, .* keeps its removal/);
    assert.equal(gap?.from, backup.createdAt, 'the target has counted, so there is a gap');
    assert.deepEqual(await unitsOf(target), { kept: 3, busy: 3 });
    assert.equal(await target.sluice.send('/', 'removed'), 401);
    assert.equal(await target.sluice.send('/', 'revoked-later'), 401);
    await target.sluice.assertLeft('/', 'kept', 2);
    await target.sluice.assertLeft('/', 'busy', 2);
    await eventually('new units are added', async () => (await unitsOf(target))['kept'] === 5);
  });

  it('counts an adjustment once, and keeps a later credit in the quota', async () => {
    await using redis = await startRedis();
    await using source = await startOn(redis, 'source');
    await register(source, 'acme', 'migrated');
    await source.sluice.spend('/', 'acme', 3);
    await adjust(source, 'acme', 'extra', 1);
    await adjust(source, 'migrated', 'so-far', 4);
    await adjust(source, 'migrated', 'disputed', 1);
    const backup = await backUp(source);

    await using target = await startOn(redis, 'target');
    await register(target, 'migrated');
    await adjust(target, 'migrated', 'disputed', 2);
    const { warnings } = await restore(target, backup);
    await adjust(target, 'acme', 'credit', -3);
    await restore(target, backup);

    assert.match(String(warnings), /^the adjustment disputed of \S+ in monthly has 1 unit/);
    assert.deepEqual(await unitsOf(target), { acme: 1, migrated: 6 });
    await target.sluice.assertLeft('/', 'acme', 4);
    await target.sluice.assertLeft('/', 'migrated', 0);
  });

  it('marks both periods of an adjustment that was repeated in a later month', async () => {
    await using redis = await startRedis();
    await using source = await startOn(redis, 'source');
    await register(source, 'acme');
    await adjust(source, 'acme', 'migration', 4, 'last');
    const backup = await backUp(source);

    await using target = await startOn(redis, 'target');
    await register(target, 'acme');
    await adjust(target, 'acme', 'migration', 4);
    const { warnings, skipped } = await restore(target, backup, { trafficStopped: true });

    assert.ok((await readUsage(target, 'last')).incompleteSince);
    assert.ok((await readUsage(target)).incompleteSince);
    assert.match(
      String(warnings),
      /4 units from \d{4}-.* keeps 4 units from .* sluice usage adjust/,
    );
    assert.deepEqual(skipped, [{ kind: 'adjustment', reason: TARGET_DIFFERS, count: 1 }]);
  });

  it('marks all periods from its first batch until it has finished', async () => {
    await using redis = await startRedis();
    await using target = await startOn(redis, 'target');
    const backup = { version: 1, createdAt: new Date().toISOString(), entries: [] };
    const isMarked = async (period: string): Promise<boolean> =>
      (await readUsage(target, period)).incompleteSince !== undefined;

    await restore(target, backup, { trafficStopped: true, isLast: false });
    assert.deepEqual([await isMarked('last'), await isMarked('current')], [true, true]);

    await restore(target, backup, { trafficStopped: true });
    assert.deepEqual([await isMarked('last'), await isMarked('current')], [false, false]);
  });

  it('brings back the label of a customer whose record was purged', async () => {
    await using redis = await startRedis();
    const [client, keptUntil] = ['ip=203.0.113.7', String(Date.now() + DAY_MS)];
    await redis.cli('SET', `source:{fleet}:usage-label:${client}`, 'Trial');
    await redis.cli('ZADD', 'source:{fleet}:usage-expiries', keptUntil, `label ${client}`);
    await using source = await startOn(redis, 'source');
    await using target = await startOn(redis, 'target');

    await restore(target, await backUp(source));

    assert.equal(await redis.cli('GET', `target:{fleet}:usage-label:${client}`), 'Trial');
    const expiry = redis.cli('ZSCORE', 'target:{fleet}:usage-expiries', `label ${client}`);
    assert.equal(await expiry, keptUntil);
  });

  it('counts no unit twice that a surviving instance sends again', async () => {
    await using redis = await startRedis();
    await using survivor = await startOn(redis, 'shop');
    await register(survivor, 'acme');
    await survivor.sluice.spend('/', 'acme', 3);
    const backup = await backUp(survivor);

    await redis.cli('FLUSHALL');
    await restore(survivor, backup);
    await survivor.sluice.spend('/', 'acme', 1);

    await eventually('the new unit is stored', async () => (await unitsOf(survivor))['acme'] !== 3);
    assert.deepEqual(await unitsOf(survivor), { acme: 4 });
  });

  it('marks usage that Redis had evicted before the backup', async () => {
    await using redis = await startRedis();
    {
      await using earlier = await startOn(redis, 'source');
      await register(earlier, 'acme');
      await earlier.sluice.spend('/', 'acme', 1);
    }
    await redis.cli('DEL', await redis.cli('KEYS', '*:usage:monthly*'));
    await using source = await startOn(redis, 'source');
    const backup = await backUp(source);

    await using target = await startOn(redis, 'target');
    const { gap } = await restore(target, backup, { trafficStopped: true });

    assert.equal(gap, undefined);
    assert.ok((await readUsage(target)).incompleteSince);
  });

  it('marks adjustments whose ledger Redis had evicted, also after an acknowledgment', async () => {
    await using redis = await startRedis();
    await using source = await startOn(redis, 'source');
    await register(source, 'acme');
    await adjust(source, 'acme', 'first', 1);
    await redis.cli('DEL', await redis.cli('KEYS', '*ledger*'));
    await adjust(source, 'acme', 'second', 1);
    await source.sluice.admin('POST', '/v1/limits/monthly/usage/acknowledgments', {});
    await redis.cli('DEL', await redis.cli('KEYS', '*ledger*'));

    await using target = await startOn(redis, 'target');
    await restore(target, await backUp(source), { trafficStopped: true });

    assert.ok((await readUsage(target)).incompleteSince);
  });

  it('fails, and marks an earlier period, if Redis loses data between two batches', async () => {
    await using redis = await startRedis();
    await using source = await startOn(redis, 'source');
    await register(source, 'acme');
    await adjust(source, 'acme', 'late', 3, 'last');
    const backup = await backUp(source);

    await using target = await startOn(redis, 'target');
    const { startedAt } = await restore(target, backup, { isLast: false });
    await restore(target, backup, { entries: [], isLast: false, startedAt });
    await redis.cli('FLUSHALL');

    const rest = restore(target, backup, { entries: [], isLast: false, startedAt });
    await assert.rejects(rest, /503 .*lost data during the restore/);
    // This ends the mark of a running restore, so that only the loss marks the period.
    await eventually('the records are written back, and a restore finishes', () =>
      restore(target, backup, { entries: [] }).catch(() => false),
    );
    assert.ok((await readUsage(target, 'last')).incompleteSince);
  });

  it('adds no adjustment to a quota that adjustments do not change', async () => {
    await using redis = await startRedis();
    await using shop = await startOn(redis, 'shop', { sharing: 'local' });
    await register(shop, 'acme');
    await shop.sluice.spend('/', 'acme', 1);
    const backup = await backUp(shop);

    await adjust(shop, 'acme', 'extra', 3);
    await restore(shop, backup);

    await shop.sluice.assertLeft('/', 'acme', 4);
  });

  it('moves records and quotas into a fleet without Redis, and out of it', async () => {
    await using source = await start();
    await register(source, 'a', 'b', 'c', 'd');
    for (const key of 'abcd') await source.sluice.spend('/', key, 3);

    const hosts = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
    const startPeer = (listen: string | undefined): Promise<Instance> => {
      const secret = 's'.repeat(32);
      const peers = { listen, advertise: listen, secret, timeout: '5s', discovery: { hosts } };
      return start({ peers }, { sharing: 'random-leaders' });
    };
    const starting = [startPeer(hosts[0]), startPeer(hosts[1])] as const;
    await using first = await starting[0];
    await using second = await starting[1];
    assert.deepEqual(await restore(first, await backUp(source)), { skipped: [], warnings: [] });

    const backup = await eventually('the other peer has all quotas', async () => {
      const saved = await backUp(second);
      return saved.entries.filter(({ kind }) => kind === 'quota').length === 4 && saved;
    });
    await using target = await start();
    await restore(target, backup);
    for (const key of 'abcd') await target.sluice.assertLeft('/', key, 2);
  });

  it('keeps the units above a lowered limit, also through a restart', async () => {
    await using source = await start();
    await register(source, 'acme');
    const override = '/v1/limits/monthly/overrides/acme';
    await source.sluice.admin('PUT', override, { rate: '9/1mo' });
    await source.sluice.spend('/', 'acme', 7);
    await source.sluice.admin('DELETE', override);

    const admin = { listen: `127.0.0.1:${await freePort()}` };
    const sameFiles = { admin, data: temporaryFolder('data') };
    {
      await using stopping = await start(sameFiles);
      await restore(stopping, await backUp(source));
    }
    await using target = await start(sameFiles);
    await target.sluice.admin('PUT', override, { rate: '9/1mo' });
    await target.sluice.assertLeft('/', 'acme', 2);
  });

  it('refuses a malformed record', async () => {
    await using target = await start();
    const backup = await backUp(target);
    for (const record of [['fingerprints', 1, {}], ['c:a b', 1, {}], ['c:a', 0, {}], ['c:a']]) {
      const entries = [{ kind: 'record', record }];
      await assert.rejects(restore(target, backup, { entries }), /400 .*a record is malformed/);
    }
  });

  it('aborts a backup during which Redis loses data', async () => {
    await using redis = await startRedis();
    await using source = await startOn(redis, 'source');
    await register(source, 'acme');
    await adjust(source, 'acme', 'extra', 1);

    const response = await fetch(`${source.adminUrl}/v1/backup`);
    // The backup now waits for several seconds, until all processes have sent their usage.
    await redis.cli('FLUSHALL');

    await assert.rejects(response.text());
  });

  it('writes no backup while Redis is down', async () => {
    await using redis = await startRedis();
    await using source = await start({ redis: { url: redis.url } });
    await redis.stop();
    assert.equal((await fetch(`${source.adminUrl}/v1/backup`)).status, 503);
  });
});
