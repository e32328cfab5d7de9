import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import type { Clock } from '../../../src/base/clock.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import type { Envoy } from '../../support/servers/envoy.ts';
import { startEnvoy } from '../../support/servers/envoy.ts';
import {
  RateLimitClient,
  SLUICE,
  startRateLimitService,
} from '../../support/servers/rate-limit-service.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE, PATIENCE_MS } from '../../support/time/patience.ts';
import { StoppableClock } from '../../support/time/stoppable-clock.ts';
import { VirtualClockForSockets } from '../../support/time/virtual-clock-for-sockets.ts';
import { compareServices, FILES } from './comparison.ts';
import { assertEndOfWindow } from './end-of-window.ts';

it('gives the same answers as the reference to 2,000 random requests', async () => {
  const reference = requireServer('ratelimit');
  await using redis = await startRedis();
  await using otherRedis = await startRedis();
  await using upstream = await startUpstream();
  const options = {
    mounts: { '/data/ratelimit/config': FILES },
    env: { LIMIT_RESPONSE_HEADERS_ENABLED: 'true', DISABLE_STATS: 'true' },
  };
  await using expected = await startRateLimitService(reference, {
    ...options,
    redisPort: redis.port,
  });
  await using actual = await startRateLimitService(SLUICE, {
    ...options,
    redisPort: otherRedis.port,
  });
  const { differences, denied } = await compareServices([expected, actual], {
    upstreamPort: upstream.port,
    requests: 2_000,
    seed: 1,
  });
  assert.deepEqual(differences, []);
  assert.ok(denied > 200 && denied < 1_800, `${denied} requests were denied`);
});

const DAY_SECONDS = 86_400;
const UNIT_SECONDS = {
  hour: 3_600,
  day: DAY_SECONDS,
  week: 7 * DAY_SECONDS,
  month: 30 * DAY_SECONDS,
  year: 365 * DAY_SECONDS,
};

it('ends the window of each unit when the reference does', async () => {
  await using redis = await startRedis();
  const limits = Object.keys(UNIT_SECONDS).map(
    (unit) => `{ key: ${unit}, rate_limit: { unit: ${unit}, requests_per_unit: 9 } }`,
  );
  const files = { 'units.yaml': `domain: units\ndescriptors: [${limits.join(', ')}]` };
  const options = { mounts: { '/data/ratelimit/config': files }, redisPort: redis.port };
  for (const program of [requireServer('ratelimit'), SLUICE]) {
    await using service = await startRateLimitService(program, options);
    for (const [unit, seconds] of Object.entries(UNIT_SECONDS)) {
      const askedAt = Date.now();
      const descriptors = [{ entries: [[unit, 'a']] as const }];
      const [status] = (await service.shouldRateLimit({ domain: 'units', descriptors })).statuses;
      assert.equal(status?.limit?.unit, unit.toUpperCase());
      assertEndOfWindow(Number(status.secondsUntilReset), seconds, askedAt);
    }
  }
});

const LIMITS = {
  'llm.yaml':
    'domain: llm\ndescriptors: [{ key: user, rate_limit: { unit: year, requests_per_unit: 100 } }]',
};
const BY_USER = [{ request_headers: { header_name: 'x-user', descriptor_key: 'user' } }];
/** Asks for the remaining units. */
const DESCRIPTORS = [{ entries: [['user', 'alice']] as const, hitsAddend: 0 }];

const ONE_UNIT = { domain: 'llm', descriptors: [{ entries: [['user', 'alice']] as const }] };

/** Starts the service inside the test process, so that the test controls its clock. */
async function startSluiceWith(clock: Clock, { url }: Redis): Promise<RunningApp> {
  const folder = temporaryFolder('rls');
  writeFileSync(join(folder, 'llm.yaml'), LIMITS['llm.yaml']);
  const rateLimitService = { listen: '127.0.0.1:0', config: folder };
  return await startInProcess({ redis: { url, timeout: PATIENCE }, rateLimitService }, clock);
}

async function statusOf({ ports: [port = 0] }: Envoy): Promise<number> {
  return (await request({ port, headers: { 'x-user': 'alice' } })).status;
}

it('has one count together with the reference, while both run', async () => {
  await using redis = await startRedis();
  const options = { mounts: { '/data/ratelimit/config': LIMITS }, redisPort: redis.port };
  await using reference = await startRateLimitService(requireServer('ratelimit'), options);
  const clock = new StoppableClock();
  await using app = await startSluiceWith(clock, redis);
  using sluice = new RateLimitClient(app.port);
  const ask = (_: unknown, i: number) =>
    (i % 2 === 0 ? reference : sluice).shouldRateLimit(ONE_UNIT);
  // Sluice waits only milliseconds for a fast Redis, and would then estimate the count.
  const responses = await clock.whileStopped(() => Promise.all(Array.from({ length: 150 }, ask)));
  const remaining = responses.flatMap(({ code, statuses }) =>
    code === 'OK' ? [statuses[0]?.remaining ?? 0] : [],
  );
  assert.deepEqual(
    remaining.sort((a, b) => b - a),
    Array.from({ length: 100 }, (_, i) => 99 - i),
  );

  await using replacement = await startRateLimitService(SLUICE, options);
  await eventually('Sluice finds the count with the variables of the reference', async () => {
    const check = { domain: 'llm', descriptors: DESCRIPTORS };
    return (await replacement.shouldRateLimit(check)).statuses[0]?.remaining === 0;
  });
});

it('charges and returns units reported after the response, also above the limit', async () => {
  await using redis = await startRedis();
  const tokens = { used: '70', unused: '0' };
  await using upstream = await startUpstream((_message, response) => {
    response.setHeader('x-used', tokens.used).setHeader('x-unused', tokens.unused).end();
  });
  const options = { mounts: { '/data/ratelimit/config': LIMITS }, redisPort: redis.port };
  await using service = await startRateLimitService(SLUICE, options);
  await using envoy = await startEnvoy({
    upstreamPort: upstream.port,
    services: [service.grpcPort],
    domain: 'llm',
    rateLimits: [
      { actions: BY_USER, hits_addend: { number: 0 } },
      { actions: BY_USER, hits_addend: { format: '%RESP(x-used)%' }, apply_on_stream_done: true },
      {
        actions: BY_USER,
        hits_addend: { format: '%RESP(x-unused)%', is_negative_hits: true },
        apply_on_stream_done: true,
      },
    ],
  });
  const check = async () =>
    (await service.shouldRateLimit({ domain: 'llm', descriptors: DESCRIPTORS })).statuses[0];
  assert.equal(await statusOf(envoy), 200);
  await eventually('70 units are charged', async () => (await check())?.remaining === 30);
  Object.assign(tokens, { used: '0', unused: '50' });
  assert.equal(await statusOf(envoy), 200);
  await eventually('50 units are returned', async () => (await check())?.remaining === 80);
  Object.assign(tokens, { used: '90', unused: '0' });
  assert.equal(await statusOf(envoy), 200);
  await eventually('110 units are charged', async () => (await check())?.code === 'OVER_LIMIT');
  assert.equal(await statusOf(envoy), 429);
});

it('continues to limit the requests of Envoy while Redis hangs', async () => {
  await using redis = await startRedis();
  await using upstream = await startUpstream();
  const options = { mounts: { '/data/ratelimit/config': LIMITS }, redisPort: redis.port };
  await using service = await startRateLimitService(SLUICE, options);
  await using envoy = await startEnvoy({
    upstreamPort: upstream.port,
    services: [service.grpcPort],
    domain: 'llm',
    rateLimits: [{ actions: BY_USER }],
  });
  // From these calls, the service learns how long Redis usually takes.
  for (let i = 0; i < 50; i++)
    await service.shouldRateLimit({ domain: 'llm', descriptors: DESCRIPTORS });
  redis.freeze();
  const statuses = new Map<number, number>();
  for (let i = 0; i < 150; i++) {
    const status = await statusOf(envoy);
    statuses.set(status, (statuses.get(status) ?? 0) + 1);
  }
  assert.deepEqual(Object.fromEntries(statuses), { 200: 100, 429: 50 });
});

const ENVOY_TIMEOUT_MS = 20;

it("answers within Envoy's default timeout while Redis hangs", async () => {
  await using redis = await startRedis();
  const clock = new VirtualClockForSockets(Date.now());
  await using sluice = await startSluiceWith(clock, redis);
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(async () => {
    // The shutdown waits for Redis and for timers.
    using _ticks = setInterval(() => clock.advance(1), 1);
    await redis.cli('CLIENT', 'UNPAUSE');
    await sluice.stop();
  });
  using client = new RateLimitClient(sluice.port);
  await redis.cli('CLIENT', 'PAUSE', String(2 * PATIENCE_MS), 'WRITE');

  const response = client.shouldRateLimit(ONE_UNIT, ENVOY_TIMEOUT_MS);
  await eventually('the call waits in Redis', async () =>
    (await redis.cli('INFO', 'clients')).includes('blocked_clients:1'),
  );
  clock.advance(ENVOY_TIMEOUT_MS - 1);

  const { code, statuses } = await response;
  assert.equal(code, 'OK');
  assert.equal(statuses[0]?.remaining, 99);
});
