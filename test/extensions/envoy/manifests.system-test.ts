import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import type { RateLimitService } from '../../support/servers/rate-limit-service.ts';
import { SLUICE, startRateLimitService } from '../../support/servers/rate-limit-service.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startControlPlane } from '../../support/stand-ins/xds-control-plane.ts';
import { eventually } from '../../support/time/eventually.ts';
import { CONTOUR, ENVOY_GATEWAY, ISTIO } from './manifests.ts';

/** The units per window that a service allows a descriptor; 0 without a limit. */
async function limitOf(
  service: RateLimitService,
  domain: string,
  key: string,
  value: string,
): Promise<number> {
  const descriptors = [{ entries: [[key, value]] as const, hitsAddend: 0 }];
  const { statuses } = await service.shouldRateLimit({ domain, descriptors });
  return statuses[0]?.limit?.requestsPerUnit ?? 0;
}

it("starts with Istio's manifest, and reloads a changed ConfigMap", async () => {
  await using redis = await startRedis();
  await using service = await startRateLimitService(SLUICE, { ...ISTIO, redisPort: redis.port });
  assert.equal(await limitOf(service, 'ratelimit', 'PATH', '/productpage'), 1);
  assert.equal(await limitOf(service, 'ratelimit', 'PATH', '/'), 100);
  const [[path, files]] = Object.entries(ISTIO.mounts) as [[string, Record<string, string>]];
  service.replace(path, { 'config.yaml': files['config.yaml']?.replace('100', '200') ?? '' });
  await eventually(
    'the new limit applies',
    async () => (await limitOf(service, 'ratelimit', 'PATH', '/')) === 200,
  );
});

it("starts with Contour's manifest, and with the warm-up that other tests skip", async () => {
  await using redis = await startRedis();
  const env = { ...CONTOUR.env, SLUICE_WARM_UP: 'on' };
  await using service = await startRateLimitService(SLUICE, {
    ...CONTOUR,
    env,
    redisPort: redis.port,
  });
  assert.equal(await limitOf(service, 'contour', 'generic_key', 'foo'), 1);
  assert.equal(await limitOf(service, 'contour', 'remote_address', '192.0.2.1'), 3);
});

it("starts with Envoy Gateway's manifest, and gets its limits through xDS", async (t) => {
  const certificates = await createCertificates();
  t.after(() => certificates.remove());
  const { ca, cert, key } = certificates;
  const certs = {
    'ca.crt': readFileSync(ca, 'utf8'),
    'tls.crt': readFileSync(cert, 'utf8'),
    'tls.key': readFileSync(key, 'utf8'),
  };
  await using controlPlane = await startControlPlane(certificates);
  await using redis = await startRedis();
  await using service = await startRateLimitService(SLUICE, {
    env: { ...ENVOY_GATEWAY.env, CONFIG_GRPC_XDS_SERVER_URL: `127.0.0.1:${controlPlane.port}` },
    mounts: { ...ENVOY_GATEWAY.mounts, '/certs': certs },
    redisPort: redis.port,
    ca,
  });
  const limits = (requestsPerUnit: number) => [
    {
      domain: 'listener',
      descriptors: [{ key: 'rule-0-match-0', limit: { requestsPerUnit, unit: 'HOUR' as const } }],
    },
  ];
  const { version, nodeId, error } = await controlPlane.publish('1', limits(5));
  assert.deepEqual(
    { version, nodeId, error },
    { version: '1', nodeId: 'envoy-ratelimit', error: undefined },
  );
  assert.equal(await limitOf(service, 'listener', 'rule-0-match-0', 'alice'), 5);
  const rejected = await controlPlane.publish('2', [...limits(6), ...limits(7)]);
  assert.equal(rejected.version, '1');
  assert.match(rejected.error ?? '', /duplicate domain/);
  assert.equal(await limitOf(service, 'listener', 'rule-0-match-0', 'alice'), 5);
  assert.equal((await request({ port: service.metricsPort, path: '/metrics' })).status, 200);
});
