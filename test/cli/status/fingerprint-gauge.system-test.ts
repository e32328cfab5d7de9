/** Prometheus gets the same fingerprint as `sluice status --fleet` prints. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { it } from 'node:test';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { metric } from '../../support/instances/metrics.ts';
import { eventually } from '../../support/time/eventually.ts';
import { CONFIG, statusWith } from './status.ts';

/** Reads the gauge, and converts it as `printf '%08x'` does. */
async function exportedFingerprint({ adminUrl }: Gateway): Promise<string> {
  const value = await metric(adminUrl, /^sluice_config_fingerprint \d+$/);
  return value.toString(16).padStart(8, '0');
}

for (const workers of [1, 2]) {
  it(`the gauge has the fingerprint, also after a reload, with workers: ${workers}`, async () => {
    await using gateway = await startAsChildProcess({ config: { ...CONFIG, workers } });
    const first = await exportedFingerprint(gateway);
    await statusWith(new RegExp(` ${first} `), gateway, '--fleet');

    const { configFile } = gateway;
    assert.ok(configFile);
    writeFileSync(configFile, readFileSync(configFile, 'utf8').replace('2/1h', '3/1h'));
    gateway.signal('SIGHUP');
    const second = await eventually('the gauge changes', async () => {
      const fingerprint = await exportedFingerprint(gateway);
      assert.notEqual(fingerprint, first);
      return fingerprint;
    });
    await statusWith(new RegExp(` ${second} `), gateway, '--fleet');
  });
}
