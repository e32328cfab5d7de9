/**
 * A Redis that rejects the instance: reported at start in one line, and later like any other
 * failure. Some tests use a process, to see that no client library adds to its output.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { Server } from 'node:net';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { after, before, describe, it } from 'node:test';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { request } from '../../support/clients/http.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import {
  ANY_PORTS,
  runSluice,
  startAsChildProcess,
} from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { withoutSecondLoopback } from '../../support/machine/machine.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { RedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import type { RedisSentinel } from '../../support/servers/redis-sentinel.ts';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const configOf = (redis: object, upstream = 'http://127.0.0.1:9'): object => ({
  ...ANY_PORTS,
  log: { access: 'off' },
  redis: { timeout: PATIENCE, keyPrefix: 'team', ...redis },
  upstreams: { app: { servers: [upstream] } },
  routes: [{ upstream: 'app', limits: ['l'] }],
  limits: { l: { key: 'ip', rate: '100000/1h' } },
});

/** Runs a process that must print one line and exit with code 2. Returns the reason in the line. */
async function reasonOfExit(redis: object, { mayLog = false } = {}): Promise<string> {
  const file = join(temporaryFolder('rejected'), 'sluice.yaml');
  writeFileSync(file, JSON.stringify(configOf(redis)));
  const { code, stdout, stderr } = await runSluice(['run', '--config', file]);
  assert.equal(code, 2, stderr);
  if (!mayLog) assert.equal(stdout, '');
  return /^sluice: redis: (.*)\n$/.exec(stderr)?.[1] ?? assert.fail(stderr);
}

async function assertRejected(redis: object, reason: string | RegExp): Promise<void> {
  const startAndStop = async (): Promise<void> => {
    await using _gateway = await startInProcess(configOf(redis));
  };
  const message = typeof reason === 'string' ? `redis: ${reason}` : reason;
  await assert.rejects(startAndStop, { code: 'SLUICE_STORE_REFUSED', message });
}

const USER = ['on', '>pw', '~team:*', '+@all'];
const as = (user: string, redis: Redis, database = ''): object => ({
  url: `redis://${user}@127.0.0.1:${redis.port}${database}`,
});

describe('Redis rejects the instance at start, with the reason', { concurrency: 3 }, () => {
  let redis: Redis;
  before(async () => {
    redis = await startRedis();
  });
  after(() => redis.stop());

  it('the server does not support EVALSHA', async () => {
    await using renamed = await startRedis({ args: ['--rename-command', 'EVALSHA', ''] });
    await assertRejected(
      { url: `redis://127.0.0.1:${renamed.port}` },
      'server does not support EVALSHA: enable EVAL and EVALSHA, see docs/guides/set-up-redis.md',
    );
  });

  it('the server does not support TIME', async () => {
    await using renamed = await startRedis({ args: ['--rename-command', 'TIME', ''] });
    await assertRejected(
      { url: renamed.url },
      'server does not support TIME in scripts: enable TIME, or use another server, ' +
        'see docs/guides/set-up-redis.md',
    );
  });

  const DENIED: readonly (readonly [name: string, rules: readonly string[], message: string])[] = [
    [
      'evalsha',
      ['-evalsha'],
      'missing permission for evalsha (NOPERM): grant +evalsha, see docs/guides/set-up-redis.md',
    ],
    [
      'zadd',
      ['-zadd'],
      'missing permission for zadd (NOPERM): grant +zadd, see docs/guides/set-up-redis.md',
    ],
    [
      'writing',
      ['-@write'],
      'missing permission for set, setrange, pexpire, del, ' +
        'zadd, zremrangebyscore, zrem (NOPERM): ' +
        'grant +set +setrange +pexpire +del +zadd +zremrangebyscore +zrem, ' +
        'see docs/guides/set-up-redis.md',
    ],
    [
      'keys',
      ['resetkeys', '~other:*'],
      'missing permission for the keys (NOPERM): grant ~<redis.keyPrefix>:*, ' +
        'see docs/guides/set-up-redis.md',
    ],
    [
      'reading',
      ['resetkeys', '%W~team:*', '-eval', '+eval'],
      'missing permission for the keys (NOPERM): grant ~<redis.keyPrefix>:*, ' +
        'see docs/guides/set-up-redis.md',
    ],
  ];
  for (const [name, rules, message] of DENIED) {
    it(`the user lacks ${name}`, async () => {
      await redis.cli('ACL', 'SETUSER', name, ...USER, ...rules);
      await assertRejected(as(`${name}:pw`, redis), message);
    });
  }

  it('the password is wrong', async () => {
    await redis.cli('ACL', 'SETUSER', 'bob', ...USER);
    const message =
      'wrong username or password (WRONGPASS): ' +
      'check username and password under redis, or in the URL; ' +
      `in a configuration file, write a variable as \${NAME}, not $NAME`;
    assert.equal(await reasonOfExit(as('bob:wr0ng', redis)), message);
    await assertRejected({ url: redis.url, username: 'nobody', password: 'pw' }, message);
  });

  it('the password is missing', async () => {
    await using closed = await startRedis();
    await closed.cli('CONFIG', 'SET', 'requirepass', 'right');
    const message =
      'password required (NOAUTH): set username and password under redis, ' +
      'or redis://user:password@host:port';
    await assertRejected({ url: closed.url }, message);
  });

  it('the database does not exist', async () => {
    await redis.cli('ACL', 'SETUSER', 'carol', ...USER);
    const message = 'database does not exist: correct the number at the end of redis.url';
    await assertRejected(as('carol:pw', redis, '/99'), message);
  });

  it('a user with the minimum permissions starts', async () => {
    await redis.cli('ACL', 'SETUSER', 'dave', ...USER);
    await using gateway = await startAsChildProcess({ config: configOf(as('dave:pw', redis)) });
    assert.equal(await gateway.stop(), 0);
    assert.equal(gateway.stderrWithoutGreeting(), '');
    const left = (await redis.cli('KEYS', '*'))
      .split('\n')
      .filter((key) => !/^$|^team:(\{fleet\}|probe|recovery)/.test(key));
    assert.deepEqual(left, []);
  });
});

describe('Redis is unreachable at start, and lacks a command', () => {
  it('logs the command when Redis returns, and keeps running', async () => {
    await using redis = await startRedis({ args: ['--rename-command', 'SETRANGE', ''] });
    await redis.kill9();
    await using gateway = await startInProcess(configOf({ url: redis.url }));
    await redis.restart();
    await eventually('the command is logged', () =>
      gateway.stdout().includes('server does not support SETRANGE'),
    );
    assert.equal((await request({ port: gateway.adminPort, path: '/metrics' })).status, 200);
  });
});

describe('a cluster rejects the instance', { concurrency: 2 }, () => {
  let cluster: RedisCluster;
  let nodes: readonly string[];
  before(async () => {
    cluster = await startRedisCluster({ replicas: 0 });
    nodes = cluster.addresses.map(({ host, port }) => `redis://${host}:${port}`);
  });
  after(() => cluster.stop());
  const user = { username: 'sluice', password: 'pw' };

  it('one node of three lacks a command: names the node', async () => {
    await cluster.onPrimaries('ACL', 'SETUSER', 'sluice', ...USER);
    const [, second] = cluster.nodes;
    await second?.cli('ACL', 'SETUSER', 'sluice', '-zrem');
    assert.equal(
      await reasonOfExit({ cluster: nodes, ...user }),
      `127.0.0.1:${second?.port}: missing permission for zrem (NOPERM): ` +
        `grant +zrem, see docs/guides/set-up-redis.md`,
    );
  });

  it('the password is wrong', async () => {
    const redis = { cluster: nodes, username: 'sluice', password: 'wr0ng' };
    assert.match(
      await reasonOfExit(redis, { mayLog: true }),
      /^wrong username or password \(WRONGPASS\)/,
    );
  });

  it('the user may not run CLUSTER SLOTS', async () => {
    await cluster.onPrimaries('ACL', 'SETUSER', 'blind', ...USER, '-cluster');
    await assertRejected(
      { cluster: nodes, username: 'blind', password: 'pw' },
      /^redis: missing permission for cluster\S* \(NOPERM\): grant \+cluster.*$/,
    );
  });
});

describe('a Redis in protected mode', { skip: withoutSecondLoopback }, () => {
  const REASON = /protected mode \(DENIED\): give the server a password/;
  let redis: Redis;
  let relay: Server;
  let url: string;
  before(async () => {
    redis = await startRedis();
    // The Redis of Debian 12 takes a client at this address for another machine.
    const target = { host: '127.0.0.1', port: redis.port, localAddress: '127.0.0.2' };
    relay = createServer((client) => pipeline(client, connect(target), client, () => {}));
    const port = await freePort();
    await once(relay.listen(port, '127.0.0.1'), 'listening');
    url = `redis://127.0.0.1:${port}`;
  });
  after(async () => {
    relay.close();
    await redis.stop();
  });

  /** Turns protected mode on, and returns whether Redis then refuses the clients of the relay. */
  async function protect(): Promise<boolean> {
    await redis.cli('CONFIG', 'SET', 'protected-mode', 'yes');
    const client = connect(Number(new URL(url).port), '127.0.0.1');
    client.write('PING\r\n');
    const [reply] = await once(client, 'data');
    client.destroy();
    return String(reply).startsWith('-DENIED');
  }

  it('ends the start with the cause and the fix, and nothing else', async (t) => {
    if (!(await protect())) return t.skip('this Redis trusts all loopback addresses');

    assert.match(await reasonOfExit({ url }), REASON);
  });

  it('is logged by a running instance, which goes on', async (t) => {
    await redis.cli('CONFIG', 'SET', 'protected-mode', 'no');
    await using upstream = await startUpstream();
    const config = configOf({ url }, upstream.url);
    await using gateway = await startAsChildProcess({ config });
    if (!(await protect())) return t.skip('this Redis trusts all loopback addresses');

    await redis.cli('CLIENT', 'KILL', 'TYPE', 'normal');
    await eventually('the cause is logged', () => REASON.test(gateway.stdout()));
    assert.equal((await request({ port: gateway.port })).status, 200);
    assert.doesNotMatch(gateway.stderr(), /password/);
  });
});

it('a slot that moves is not a missing permission', async () => {
  await using cluster = await startRedisCluster({ primaries: 2, replicas: 0 });
  const key = redisKeys('team').probe(0);
  const from = await cluster.primaryOf(key);
  const to = cluster.nodes.find((node) => node !== from) ?? assert.fail();
  const slot = `${hashSlot(key)}`;
  await from.cli('SET', key, '0');
  await to.cli('CLUSTER', 'SETSLOT', slot, 'IMPORTING', await from.cli('CLUSTER', 'MYID'));
  await from.cli('CLUSTER', 'SETSLOT', slot, 'MIGRATING', await to.cli('CLUSTER', 'MYID'));

  // The first check runs on the old node, and deletes its key. The second is redirected.
  const config = configOf({ cluster: [from.url] });
  await using _first = await startInProcess(config);
  await using _second = await startInProcess(config);
});

describe('a primary behind sentinels rejects the instance', () => {
  let sentinel: RedisSentinel;
  before(async () => {
    sentinel = await startRedisSentinel({ replicas: 0 });
  });
  after(() => sentinel.stop());
  const where = (): object => ({
    name: sentinel.name,
    nodes: sentinel.addresses.map(({ host, port }) => `${host}:${port}`),
  });

  it('the user lacks a command', async () => {
    const primary = await sentinel.primary();
    await primary.cli('ACL', 'SETUSER', 'sluice', ...USER, '-pttl');
    await assertRejected(
      { sentinel: where(), username: 'sluice', password: 'pw' },
      'missing permission for pttl (NOPERM): grant +pttl, see docs/guides/set-up-redis.md',
    );
  });

  it('the password is wrong', async () => {
    const redis = { sentinel: where(), username: 'sluice', password: 'wr0ng' };
    assert.match(
      await reasonOfExit(redis, { mayLog: true }),
      /^wrong username or password \(WRONGPASS\)/,
    );
  });
});

describe('sentinels reject the instance', () => {
  it('their password is wrong or missing, or their user lacks permissions', async () => {
    await using sentinel = await startRedisSentinel({ replicas: 0 });
    const where = {
      name: sentinel.name,
      nodes: sentinel.addresses.map(({ host, port }) => `${host}:${port}`),
    };
    const start = 'cannot get the primary from the sentinels:';
    assert.equal(
      await reasonOfExit({ sentinel: { ...where, username: 'x', password: 'y' } }),
      `${start} wrong username or password (WRONGPASS): ` +
        'check username and password under redis.sentinel; ' +
        `in a configuration file, write a variable as \${NAME}, not $NAME`,
    );
    const command = 'sentinel|get-master-addr-by-name';
    for (const each of sentinel.sentinels) {
      await each.cli('ACL', 'SETUSER', 'limited', 'on', '>pw', '+@all', '&*', `-${command}`);
    }
    await assertRejected(
      { sentinel: { ...where, username: 'limited', password: 'pw' } },
      `${start} missing permission for ${command} (NOPERM): grant +${command}, ` +
        'see docs/guides/set-up-redis.md',
    );
  });

  it('they monitor another primary: starts, and logs a warning', async () => {
    await using sentinel = await startRedisSentinel({ replicas: 0 });
    const nodes = sentinel.addresses.map(({ host, port }) => `${host}:${port}`);
    await using gateway = await startInProcess(configOf({ sentinel: { name: 'other', nodes } }));
    await eventually('the message is logged', () =>
      gateway.stdout().includes('unknown primary: check redis.sentinel.name'),
    );
  });
});

describe('Redis revokes access while the instance runs', { concurrency: 2 }, () => {
  const CHANGES: readonly (readonly [name: string, rules: readonly string[], message: RegExp])[] = [
    ['a command', ['-evalsha'], /missing permission for evalsha \(NOPERM\)/],
    [
      'a command of the scripts',
      ['-mget'],
      // Redis 7.2 and newer name the command.
      /missing permission for (?:mget|a command or key of the Lua scripts) \(NOPERM\)/,
    ],
    ['the keys', ['resetkeys'], /missing permission for the keys \(NOPERM\)/],
  ];
  for (const [name, rules, message] of CHANGES) {
    it(`${name}: warns once, applies onFailure, and counts again once it is fixed`, async () => {
      await using redis = await startRedis();
      await redis.cli('ACL', 'SETUSER', 'bob', ...USER);
      await using upstream = await startUpstream();
      await using gateway = await startInProcess(configOf(as('bob:pw', redis), upstream.url));
      assert.equal((await request({ port: gateway.port })).status, 200);
      await redis.cli('ACL', 'SETUSER', 'bob', ...rules);
      const lines = () =>
        logLines(gateway)
          .filter((line) => JSON.stringify(line).includes('redis'))
          .filter(({ msg }) => msg !== 'redis: first connection');
      await eventually('the message is logged', async () => {
        await request({ port: gateway.port });
        return lines().length > 0;
      });
      assert.equal(lines()[0]?.['msg'], 'redis: circuit breaker open, applying onFailure');
      assert.match(String(lines()[0]?.['reason']), message);
      await redis.cli('ACL', 'SETUSER', 'bob', ...USER);
      await eventually('the circuit breaker closes', () => lines().length > 1);
      assert.equal(lines()[1]?.['msg'], 'redis: circuit breaker closed');
    });
  }
});
