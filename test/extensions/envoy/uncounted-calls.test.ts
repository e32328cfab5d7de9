/**
 * Envoy allows a request after any error, so calls that cannot be counted must be over the limit.
 */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { RateLimitSettings } from '../../../src/config/config.ts';
import type { DescriptorConfig } from '../../../src/extensions/envoy/config/limit-tree.ts';
import { configFromEnv } from '../../../src/extensions/envoy/config/ratelimit-env.ts';
import type { HitCounter } from '../../../src/extensions/envoy/counting/hit-counters.ts';
import { grpcService } from '../../../src/extensions/envoy/protocol/grpc-service.ts';
import { RateLimitService } from '../../../src/extensions/envoy/rate-limit-service.ts';
import { ServiceMetrics } from '../../../src/extensions/envoy/service-metrics.ts';
import { request } from '../../support/clients/http.ts';
import { readMessage } from '../../support/clients/protobuf.ts';
import {
  END_STREAM,
  FRAMES,
  frame,
  headers,
  POST,
  RawHttp2Client,
  uint32,
} from '../../support/clients/raw-http2.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { encodeRequest } from '../../support/servers/rate-limit-service.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';
import { eventually } from '../../support/time/eventually.ts';

const METHOD = '/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit';
const WORKING: HitCounter = { add: async (hits) => hits.map(() => ({ count: 1, resetMs: 1_000 })) };

function descriptor(key: string, shadow: boolean): DescriptorConfig {
  return {
    key,
    value: '',
    limit: { units: 10, unit: 1, multiplier: 1, isUnlimited: false, name: '', replaces: [] },
    descriptors: [],
    shadow,
    quota: false,
    detailedMetric: false,
    valueToMetric: false,
    shareThreshold: false,
  };
}

async function start(
  t: TestContext,
  counters: HitCounter,
  settings: Partial<RateLimitSettings> = {},
) {
  const env = { CONFIG_TYPE: 'GRPC_XDS_SOTW', REDIS_URL: 'redis:6379' };
  const loaded = configFromEnv(env);
  assert.ok('config' in loaded && loaded.config.rateLimitService !== undefined);

  const lines: string[] = [];
  const log = (fields: object): void => void lines.push(JSON.stringify(fields));
  const logger = { ...silentLogger, warn: log, error: log };
  const metrics = new ServiceMetrics();
  const errors = errorLogOf(logger);
  const service = new RateLimitService(counters, { clock: systemClock, metrics, logger, errors });
  const descriptors = [descriptor('enforced', false), descriptor('shadow', true)];
  service.use([{ domain: 'd', descriptors }], { ...loaded.config.rateLimitService, ...settings });

  const { gateway } = await startProxyOnly(t, { connectionBytes: 1_000_000 });
  const handler = grpcService(service.methods, service.endpoints, service.errorHandlers);
  const { port } = await gateway.serveAt({ host: '127.0.0.1', port: 0 }, handler, 'listen');
  return { port, metrics, lines, client: await RawHttp2Client.connect(t, port) };
}

function open(stream: number): string {
  return headers(stream, [...POST.slice(0, 4), ':path', METHOD, ':authority', 'h'], 0);
}

function call(stream: number, key: string): string {
  const message = encodeRequest({ domain: 'd', descriptors: [{ entries: [[key, 'a']] }] }).toString(
    'latin1',
  );
  return (
    open(stream) + frame(FRAMES.data, END_STREAM, stream, `\0${uint32(message.length)}${message}`)
  );
}

async function codeOf(client: RawHttp2Client, stream: number): Promise<string | undefined> {
  const { payload } = await client.frame(FRAMES.data, stream);
  return ['UNKNOWN', 'OK', 'OVER_LIMIT'][Number(readMessage(payload.subarray(5)).number(1))];
}

for (const [settings, key, expected] of [
  [{}, 'enforced', 'OVER_LIMIT'],
  [{}, 'shadow', 'OK'],
  [{ mode: 'shadow' }, 'enforced', 'OK'],
  [{ onFailure: 'allow' }, 'enforced', 'OK'],
] as const) {
  test(`a bug is ${expected} for limit ${key} with ${JSON.stringify(settings)}`, async (t) => {
    const broken: HitCounter = { add: () => Promise.reject(new RangeError('a bug')) };
    const { client, port, lines } = await start(t, broken, settings);
    client.send(call(1, key));
    assert.equal(await codeOf(client, 1), expected);

    const body = JSON.stringify({ domain: 'd', descriptors: [{ entries: [{ key, value: 'a' }] }] });
    const reply = await request({ port, method: 'POST', path: '/json', body });
    assert.equal(reply.status, expected === 'OK' ? 200 : 429);
    assert.equal(lines.filter((line) => line.includes('rateLimitService')).length, 1);
  });
}

test('a bug before counting is over the limit', async (t) => {
  const { client, metrics } = await start(t, WORKING);
  t.mock.method(metrics, 'limitHits', () => {
    throw new TypeError('a bug');
  });
  client.send(call(1, 'enforced'));
  assert.equal(await codeOf(client, 1), 'OVER_LIMIT');
});

test('a bug in writing the details of a response keeps its decision', async (t) => {
  const fractional: HitCounter = { add: async () => [{ count: 0.5, resetMs: 1_000 }] };
  const { client, lines } = await start(t, fractional);
  client.send(call(1, 'enforced'));
  assert.equal(await codeOf(client, 1), 'OK');
  assert.match(lines.join(), /rateLimitService/);
});

test('if memory is full, only the largest unfinished call is over the limit', async (t) => {
  const { client, lines } = await start(t, WORKING, { onFailure: 'allow' });
  const part = (stream: number, bytes: number): string =>
    frame(FRAMES.data, 0, stream, 'x'.repeat(bytes));
  client.send(open(1) + part(1, 16_000).repeat(3));
  for (let stream = 3; stream < 200; stream += 2) client.send(open(stream) + part(stream, 8_000));
  assert.equal(await codeOf(client, 1), 'OVER_LIMIT');
  assert.match(lines.join(), /unfinished calls/);

  client.send(call(201, 'enforced'));
  assert.equal(await codeOf(client, 201), 'OK');
});

test('calls without a body count toward the memory, too', async (t) => {
  const { client, lines } = await start(t, WORKING);
  client.send(Array.from({ length: 1_000 }, (_, i) => open(1 + 2 * i)).join(''));
  await eventually('an eviction', () => lines.join().includes('unfinished calls'));
  assert.equal(await codeOf(client, 1), 'OVER_LIMIT');
});
