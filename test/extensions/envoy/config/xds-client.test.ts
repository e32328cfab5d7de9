import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { systemClock } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import type { XdsSettings } from '../../../../src/config/config.ts';
import type { DomainConfig } from '../../../../src/extensions/envoy/config/limit-tree.ts';
import { RETRY_MS, runXdsClient } from '../../../../src/extensions/envoy/config/xds-client.ts';
import type { Certificates } from '../../../support/inputs/certificates.ts';
import { createCertificates } from '../../../support/inputs/certificates.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';
import type { ControlPlane, XdsDescriptor } from '../../../support/stand-ins/xds-control-plane.ts';
import { startControlPlane } from '../../../support/stand-ins/xds-control-plane.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { systemClockWith } from '../../../support/time/system-clock-with.ts';

let certificates: Certificates;
before(async () => {
  certificates = await createCertificates();
});
after(() => certificates.remove());

/** Waits only a little before it connects again. */
const clock = systemClockWith({
  after: (ms: number, fn: () => void) => systemClock.after(ms === RETRY_MS ? ms / 100 : ms, fn),
});

class Client implements Disposable {
  server: ControlPlane;
  readonly applied: (readonly DomainConfig[])[] = [];
  errors: readonly string[] | undefined;
  readonly #controller = new AbortController();

  constructor(server: ControlPlane) {
    this.server = server;
    const [ca, cert, key] = [certificates.ca, certificates.cert, certificates.key].map((file) =>
      readFileSync(file, 'utf8'),
    );
    const tls = { ca, cert, key, servername: undefined };
    const settings = (): XdsSettings => ({
      server: { host: '127.0.0.1', port: this.server.port },
      node: 'sluice',
      tls,
    });
    const apply = async (domains: readonly DomainConfig[]) => {
      if (this.errors !== undefined) return { result: 'failure' as const, errors: this.errors };
      this.applied.push(domains);
      return { result: 'success' as const };
    };
    void runXdsClient(settings, apply, {
      clock,
      logger: silentLogger,
      errors: errorLogOf(silentLogger),
      signal: this.#controller.signal,
    });
  }

  [Symbol.dispose](): void {
    this.#controller.abort();
  }
}

const DOMAIN = { domain: 'shop', descriptors: [] };

test('limits are applied and accepted, or rejected with all errors', async () => {
  await using server = await startControlPlane(certificates);
  using client = new Client(server);
  const limit = { requestsPerUnit: 5, unit: 'WEEK' as const };
  const descriptors = [
    { key: 'a', value: 'é', descriptors: [{ key: 'b', limit, shadowMode: true }] },
  ];
  const accepted = await server.publish('1', [{ domain: 'shop', descriptors }]);
  const flags = {
    quota: false,
    detailedMetric: false,
    valueToMetric: false,
    shareThreshold: false,
  };
  const nested = {
    ...{ key: 'b', value: '', descriptors: [], shadow: true, ...flags },
    limit: { units: 5, unit: 7, multiplier: 1, isUnlimited: false, name: '', replaces: [] },
  };
  const outer = {
    key: 'a',
    value: 'é',
    limit: undefined,
    descriptors: [nested],
    shadow: false,
    ...flags,
  };
  assert.deepEqual(client.applied, [[{ domain: 'shop', descriptors: [outer] }]]);
  const typeUrl = 'type.googleapis.com/ratelimit.config.ratelimit.v3.RateLimitConfig';
  assert.deepEqual(server.requests, [
    { version: '', nodeId: 'sluice', typeUrl, nonce: '', error: undefined },
    { version: '1', nodeId: 'sluice', typeUrl, nonce: 'nonce of 1', error: undefined },
  ]);
  assert.equal(accepted, server.requests[1]);

  client.errors = ['shop.a: key is missing', 'shop.b: unit is missing'];
  const rejected = await server.publish('2', [DOMAIN]);
  assert.deepEqual([rejected.version, rejected.nonce], ['1', 'nonce of 2']);
  assert.equal(rejected.error, 'shop.a: key is missing\nshop.b: unit is missing');

  client.errors = undefined;
  assert.equal((await server.publish('3', [])).version, '3');
  assert.deepEqual(client.applied.at(-1), []);
});

test('a malformed resource is rejected with its position; an empty one is ignored', async () => {
  await using server = await startControlPlane(certificates);
  using client = new Client(server);
  const truncated = Buffer.of(0x12, 5, 0x61);

  const rejected = await server.publish('1', [DOMAIN, truncated]);
  assert.equal(rejected.version, '');
  assert.match(String(rejected.error), /^resources\[1\]: malformed RateLimitConfig: /);

  assert.equal((await server.publish('2', [Buffer.of(), DOMAIN])).version, '2');
  assert.deepEqual(client.applied, [[DOMAIN]]);
});

test('descriptors can be nested deeply', async () => {
  await using server = await startControlPlane(certificates);
  using _client = new Client(server);
  let descriptors: XdsDescriptor[] = [];
  for (let depth = 0; depth < 300; depth++) descriptors = [{ key: 'a', descriptors }];

  assert.equal((await server.publish('1', [{ domain: 'shop', descriptors }])).version, '1');
});

test('a client reconnects after a lost connection, with the version of its limits', async () => {
  const first = await startControlPlane(certificates);
  using client = new Client(first);
  await first.publish('7', [DOMAIN]);
  await using second = await startControlPlane(certificates);
  client.server = second;
  await first[Symbol.asyncDispose]();
  const [request] = await eventually('it connects', () =>
    second.requests.length > 0 ? second.requests : undefined,
  );
  assert.deepEqual([request?.version, request?.nonce], ['7', '']);
  // Larger than what HTTP/2 transfers at once.
  const domains = Array.from({ length: 2_000 }, (_, i) => ({
    domain: `${i}${'x'.repeat(100)}`,
    descriptors: [],
  }));
  assert.equal((await second.publish('8', domains)).version, '8');
  assert.equal(client.applied.at(-1)?.length, 2_000);
});

test('a client waits for a server that does not run yet', async () => {
  const stopped = await startControlPlane(certificates);
  await stopped[Symbol.asyncDispose]();
  using client = new Client(stopped);
  await using server = await startControlPlane(certificates);
  client.server = server;
  assert.equal((await server.publish('1', [DOMAIN])).version, '1');
});
