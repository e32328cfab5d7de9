import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { renewCertificates } from '../../../src/config/certificates/certificate-renewal.ts';
import type { Config } from '../../../src/config/config.ts';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { diffConfigs } from '../../../src/config/reload/plan-reload.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';

const PAIR = 'cert: server.pem, key: server.key';
const CLIENT = `tls: { ca: ca.pem, ${PAIR} }`;
const LISTENER = `tls: { clientCa: ca.pem, certificates: [{ ${PAIR} }] }`;
const EVERY_BLOCK = `
${LISTENER}
redis: { url: "rediss://127.0.0.1:6379", ${CLIENT} }
etcd: { keyPrefix: app, endpoints: ["https://127.0.0.1:2379"], ${CLIENT} }
peers: { listen: "127.0.0.1:7946", discovery: { registry: etcd } }
rateLimitService: { listen: "127.0.0.1:8081", ${LISTENER}, xds: { server: "127.0.0.1:18000", ${CLIENT} } }
upstreams: { app: { servers: ["https://127.0.0.1:3000"], ${CLIENT} } }
routes: [{ upstream: app }]`;

function loadIn(directory: string): Config {
  const result = loadConfig(EVERY_BLOCK, join(directory, 'sluice.yaml'), {});
  if ('errors' in result) assert.fail(result.errors.map(formatConfigError).join('\n'));
  return result.config;
}

test('a renewal changes every tls block as loading the file again does', async (t) => {
  const [used, next] = await Promise.all([createCertificates(), createCertificates()]);
  t.after(() => {
    used.remove();
    next.remove();
  });
  const loaded = loadIn(used.dir);
  assert.deepEqual(renewCertificates(loaded, systemClock.now()), { config: loaded, problems: [] });

  for (const file of ['ca', 'cert', 'key'] as const) copyFileSync(next[file], used[file]);
  const { config, problems } = renewCertificates(loaded, systemClock.now());
  const reloaded = loadIn(used.dir);

  assert.deepEqual(problems, []);
  assert.deepEqual({ ...config, pemFiles: reloaded.pemFiles }, reloaded);
  assert.notDeepEqual(diffConfigs(loaded, config), []);

  const { problems: later } = renewCertificates(loaded, Date.parse('2200-01-01'));
  assert.match(later.join(), /server\.pem expired on /);
});
