/** Follows the guide that runs Sluice in shadow mode next to `envoyproxy/ratelimit`. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { parse } from 'yaml';
import { request } from '../support/clients/http.ts';
import { readPage } from '../support/docs/markdown.ts';
import { startEnvoy } from '../support/servers/envoy.ts';
import { SLUICE, startRateLimitService } from '../support/servers/rate-limit-service.ts';
import { startRedis } from '../support/servers/redis.ts';
import { requireServer } from '../support/servers/servers.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { PATIENCE } from '../support/time/patience.ts';

const GUIDE = readPage('docs/guides/replace-envoys-rate-limit-service.md');

/** The block that contains `text`. */
function readBlock(text: string): unknown {
  return parse(GUIDE.blocks.find((block) => block.text.includes(text))?.text ?? '');
}

it('the copy counts what it would deny, and changes nothing', async () => {
  const variables = (readBlock('SHADOW_MODE') as { env: { name: string; value: string }[] }).env;
  const [filter] = readBlock('name: compare') as [{ typed_config: Record<string, object> }];
  const options = {
    mounts: {
      '/data/ratelimit/config': {
        'shop.yaml':
          'domain: shop\n' +
          'descriptors: [{ key: client, rate_limit: { unit: year, requests_per_unit: 3 } }]',
      },
    },
    env: Object.fromEntries(variables.map(({ name, value }) => [name, value])),
  };
  await using redis = await startRedis();
  await using upstream = await startUpstream((_request, response) => void response.end('ok'));
  await using existing = await startRateLimitService(requireServer('ratelimit'), {
    mounts: options.mounts,
    redisPort: redis.port,
  });
  await using copy = await startRateLimitService(SLUICE, { ...options, redisPort: redis.port });
  const rateLimits = [
    { actions: [{ request_headers: { header_name: 'x-client', descriptor_key: 'client' } }] },
  ];
  const grpcService = { envoy_grpc: { cluster_name: 'limiter-1' } };
  const compare = {
    ...filter.typed_config,
    rate_limits: rateLimits,
    timeout: PATIENCE,
    rate_limit_service: { ...filter.typed_config['rate_limit_service'], grpc_service: grpcService },
  };
  await using envoy = await startEnvoy({
    upstreamPort: upstream.port,
    services: [existing.grpcPort, copy.grpcPort],
    domain: 'shop',
    rateLimits,
    filters: [{ ...filter, typed_config: compare }],
  });
  const statuses: number[] = [];
  for (let i = 0; i < 5; i++) {
    statuses.push(
      (await request({ port: envoy.ports[0] ?? 0, headers: { 'x-client': 'a' } })).status,
    );
  }
  assert.deepEqual(statuses, [200, 200, 200, 429, 429]);
  const metrics = (await request({ port: copy.metricsPort, path: '/metrics' })).text();
  assert.match(
    metrics,
    /^ratelimit_service_rate_limit_over_limit\{domain="shop",key1="client".*\} 2$/m,
  );
});
