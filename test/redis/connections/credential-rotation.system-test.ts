/** The credentials for Redis, sentinels and etcd are replaced while an instance runs. */
import assert from 'node:assert/strict';
import { copyFileSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import type { Certificates, KeyPair } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startEtcd } from '../../support/servers/etcd.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { addSlots, startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const IN_USE = /new credentials are in use/;
const REJECTED = /new credentials do not work/;

let certificates: Certificates;
let upstream: Upstream;
before(async () => {
  certificates = await createCertificates();
  upstream = await startUpstream();
});
after(async () => {
  certificates.remove();
  await upstream.close();
});

/** Without its store, this instance answers with 503. */
function start(stores: object): Promise<RunningApp> {
  return startInProcess({
    log: { access: 'off' },
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app', limits: ['l'] }],
    limits: { l: { key: 'ip', rate: '100000/1h', onFailure: 'deny' } },
    ...stores,
  });
}

/** Replaces a text in the configuration, and returns the changes that the reload reports. */
async function reload(app: RunningApp, from: string, to: string): Promise<unknown> {
  writeFileSync(app.configFile, readFileSync(app.configFile, 'utf8').replaceAll(from, to));
  const response = await fetch(`${app.adminUrl}/v1/reload`, { method: 'POST' });
  return Object(await response.json()).changes;
}

/** Waits for a log line whose message and reason match. */
function logged(app: RunningApp, pattern: RegExp): Promise<unknown> {
  return eventually(`the log has ${pattern}`, () =>
    logLines(app).some((line) => pattern.test(`${line['msg']}: ${line['reason']}`)),
  );
}

function isServing(app: RunningApp): Promise<unknown> {
  return eventually('the limit is shared', async () => {
    const { status } = await request({ port: app.port });
    return status === 200;
  });
}

/** The IDs of the connections that an instance keeps, with their users. */
async function connectionsOf(server: Pick<Redis, 'cli'>): Promise<string[]> {
  const list = await server.cli('CLIENT', 'LIST');
  const clients = list.matchAll(/^id=(\d+) .* name=sluice-[0-9a-f]+ .* user=(\S+)/gm);
  return Array.from(clients, ([, id, user]) => `${id} ${user}`);
}

async function survivesReconnect(app: RunningApp, redis: Redis): Promise<void> {
  await redis.cli('CLIENT', 'KILL', 'TYPE', 'normal');
  await eventually('it has reconnected', async () => (await connectionsOf(redis)).length > 0);
  await isServing(app);
}

function setUser(server: Pick<Redis, 'cli'>, name: string, ...passwords: string[]) {
  const rules = passwords.map((password) => `>${password}`);
  return server.cli('ACL', 'SETUSER', name, 'on', 'resetpass', ...rules, '~*', '&*', '+@all');
}

/** Starts a server that is alone, or the only node of a cluster. `args` may enable TLS. */
async function startServer(form: 'url' | 'cluster', args: readonly string[] = []): Promise<Redis> {
  if (form === 'url') return startRedis({ args });

  const cluster = ['--cluster-enabled', 'yes', '--cluster-announce-ip', '127.0.0.1'];
  const redis = await startRedis({ args: [...cluster, ...args] });
  await addSlots(redis, 0, 16_383);
  await eventually('the cluster is whole', async () =>
    (await redis.cli('CLUSTER', 'INFO')).includes('cluster_state:ok'),
  );
  return redis;
}

for (const form of ['url', 'cluster'] as const) {
  const at = (url: string): object => ({ [form]: form === 'url' ? url : [url], timeout: PATIENCE });

  describe(`redis.${form}`, { concurrency: true }, () => {
    it('keeps the last password that worked, until Redis accepts the new one', async () => {
      await using redis = await startServer(form);
      await setUser(redis, 'sluice', '0ld-pw');
      await using app = await start({ redis: at(redis.url.replace('//', '//sluice:0ld-pw@')) });
      await isServing(app);
      const connections = await connectionsOf(redis);

      assert.deepEqual(await reload(app, ':0ld-pw@', ':n3w-pw@'), ['redis.password changed']);
      await logged(app, /new credentials do not work.*WRONGPASS/);
      assert.deepEqual(await connectionsOf(redis), connections);
      await survivesReconnect(app, redis);

      await setUser(redis, 'sluice', 'n3w-pw');
      await survivesReconnect(app, redis);
      await logged(app, IN_USE);
      assert.doesNotMatch(app.stdout(), /0ld-pw|n3w-pw/);
    });

    it('moves an open connection to a new user, once that user has the permissions', async () => {
      await using redis = await startServer(form);
      await setUser(redis, 'blue', 'pw');
      await redis.cli('ACL', 'SETUSER', 'green', 'on', '>pw', '~other:*', '+@all');
      await using app = await start({ redis: at(redis.url.replace('//', '//blue:pw@')) });
      await isServing(app);
      const [connection = ''] = await connectionsOf(redis);

      await reload(app, 'blue', 'green');
      await logged(app, /new credentials do not work.*NOPERM/);
      assert.deepEqual(await connectionsOf(redis), [connection]);

      await setUser(redis, 'green', 'pw');
      await eventually('the connection has the new user', async () =>
        (await connectionsOf(redis)).includes(connection.replace('blue', 'green')),
      );
    });

    it('names an expired client certificate, and uses the renewed one', async () => {
      const port = await freePort();
      const { ca, cert, key } = certificates;
      const files = ['--tls-ca-cert-file', ca, '--tls-cert-file', cert, '--tls-key-file', key];
      const tlsCluster = form === 'cluster' ? ['--tls-cluster', 'yes'] : [];
      await using redis = await startServer(form, [
        '--tls-port',
        `${port}`,
        ...files,
        ...tlsCluster,
      ]);
      const client = await certificates.issue(`expired-${form}`, 'DNS:client', -1);
      const tls = { ca, ...client };
      await using app = await start({ redis: { ...at(`rediss://127.0.0.1:${port}`), tls } });
      await request({ port: app.port });
      await logged(app, /client certificate expired on .*: renew redis\.tls\.cert/);
      assert.doesNotMatch(app.stdout(), /maxclients/);

      replacePair(client, await certificates.issue(`renewed-${form}`, 'DNS:client'));
      await isServing(app);

      replacePair(client, await certificates.issue(`bad-${form}`, 'DNS:client', -1));
      await logged(app, REJECTED);
      await survivesReconnect(app, redis);
    });
  });
}

function replacePair(used: KeyPair, renewed: KeyPair): void {
  copyFileSync(renewed.cert, used.cert);
  copyFileSync(renewed.key, used.key);
}

describe('redis.passwordFile', { concurrency: true }, () => {
  function write(file: string, text: string): void {
    writeFileSync(`${file}.new`, text);
    renameSync(`${file}.new`, file);
  }

  const settings = (redis: Redis, passwordFile: string): object => ({
    redis: { url: redis.url, username: 'sluice', passwordFile, timeout: PATIENCE },
  });

  it('authenticates the open connection again, even if the configuration is broken', async () => {
    await using redis = await startRedis();
    const file = join(redis.dir, 'password');
    await setUser(redis, 'sluice', 'first', 'second');
    write(file, 'first\n');
    await using app = await start(settings(redis, file));
    const connections = await connectionsOf(redis);
    writeFileSync(app.configFile, 'broken: [');

    write(file, '\n');
    await logged(app, /no new password.*is empty/);
    rmSync(file);
    await logged(app, /password file not found/);

    write(file, 'second\n');
    // New connections send their password with HELLO.
    await eventually('AUTH has arrived', async () =>
      (await redis.cli('INFO', 'commandstats')).includes('cmdstat_auth:calls=1,'),
    );
    assert.deepEqual(await connectionsOf(redis), connections);

    await setUser(redis, 'sluice', 'second');
    await survivesReconnect(app, redis);
  });

  it('is not sent to the old server while a new address waits for a restart', async () => {
    await using redis = await startRedis();
    const file = join(redis.dir, 'password');
    await setUser(redis, 'sluice', 'first');
    write(file, 'first');
    await using app = await start(settings(redis, file));

    await reload(app, redis.url, 'redis://127.0.0.1:1');
    write(file, 'of the new server');
    await eventually('the change has been noticed', () => {
      const warnings = app.stdout().match(/passwordFile will not take effect until/g) ?? [];
      return warnings.length >= 2;
    });
    await survivesReconnect(app, redis);
    assert.equal(await redis.cli('ACL', 'LOG'), '');
  });

  it('must exist at the start', async () => {
    await using redis = await startRedis();
    const file = join(redis.dir, 'password');
    await assert.rejects(start(settings(redis, file)), {
      code: 'SLUICE_STORE_REFUSED',
      message: /redis\.passwordFile .*password cannot be read: the file does not exist/,
    });
  });
});

it('a cluster keeps its password while one primary rejects the new one', async () => {
  await using cluster = await startRedisCluster({ primaries: 2, replicas: 0 });
  const [early, late] = cluster.nodes;
  assert.ok(early !== undefined && late !== undefined);
  await setUser(early, 'sluice', 'first', 'second');
  await setUser(late, 'sluice', 'first');
  await using app = await start({
    redis: { cluster: [early.url], username: 'sluice', password: 'first', timeout: PATIENCE },
  });

  await reload(app, 'first', 'second');
  await logged(app, /new credentials do not work.*WRONGPASS/);
  await survivesReconnect(app, late);
  assert.doesNotMatch(app.stdout(), IN_USE);

  await setUser(late, 'sluice', 'first', 'second');
  await logged(app, IN_USE);
});

it('sentinels and their primary each get their new password', async () => {
  await using group = await startRedisSentinel({ replicas: 0 });
  const primary = await group.primary();
  const setPasswords = (...versions: string[]) =>
    Promise.all([
      setUser(primary, 'sluice', ...versions.map((version) => `data-${version}`)),
      ...group.sentinels.map((each) =>
        setUser(each, 'watcher', ...versions.map((version) => `sentinel-${version}`)),
      ),
    ]);
  await setPasswords('first', 'second');
  const nodes = group.addresses.map(({ host, port }) => `${host}:${port}`);
  const sentinel = { name: group.name, nodes, username: 'watcher', password: 'sentinel-first' };
  await using app = await start({
    redis: { sentinel, username: 'sluice', password: 'data-first', timeout: PATIENCE },
  });

  await reload(app, '-first', '-second');
  await logged(app, IN_USE);
  await setPasswords('second');
  for (const each of group.sentinels) {
    await each.cli('CLIENT', 'KILL', 'USER', 'watcher');
    await eventually('it listens again', async () => (await connectionsOf(each)).length > 0);
  }
  await survivesReconnect(app, primary);
});

it('etcd: keeps the last password that worked, until etcd accepts the new one', async () => {
  await using etcd = await startEtcd({ args: ['--bcrypt-cost', '4'] });
  await etcd.ctl('user', 'add', 'root:pw');
  await etcd.ctl('user', 'grant-role', 'root', 'root');
  await etcd.ctl('auth', 'enable');
  const asRoot = (...args: string[]) => etcd.ctl('--user', 'root:pw', ...args);
  const addUser = async (name: string): Promise<void> => {
    await asRoot('user', 'add', `${name}:${name}-password`);
    await asRoot('user', 'grant-role', name, 'root');
  };
  await addUser('blue');
  await using app = await start({
    etcd: {
      endpoints: [etcd.endpoint],
      keyPrefix: 'shop',
      username: 'blue',
      password: 'blue-password',
    },
    peers: { listen: `127.0.0.1:${await freePort()}`, discovery: { registry: 'etcd' } },
  });
  const registersAgain = async (): Promise<void> => {
    await asRoot('del', '--prefix', 'shop/');
    await eventually('it has registered', async () => {
      const keys = await asRoot('get', '--prefix', 'shop/hosts/');
      return keys !== '';
    });
  };

  await reload(app, 'blue', 'green');
  await logged(app, /etcd: new credentials do not work.*wrong username or password/);
  await registersAgain();

  await addUser('green');
  await asRoot('user', 'delete', 'blue');
  await registersAgain();
  await logged(app, IN_USE);
});
