/** An instance that would refuse every customer is not ready, and a ready instance stays ready. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import {
  logLines,
  startInProcess,
  startInProcessWithForwardAuth,
} from '../support/instances/app.ts';
import { freePort } from '../support/machine/free-port.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startRedisCluster } from '../support/servers/redis-cluster.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

const OPEN = [{ respond: {} }];
const REQUIRED = [{ respond: {}, requireCustomer: true }];
// The rule for `requireCustomer` applies even without the wait of `startupTimeout`.
const CONFIG = { customers: 'header:x-api-key', routes: REQUIRED, startupTimeout: 0 };
const IN_OUTAGE = { ...CONFIG, redis: { url: 'redis://127.0.0.1:1' } };
const CUSTOMER = '/v1/customers/header:x-api-key=abc';

const folder = temporaryFolder('readiness');

async function probe(app: RunningApp, path = '/readyz'): Promise<number> {
  return (await request({ port: app.adminPort, path })).status;
}

async function statusOfCustomer(app: RunningApp): Promise<number> {
  return (await request({ port: app.port, headers: { 'x-api-key': 'abc' } })).status;
}

async function putRecord(app: RunningApp, path: string): Promise<void> {
  const headers = { 'Content-Type': 'application/json' };
  await eventually('the record is stored', async () => {
    const reply = await request({ port: app.adminPort, method: 'PUT', path, headers, body: '{}' });
    return reply.status < 300;
  });
}

async function reloadRoutes(app: RunningApp, routes: readonly object[]): Promise<void> {
  const config: object = JSON.parse(readFileSync(app.configFile, 'utf8'));
  writeFileSync(app.configFile, JSON.stringify({ ...config, routes }));
  const reply = await request({ port: app.adminPort, method: 'POST', path: '/v1/reload' });
  assert.equal(reply.status, 200, reply.text());
}

/** Saves one record in a `data` directory, and starts an instance from it while Redis is down. */
async function restartInOutage(name: string, recordPath: string): Promise<RunningApp> {
  await using redis = await startRedis();
  const config = {
    ...CONFIG,
    // The name of the file contains the port.
    listen: `127.0.0.1:${await freePort()}`,
    data: join(folder, name),
    redis: { url: redis.url, timeout: PATIENCE },
  };
  {
    await using first = await startInProcess(config);
    await putRecord(first, recordPath);
  }
  return await startInProcess({ ...config, redis: IN_OUTAGE.redis });
}

// Each start in an outage waits two seconds for the records.
describe('an instance with requireCustomer', { concurrency: true }, () => {
  it('waits for the first sync, also an empty one, and stays ready in an outage', async () => {
    await using redis = await startRedis();
    await redis.kill9();
    await using app = await startInProcess({
      ...CONFIG,
      redis: { url: redis.url, timeout: PATIENCE },
    });

    const reply = await request({ port: app.adminPort, path: '/readyz' });
    assert.equal(reply.status, 503);
    assert.match(reply.text(), /customers have not been loaded from Redis.*requireCustomer/);
    assert.equal(await probe(app, '/healthz'), 200);
    assert.match(app.stdout(), /"warn".*requireCustomer.*"msg":"not ready"/);

    await redis.restart();
    await eventually('the instance is ready', async () => (await probe(app)) === 200);
    assert.equal(await statusOfCustomer(app), 401);
    assert.equal(logLines(app).filter(({ msg }) => msg === 'ready').length, 1);

    await redis.kill9();
    assert.equal(await probe(app), 200);
  });

  it('waits while only the shard of the records is down', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const nodes = cluster.nodes.map(({ url }) => url);
    const config = { ...CONFIG, redis: { cluster: nodes, timeout: PATIENCE } };
    await using old = await startInProcess(config);
    await putRecord(old, CUSTOMER);
    const shard = await cluster.primaryOf('{fleet}');
    await shard.kill9();

    await using fresh = await startInProcess(config);
    assert.deepEqual([await probe(old), await statusOfCustomer(old)], [200, 200]);
    assert.deepEqual([await probe(fresh), await statusOfCustomer(fresh)], [503, 503]);

    await shard.restart();
    await eventually('the instance is ready', async () => (await probe(fresh)) === 200);
  });

  it('waits if only one of its routes has the setting', async () => {
    const routes = [{ match: { path: '/health' }, respond: {} }, ...REQUIRED];
    await using app = await startInProcess({ ...IN_OUTAGE, routes });
    assert.equal(await probe(app), 503);
  });

  it('does not wait if it has loaded a customer from data', async () => {
    await using app = await restartInOutage('customer', CUSTOMER);
    assert.deepEqual([await probe(app), await statusOfCustomer(app)], [200, 200]);
  });

  it('waits if data has records, but no customer', async () => {
    await using app = await restartInOutage('block', '/v1/blocked/ip=192.0.2.7');
    assert.equal(await probe(app), 503);
  });

  it('does not wait if a proxy asks it by forward auth', async () => {
    await using app = await startInProcessWithForwardAuth(IN_OUTAGE);
    assert.deepEqual([await probe(app), await statusOfCustomer(app)], [200, 503]);
  });

  it('does not wait if it is the rate limit service of Envoy', async () => {
    const config = temporaryFolder('envoy');
    writeFileSync(join(config, 'limits.yaml'), 'domain: shop');
    const rateLimitService = { listen: `127.0.0.1:${await freePort()}`, config };
    await using app = await startInProcess({ ...IN_OUTAGE, rateLimitService });
    assert.equal(await probe(app), 200);
  });

  it('is ready at once without Redis, alone or as the first of its peers', async () => {
    await using alone = await startInProcess(CONFIG);
    assert.equal(await probe(alone), 200);

    const peers = {
      listen: `127.0.0.1:${await freePort()}`,
      discovery: { hosts: [`127.0.0.1:${await freePort()}`] },
      secret: 'a secret that is long enough for the peers',
    };
    await using first = await startInProcess({ ...CONFIG, peers });
    assert.equal(await probe(first), 200);
  });

  it('stays ready if a reload adds the setting in an outage', async () => {
    await using app = await startInProcess({ ...IN_OUTAGE, routes: OPEN });
    await reloadRoutes(app, REQUIRED);
    assert.deepEqual([await probe(app), await statusOfCustomer(app)], [200, 503]);
  });

  it('becomes ready for good if a reload removes the setting', async () => {
    await using app = await startInProcess(IN_OUTAGE);
    assert.equal(await probe(app), 503);
    await reloadRoutes(app, OPEN);
    await reloadRoutes(app, REQUIRED);
    assert.equal(await probe(app), 200);
  });
});
