/** `sluice status`: with and without failures, in a fleet, and without an instance. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { describe, it } from 'node:test';
import manifest from '../../../package.json' with { type: 'json' };
import { verdictOf } from '../../../src/extensions/dashboard/status/rules/verdict.ts';
import { request } from '../../support/clients/http.ts';
import { startAdminOnly } from '../../support/instances/admin-server.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startIssuer } from '../../support/stand-ins/issuer.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { CONFIG, startInstance, status, statusWith, TOKEN } from './status.ts';

function startJsonServer(body: unknown, statusCode = 200) {
  return startUpstream((_request, response) => {
    response.writeHead(statusCode).end(JSON.stringify(body));
  });
}

describe('sluice status', () => {
  it('names the instance, and exits with 0 if it is idle, throttles or only warns', async () => {
    await using gateway = await startAsChildProcess({ config: CONFIG });
    const idle = await status(gateway.adminPort);
    assert.deepEqual([idle.code, idle.stderr], [0, '']);
    assert.equal(
      idle.stdout.replace(/[\da-f]{16}/, 'ID'),
      `Instance ID on ${hostname()} (${gateway.adminUrl})\n\n✓ No problems\n`,
    );

    for (let i = 0; i < 20; i++) await request({ port: gateway.port, headers: { 'x-key': 'a' } });
    const throttling = await statusWith(/^● Throttling 90% of requests$/m, gateway, '--fleet');
    assert.equal(throttling.code, 0);
    assert.match(throttling.stdout, /^1 instance answered\.\n.*knows no other instances/m);

    assert.ok(gateway.configFile);
    writeFileSync(gateway.configFile, 'routes: [');
    gateway.signal('SIGHUP');
    const warning = await statusWith(/^! The new configuration was not applied$/m, gateway);
    assert.equal(warning.code, 0);
    assert.doesNotMatch(warning.stdout, /\ufffd/);
  });

  for (const workers of [1, 2]) {
    it(`reports a dead shard and a dead upstream, with workers: ${workers}`, async () => {
      await using cluster = await startRedisCluster({ replicas: 0 });
      const config = {
        ...CONFIG,
        workers,
        redis: { cluster: cluster.nodes.map(({ url }) => url) },
        upstreams: { shop: { servers: [`http://127.0.0.1:${await freePort()}`] } },
        routes: [{ upstream: 'shop', limits: ['per-key'] }],
      };
      await using gateway = await startInstance(config);
      assert.equal((await statusWith(/^Healthy: 1 upstream/m, gateway)).code, 0);

      const [shard] = cluster.nodes;
      assert.ok(shard);
      await shard.kill9();
      const outage = new RegExp(`⚠ 1 of 3 Redis shards is unreachable\n  127.0.0.1:${shard.port}`);
      assert.equal((await statusWith(outage, gateway)).code, 1);

      for (let key = 0; key < 20; key++) {
        await request({ port: gateway.port, headers: { 'x-key': `key-${key}` } });
      }
      const { code, stdout } = await statusWith(/^⚠ shop is down$/m, gateway);
      assert.equal(code, 1);
      assert.match(stdout, /ECONNREFUSED .*: start the server/);
      assert.match(stdout, outage);
    });
  }

  it('does not call Redis healthy if the instance has never reached it', async () => {
    const redis = { cluster: [`redis://127.0.0.1:${await freePort()}`] };
    const config = { ...CONFIG, redis, startupTimeout: 0 };
    await using gateway = await startInProcess(config);

    const { code, stdout } = await status(gateway.adminPort, '--json');
    const { level, title, healthy } = JSON.parse(stdout);
    assert.deepEqual([code, level, title, healthy], [1, 'bad', 'Redis is unreachable', []]);
  });

  it('adds the traffic of other instances only with --fleet, and says if it cannot', async () => {
    await using redis = await startRedis();
    const config = { ...CONFIG, redis: { url: redis.url } };
    await using gateway = await startInProcess(config);
    await using other = await startInProcess(config);
    for (let i = 0; i < 20; i++) await request({ port: other.port, headers: { 'x-key': 'a' } });

    const complete = /Throttling.*Healthy: Redis, 2 instances.*2 instances answered, all/s;
    await statusWith(complete, gateway, '--fleet');
    const own = await status(gateway.adminPort);
    assert.doesNotMatch(own.stdout, /Throttling|answered/);
    assert.match(own.stdout, /only one of 2 instances\. To judge all of them, add --fleet\.\n$/);

    await redis.kill9();
    await statusWith(/is incomplete.*The others cannot be asked/s, gateway, '--fleet');
  });

  it('exits with 1 after a start without a plan in use, and sluice quota names the rate', async () => {
    const limit = { key: 'header:x-key', rate: '2/1h', plans: { paid: { rate: '9/1h' } } };
    const config = { ...CONFIG, admin: { listen: '127.0.0.1:0' }, data: temporaryFolder('plans') };
    await using gateway = await startAsChildProcess({
      config: { ...config, limits: { 'per-key': limit } },
    });
    const { adminPort } = gateway;
    const added = await request({
      port: adminPort,
      method: 'PUT',
      path: '/v1/customers/key-1',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ label: 'Globex', plan: 'paid' }),
    });
    assert.ok(added.status < 300, added.text());
    const quota = (port: number) =>
      runInProcess(['quota', 'Globex', '--admin', `127.0.0.1:${port}`]);
    assert.match((await status(adminPort)).stdout, /No problems/);
    assert.doesNotMatch((await quota(adminPort)).stdout, /default rate/);

    await gateway.stop();
    await using restarted = await startAsChildProcess({
      config: { ...config, limits: { 'per-key': { ...limit, plans: { pro: limit.plans.paid } } } },
    });
    const problem = /^. 1 customer has a plan that no limit has\n.*default rate: paid$/m;
    assert.equal((await statusWith(problem, restarted)).code, 1);
    const { stdout } = await quota(restarted.adminPort);
    assert.match(stdout, /no limit has the plan paid, so .* the default rate/);
  });

  it('calls the answer incomplete if a peer hangs', async () => {
    const peers = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
    const startPeer = (list: readonly string[]) =>
      startAsChildProcess({
        args: ['--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0', '--peers', list.join()],
        env: { SLUICE_ADMIN_TOKEN: TOKEN, SLUICE_PEER_SECRET: 's'.repeat(32) },
      });
    await using gateway = await startPeer(peers);
    await using other = await startPeer(peers.toReversed());
    await statusWith(/^2 instances answered, all/m, gateway, '--fleet');

    other.signal('SIGSTOP');
    try {
      const { code, stdout } = await statusWith(/instances are unreachable/, gateway, '--fleet');
      assert.equal(code, 1);
      assert.match(stdout, /The answer is incomplete/);
    } finally {
      await other.kill9();
    }
  });

  it('lists failures before warnings, with next steps and no control characters', async () => {
    await using admin = await startAdminOnly();
    const snapshot = JSON.parse((await admin.call({ path: '/v1/snapshot' })).text());
    snapshot.unsavedFiles = [{ file: 'records.json', reason: 'disk full' }];
    snapshot.crowd.surge = { since: snapshot.at, usualAddresses: 5 };
    snapshot.crowd.requests = 100;
    snapshot.crowd.userAgents = [{ name: 'bot\x1b[2J\x9b\u202e\nHealthy: all', requests: 90 }];
    await using server = await startJsonServer({ ...snapshot, verdict: verdictOf(snapshot) });

    const text = (await status(server.port)).stdout;
    assert.match(text, /⚠ Data cannot be saved.*! Sudden crowd.*sluice top --crowd/s);
    assert.ok(text.includes(`${server.url}/page/recipes.html#scrapers`));
    assert.match(text, /bot\ufffd\[2J\ufffd{3}Healthy: all/);

    const json = (await status(server.port, '--json')).stdout;
    assert.ok(json.includes(String.raw`bot\u001b[2J\u009b\u202e\nHealthy: all`));
  });

  it('says why an instance is not ready', async () => {
    const readiness = () => ({ ready: false, reasons: ['draining'] });
    await using admin = await startAdminOnly({ token: TOKEN, readiness });

    const { code, stdout } = await status(admin.port);
    assert.equal(code, 1);
    assert.match(stdout, /^⚠ This instance is not ready\n {2}draining$/m);
  });

  it('exits with 1 and prints one line if it gets no usable answer', async () => {
    async function assertError(port: number, message: RegExp): Promise<void> {
      const { code, stdout, stderr } = await status(port);
      assert.deepEqual([code, stdout], [1, '']);
      assert.match(stderr, /^sluice: .*\n$/);
      assert.match(stderr, message);
    }

    await assertError(await freePort(), /cannot be reached/);
    await using hanging = await startUpstream(() => {});
    await assertError(hanging.port, /no response within 3000 ms/);
    await using locked = await startAdminOnly({ token: 'a-different-admin-token' });
    await assertError(locked.port, /refused the token in SLUICE_ADMIN_TOKEN/);

    for (const body of [null, { version: '1', ready: true }]) {
      await using foreign = await startJsonServer(body);
      await assertError(foreign.port, /is not the admin listener of Sluice/);
    }
    await using notFound = await startJsonServer({}, 404);
    await assertError(notFound.port, /is not the admin listener of Sluice/);

    const unjudged = { version: manifest.version, instance: 'a', notReadyReasons: [] };
    await using older = await startJsonServer(unjudged);
    await assertError(older.port, /which sends no status \(use the same version/);
    await using newer = await startJsonServer({ ...unjudged, version: '99.0.0', verdict: {} });
    await assertError(newer.port, /runs Sluice 99\.0\.0.*cannot read.*use the same version/);
  });
});

describe('sluice status while limits are not enforced', { concurrency: true }, () => {
  const REPLICA_PROBLEM = /^! This instance uses a writable Redis replica$/m;
  const HEALTHY = /^✓ No problems$/m;

  for (const workers of [1, 2]) {
    it(`warns of a writable replica, which still counts, with workers: ${workers}`, async () => {
      await using primary = await startRedis();
      await using replica = await startRedis({ args: ['--replica-read-only', 'no'] });
      await replica.cli('REPLICAOF', '127.0.0.1', String(primary.port));
      await eventually('the replica has synced', async () =>
        (await replica.cli('INFO', 'replication')).includes('master_link_status:up'),
      );
      const redis = { url: replica.url, timeout: '30s' };
      await using gateway = await startInstance({ ...CONFIG, workers, redis });

      const { code } = await statusWith(REPLICA_PROBLEM, gateway);
      assert.equal(code, 0);
      assert.match(gateway.stdout(), /redis.url leads to a writable replica/);
      await fetch(gateway.url, { headers: { 'x-key': 'a' } });
      assert.notEqual(await replica.cli('KEYS', '*:c:*'), '');

      await replica.cli('REPLICAOF', 'NO', 'ONE');
      await statusWith(HEALTHY, gateway);

      // The connections stay open, so only the heartbeats can show the new role.
      await replica.cli('REPLICAOF', '127.0.0.1', String(primary.port));
      await statusWith(REPLICA_PROBLEM, gateway);
    });
  }

  it('fails while the keys that verify JWTs have never been loaded', async () => {
    await using issuer = await startIssuer();
    issuer.works = false;
    const limits = { 'per-key': { key: 'jwt:sub', rate: '2/1h' } };
    await using gateway = await startAsChildProcess({
      config: { ...CONFIG, workers: 2, jwt: issuer.jwt, limits, startupTimeout: 0 },
    });

    const { code, stdout } = await statusWith(
      /^⚠ The keys that verify JWTs are missing$/m,
      gateway,
    );
    assert.equal(code, 1);
    assert.ok(stdout.includes(`${issuer.jwt.issuer}: `));
    assert.match(stdout, /Requests with these tokens get a 503/);

    issuer.works = true;
    await statusWith(HEALTHY, gateway);
  });
});
