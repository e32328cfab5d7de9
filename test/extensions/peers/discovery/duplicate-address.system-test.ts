/** Two running instances that advertise the same address, and a restart at one address. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { systemClock } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { systemRandom } from '../../../../src/base/random.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { loadConfig } from '../../../../src/config/load-config.ts';
import type { Snapshot } from '../../../../src/extensions/dashboard/snapshot/snapshot-schema.ts';
import { PeerRegistry } from '../../../../src/extensions/peers/discovery/peer-registry.ts';
import type { RegistryStore } from '../../../../src/extensions/peers/discovery/registry-discovery.ts';
import { PeerSharing } from '../../../../src/extensions/peers/peer-sharing.ts';
import { RedisConnection } from '../../../../src/redis/connections/redis-connection.ts';
import { redisKeys } from '../../../../src/redis/redis-keys.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { freePort } from '../../../support/machine/free-port.ts';
import { startEtcd } from '../../../support/servers/etcd.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import { NO_CREDENTIALS, startRedis } from '../../../support/servers/redis.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../../support/time/patience.ts';

const TITLE = 'Another instance has the address of this instance';
const HOST = '127.0.0.1';
const TTL_MS = 5_000;

async function isReportedBy({ adminPort }: RunningApp): Promise<boolean> {
  const reply = await request({ port: adminPort, path: '/v1/snapshot?fleet=false' });
  const { problems } = (reply.json() as Snapshot).verdict;
  return problems.some(({ level, title }) => level === 'bad' && title === TITLE);
}

/** @param registry if undefined, each instance lists the listener of the other instance */
async function checkReport(registry?: 'redis' | 'etcd', servers: object = {}): Promise<void> {
  const [advertise, other] = [`${HOST}:${await freePort()}`, `${HOST}:${await freePort()}`];
  const start = (listen: string, peer: string) =>
    startInProcess({
      ...servers,
      peers: { listen, advertise, discovery: registry ? { registry } : { hosts: [peer] } },
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'ip', rate: '9/1m', sharing: 'mesh' } },
    });
  await using first = await start(advertise, other);
  await using second = await start(other, advertise);

  await eventually('the first instance reports it', () => isReportedBy(first));
  await eventually('the second instance reports it', () => isReportedBy(second));
  const metrics = await fetch(`${first.adminUrl}/metrics`);
  assert.match(await metrics.text(), /^sluice_instance_isolated 1$/m);

  await second.stop();
  await eventually('the report ends', async () => !(await isReportedBy(first)));
}

describe('the status reports the same configured address', { concurrency: true }, () => {
  it('with a registry in Redis', async () => {
    await using redis = await startRedis();
    await checkReport('redis', { redis: { url: redis.url, keyPrefix: 'team' } });
  });

  it('with a registry in etcd', async () => {
    await using server = await startEtcd();
    const etcd = { endpoints: [`http://${HOST}:${server.port}`], keyPrefix: 'team' };
    await checkReport('etcd', { etcd });
  });

  it('with a list of hosts', () => checkReport());
});

describe('an instance that has found a registered address by itself', () => {
  const keys = redisKeys('team');
  let redis: Redis;
  let connection: RedisConnection;
  before(async () => {
    redis = await startRedis();
    connection = new RedisConnection({
      address: { host: HOST, port: redis.port, database: 0 },
      access: NO_CREDENTIALS,
      timeoutMs: PATIENCE_MS,
      clientName: 'test',
      clock: systemClock,
      logger: silentLogger,
    });
    await connection.start();
  });
  after(async () => {
    connection.close();
    await redis.stop();
  });

  /** Starts and stops an instance. Another process registers before its first `times` calls. */
  async function startAfterOther(times: number): Promise<void> {
    const address = { host: HOST, port: await freePort() };
    const peers = { listen: `${HOST}:${address.port}`, discovery: { registry: 'redis' } };
    const file = { redis: { url: redis.url, keyPrefix: 'team' }, peers, routes: [{ respond: {} }] };
    const loaded = loadConfig(JSON.stringify(file), 'f', {});
    assert.ok('config' in loaded && loaded.config.peers);

    const [own, other] = [new PeerRegistry(connection, keys), new PeerRegistry(connection, keys)];
    let calls = 0;
    const redisRegistry: RegistryStore = {
      beat: async (name, ttlMs) => {
        if (calls++ < times) await other.beat(name, TTL_MS + 1);
        return own.beat(name, ttlMs);
      },
      leave: (name) => own.leave(name),
    };
    const sharing = new PeerSharing(
      { ...loaded.config.peers, advertise: undefined },
      {
        clock: systemClock,
        random: systemRandom,
        telemetry: silentTelemetry,
        logger: silentLogger,
        errors: errorLogOf(silentLogger),
        etcd: undefined,
        redisRegistry,
        address,
        startedAt: systemClock.now(),
      },
    );
    try {
      await sharing.join();
      await sharing.checkAddress();
    } finally {
      await sharing.leave(async () => {});
    }
  }

  it('does not start while another process renews it', () =>
    assert.rejects(startAfterOther(Infinity), /another instance uses 127\.0\.0\.1:\d+/));

  it('starts if it belongs to a predecessor that has crashed', () => startAfterOther(1));
});
