/** An instance that gets the limits of Envoy's rate limit protocol from an xDS server. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import { startPrometheus } from '../../support/servers/prometheus.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startControlPlane } from '../../support/stand-ins/xds-control-plane.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const domain = (requestsPerUnit: number) => ({
  domain: 'shop',
  descriptors: [{ key: 'client', limit: { requestsPerUnit, unit: 'YEAR' as const } }],
});

/** Starts an xDS server, and an instance with two workers. */
async function start(t: TestContext) {
  const resources = new AsyncDisposableStack();
  t.after(() => resources.disposeAsync());
  const certificates = await createCertificates();
  resources.defer(() => certificates.remove());
  const controlPlane = resources.use(await startControlPlane(certificates));
  const redis = resources.use(await startRedis());
  const { ca, cert, key } = certificates;
  const xds = { server: `127.0.0.1:${controlPlane.port}`, tls: { ca, cert, key } };
  const config = {
    workers: 2,
    redis: { url: redis.url, timeout: PATIENCE },
    rateLimitService: { listen: '127.0.0.1:0', xds },
  };
  return { controlPlane, app: resources.use(await startInProcess(config)) };
}

test('limits of an xDS server apply to all workers, and survive a file reload', async (t) => {
  const { controlPlane, app } = await start(t);
  /** From several connections, which both workers accept. */
  const limits = async (): Promise<string> => {
    const get = () => request({ port: app.port, path: '/rlconfig' });
    const bodies = (await Promise.all(Array.from({ length: 20 }, get))).map(({ body }) =>
      String(body),
    );
    return [...new Set(bodies)].join();
  };
  assert.equal(await limits(), '');
  assert.equal((await controlPlane.publish('1', [domain(5)])).error, undefined);
  const expected = /^shop\.client: unit=YEAR requests_per_unit=5, [^,]*, [^,]*$/;
  assert.match(await limits(), expected);

  const rejected = await controlPlane.publish('2', [domain(6), domain(7)]);
  assert.deepEqual([rejected.version, rejected.error], ['1', 'duplicate domain shop']);
  assert.match(await limits(), expected);
  assert.equal(await metric(app.adminUrl, /^ratelimit_service_config_load_error /), 1);

  await request({ port: app.adminPort, path: '/v1/reload', method: 'POST' });
  await eventually('the file is loaded', () => app.stdout().includes('nothing has changed'));
  assert.match(await limits(), expected);
});

test("Envoy Gateway's dashboard shows the hits of all workers", async (t) => {
  const { controlPlane, app } = await start(t);
  await using prometheus = await startPrometheus({ targets: [`127.0.0.1:${app.adminPort}`] });
  const route = 'httproute/default/http-ratelimit/rule/0/match/0/ratelimit_example';
  const rule = 'rule-0-match-0';
  const limit = { requestsPerUnit: 10, unit: 'YEAR' as const };
  const descriptors = [
    { key: route, value: route, descriptors: [{ key: rule, value: rule, limit }] },
  ];
  await controlPlane.publish('1', [{ domain: 'default/eg/http', descriptors }]);
  const entries = [route, rule].map((name) => ({ key: name, value: name }));
  const body = JSON.stringify({ domain: 'default/eg/http', descriptors: [{ entries }] });
  for (let i = 0; i < 12; i++)
    await request({ port: app.port, path: '/json', method: 'POST', body });
  const labels = `domain="default/eg/http", key1="${route}_${route}", key2="${rule}_${rule}"`;
  for (const [name, value] of Object.entries({ total_hits: 12, near_limit: 2, over_limit: 2 })) {
    await eventually(`${name} is ${value}`, async () => {
      const samples = await prometheus.query(`ratelimit_service_rate_limit_${name}{${labels}}`);
      assert.deepEqual(
        samples.map((sample) => sample.value),
        [value],
      );
      return true;
    });
  }
});
