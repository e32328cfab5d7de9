/** Countries and autonomous systems from MaxMind DB files, alone and as keys of limits. */
import assert from 'node:assert/strict';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { GeoIp } from '../../../src/base/network/geoip.ts';
import { validateConfig } from '../../../src/config/load-config.ts';
import { createLimiter } from '../../../src/library/index.ts';
import { request } from '../../support/clients/http.ts';
import { buildMmdb, COUNTRIES } from '../../support/inputs/mmdb.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { MIDDLEWARE_FRAMEWORKS } from '../../support/instances/middleware.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { eventually } from '../../support/time/eventually.ts';

const folder = temporaryFolder('geoip');

/** Creates or replaces a file at once, as `geoipupdate` does. */
function write(name: string, content: Buffer | string): string {
  const file = join(folder, name);
  writeFileSync(`${file}.new`, content);
  renameSync(`${file}.new`, file);
  return file;
}

function gatewayWith(geoip: readonly string[], limit: object): object {
  return {
    geoip,
    trustedProxies: ['127.0.0.1'],
    routes: [{ respond: {}, limits: ['geo'] }],
    limits: { geo: { rate: '1/1h', ...limit } },
  };
}

async function statusesOf(port: number, ...clients: readonly string[]): Promise<number[]> {
  const statuses: number[] = [];
  for (const client of clients) {
    statuses.push((await request({ port, headers: { 'X-Forwarded-For': client } })).status);
  }
  return statuses;
}

describe('GeoIp', () => {
  test('finds the countries of real addresses, and unknown for all others', () => {
    const geoIp = GeoIp.read([COUNTRIES]);
    const addresses = ['8.8.8.8', '141.20.1.1', '2001:4860:4860::8888', '10.0.0.1', '::1', ''];

    const countries = addresses.map((address) => geoIp.find('country', address));
    assert.deepEqual(countries, ['US', 'DE', 'US', 'unknown', 'unknown', 'unknown']);
    assert.equal(geoIp.find('asn', '8.8.8.8'), 'unknown');
  });

  test('reads the records of each vendor, from the first file that has a value', () => {
    const records = {
      1: { autonomous_system_number: 13335, country: { iso_code: 'AU' } },
      2: { asn: 'AS3215', country: 'France', country_code: 'FR' },
      8: { autonomous_system_number: 0 },
    };
    const geoIp = GeoIp.read([write('vendors', buildMmdb(records)), COUNTRIES]);

    const found = ['1.0.0.1', '2.0.0.1', '8.8.8.8'].map(
      (address) => `${geoIp.find('asn', address)} ${geoIp.find('country', address)}`,
    );
    assert.deepEqual(found, ['13335 AU', '3215 FR', 'unknown US']);
  });

  test('does not look up an IPv6 address in a file for IPv4', () => {
    const geoIp = GeoIp.read([write('ipv4', buildMmdb({ 32: { country_code: 'US' } }))]);
    assert.equal(geoIp.find('country', '2001:db8::1'), 'unknown');
  });
});

describe('the check of geoip', () => {
  test('rejects an incomplete file', () => {
    const content = readFileSync(COUNTRIES);
    for (const part of [content.subarray(0, 100_000), content.subarray(-1_000), '']) {
      const result = validateConfig(gatewayWith([write('part', part)], { key: 'country' }), 'test');
      assert('errors' in result);
      assert.match(result.errors[0]?.message ?? '', /not a complete MaxMind DB file/);
    }
  });

  test('warns if no file has the part that a limit reads', () => {
    const result = validateConfig(gatewayWith([COUNTRIES], { key: ['asn', 'country'] }), 'test');
    assert('config' in result);
    assert.deepEqual(
      result.warnings.map(({ message }) => message),
      ['none of the geoip files seems to contain asn data, so the value will be "unknown"'],
    );
  });
});

describe('a limit', () => {
  test('counts by country, with overrides in any case', async () => {
    const overrides = [{ key: 'de', rate: '2/1h' }];
    await using app = await startInProcess(gatewayWith([COUNTRIES], { key: 'country', overrides }));

    assert.deepEqual(await statusesOf(app.port, '8.8.8.8', '::ffff:8.8.4.4'), [200, 429]);
    const germans = ['141.20.1.1', '141.20.1.2', '141.20.1.3'];
    assert.deepEqual(await statusesOf(app.port, ...germans), [200, 200, 429]);
    assert.deepEqual(await statusesOf(app.port, '10.0.0.1', '192.168.0.1'), [200, 429]);
  });

  test('has conditions on asn and country', async () => {
    const asns = write('conditions', buildMmdb({ 8: { autonomous_system_number: 15169 } }));
    const limit = { key: 'global', match: { country: 'us' }, except: { asn: [15169] } };
    await using app = await startInProcess(gatewayWith([asns, COUNTRIES], limit));

    const clients = ['18.9.0.1', '18.9.0.1', '8.8.8.8', '141.20.1.1'];
    assert.deepEqual(await statusesOf(app.port, ...clients), [200, 429, 200, 200]);
  });

  test('follows a changed file, and keeps it if the next one is invalid', async () => {
    const withAsn = (asn: number): Buffer => buildMmdb({ 8: { autonomous_system_number: asn } });
    const file = write('changing', withAsn(1));
    const overrides = [{ key: 'AS2', unlimited: true }];
    await using app = await startInProcess(gatewayWith([file], { key: 'asn', overrides }));
    assert.deepEqual(await statusesOf(app.port, '8.0.0.1', '8.0.0.2'), [200, 429]);

    write('changing', withAsn(2));
    await eventually('the file is reloaded', () => app.stdout().includes('geoip file reloaded'));
    assert.deepEqual(await statusesOf(app.port, '8.0.0.1', '8.0.0.2'), [200, 200]);

    write('changing', 'Invalid license key');
    await eventually('the error is logged', () => app.stdout().includes('not a complete MaxMind'));
    assert.deepEqual(await statusesOf(app.port, '8.0.0.1', '8.0.0.2'), [200, 200]);
  });

  test('gets files that a reload adds', async () => {
    await using app = await startInProcess(gatewayWith([], { key: 'ip' }));
    const listeners = { listen: '127.0.0.1:0', admin: { listen: '127.0.0.1:0' } };
    const config = { ...listeners, ...gatewayWith([COUNTRIES], { key: 'country' }) };
    writeFileSync(app.configFile, JSON.stringify(config));
    assert((await fetch(`${app.adminUrl}/v1/reload`, { method: 'POST' })).ok);

    const clients = ['8.8.8.8', '8.8.4.4', '141.20.1.1'];
    assert.deepEqual(await statusesOf(app.port, ...clients), [200, 429, 200]);
  });

  // The application for fetch names one address for all requests.
  for (const [name, serve] of Object.entries(MIDDLEWARE_FRAMEWORKS).filter(
    ([each]) => each !== 'fetch',
  )) {
    test(`counts by country in the adapter for ${name}`, async () => {
      const options = { key: 'country', rate: '1/1h', trustedProxies: ['127.0.0.1'] } as const;
      const limiter = createLimiter({ ...options, geoip: COUNTRIES });
      await using app = await serve(limiter, {});

      const port = Number(new URL(app.url).port);
      assert.deepEqual(await statusesOf(port, '8.8.8.8', '8.8.4.4', '141.20.1.1'), [200, 429, 200]);
      await limiter.close();
    });
  }
});
