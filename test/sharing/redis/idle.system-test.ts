/** What an idle instance asks of a real Redis, and which losses it still notices. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import { describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';

const QUOTA = 100;
const CLIENTS = Array.from({ length: 20 }, (_, index) => `client-${index}`);
const QUIET_HEARTBEATS = 4;

function start(address: object): Promise<RunningApp> {
  return startInProcess({
    redis: { ...address, timeout: '5s' },
    routes: [{ respond: { status: 204 }, limits: ['monthly'] }],
    limits: { monthly: { key: 'header:x-api-key', rate: `${QUOTA}/1mo`, calendar: MID_MONTH } },
  });
}

/** Sends one request for each client. */
async function spend({ port }: RunningApp, clients = CLIENTS): Promise<void> {
  for (const client of clients)
    await request({ port, path: '/', headers: { 'x-api-key': client } });
}

async function block({ adminPort }: RunningApp): Promise<void> {
  const reply = await request({
    port: adminPort,
    method: 'PUT',
    path: '/v1/blocked/192.0.2.1',
    headers: { 'content-type': 'application/json' },
    body: '{}',
  });
  assert.ok(reply.status < 300, reply.text());
}

/**
 * Waits until the nodes have received several heartbeats in a row, and no other command.
 *
 * This does not use `monitor()` of ioredis, which fails with "Command queue state error" if it
 * reads the first command together with the reply to MONITOR.
 */
async function untilOnlyHeartbeats(nodes: readonly Redis[]): Promise<void> {
  using monitors = new DisposableStack();
  let heartbeats = 0;
  const count = (line: string): void => {
    const isFromScript = /^\+[\d.]+ \[\d+ lua\]/.test(line);
    if (isFromScript) return;
    heartbeats = line.includes('{fleet}:instances"') ? heartbeats + 1 : 0;
  };

  for (const { port } of nodes) {
    const socket = monitors.adopt(connect(port, '127.0.0.1'), (each) => each.destroy());
    const lines = createInterface({ input: socket, crlfDelay: Infinity }).on('line', count);
    socket.write('MONITOR\r\n');
    assert.deepEqual(await once(lines, 'line'), ['+OK']);
  }

  // A heartbeat counts only if all nodes are monitored when it arrives.
  heartbeats = 0;
  await eventually('only heartbeats arrive', () => heartbeats >= QUIET_HEARTBEATS);
}

async function keysIn(redis: Redis, pattern: string): Promise<string[]> {
  const names = await redis.cli('KEYS', pattern);
  return names === '' ? [] : names.split('\n');
}

describe('an idle instance', { concurrency: true }, () => {
  it('sends only heartbeats, which reveal evicted records and usage', async () => {
    await using redis = await startRedis();
    await using app = await start({ url: redis.url });
    await block(app);
    await spend(app);
    await untilOnlyHeartbeats([redis]);

    const evicted = [...(await keysIn(redis, '*:usage:*')), ...(await keysIn(redis, '*:records'))];
    assert.equal(evicted.length, 2);
    await redis.cli('DEL', ...evicted);
    const areRestored = async () => (await redis.cli('EXISTS', ...evicted)) === '2';
    await eventually('records and usage are restored', areRestored);
    await untilOnlyHeartbeats([redis]);
  });

  it('restores its counters if Redis goes back in time without a reconnect', async () => {
    await using redis = await startRedis();
    await using app = await start({ url: redis.url });
    await redis.cli('SAVE');
    await spend(app);
    await untilOnlyHeartbeats([redis]);

    await redis.cli('DEBUG', 'RELOAD', 'NOSAVE');
    const areRestored = async () => (await keysIn(redis, '*:c:*')).length === CLIENTS.length;
    await eventually('the counters are restored', areRestored);
  });

  it('sends only heartbeats to a cluster, and hears of a loss that another one finds', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const address = { cluster: cluster.nodes.map(({ url }) => url) };
    await using idle = await start(address);
    await block(idle);
    await spend(idle);
    await untilOnlyHeartbeats(cluster.nodes);

    await using busy = await start(address);
    const nodeOfHeartbeats = await cluster.primaryOf('{fleet}');
    const node = cluster.nodes.find((each) => each !== nodeOfHeartbeats) ?? assert.fail();
    const counters = await keysIn(node, '*:c:*');
    await node.cli('FLUSHALL');

    const otherClients = CLIENTS.map((client) => `other-${client}`);
    const areRestored = async (): Promise<boolean> => {
      await spend(busy, otherClients);
      const found = await keysIn(node, '*:c:*');
      return counters.every((counter) => found.includes(counter));
    };
    assert.ok(counters.length > 0);
    await eventually('the counters are restored', areRestored);
  });

  it('restores its counters on a replica that replaces a primary of a cluster', async () => {
    await using cluster = await startRedisCluster();
    await using app = await start({ cluster: cluster.nodes.map(({ url }) => url) });
    await spend(app);
    await untilOnlyHeartbeats(cluster.nodes.slice(0, 3));

    const nodeOfHeartbeats = await cluster.primaryOf('{fleet}');
    const primary = cluster.nodes.find((each) => each !== nodeOfHeartbeats) ?? assert.fail();
    const replication = await primary.cli('INFO', 'replication');
    const replica = cluster.nodes.find(({ port }) => replication.includes(`port=${port},`));
    const counters = await keysIn(primary, '*:c:*');
    assert.ok(replica !== undefined && counters.length > 0);

    const countOnReplica = async () => (await keysIn(replica, '*:c:*')).length;
    await primary.cli('FLUSHALL');
    await eventually('the replica is empty', async () => (await countOnReplica()) === 0);
    await primary.kill9();
    const areRestored = async () => (await countOnReplica()) === counters.length;
    await eventually('the counters are restored', areRestored);
  });
});
