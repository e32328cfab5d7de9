/** Decisions for other proxies: forward auth, and Envoy's rate limit service. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../../../../test/support/machine/free-port.ts';
import type { Descriptor } from '../../../../test/support/servers/rate-limit-service.ts';
import { RateLimitClient } from '../../../../test/support/servers/rate-limit-service.ts';
import { startRedis } from '../../../../test/support/servers/redis.ts';
import { eventually } from '../../../../test/support/time/eventually.ts';
import { sampleServers } from '../cpu-time.ts';
import { CONNECTIONS, roundRobin, sampleRequests } from '../gateway.ts';
import { AMPLE_RATE, DISTINCT_REQUESTS, drawAddress, drawKey, drawWord, times } from '../inputs.ts';
import { besidePlainGet, startProxy } from '../proxy-row.ts';
import type { Context, Row, Sampler } from '../row.ts';

const DOMAIN = 'shop';
const RATE_LIMIT = { unit: 'minute', requests_per_unit: 100_000_000 };

/** Measures gRPC calls with the descriptors of `drawCall`. The time of Redis counts too. */
async function sampleEnvoyService(
  context: Context,
  rules: readonly object[],
  drawCall: () => Descriptor[],
): Promise<Sampler> {
  const config = join(context.dir, 'domains');
  mkdirSync(config);
  const descriptors = rules.map((rule) => ({ ...rule, rate_limit: RATE_LIMIT }));
  writeFileSync(join(config, 'shop.yaml'), JSON.stringify({ domain: DOMAIN, descriptors }));

  const redis = context.cleanup.use(await startRedis());
  const port = await freePort();
  const { pid } = await startProxy(context, {
    redis: { url: redis.url, timeout: '10s' },
    rateLimitService: { listen: `127.0.0.1:${port}`, config, onFailure: 'deny' },
  });

  const client = context.cleanup.use(new RateLimitClient(port));
  const nextCall = roundRobin(times(DISTINCT_REQUESTS, drawCall));
  const isAllowedByLimits = async (): Promise<boolean> => {
    const reply = await client.shouldRateLimit({ domain: DOMAIN, descriptors: nextCall() });
    return reply.code === 'OK' && reply.statuses.every(({ limit }) => limit !== undefined);
  };
  // The service waits only about 10 ms for Redis. A call that it decides alone does not count.
  const clients = times(CONNECTIONS, () => () => eventually('Redis decides', isAllowedByLimits));
  return sampleServers([pid, redis.pid], clients);
}

export const SERVICE_ROWS: readonly Row[] = [
  besidePlainGet({
    name: 'services/forward-auth',
    size: 1_000,
    unit: 'keys',
    async prepareFeature(context) {
      const { random, size } = context;
      const port = await freePort();
      const { pid } = await startProxy(context, {
        forwardAuth: { listen: `127.0.0.1:${port}` },
        limits: { limit: { key: 'header:x-api-key', rate: AMPLE_RATE } },
      });
      const requests = times(size, () => ({
        path: '/v1/forward-auth',
        headers: {
          'X-Forwarded-Method': 'GET',
          'X-Forwarded-Host': 'shop.example.com',
          'X-Forwarded-Uri': `/products/${drawWord(random)}`,
          'X-Forwarded-For': drawAddress(random),
          'X-Api-Key': drawKey(random),
        },
      }));
      return sampleRequests({ pid, port }, { requests, isLimited: true });
    },
  }),
  besidePlainGet({
    name: 'services/envoy-descriptors',
    size: 2,
    unit: 'descriptors in a call',
    prepareFeature(context) {
      const { random, size } = context;
      const keys = times(size, () => drawWord(random));
      const rules = keys.map((key) => ({ key }));
      return sampleEnvoyService(context, rules, () =>
        keys.map((key) => ({ entries: [[key, random.hex(8)]] })),
      );
    },
  }),
  besidePlainGet({
    name: 'services/envoy-rules',
    size: 100,
    unit: 'rules with a wildcard',
    prepareFeature(context) {
      const { random, size } = context;
      const prefixes = times(size, () => `/${drawWord(random)}/`);
      const rules = prefixes.map((prefix) => ({ key: 'path', value: `${prefix}*` }));
      return sampleEnvoyService(context, rules, () => [
        { entries: [['path', `${prefixes[random.below(size)]}${drawWord(random)}`]] },
      ]);
    },
  }),
];
