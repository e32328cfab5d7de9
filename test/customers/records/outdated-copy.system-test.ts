/** A copy of the records that has missed more than 30 days brings no forgotten record back. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, it } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { DAY_MS } from '../../../src/base/units.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { formatRecordId } from '../../../src/customers/records/record-format.ts';
import { RecordReplica } from '../../../src/customers/records/record-replica.ts';
import { RecordsFile } from '../../../src/customers/records/records-file.ts';
import { DataStatus } from '../../../src/sharing/data-status.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const SETTINGS = { customers: 'header:x-api-key', routes: [{ respond: {} }] };

function customer({ adminUrl }: RunningApp, key: string, method = 'GET'): Promise<number> {
  const body = method === 'PUT' && { headers: { 'content-type': 'application/json' }, body: '{}' };
  return fetch(`${adminUrl}/v1/customers/${key}`, { method, ...body }).then(({ status }) => status);
}

function peersOn(port: number, ...others: readonly number[]): object {
  const hosts = [port, ...others].map((each) => `127.0.0.1:${each}`);
  return { peers: { listen: hosts[0], discovery: { hosts } } };
}

describe('a copy of the records', () => {
  let data: string;
  beforeEach(() => {
    data = temporaryFolder('data');
  });

  const path = (): string => join(data, 'records-0');
  const dateOfFile = (): number => JSON.parse(readFileSync(path(), 'utf8').split('\n')[0] ?? '')[1];

  /** Lets an instance save the customer `old`, and then dates the file back. */
  async function saveCopy(ageInDays: number): Promise<void> {
    await using app = await startInProcess({ ...SETTINGS, data });
    await customer(app, 'old', 'PUT');
    await app.stop();

    const date = String(Date.now() - ageInDays * DAY_MS);
    writeFileSync(path(), readFileSync(path(), 'utf8').replace(String(dateOfFile()), date));
  }

  for (const [ageInDays, status] of [
    [29, 200],
    [31, 404],
  ] as const) {
    it(`of ${ageInDays} days gives ${status} for a customer that Redis lacks`, async () => {
      await saveCopy(ageInDays);
      await using server = await startRedis();
      const redis = { url: server.url, timeout: PATIENCE };
      await using running = await startInProcess({ ...SETTINGS, redis });
      await customer(running, 'new', 'PUT');

      await using returned = await startInProcess({ ...SETTINGS, redis, data });
      await eventually('it has synced', async () => (await customer(returned, 'new')) === 200);
      assert.equal(await customer(returned, 'old'), status);
    });
  }

  it('of 31 days is set aside if a peer has records', async () => {
    await saveCopy(31);
    const [a, b] = [await freePort(), await freePort()];
    await using running = await startInProcess({ ...SETTINGS, ...peersOn(a, b) });
    await customer(running, 'new', 'PUT');

    await using returned = await startInProcess({ ...SETTINGS, ...peersOn(b, a), data });
    await eventually('it warns', () => returned.stdout().includes('more than 30 days old'));
    assert.equal(await customer(returned, 'old'), 404);
    assert.equal(readdirSync(data).filter((name) => name.includes('.outdated-')).length, 1);
  });

  it('of 31 days is used if it is the only copy', async () => {
    await using server = await startRedis();
    const redis = { url: server.url, timeout: PATIENCE };
    for (const settings of [{}, peersOn(await freePort(), await freePort()), { redis }]) {
      await saveCopy(31);
      await using app = await startInProcess({ ...SETTINGS, ...settings, data });
      await eventually('the copy is used', async () => (await customer(app, 'old')) === 200);
    }
  });

  it('keeps its records and its date through a run without a sync', async () => {
    await saveCopy(31);
    const before = dateOfFile();
    const redis = { url: `redis://127.0.0.1:${await freePort()}` };
    await using app = await startInProcess({ ...SETTINGS, redis, data });
    await app.stop();
    assert.equal(dateOfFile(), before);

    await using alone = await startInProcess({ ...SETTINGS, data });
    assert.equal(await customer(alone, 'old'), 200);
  });

  it('gets a new date each day, although no record changes', async () => {
    const clock = new VirtualClock();
    let now = clock.now();
    const replica = new RecordReplica(clock);
    replica.write([{ storedId: formatRecordId({ kind: 'customer', client: 'a' }), value: {} }]);
    const file = new RecordsFile(replica, {
      directory: data,
      name: 'records-0',
      sharedThrough: 'peers',
      clock: Object.assign(clock, { now: () => now }),
      logger: silentLogger,
      errors: errorLogOf(silentLogger),
      status: new DataStatus(),
    });
    await file.start();
    await file.synced();
    await file.save();

    now += DAY_MS;
    await file.close();
    assert.equal(dateOfFile(), now);
  });
});
