/** An instance that replaces `envoyproxy/ratelimit`. */
import assert from 'node:assert/strict';
import { renameSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { sendAndResetSync } from '../../support/clients/resets.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';
import { clockInMidYear } from './end-of-window.ts';

const limits = (units: number): string =>
  'domain: shop\n' +
  `descriptors: [{ key: client, rate_limit: { unit: year, requests_per_unit: ${units} } }]\n`;

/** It stops during each call, because the service waits only milliseconds for a fast Redis. */
const clock = clockInMidYear();

function callFor(client: string): string {
  return JSON.stringify({
    domain: 'shop',
    descriptors: [{ entries: [{ key: 'client', value: client }] }],
  });
}

/** The status of each of `count` requests. */
async function ask(port: number, client: string, count: number): Promise<readonly number[]> {
  const body = callFor(client);
  const statuses: number[] = [];
  for (let i = 0; i < count; i++) {
    const reply = await clock.whileStopped(() =>
      request({ port, path: '/json', method: 'POST', body }),
    );
    statuses.push(reply.status);
  }
  return statuses;
}

test('without routes, only the service listens; changed limits apply on their own', async () => {
  const folder = temporaryFolder('limits');
  writeFileSync(join(folder, 'shop.yaml'), limits(2));
  await using redis = await startRedis();
  const proxyPort = await freePort();
  const otherPort = await freePort();
  const config = {
    listen: `127.0.0.1:${proxyPort}`,
    redis: { url: redis.url, timeout: PATIENCE },
    rateLimitService: { listen: '127.0.0.1:0', http: [`127.0.0.1:${otherPort}`], config: folder },
  };
  await using app = await startInProcess(config, clock);
  assert.deepEqual(await ask(app.port, 'alice', 3), [200, 200, 429]);
  assert.deepEqual(await ask(otherPort, 'alice', 1), [429]);
  const error = await new Promise((resolve) =>
    connect(proxyPort, '127.0.0.1').on('error', resolve),
  );
  assert.match(String(error), /ECONNREFUSED/);

  writeFileSync(join(folder, 'shop.yaml'), 'domain: [');
  await eventually('the error is logged', () => app.stdout().includes('reload failed'));
  assert.deepEqual(await ask(app.port, 'bob', 3), [200, 200, 429]);
  writeFileSync(join(folder, 'shop.yaml'), limits(5));
  let tries = 0;
  await eventually(
    'the new limit applies',
    async () => (await ask(app.port, `new-${tries++}`, 3))[2] === 200,
  );
});

test('a call is not counted if its connection was reset before it was accepted', async () => {
  const folder = temporaryFolder('limits');
  writeFileSync(join(folder, 'shop.yaml'), limits(2));
  await using redis = await startRedis();
  const config = {
    redis: { url: redis.url, timeout: PATIENCE },
    rateLimitService: { listen: '127.0.0.1:0', config: folder },
  };
  await using app = await startInProcess(config, clock);
  const body = callFor('alice');
  const head = `POST /json HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n`;

  sendAndResetSync(app.port, head + body);

  assert.deepEqual(await ask(app.port, 'alice', 3), [200, 200, 429]);
});

test('an instance can also be a proxy, and replaces the Unix socket left by a crash', async () => {
  const folder = temporaryFolder('limits');
  writeFileSync(join(folder, 'shop.yaml'), limits(1));
  await using redis = await startRedis();
  await using upstream = await startUpstream();
  const port = await freePort();
  const socket = join(folder, '.socket');
  const crashed = createServer();
  await new Promise<void>((resolve) => crashed.listen(`${socket}.new`, resolve));
  renameSync(`${socket}.new`, socket);
  await new Promise((resolve) => crashed.close(resolve));
  const config = {
    redis: { url: redis.url, timeout: PATIENCE },
    rateLimitService: { listen: `unix:${socket}`, http: [`127.0.0.1:${port}`], config: folder },
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app' }],
  };
  await using app = await startInProcess(config, clock);
  assert.equal((await request({ port: app.port })).status, 200);
  assert.deepEqual(await ask(port, 'alice', 2), [200, 429]);
});

test('Redis may be on a Unix socket, and the metrics at a second path', async () => {
  const folder = temporaryFolder('limits');
  writeFileSync(join(folder, 'shop.yaml'), limits(1));
  const socket = join(folder, '.redis');
  await using redis = await startRedis({ args: ['--unixsocket', socket] });
  const config = {
    admin: { listen: '127.0.0.1:0', token: 'a-token-for-the-test' },
    redis: { url: `unix:${socket}`, timeout: PATIENCE },
    rateLimitService: { listen: '127.0.0.1:0', config: folder, metricsPath: '/stats/prometheus' },
  };
  await using app = await startInProcess(config, clock);
  assert.deepEqual(await ask(app.port, 'alice', 2), [200, 429]);
  await eventually(
    'Redis has the counter',
    async () => (await redis.cli('keys', 'shop_client_alice_*')) !== '',
  );
  for (const path of ['/metrics', '/stats/prometheus', '/stats/prometheus?a=b']) {
    assert.match(
      (await request({ port: app.adminPort, path })).text(),
      /^ratelimit_service_rate_limit_total_hits/m,
    );
  }
});
