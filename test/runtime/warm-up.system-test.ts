import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

/** Without any answers, fewer requests are sent. */
const ANSWERED = 500;

for (const [name, workers] of [
  ['an instance warms up', 1],
  ['two workers warm up', 2],
] as const) {
  test(`${name} without upstream requests, charges, metrics or access log lines`, async () => {
    await using upstream = await startUpstream();
    await using gateway = await startAsChildProcess({
      env: { SLUICE_WARM_UP: '' },
      config: {
        workers,
        listen: '127.0.0.1:0',
        admin: { listen: '127.0.0.1:0' },
        log: { level: 'debug' },
        upstreams: {
          app: { servers: [upstream.url] },
        },
        routes: [{ upstream: 'app', limits: ['all'] }],
        limits: { all: { key: 'global', rate: '2/1h' } },
      },
    });
    const lines = (word: string): string[] =>
      gateway
        .stdout()
        .split('\n')
        .filter((line) => line.includes(word));
    await eventually('all workers have warmed up', () => lines('"warmed up"').length === workers);
    for (const line of lines('"warmed up"')) assert.ok(JSON.parse(line).requests > ANSWERED, line);

    const statuses = [];
    for (let i = 0; i < 3; i++) statuses.push((await fetch(gateway.url)).status);
    assert.deepEqual(statuses, [200, 200, 429]);
    assert.equal(upstream.requests, 2);
    await eventually('three lines in the access log', () => lines('"msg":"request"').length === 3);
    const sum = async (): Promise<number> => {
      const text = await (await fetch(`${gateway.adminUrl}/metrics`)).text();
      return [...text.matchAll(/^sluice_requests_total\{.* (\d+)$/gm)].reduce(
        (total, [, n]) => total + Number(n),
        0,
      );
    };
    await eventually('three requests in the metrics', async () => (await sum()) === 3);
  });
}

for (const [name, config] of [
  ['without routes', {}],
  ['with routes', { listen: '127.0.0.1:0', routes: [{ respond: {} }] }],
] as const)
  test(`an instance ${name} warms up with calls of Envoy, which are not counted`, async () => {
    await using redis = await startRedis();
    const folder = temporaryFolder('warm-up');
    await using gateway = await startAsChildProcess({
      env: { SLUICE_WARM_UP: '' },
      config: {
        admin: { listen: '127.0.0.1:0' },
        log: { level: 'debug' },
        redis: { url: redis.url },
        rateLimitService: { listen: '127.0.0.1:0', config: folder },
        ...config,
      },
    });
    const line = /.*"warmed up".*/;
    await eventually('the log says so', () => line.test(gateway.stdout()));
    assert.ok(JSON.parse(line.exec(gateway.stdout())?.[0] ?? '{}').requests > ANSWERED);
    const text = await (await fetch(`${gateway.adminUrl}/metrics`)).text();
    assert.doesNotMatch(text, /^ratelimit_service_total_requests\S* [1-9]/m);
  });
