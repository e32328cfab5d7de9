/** Which real requests count as a use of a key, and how the API and the commands show it. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { it } from 'node:test';
import type { LastUse } from '../../../src/accounts/customers/last-use-schema.ts';
import { DAY_MS } from '../../../src/base/units.ts';
import { createLimiter } from '../../../src/library/index.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { Client } from '../../support/stored-samples/content.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

type Listed = LastUse & { readonly client: string; readonly label: string };

const BY_KEY = 'header:x-api-key';
const LAST_USES = redisKeys('sluice').lastUses;

function configOf(redis: Redis | undefined) {
  return {
    ...(redis && { redis: { url: redis.url, keyPrefix: 'sluice', timeout: PATIENCE } }),
    customers: BY_KEY,
    limits: { api: { key: BY_KEY, rate: '100/1h' } },
    routes: [
      { match: { path: '/limited' }, respond: {}, limits: ['api'] },
      { match: { path: '/small' }, respond: {}, maxBodyBytes: 1 },
      { respond: {} },
    ],
  };
}

/** Registers keys, each with itself as its label. */
async function register(app: RunningApp, ...keys: string[]): Promise<void> {
  const customers = Object.fromEntries(keys.map((key) => [`key-${key}`, { label: key }]));
  await new Client(app).admin('PUT', '/v1/customers', { customers });
}

async function send(port: number, key: string, path = '/', more = {}): Promise<number> {
  return (await request({ port, path, headers: { 'x-api-key': `key-${key}` }, ...more })).status;
}

async function listOf(app: RunningApp): Promise<Listed[]> {
  const { clients } = await new Client(app).admin<{ clients: Listed[] }>('GET', '/v1/customers');
  return clients;
}

async function usedLabels(app: RunningApp): Promise<string[]> {
  const used = (await listOf(app)).filter(({ lastUsedAt }) => lastUsedAt !== undefined);
  return used.map(({ label }) => label).sort();
}

/** Runs a command, and replaces each time to the minute with `TIME`. */
async function sluice({ adminUrl }: RunningApp, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runInProcess([...args, '--admin', adminUrl]);
  assert.equal(code, 0, stderr);
  return stdout.replace(/\d{4}-\d\d-\d\dT\d\d:\d\dZ/g, 'TIME');
}

it('each request of a registered key is a use, which a stopping instance delivers', async () => {
  await using redis = await startRedis();
  await using reader = await startInProcess(configOf(redis));
  const authPort = await freePort();
  const forwardAuth = { listen: `127.0.0.1:${authPort}` };
  await using app = await startInProcess({ ...configOf(redis), forwardAuth });
  const used = ['asked', 'blocked', 'exempt', 'large', 'limited', 'rotated', 'unlimited'];
  await register(app, ...used, 'explained', 'idle');

  const operator = new Client(app);
  await operator.admin('PUT', '/v1/blocked/header:x-api-key=key-blocked', {});
  await operator.admin('PUT', '/v1/exempt/header:x-api-key=key-exempt', {});
  await operator.admin('POST', '/v1/customers/key-rotated/rotate', {
    key: 'key-successor',
    grace: '0s',
  });
  const explained = {
    url: 'http://example.com/limited',
    headers: { 'x-api-key': 'key-explained' },
  };
  await operator.admin('POST', '/v1/explain', explained);

  assert.equal(await send(app.port, 'limited', '/limited'), 200);
  assert.equal(await send(app.port, 'unlimited'), 200);
  assert.equal(await send(app.port, 'exempt', '/limited'), 200);
  assert.equal(await send(app.port, 'blocked'), 403);
  assert.equal(await send(app.port, 'rotated'), 403);
  assert.equal(await send(app.port, 'large', '/small', { method: 'POST', body: 'large' }), 413);
  assert.equal(await send(app.port, 'made-up', '/limited'), 200);
  const original = {
    'x-forwarded-method': 'GET',
    'x-forwarded-uri': '/',
    'x-forwarded-for': '192.0.2.1',
  };
  const headers = { ...original, 'x-forwarded-host': 'example.com', 'x-api-key': 'key-asked' };
  assert.equal(await send(authPort, 'asked', '/', { headers }), 200);
  await app.stop();

  await eventually('all customers', async () => (await listOf(reader)).length === used.length + 3);
  assert.deepEqual(await usedLabels(reader), used);
  // The set also has `since` and `called`.
  assert.equal(Number(await redis.cli('ZCARD', LAST_USES)), used.length + 2);
  assert.match(await sluice(reader, 'customer', 'list'), /last used.*\n.* asked .* TIME\n/);
  assert.match(await sluice(reader, 'quota', 'limited'), /^last used: TIME$/m);
  assert.match(await sluice(reader, 'quota', 'idle'), /^last used: not since TIME$/m);
});

it('workers and the library record uses, too', async () => {
  await using redis = await startRedis();
  await using reader = await startInProcess(configOf(redis));
  await register(reader, 'idle', 'library', 'worker');
  await using gateway = await startAsChildProcess({ config: { ...configOf(redis), workers: 2 } });
  assert.equal(await send(gateway.port, 'worker'), 200);

  const limiter = createLimiter(reader.configFile);
  await limiter.take('key-library');
  await limiter.close();

  await eventually('both uses', async () => (await usedLabels(reader)).length === 2);
  assert.deepEqual(await usedLabels(reader), ['library', 'worker']);
});

it('an instance that stops during an outage waits for Redis', async () => {
  await using redis = await startRedis({ args: ['--appendonly', 'yes'] });
  await using app = await startInProcess(configOf(redis));
  await register(app, 'acme');

  await redis.kill9();
  assert.equal(await send(app.port, 'acme'), 200);
  assert.match(await sluice(app, 'customer', 'list'), / acme .* unknown\n/);
  const stopped = app.stop();
  await eventually('the wait', () => app.stdout().includes('shutdown: waiting for Redis'));
  await redis.restart();
  await stopped;

  await using reader = await startInProcess(configOf(redis));
  assert.deepEqual(await usedLabels(reader), ['acme']);
});

it('a restore brings back the last uses, with the time since which Sluice is watching', async () => {
  await using redis = await startRedis();
  await using app = await startInProcess(configOf(redis));
  await register(app, 'acme', 'idle');
  const { client = '' } = (await listOf(app)).find(({ label }) => label === 'acme') ?? {};
  const usedAt = Date.now() - 10 * DAY_MS;
  await redis.cli('ZADD', LAST_USES, String(usedAt), client);

  const file = join(temporaryFolder('backup'), 'sluice.backup');
  assert.match(await sluice(app, 'backup', file), /1 last use/);
  await using emptyRedis = await startRedis();
  await using target = await startInProcess(configOf(emptyRedis));
  await sluice(target, 'restore', file);

  const restored = (await listOf(target)).find(({ label }) => label === 'acme');
  assert.equal(restored?.lastUsedAt, new Date(usedAt).toISOString());
  const table = await sluice(target, 'customer', 'list');
  assert.match(table, / acme .* TIME or later, not since TIME\n.* idle .*- +not since TIME\n/);
});

it('without Redis, the last use is unknown', async () => {
  await using app = await startInProcess(configOf(undefined));
  await register(app, 'acme');
  assert.equal(await send(app.port, 'acme'), 200);
  assert.match(await sluice(app, 'customer', 'list'), / acme .* unknown\n/);
  assert.match(await sluice(app, 'quota', 'acme'), /^last used: unknown \(it needs a working/m);
});
