/** The fingerprint changes with the limits and routes, and with nothing else. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../../../src/base/clock.ts';
import { loadConfig } from '../../../../src/config/load-config.ts';
import {
  fingerprintInSteps,
  fingerprintOf,
} from '../../../../src/extensions/dashboard/status/fingerprint.ts';
import { comparableLimits } from '../../../../src/extensions/envoy/config/comparable-limits.ts';
import type { DescriptorConfig } from '../../../../src/extensions/envoy/config/limit-tree.ts';

const FILE = `
listen: 127.0.0.1:8080
admin: { token: first-token-of-the-admin }
upstreams: { shop: { servers: ["http://10.0.0.1"] }, cheap: { servers: ["http://10.0.0.2"] } }
routes:
  - match: { path: /login }
    upstream: shop
    requestHeaders: { set: { authorization: upstream-secret, x-tier: a } }
    responseHeaders: { set: { x-pod: pod-1 } }
    limits:
      - limit: per-ip
        otherwise: { upstream: cheap, requestHeaders: { set: { x-token: other-secret } } }
  - { match: { path: /verify }, respond: { status: 200, body: verification-secret } }
  - { upstream: shop, limits: [per-key] }
limits:
  per-ip: { key: ip, rate: 5/1m, overrides: [{ key: 10.1.0.0/16, rate: 7/1m }] }
  per-key:
    key: header:x-api-key
    rate: 100/1m
    match: { method: POST, "header:user-agent": "*bot*" }
    except: { "header:x-bypass": bypass-secret }
    plans: { free: { rate: 10/1m }, pro: { rate: 900/1m } }
    overrides: [{ key: customer-secret, rate: 300/1m }]
`;

function read(text: string) {
  const result = loadConfig(text, '', {});
  assert.ok('config' in result, JSON.stringify(result));
  return result.config;
}

function fingerprintWith(old: string, replacement: string): string {
  assert.ok(FILE.includes(old));
  return fingerprintOf(read(FILE.replace(old, replacement)));
}

describe('the fingerprint', () => {
  const original = fingerprintOf(read(FILE));

  for (const [old, replacement] of [
    ['8080', '8081'],
    ['10.0.0.1', '10.0.0.9'],
    ['first-token', 'other-token'],
    ['upstream-secret', 'rotated'],
    ['other-secret', 'rotated'],
    ['bypass-secret', 'rotated'],
    ['customer-secret', 'rotated'],
    ['verification-secret', 'rotated'],
    ['pod-1', 'pod-2'],
    ['rate: 100/1m', 'rate: 100/1m\n    mode: enforce'],
    ['key: ip, rate: 5/1m', 'rate: 5/1m, key: ip'],
    ['authorization: upstream-secret, x-tier: a', 'x-tier: a, authorization: upstream-secret'],
    ['method: POST, "header:user-agent": "*bot*"', '"header:user-agent": "*bot*", method: POST'],
    [
      'free: { rate: 10/1m }, pro: { rate: 900/1m }',
      'pro: { rate: 900/1m }, free: { rate: 10/1m }',
    ],
  ] as const) {
    it(`stays if ${old} becomes ${JSON.stringify(replacement)}`, () => {
      assert.equal(fingerprintWith(old, replacement), original);
    });
  }

  for (const [old, replacement] of [
    ['100/1m', '101/1m'],
    ['900/1m', '901/1m'],
    ['300/1m', '301/1m'],
    ['pro:', 'paid:'],
    ['10.1.0.0', '10.2.0.0'],
    ['*bot*', '*spider*'],
    ['POST', 'PUT'],
    ['x-bypass', 'x-skip'],
    ['x-tier', 'x-class'],
    ['status: 200', 'status: 403'],
    ['/login', '/signin'],
    ['{ upstream: shop,', '{ upstream: cheap,'],
    ['rate: 100/1m', 'rate: 100/1m\n    mode: shadow'],
  ] as const) {
    it(`changes if ${old} becomes ${JSON.stringify(replacement)}`, () => {
      assert.notEqual(fingerprintWith(old, replacement), original);
    });
  }

  it('is the same after a reload as after a start, whatever the order of many limits', async () => {
    const names = Array.from({ length: 300 }, (_, i) => `limit-${i}`);
    const routes = names.map((name) => ({
      match: { path: `/${name}` },
      respond: {},
      limits: [name],
    }));
    const configOf = (order: readonly string[]) => {
      const limits = Object.fromEntries(order.map((name) => [name, { key: 'ip', rate: '1/1s' }]));
      return read(JSON.stringify({ routes, limits }));
    };
    const reloaded = await fingerprintInSteps(systemClock, configOf(names.toReversed()));
    assert.equal(reloaded, fingerprintOf(configOf(names)));
  });

  it('covers the descriptors of the rate limit service, without credentials', () => {
    const flags = { shadow: false, quota: false, detailedMetric: false, valueToMetric: false };
    const rule = (key: string, value: string, descriptors: DescriptorConfig[] = []) => {
      return { key, value, descriptors, limit: undefined, shareThreshold: false, ...flags };
    };
    const of = (key: string, value: string) => {
      const descriptors = [rule('tier', '', [rule(key, value)])];
      return fingerprintOf(read(FILE), comparableLimits([{ domain: 'shop', descriptors }]));
    };
    assert.notEqual(of('generic_key', 'a'), of('generic_key', 'b'));
    assert.equal(of('api_key', 'a'), of('api_key', 'b'));
  });
});
