import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import { formatRequest, HttpConnection, request } from '../../support/clients/http.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { ANY_PORTS, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { metric } from '../../support/instances/metrics.ts';
import { freePort } from '../../support/machine/free-port.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { requireServer } from '../../support/servers/servers.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';
import { bothWorkersRun, readiness, reload, write } from './controls.ts';
import { workersOf } from './worker-pids.ts';

/** The report on an edit that is in force. The file watcher may have applied it before the call. */
const APPLIED = /"result":"(?:success|unchanged)"/;
/** The tests of such a suite share one instance, and those that damage it come last. */
const IN_ORDER = { concurrency: 1 };

describe('two workers', { concurrency: 3 }, () => {
  let upstream: Upstream;
  before(async () => {
    upstream = await startUpstream((_request, response) => void response.end('ok'));
  });
  after(() => upstream[Symbol.asyncDispose]());

  const config = (extra: object = {}): object => ({
    ...ANY_PORTS,
    workers: 2,
    upstreams: { shop: { servers: [upstream.url] } },
    routes: [{ upstream: 'shop', limits: ['per-client'] }],
    limits: { 'per-client': { key: 'ip', rate: '100/1h' } },
    ...extra,
  });

  /** Sends requests on new connections, so that both workers get some. */
  async function statuses({ port }: Gateway, count: number): Promise<Map<number, number>> {
    const found = new Map<number, number>();
    const replies = await Promise.all(Array.from({ length: count }, () => request({ port })));
    for (const { status } of replies) found.set(status, (found.get(status) ?? 0) + 1);
    return found;
  }

  async function assertExactLimit(gateway: Gateway): Promise<void> {
    assert.deepEqual(
      await statuses(gateway, 150),
      new Map([
        [200, 100],
        [429, 50],
      ]),
    );
    await eventually('the metrics contain all requests', async () => {
      return (await metric(gateway.adminUrl, /^sluice_requests_total\{/)) === 150;
    });
    const top = (await (await fetch(`${gateway.adminUrl}/v1/top?limit=per-client`)).json()) as {
      readonly requested: readonly object[];
      readonly denied: readonly { readonly routes: readonly string[] }[];
    };
    assert.deepEqual(top.requested, [{ key: '127.0.0.1', count: 150, error: 0 }]);
    assert.deepEqual(top.denied[0]?.routes, ['route-1']);
  }

  describe('with a limit in memory', IN_ORDER, () => {
    let gateway: Gateway;
    before(async () => {
      gateway = await startAsChildProcess({ config: config() });
    });
    after(() => gateway[Symbol.asyncDispose]());

    it('allow exactly the limit, and share metrics', () => assertExactLimit(gateway));

    it('add their processes to valid metrics, also while one of them is frozen', async () => {
      const limits = readFileSync(`/proc/${gateway.pid}/limits`, 'utf8');
      const maxFdsOfThree = 3 * Number(/^Max open files\s+(\d+)/m.exec(limits)?.[1]);
      const maxFds = (): Promise<number> => metric(gateway.adminUrl, /^process_max_fds /);
      await eventually('all processes are counted', async () => (await maxFds()) === maxFdsOfThree);

      const input = await (await fetch(`${gateway.adminUrl}/metrics`)).text();
      const check = spawnSync(requireServer('promtool'), ['check', 'metrics'], {
        input,
        encoding: 'utf8',
      });
      assert.deepEqual([check.status, check.stdout + check.stderr], [0, '']);
      assert.match(input, /^process_start_time_seconds \d{10}$/m);

      const [frozen] = workersOf(gateway);
      assert.ok(frozen);
      process.kill(frozen, 'SIGSTOP');
      try {
        assert.equal(await maxFds(), maxFdsOfThree);
      } finally {
        process.kill(frozen, 'SIGCONT');
      }
    });

    it('report an address that is in use', async () => {
      await assert.rejects(
        startAsChildProcess({ config: config({ listen: `127.0.0.1:${gateway.port}` }) }),
        /cannot listen on .*: address in use/,
      );
    });

    it('block a client everywhere, also after one of them was replaced', async () => {
      const headers = { 'content-type': 'application/json' };
      await fetch(`${gateway.adminUrl}/v1/blocked/127.0.0.1`, {
        method: 'PUT',
        headers,
        body: '{}',
      });
      await eventually('both block it', async () => (await statuses(gateway, 20)).get(403) === 20);
      const [first = 0] = workersOf(gateway);
      process.kill(first, 'SIGKILL');
      await eventually(
        'it was replaced',
        () => workersOf(gateway).length === 2 && !workersOf(gateway).includes(first),
      );
      assert.deepEqual(await statuses(gateway, 50), new Map([[403, 50]]));
    });

    it('are not ready while none of them runs', async () => {
      await bothWorkersRun(gateway);
      assert.equal(await readiness(gateway), 200);
      for (const pid of workersOf(gateway)) process.kill(pid, 'SIGKILL');
      await eventually('the instance is not ready', async () => (await readiness(gateway)) === 503);
      await eventually(
        'the instance is ready again',
        async () => (await readiness(gateway)) === 200,
      );
      assert.equal(gateway.exit(), undefined);
    });
  });

  describe('with a limit in Redis', IN_ORDER, () => {
    let redis: Redis;
    let gateway: Gateway;
    before(async () => {
      redis = await startRedis();
      const limits = { 'per-client': { key: 'ip', rate: '100/1h', sharing: 'redis' } };
      gateway = await startAsChildProcess({
        config: config({ redis: { url: redis.url, timeout: PATIENCE }, limits }),
      });
    });
    after(() => gateway[Symbol.asyncDispose]());
    after(() => redis.stop());

    it('allow exactly the limit, and share metrics', () => assertExactLimit(gateway));

    it('a worker that cannot start is retried, and delays no reload or shutdown', async () => {
      const [victim = 0] = workersOf(gateway);
      // Open connections stay authenticated.
      await redis.cli('CONFIG', 'SET', 'requirepass', 'secret');
      process.kill(victim, 'SIGKILL');
      await eventually('the error is logged', () =>
        /"reason":"redis: .*starting another/.test(gateway.stdout()),
      );
      assert.match(JSON.stringify(await reload(gateway)), /"result":"unchanged"/);
      await redis.cli('-a', 'secret', 'CONFIG', 'SET', 'requirepass', '');
      await bothWorkersRun(gateway);
      assert.equal(await gateway.stop(), 0);
    });
  });

  describe('with many large limits', IN_ORDER, () => {
    const names = Array.from({ length: 60 }, (_, i) => `limit-${i}`);
    let gateway: Gateway;
    before(async () => {
      const limit = { key: 'ip', rate: '1000000/1h' };
      const limits = Object.fromEntries(names.map((name) => [name, limit]));
      const routes = [
        { match: { path: '/all' }, upstream: 'shop', limits: names },
        { upstream: 'shop', limits: ['limit-0'] },
      ];
      gateway = await startAsChildProcess({ config: config({ limits, routes }) });
    });
    after(() => gateway[Symbol.asyncDispose]());

    it('report the busiest keys of all limits', async () => {
      assert.equal((await request({ port: gateway.port, path: '/all' })).status, 200);
      await eventually('each limit has the client', async () => {
        const tops = names.map(async (name) =>
          (await fetch(`${gateway.adminUrl}/v1/top?limit=${name}`)).text(),
        );
        return (await Promise.all(tops)).every((text) => text.includes('127.0.0.1'));
      });
    });

    it('a worker that is killed loses only its requests, and is replaced', async () => {
      const [victim = 0] = workersOf(gateway);
      let isRunning = true;
      let [answered, lost] = [0, 0];
      const clients = Array.from({ length: 8 }, async () => {
        // One request per connection: at most those in flight on the killed worker may fail.
        while (isRunning) {
          await request({ port: gateway.port }).then(
            ({ status }) => assert.equal(status, 200),
            () => void lost++,
          );
          answered++;
        }
      });
      await eventually('requests are being served', () => answered > 100);
      const cpuSeconds = (): Promise<number> =>
        metric(gateway.adminUrl, /^process_cpu_seconds_total /);
      const cpuBefore = await cpuSeconds();
      process.kill(victim, 'SIGKILL');
      await eventually('another worker replaces it', () => {
        const workers = workersOf(gateway);
        return workers.length === 2 && !workers.includes(victim);
      });
      const before = answered;
      await eventually('requests are still served', () => answered > before + 100);
      isRunning = false;
      await Promise.all(clients);
      assert.ok(lost <= 8, `${lost} requests failed`);
      assert.match(
        gateway.stdout(),
        /"signal":"SIGKILL","msg":"worker exited unexpectedly, starting another"/,
      );
      assert.equal(await metric(gateway.adminUrl, /^sluice_worker_exits_total /), 1);
      assert.ok(
        (await cpuSeconds()) >= cpuBefore,
        'the CPU time includes that of the killed worker',
      );
      await bothWorkersRun(gateway);
    });

    it('exit silently when their supervisor is killed under load', async () => {
      const workers = workersOf(gateway);
      let isRunning = true;
      let served = 0;
      const clients = Array.from({ length: 16 }, async () => {
        while (isRunning)
          await request({ port: gateway.port }).then(
            () => served++,
            () => {},
          );
      });
      await eventually('requests are served', () => served > 200);
      await gateway.kill9();
      await eventually(
        'the workers have exited',
        () => !workers.some((pid) => existsSync(`/proc/${pid}`)),
      );
      isRunning = false;
      await Promise.all(clients);
      assert.equal(gateway.stderrWithoutGreeting(), '');
    });
  });

  describe('whose file changes', IN_ORDER, () => {
    let gateway: Gateway;
    before(async () => {
      gateway = await startAsChildProcess({ config: config() });
    });
    after(() => gateway[Symbol.asyncDispose]());

    it('a worker that exits during a reload restarts with the new configuration', async () => {
      const [victim = 0] = workersOf(gateway);
      process.kill(victim, 'SIGSTOP');
      const limits = { 'per-client': { key: 'ip', rate: '1/1h' } };
      write(gateway, config({ limits }));
      const reloaded = reload(gateway);
      await eventually('the other worker has the new configuration', async () => {
        return (await request({ port: gateway.port })).status === 429;
      });
      process.kill(victim, 'SIGKILL');
      assert.match(JSON.stringify(await reloaded), APPLIED);
      await bothWorkersRun(gateway);
      assert.deepEqual(await statuses(gateway, 20), new Map([[429, 20]]));
    });

    it('apply a reload, and finish requests in flight when they stop', async () => {
      await using slow = await startUpstream(
        (_request, response) => void setTimeout(() => response.end('late'), 500),
      );
      write(gateway, config({ upstreams: { shop: { servers: [slow.url] } } }));
      assert.match(JSON.stringify(await reload(gateway)), APPLIED);
      const connections = await Promise.all(
        Array.from({ length: 6 }, () => HttpConnection.open(gateway.port)),
      );
      for (const connection of connections) connection.write(formatRequest({ port: gateway.port }));
      await eventually('the requests are in flight', async () => {
        return (await metric(gateway.adminUrl, /^sluice_requests_in_flight /)) === 6;
      });
      const stopped = gateway.stop();
      const replies = await Promise.all(
        connections.map((connection) => connection.readReply('GET')),
      );
      assert.deepEqual(new Set(replies.map((reply) => reply.text())), new Set(['late']));
      assert.equal(await stopped, 0);
    });
  });

  it('allow exactly the limit with sharing: mesh, and share metrics', async () => {
    const peers = { listen: `127.0.0.1:${await freePort()}`, discovery: { dns: 'localhost' } };
    const limits = { 'per-client': { key: 'ip', rate: '100/1h', sharing: 'mesh' } };
    await using gateway = await startAsChildProcess({ config: config({ peers, limits }) });
    await assertExactLimit(gateway);
  });

  it('answer unknown clients with 503 until the supervisor has the records', async () => {
    await using redis = await startRedis();
    await redis.kill9();
    const extra = {
      redis: { url: redis.url, timeout: PATIENCE },
      customers: 'header:x-api-key',
      routes: [{ upstream: 'shop', requireCustomer: true }],
      limits: {},
    };
    await using gateway = await startAsChildProcess({ config: config(extra) });
    assert.deepEqual(await statuses(gateway, 10), new Map([[503, 10]]));
    assert.equal(await readiness(gateway), 503);

    await redis.restart();
    await eventually('the instance is ready', async () => (await readiness(gateway)) === 200);
    await eventually('all workers know that there is no record', async () => {
      return (await statuses(gateway, 10)).get(401) === 10;
    });
  });

  it('divide the share of their instance until Redis is reachable', async () => {
    const redis = { url: `redis://127.0.0.1:${await freePort()}`, instances: 2 };
    await using gateway = await startAsChildProcess({ config: config({ redis }) });
    const allowed = (await statuses(gateway, 300)).get(200) ?? 0;
    assert.ok(allowed > 0 && allowed <= 50, `${allowed} requests were allowed`);
  });

  it('apply onFailure while the supervisor is frozen, and return its late charges', async () => {
    const limits = {
      rate: { key: 'ip', rate: '1/1h', onFailure: 'deny' },
      permits: { key: 'ip', algorithm: 'concurrency', max: 1, onFailure: 'deny' },
      own: { key: 'ip', rate: '1/1h' },
    };
    const routes = [
      { match: { path: '/own' }, upstream: 'shop', limits: ['own'] },
      { upstream: 'shop', limits: ['rate', 'permits'] },
    ];
    await using gateway = await startAsChildProcess({ config: config({ limits, routes }) });
    // One connection stays with one worker.
    await using connection = await HttpConnection.open(gateway.port);
    const statusOf = async (path: string): Promise<number> => {
      connection.write(formatRequest({ port: gateway.port, path }));
      return (await connection.readReply()).status;
    };

    process.kill(gateway.pid, 'SIGSTOP');
    try {
      assert.equal(await statusOf('/'), 503);
      assert.deepEqual([await statusOf('/own'), await statusOf('/own')], [200, 429]);
    } finally {
      process.kill(gateway.pid, 'SIGCONT');
    }

    await eventually('the unit and the permit are free', async () => (await statusOf('/')) === 200);
    assert.equal(await statusOf('/'), 429);
  });
});
