/** The metrics that report when the certificates of the listeners expire. */
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import type { KeyPair } from '../support/inputs/certificates.ts';
import { createCertificates } from '../support/inputs/certificates.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { metric } from '../support/instances/metrics.ts';
import { startRedis } from '../support/servers/redis.ts';
import { eventually } from '../support/time/eventually.ts';

const DAY_SECONDS = 86_400;

for (const workers of [1, 2]) {
  it(`the metrics follow the certificates in use, with workers: ${workers}`, async (t) => {
    await using redis = await startRedis();
    const files = await createCertificates();
    t.after(() => files.remove());
    const first = await files.issue('first', 'DNS:a.test', 6);
    const second = await files.issue('second', 'DNS:b.test', 90);
    const service = await files.issue('service', 'DNS:c.test', 1);
    const limits = join(files.dir, 'limits');
    mkdirSync(limits);
    writeFileSync(join(limits, 'shop.yaml'), 'domain: shop');
    const configWith = (certificates: readonly KeyPair[]) => ({
      workers,
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      redis: { url: redis.url },
      tls: { certificates },
      routes: [{ respond: { body: 'ok' } }],
      rateLimitService: { listen: '127.0.0.1:0', config: limits, tls: { certificates: [service] } },
    });
    await using gateway = await startAsChildProcess({ config: configWith([first, second]) });
    const { adminUrl, configFile } = gateway;

    assert.deepEqual(await scrape(adminUrl, 'expiry_timestamp'), {
      'tls.certificates[0]': expiryOf(first),
      'tls.certificates[1]': expiryOf(second),
      'rateLimitService.tls.certificates[0]': expiryOf(service),
    });

    const renewed = await files.issue('first', 'DNS:a.test', 45);
    await eventually('the renewed certificate', async () => {
      const expiries = await scrape(adminUrl, 'expiry_timestamp');
      return expiries['tls.certificates[0]'] === expiryOf(renewed);
    });

    assert.ok(configFile);
    writeFileSync(configFile, JSON.stringify(configWith([renewed])));
    await eventually(
      'the removed certificate has no series',
      async () => (await metric(adminUrl, /^sluice_certificate_.*"tls\.certificates\[1]"/)) === 0,
    );
    const lifetimes = await scrape(adminUrl, 'lifetime');
    // OpenSSL reads the clock twice, so a lifetime can be a second longer.
    const days = Object.values(lifetimes).map((seconds) => Math.round(seconds / DAY_SECONDS));
    assert.deepEqual(days, [45, 1]);
  });
}

/** Returns the values of one metric of certificates, by their label. */
async function scrape(adminUrl: string, name: string): Promise<Record<string, number>> {
  const response = await fetch(`${adminUrl}/metrics`);
  const pattern = new RegExp(
    `^sluice_certificate_${name}_seconds\\{certificate="(.*)"} (.*)`,
    'gm',
  );
  const samples = (await response.text()).matchAll(pattern);
  return Object.fromEntries(Array.from(samples, ([, label, value]) => [label, Number(value)]));
}

function expiryOf({ cert }: KeyPair): number {
  return Date.parse(new X509Certificate(readFileSync(cert)).validTo) / 1_000;
}
