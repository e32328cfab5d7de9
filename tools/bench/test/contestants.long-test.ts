/** Checks that the proxies of the benchmark do the same work. */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { formatRequest, HttpConnection } from '../../../test/support/clients/http.ts';
import { createCertificates } from '../../../test/support/inputs/certificates.ts';
import {
  API_REQUEST,
  BROWSER_REQUEST,
  FORWARDED_BROWSER_REQUEST,
  formatTemplate,
} from '../../../test/support/inputs/request-shapes.ts';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { startRedis } from '../../../test/support/servers/redis.ts';
import { startRedisCluster } from '../../../test/support/servers/redis-cluster.ts';
import type { ServerName } from '../../../test/support/servers/servers.ts';
import { requireServer } from '../../../test/support/servers/servers.ts';
import { eventually } from '../../../test/support/time/eventually.ts';
import type { Running, Setting, StartProxy } from '../contestant.ts';
import { startEnvoy } from '../contestants/envoy.ts';
import { startNginx, startNginxUpstream } from '../contestants/nginx.ts';
import { onCluster } from '../contestants/on-cluster.ts';
import { buildImage, startShippedSluice } from '../contestants/shipped-sluice.ts';
import { startSluice } from '../contestants/sluice.ts';
import { startTraefik } from '../contestants/traefik.ts';
import { statusOf } from '../process.ts';
import { runLoad } from '../run-load.ts';

const REQUESTS = [BROWSER_REQUEST, API_REQUEST].map((shape) =>
  formatTemplate(shape, 'localhost').replace('{path}', '/').replaceAll('{client}', 'client-1'),
);

/** Starts a proxy with an upstream of its own. `cleanup` stops them and removes their files. */
async function startWithUpstream(
  cleanup: AsyncDisposableStack,
  start: StartProxy,
  setting: Pick<
    Setting,
    'redisPort' | 'counters' | 'limit' | 'accessLog' | 'clusterPorts' | 'twoLimits'
  >,
): Promise<Running & { readonly dir: string }> {
  const dir = temporaryFolder('bench');
  const certificate = await createCertificates();
  cleanup.defer(() => certificate.remove());
  mkdirSync(join(dir, 'upstream'));
  const upstream = await startNginxUpstream(join(dir, 'upstream'));
  cleanup.defer(() => upstream.stop());
  const proxy = await start({ ...setting, dir, upstream, certificate, http2: false, tls: false });
  cleanup.defer(() => proxy.stop());
  return { ...proxy, dir };
}

/** Sends the requests through a proxy, and returns the lines of its access log. */
async function accessLogOf(start: StartProxy): Promise<object[]> {
  await using cleanup = new AsyncDisposableStack();
  const proxy = await startWithUpstream(cleanup, start, {
    redisPort: 0,
    counters: 'local',
    limit: 100,
    accessLog: true,
  });

  await using connection = await HttpConnection.open(proxy.port);
  for (const request of REQUESTS) {
    connection.write(request);
    assert.equal((await connection.readReply()).status, 200);
  }

  const readLog = () => readFileSync(join(proxy.dir, 'access.log'), 'utf8');
  await eventually('the last request is logged', () => /"POST".*\n/.test(readLog()));
  const lines = readLog().trimEnd().split('\n');
  return lines.slice(-REQUESTS.length).map((line) => JSON.parse(line));
}

test('nginx and Sluice forward the requests, and log the same fields', async () => {
  const ofNginx = await accessLogOf(startNginx);
  const ofSluice = await accessLogOf(startSluice);

  // nginx does not measure the time of a decision.
  const sharedFields = (line: object) => Object.keys(line).filter((name) => name !== 'decisionMs');
  assert.deepEqual(ofNginx.map(sharedFields), ofSluice.map(sharedFields));
});

const WITH_REDIS: readonly { name: string; start: StartProxy; needs: ServerName[] }[] = [
  { name: 'nginx', start: startNginx, needs: ['nginx-lua', 'lua-nginx-redis'] },
  { name: 'Sluice', start: startSluice, needs: [] },
  { name: 'Traefik', start: startTraefik, needs: ['traefik'] },
  { name: 'Envoy', start: startEnvoy, needs: ['envoy', 'ratelimit'] },
];

for (const { name, start, needs } of WITH_REDIS) {
  test(`two instances of ${name} share the limit of a key through Redis`, async () => {
    for (const server of needs) requireServer(server);
    await using redis = await startRedis();
    await using cleanup = new AsyncDisposableStack();
    const setting = { redisPort: redis.port, counters: 'redis', limit: 3 } as const;
    const first = await startWithUpstream(cleanup, start, setting);
    const second = await startWithUpstream(cleanup, start, setting);

    const statuses: number[] = [];
    for (const { port } of [first, second, first, second]) {
      statuses.push(await statusOf(port, 'client-1'));
    }

    assert.deepEqual(statuses, [200, 200, 200, 429]);
    assert.equal(await statusOf(second.port, 'client-2'), 200);
  });
}

for (const [name, start] of Object.entries({ Sluice: startSluice, Traefik: startTraefik })) {
  test(`${name} limits each key on a Cluster, whose nodes are all measured`, async () => {
    await using cleanup = new AsyncDisposableStack();
    // No single server exists, so only the Cluster can allow a request.
    const setting = { redisPort: 0, counters: 'redis', limit: 3 } as const;
    const proxy = await startWithUpstream(cleanup, onCluster(start), setting);

    // With this many keys, each node has some of them.
    for (let client = 0; client < 20; client++) {
      const statuses: number[] = [];
      for (let i = 0; i < 4; i++) statuses.push(await statusOf(proxy.port, `client-${client}`));
      assert.deepEqual(statuses, [200, 200, 200, 429]);
    }
    assert.equal(proxy.redisPids?.length, 3);
  });
}

test('as shipped, each client has two counters, and each node has some of both', async () => {
  const clients = 50;
  await using cluster = await startRedisCluster({ primaries: 3, replicas: 0 });
  await using cleanup = new AsyncDisposableStack();
  const folder = temporaryFolder('bench');
  const image = buildImage(join(import.meta.dirname, '../../..'), folder);
  const start: StartProxy = (setting) =>
    startShippedSluice(setting, image, { workers: 1, memoryMib: 0 });
  const { dir, origin } = await startWithUpstream(cleanup, start, {
    redisPort: 0,
    clusterPorts: cluster.nodes.map(({ port }) => port),
    counters: 'redis',
    limit: 0,
  });
  const urls = Array.from({ length: clients }, (_, client) => `${origin}/?client-${client}`);
  const request = FORWARDED_BROWSER_REQUEST;
  const countersByNode = async (limit: string) => {
    const replies = await cluster.onPrimaries('KEYS', `*:c:${limit}:*`);
    return replies.map((keys) => keys.split('\n').filter(Boolean));
  };

  // The load ends after a time, in which a busy machine may not serve all clients.
  await eventually('each API key has a counter', async () => {
    await runLoad({ dir, urls, request, http2: false, connections: clients, rate: undefined }, 2);
    return (await countersByNode('per-key')).flat().length === clients;
  });

  await eventually('each IP address has a counter', async () => {
    return (await countersByNode('per-address')).flat().length === clients;
  });
  for (const limit of ['per-key', 'per-address']) {
    const hasCounters = (await countersByNode(limit)).map(({ length }) => length > 0);
    assert.deepEqual(hasCounters, [true, true, true], limit);
  }
});

async function assertReadmeLimits(start: StartProxy): Promise<void> {
  await using redis = await startRedis();
  await using cleanup = new AsyncDisposableStack();
  const setting = { redisPort: redis.port, counters: 'redis', limit: 0, twoLimits: true } as const;
  const { port } = await startWithUpstream(cleanup, start, setting);
  await using connection = await HttpConnection.open(port);
  const assertLimit = async (limit: number, address: string, keyOf: (i: number) => string) => {
    // Time passes during the test, so a proxy may allow more than the limit.
    for (let i = 0; i < 2 * limit; i++) {
      const headers = { 'x-api-key': keyOf(i), 'x-forwarded-for': address };
      connection.write(formatRequest({ port, headers }));
      const { status } = await connection.readReply();
      if (status === 429 && i >= limit) return;
      assert.equal(status, 200);
    }
    assert.fail('no request was denied');
  };

  await assertLimit(600, '198.18.0.1', () => 'one-key');
  await assertLimit(3_000, '198.18.0.2', (i) => `key-${i}`);
}

test('nginx enforces both limits of the README', () => assertReadmeLimits(startNginx));

test('Traefik enforces both limits of the README on a Cluster', () =>
  assertReadmeLimits(onCluster(startTraefik)));
