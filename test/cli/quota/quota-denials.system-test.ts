/** `sluice quota` says why a customer was throttled, on a Redis Cluster and with workers. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runSluice, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { RedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const KEY = 'key-of-acme';
const ACME = `credential=${hashText(KEY)}`;
const TIME = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g;

/** The only limit counts by IP address, and in memory, so that its quota needs no Redis. */
function configOf({ nodes }: RedisCluster) {
  return {
    redis: { cluster: nodes.map(({ url }) => url), timeout: PATIENCE },
    customers: 'header:x-api-key',
    routes: [{ respond: {}, limits: ['per-address'] }],
    limits: { 'per-address': { key: 'ip', rate: '1/1h', sharing: 'local' } },
  };
}

function sluice({ adminPort }: { adminPort: number }, args: readonly string[], input?: string) {
  return runSluice([...args, '--admin', `127.0.0.1:${adminPort}`], input ? { input } : {});
}

describe('sluice quota', () => {
  it('shows the denials of all workers after a restart, and says if it cannot', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    await using old = await startAsChildProcess({ config: { ...configOf(cluster), workers: 2 } });
    await using current = await startInProcess(configOf(cluster));
    assert.equal((await sluice(old, ['customer', 'add', '--label', 'Acme'], KEY)).code, 0);
    await eventually('the other instance to know the customer', async () => {
      const { stdout } = await sluice(current, ['quota', 'Acme']);
      return stdout.includes('\nno denials recorded in the last 24 hours');
    });

    const statuses = [];
    for (let i = 0; i < 6; i++) {
      statuses.push((await request({ port: old.port, headers: { 'x-api-key': KEY } })).status);
    }
    assert.deepEqual(statuses, [200, 429, 429, 429, 429, 429]);
    await old.stop();

    await eventually('the last write', async () => {
      const { stdout } = await sluice(current, ['quota', 'Acme']);
      return stdout.includes(': 5 requests');
    });
    const shown = await sluice(current, ['quota', ACME]);
    assert.deepEqual([shown.code, shown.stderr], [0, '']);
    assert.match(shown.stdout, /^last used: \d{4}-\S+Z$/m);
    assert.deepEqual(shown.stdout.replaceAll(TIME, 'TIME').split('\n').slice(2), [
      'denied by per-address: 5 requests, first at TIME, last at TIME from 127.0.0.1',
      'there may have been more denials ' +
        '(a flood, an outage or a loss of data can leave gaps, which only the log fills)',
      'per-address: counts by IP address, and can also throttle this client ' +
        '(to see the quota of its address, run: sluice quota 127.0.0.1 --limit per-address)',
      '',
    ]);

    const node = await cluster.primaryOf(redisKeys('sluice').denials(ACME));
    await node.kill9();
    const unknown = await sluice(current, ['quota', ACME]);
    assert.equal(unknown.code, 0);
    assert.match(unknown.stdout, /^earlier denials: see the log, because they could not be read/m);
  });

  it('does not suggest that a limit in shadow mode had no denials', async () => {
    await using redis = await startRedis();
    await using gateway = await startInProcess({
      redis: { url: redis.url, timeout: PATIENCE },
      customers: 'header:x-api-key',
      routes: [{ respond: {}, limits: ['trial', 'enforced'] }],
      limits: {
        trial: { key: 'header:x-api-key', rate: '1/1h', mode: 'shadow' },
        enforced: { key: 'header:x-api-key', rate: '100/1h' },
      },
    });
    await sluice(gateway, ['customer', 'add', '--label', 'Acme'], KEY);
    for (let i = 0; i < 3; i++)
      await request({ port: gateway.port, headers: { 'x-api-key': KEY } });

    const { stdout } = await sluice(gateway, ['quota', 'Acme']);
    assert.match(stdout, /^denials in shadow mode are not recorded, so see the log for: trial$/m);
    const ofEnforced = await sluice(gateway, ['quota', 'Acme', '--limit', 'enforced']);
    assert.doesNotMatch(ofEnforced.stdout, /shadow/);
  });
});
