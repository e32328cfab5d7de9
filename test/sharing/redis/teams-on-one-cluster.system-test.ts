/**
 * Two teams on one Redis Cluster, each with the user of the guide to Redis: their counters
 * are separate, and neither can access the other's.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { readAclRule } from '../../support/docs/redis-acl-rule.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import type { Redis } from '../../support/servers/redis.ts';
import type { RedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { ENDLESS } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';

const rule = readAclRule('cluster');

const LIMIT = 20;
const TEAMS = ['team-a', 'team-b'] as const;
const KEYS = Array.from({ length: 8 }, (_, i) => `key${i}`);

function configOf(team: string, cluster: RedisCluster, upstream: string): object {
  return {
    log: { access: 'off' },
    redis: {
      cluster: cluster.addresses.map(({ host, port }) => `redis://${host}:${port}`),
      username: team,
      password: 's3cret',
      keyPrefix: team,
      timeout: '2s',
    },
    upstreams: { app: { servers: [upstream] } },
    routes: [{ upstream: 'app', limits: ['per-key', 'hot', 'in-flight'] }],
    limits: {
      'per-key': {
        key: 'header:x-key',
        rate: [`${LIMIT}/${ENDLESS}`, `${LIMIT + 10}/20000d`],
        algorithm: 'fixed-window',
        onFailure: 'deny',
      },
      hot: { key: 'global', rate: '1000000/1d', lease: 'auto', onFailure: 'deny' },
      'in-flight': { key: 'header:x-key', algorithm: 'concurrency', max: 1_000, onFailure: 'deny' },
    },
  };
}

describe('two teams on one cluster', () => {
  let cluster: RedisCluster;
  let upstream: Upstream;
  let gateways: readonly (readonly RunningApp[])[] = [];
  before(async () => {
    cluster = await startRedisCluster({ replicas: 0 });
    for (const node of cluster.nodes) {
      for (const team of TEAMS) await node.cli(...rule.replaceAll('shop', team).split(' '));
    }
    upstream = await startUpstream();
    gateways = await Promise.all(
      TEAMS.map((team) =>
        Promise.all([0, 1].map(() => startInProcess(configOf(team, cluster, upstream.url)))),
      ),
    );
  });
  after(async () => {
    await Promise.all(gateways.flat().map((gateway) => gateway[Symbol.asyncDispose]()));
    await upstream.close();
    await cluster.stop();
  });

  const status = async (team: number, n: number, key: string): Promise<number> =>
    (await request({ port: gateways[team]?.[n % 2]?.port ?? 0, headers: { 'x-key': key } })).status;
  const as = (team: string, node: Redis, ...command: readonly string[]): Promise<string> =>
    node.cli('--no-auth-warning', '--user', team, '--pass', 's3cret', ...command);

  it('have separate, exact counters for the same keys and limits', async () => {
    await Promise.all(
      TEAMS.flatMap((_, team) =>
        KEYS.map(async (key) => {
          const answers = new Map<number, number>([[429, 0]]);
          for (let n = 0; answers.get(429) === 0; n++) {
            const answer = await status(team, n, key);
            answers.set(answer, (answers.get(answer) ?? 0) + 1);
          }
          const { 200: allowed = 0, 503: uncounted = 0 } = Object.fromEntries(answers);
          assert.ok(allowed <= LIMIT, `${allowed} allowed`);
          // A new cluster may briefly report itself as down. A check without a reply may have been
          // charged.
          assert.ok(allowed + uncounted >= LIMIT, `${allowed} allowed, ${uncounted} not counted`);
        }),
      ),
    );
    for (const [team, prefix] of TEAMS.entries()) {
      const where = await cluster.primaryOf(`${prefix}:{fleet}:processes`);
      await eventually('each team sees its own instances', async () => {
        return (
          (await where.cli('ZCARD', `${prefix}:{fleet}:processes`)) ===
          String(gateways[team]?.length)
        );
      });
    }
  });

  it('cannot read, change, list or delete each other’s keys, nor harm the cluster', async () => {
    const [mine, theirs] = TEAMS;
    // Keys of one slot, so that the access rule rejects the command, and not a redirection or a
    // check inside a script.
    const own = `${mine}:c:{same}`;
    const key = `${theirs}:c:{same}`;
    const node = await cluster.primaryOf(key);
    await node.cli('SET', key, 's:1:1', 'PX', '60000');
    const forbidden: (readonly string[])[] = [
      ['GET', key],
      ['SET', key, '0'],
      ['DEL', key],
      ['EXISTS', key],
      ['PEXPIRE', key, '1'],
      ['ZADD', key, '9999999999999', 'x'],
      ['EVAL', 'return redis.call("GET", KEYS[1])', '1', key],
      ['EVAL', 'return redis.call("DEL", ARGV[1])', '1', own, key],
      ['EVAL', 'return redis.call("FLUSHALL")', '1', own],
      ['SCAN', '0'],
      ['KEYS', '*'],
      ['RANDOMKEY'],
      ['FLUSHALL'],
      ['SCRIPT', 'FLUSH'],
      ['CONFIG', 'GET', '*'],
      ['ACL', 'LIST'],
      ['CLIENT', 'KILL', 'USER', theirs],
      ['CLIENT', 'PAUSE', '1000'],
      ['CLUSTER', 'FAILOVER'],
      ['CLUSTER', 'RESET'],
      ['CLUSTER', 'DELSLOTS', '0'],
      ['MONITOR'],
      ['SUBSCRIBE', '__keyspace@0__:*'],
      ['DEBUG', 'SLEEP', '1'],
      ['SHUTDOWN'],
    ];
    for (const command of forbidden) {
      await assert.rejects(
        as(mine, node, ...command),
        /NOPERM|executing the script can't|ACL failure in script/,
        command.join(' '),
      );
    }
    assert.equal(await as(mine, node, 'SET', own, '1', 'PX', '1000'), 'OK', 'its own it may');
    assert.equal(await node.cli('GET', key), 's:1:1');
    await eventually('theirs still count', async () => (await status(1, 0, 'still-there')) === 200);
  });
});
