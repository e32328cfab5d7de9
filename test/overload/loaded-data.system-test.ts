/** What an instance loads at its start causes no refusals, even if it fills most of the heap. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { request } from '../support/clients/http.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { startRedis } from '../support/servers/redis.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

const LISTENERS = { listen: '127.0.0.1:0', admin: { listen: '127.0.0.1:0' } };

/** This statement fills 78% of the old space. Importing that many customers would take a minute. */
const FILL_HEAP = 'globalThis.data ??= Array.from({ length: 200 }, () => Array(2 ** 17).fill(0));';
const FILL_HEAP_ON_CONNECTION = `
  import { subscribe } from 'node:diagnostics_channel';
  subscribe('net.client.socket', ({ socket }) => socket.once('connect', () => { ${FILL_HEAP} }));`;

function startWithPreload(source: string, config: object): Promise<Gateway> {
  const preload = `data:text/javascript,${encodeURIComponent(source)}`;
  const env = { NODE_OPTIONS: `--max-old-space-size=256 --import=${preload}` };
  return startAsChildProcess({ config: { ...LISTENERS, ...config }, env });
}

/** Sends enough requests to cause a measurement, and asserts that none is refused. */
async function assertServes({ port, stdout }: Gateway, status: number): Promise<void> {
  for (let i = 0; i < 300; i++) assert.equal((await request({ port })).status, status);
  assert.doesNotMatch(stdout(), /memory is nearly full/);
}

it('serves with a heap that was filled at the start, while Redis is down', async () => {
  await using gateway = await startWithPreload(FILL_HEAP, {
    redis: { url: 'redis://127.0.0.1:1' },
    routes: [{ respond: {} }],
  });
  await assertServes(gateway, 200);
});

it('serves with a heap that was filled by a late first sync', async () => {
  await using redis = await startRedis();
  await redis.kill9();
  await using gateway = await startWithPreload(FILL_HEAP_ON_CONNECTION, {
    redis: { url: redis.url, timeout: PATIENCE },
    customers: 'header:x-api-key',
    routes: [{ respond: {}, requireCustomer: true }],
  });

  await redis.restart();
  await eventually('readiness', async () => {
    return (await request({ port: gateway.adminPort, path: '/readyz' })).status === 200;
  });
  await assertServes(gateway, 401);
});
