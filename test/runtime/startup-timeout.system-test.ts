/** A new instance is not ready until it has its records and JWT keys, or `startupTimeout` passes. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import {
  logLines,
  startInProcess,
  startInProcessWithForwardAuth,
} from '../support/instances/app.ts';
import { runInProcess } from '../support/instances/command.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { freePort } from '../support/machine/free-port.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startIssuer } from '../support/stand-ins/issuer.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';
import { systemClockWith } from '../support/time/system-clock-with.ts';

type Instance = Pick<RunningApp, 'port' | 'adminPort' | 'stdout'>;

const CONFIG = { customers: 'header:x-api-key', routes: [{ respond: {} }], startupTimeout: '1h' };
const IN_OUTAGE = { ...CONFIG, redis: { url: 'redis://127.0.0.1:1' } };
const NO_RECORDS = /the customers and blocks have not been loaded from Redis yet/;

async function probe({ adminPort }: Instance, path = '/readyz'): Promise<number> {
  return (await request({ port: adminPort, path })).status;
}

async function reasonsOf({ adminPort }: Instance): Promise<string> {
  const reply = await request({ port: adminPort, path: '/readyz' });
  assert.equal(reply.status, 503);
  return reply.text();
}

async function becomesReady(instance: Instance): Promise<void> {
  await eventually('the instance is ready', async () => (await probe(instance)) === 200);
}

async function statusOfKey({ port }: Instance, key: string): Promise<number> {
  return (await request({ port, headers: { 'x-api-key': key } })).status;
}

async function putRecord({ adminPort }: Instance, path: string): Promise<void> {
  const headers = { 'Content-Type': 'application/json' };
  await eventually('the record is stored', async () => {
    const reply = await request({ port: adminPort, method: 'PUT', path, headers, body: '{}' });
    return reply.status < 300;
  });
}

async function reloadTimeout(app: RunningApp, startupTimeout: string | undefined): Promise<void> {
  const config: object = JSON.parse(readFileSync(app.configFile, 'utf8'));
  writeFileSync(app.configFile, JSON.stringify({ ...config, startupTimeout }));
  const reply = await request({ port: app.adminPort, method: 'POST', path: '/v1/reload' });
  assert.equal(reply.status, 200, reply.text());
}

/** Returns what each warning about the timeout names as missing. */
function timeoutWarnings(instance: Instance): string[] {
  return logLines(instance)
    .filter(({ level, msg }) => level === 'warn' && msg === 'startupTimeout exceeded')
    .map(({ reason }) => String(reason));
}

async function rateLimitService(): Promise<object> {
  const config = temporaryFolder('envoy');
  writeFileSync(join(config, 'limits.yaml'), 'domain: shop');
  return { listen: `127.0.0.1:${await freePort()}`, config };
}

// Each start in an outage waits two seconds for the records.
describe('an instance that starts without its records', { concurrency: true }, () => {
  it('serves but is not ready until the first sync, although data has a copy', async () => {
    await using redis = await startRedis();
    const config = {
      ...CONFIG,
      // The name of the file in `data` contains the port.
      listen: `127.0.0.1:${await freePort()}`,
      data: temporaryFolder('data'),
      redis: { url: redis.url, timeout: PATIENCE },
      routes: [{ respond: {}, requireCustomer: true }],
    };
    {
      await using first = await startInProcess(config);
      await putRecord(first, '/v1/customers/header:x-api-key=leaked');
    }
    {
      await using other = await startInProcess({ ...CONFIG, redis: config.redis });
      await putRecord(other, '/v1/blocked/header:x-api-key=leaked');
    }
    await redis.cli('SAVE');
    await redis.kill9();

    await using app = await startInProcess(config);
    assert.match(await reasonsOf(app), NO_RECORDS);
    assert.deepEqual([await probe(app, '/healthz'), await statusOfKey(app, 'leaked')], [200, 200]);

    await redis.restart();
    await becomesReady(app);
    assert.equal(await statusOfKey(app, 'leaked'), 403);
    assert.deepEqual(timeoutWarnings(app), []);

    await redis.kill9();
    assert.equal(await probe(app), 200);
  });

  it('waits by default, and names the cause first in sluice status', async () => {
    await using app = await startInProcess({ ...IN_OUTAGE, startupTimeout: undefined });
    const { stdout } = await runInProcess(['status', '--admin', `127.0.0.1:${app.adminPort}`]);
    const [, firstProblem = ''] = stdout.split('\n\n');
    assert.match(firstProblem, /This instance is not ready\n.*from Redis yet.*ECONNREFUSED/);
  });

  it('becomes ready with a warning when the time has passed', async () => {
    await using app = await startInProcess({ ...IN_OUTAGE, startupTimeout: '100ms' });
    await becomesReady(app);
    assert.equal(timeoutWarnings(app).length, 1);
    assert.match(timeoutWarnings(app).join(), NO_RECORDS);
  });

  it('keeps waiting after that time if a route would refuse every customer', async () => {
    const routes = [{ respond: {}, requireCustomer: true }];
    await using app = await startInProcess({ ...IN_OUTAGE, routes, startupTimeout: '100ms' });
    await eventually('the time has passed', () => timeoutWarnings(app).length > 0);
    assert.match(await reasonsOf(app), /requireCustomer/);

    await reloadTimeout(app, '200ms');
    assert.equal(timeoutWarnings(app).length, 1);
  });

  it('neither waits nor warns with a timeout of 0', async () => {
    await using app = await startInProcess({ ...IN_OUTAGE, startupTimeout: 0 });
    assert.equal(await probe(app), 200);
    assert.deepEqual(timeoutWarnings(app), []);
  });

  it('waits for a shorter time after a reload, and does not start to wait again', async () => {
    await using app = await startInProcess(IN_OUTAGE);
    assert.equal(await probe(app), 503);
    await reloadTimeout(app, '2s');
    await becomesReady(app);

    await reloadTimeout(app, '1h');
    assert.equal(await probe(app), 200);
  });

  it('does not become ready if the records arrive during its shutdown', async () => {
    await using redis = await startRedis();
    await redis.kill9();
    const config = { ...CONFIG, redis: { url: redis.url, timeout: PATIENCE }, shutdownDelay: '1h' };
    const gateway = await startAsChildProcess({ config });
    try {
      gateway.signal('SIGTERM');
      await eventually('it drains', async () => /draining/.test(await reasonsOf(gateway)));
      await redis.restart();
      await eventually('it has the records', async () => {
        return (await probe(gateway, '/v1/customers/header:x-api-key=abc')) === 404;
      });
      assert.match(await reasonsOf(gateway), /draining/);
    } finally {
      await gateway.kill9();
    }
  });

  it('does not wait if a proxy asks it by forward auth', async () => {
    await using app = await startInProcessWithForwardAuth(IN_OUTAGE);
    assert.equal(await probe(app), 200);
  });

  it('does not wait if it is only the rate limit service of Envoy', async () => {
    const config = { redis: IN_OUTAGE.redis, rateLimitService: await rateLimitService() };
    await using app = await startInProcess(config);
    assert.equal(await probe(app), 200);
  });

  it('waits if it has routes besides the rate limit service', async () => {
    const config = { ...IN_OUTAGE, rateLimitService: await rateLimitService() };
    await using app = await startInProcess(config);
    assert.match(await reasonsOf(app), NO_RECORDS);
  });
});

describe('30 seconds after a start without startupTimeout', { concurrency: true }, () => {
  const UNSET = { ...IN_OUTAGE, startupTimeout: undefined };

  /** Starts an instance, moves its clock ahead, and fires the timer of its wait. */
  async function startAndWait(config: object): Promise<RunningApp> {
    let aheadMs = 0;
    let onTimeout = (): void => assert.fail('the wait has no timer');
    const clock = systemClockWith({
      monotonic: () => systemClock.monotonic() + aheadMs,
      after: (ms, fn) => {
        if (ms > 10_000 && ms <= 30_000) onTimeout = fn;
        return systemClock.after(ms, fn);
      },
    });
    const app = await startInProcess(config, clock);
    assert.equal(await probe(app), 503);
    aheadMs = 30_000;
    onTimeout();
    return app;
  }

  it('an instance with customers waits for Redis, until a reload sets a timeout', async () => {
    await using app = await startAndWait(UNSET);
    assert.match(await reasonsOf(app), NO_RECORDS);
    assert.match(app.stdout(), /set startupTimeout and reload.*"msg":"still not ready"/);
    assert.deepEqual(timeoutWarnings(app), []);

    await reloadTimeout(app, '1h');
    assert.equal(await probe(app), 503);
    await reloadTimeout(app, '30s');
    assert.equal(await probe(app), 200);
  });

  it('an instance without customers is ready', async () => {
    await using app = await startAndWait({ ...UNSET, customers: undefined });
    assert.equal(await probe(app), 200);
  });

  it('an instance that is also the rate limit service is ready', async () => {
    await using app = await startAndWait({ ...UNSET, rateLimitService: await rateLimitService() });
    assert.equal(await probe(app), 200);
  });

  it('an instance that only lacks the keys of an issuer is ready', async () => {
    await using redis = await startRedis();
    await using issuer = await startIssuer();
    issuer.works = false;
    const config = { ...UNSET, jwt: issuer.jwt, redis: { url: redis.url, timeout: PATIENCE } };
    await using app = await startAndWait(config);
    await becomesReady(app);
  });

  for (const hasRecords of [true, false]) {
    it(`a copy in data counts only if it has records: ${hasRecords}`, async () => {
      await using redis = await startRedis();
      const listen = `127.0.0.1:${await freePort()}`;
      const config = { ...UNSET, listen, data: temporaryFolder('data') };
      {
        const inRedis = { ...config, redis: { url: redis.url, timeout: PATIENCE } };
        await using first = await startInProcess(inRedis);
        if (hasRecords) await putRecord(first, '/v1/blocked/header:x-api-key=leaked');
      }

      await using app = await startAndWait(config);
      assert.equal(await probe(app), hasRecords ? 200 : 503);
    });
  }

  for (const requireCustomer of [false, true]) {
    it(`a silent peer is awaited only with requireCustomer: ${requireCustomer}`, async (t) => {
      const silent = createServer((socket) => socket.on('error', () => {}).resume());
      const port = await freePort();
      await once(silent.listen(port, '127.0.0.1'), 'listening');
      t.after(() => silent.close());
      const listen = `127.0.0.1:${await freePort()}`;
      const discovery = { hosts: [listen, `127.0.0.1:${port}`] };

      await using app = await startAndWait({
        customers: CONFIG.customers,
        routes: [{ respond: {}, requireCustomer }],
        peers: { listen, discovery, secret: 'x'.repeat(32) },
      });
      assert.equal(await probe(app), requireCustomer ? 503 : 200);
      assert.equal(await statusOfKey(app, 'paying'), requireCustomer ? 503 : 200);
      assert.match(timeoutWarnings(app).join(), new RegExp(`no response from 127.0.0.1:${port}`));

      // A refused connection shows that no instance runs there.
      silent.close();
      await becomesReady(app);
    });
  }
});

describe('an instance that starts without the keys of an issuer', { concurrency: true }, () => {
  for (const workers of [1, 2]) {
    it(`is not ready until it has the keys of each issuer, with workers: ${workers}`, async () => {
      await using main = await startIssuer();
      await using partner = await startIssuer();
      partner.works = false;
      const jwt = { ...main.jwt, otherIssuers: { partner: partner.jwt } };
      const config = { ...CONFIG, jwt, workers };
      await using gateway = await (workers === 1
        ? startInProcess(config)
        : startAsChildProcess({ config }));

      const reasons = await reasonsOf(gateway);
      assert.ok(reasons.includes(`the keys of ${partner.jwt.issuer} have not been loaded yet`));
      assert.match(reasons, /status 503 instead of 200/);
      assert.ok(!reasons.includes(main.jwt.issuer));

      partner.works = true;
      await becomesReady(gateway);
    });
  }
});

describe('an instance whose neighbors are healthy', { concurrency: true }, () => {
  for (const hasRedis of [true, false]) {
    it(`is ready after its first sync with peers, ${hasRedis ? 'and' : 'without'} Redis`, async () => {
      await using redis = await startRedis();
      await using issuer = await startIssuer();
      const hosts = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
      const configOf = (listen: string | undefined): object => ({
        ...CONFIG,
        jwt: issuer.jwt,
        peers: { listen, discovery: { hosts }, secret: 'x'.repeat(32) },
        ...(hasRedis && { redis: { url: redis.url, timeout: PATIENCE } }),
      });

      await using first = await startInProcess(configOf(hosts[0]));
      await becomesReady(first);
      await putRecord(first, '/v1/blocked/header:x-api-key=leaked');

      await using second = await startInProcess(configOf(hosts[1]));
      await becomesReady(second);
      assert.equal(await statusOfKey(second, 'leaked'), 403);
    });
  }
});

it('with a token, sluice status and the log show the cause, but a probe does not', async () => {
  const token = 'a-token-that-only-reads';
  const admin = { listen: '127.0.0.1:0', tokens: { monitor: { token, may: ['read'] } } };
  const redis = { url: `redis://127.0.0.1:${await freePort()}` };
  await using app = await startInProcess({ ...CONFIG, redis, admin });

  const args = ['status', '--admin', `127.0.0.1:${app.adminPort}`];
  const { stdout } = await runInProcess(args, { env: { SLUICE_ADMIN_TOKEN: token } });

  assert.match(stdout, NO_RECORDS);
  assert.match(app.stdout(), NO_RECORDS);
  assert.doesNotMatch(await reasonsOf(app), /Redis|127\.0\.0\.1/);
});
