/** With the heap of the Helm chart, no change of the configuration file ends a running instance. */
import assert from 'node:assert/strict';
import { renameSync, truncateSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { request } from '../support/clients/http.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { eventually } from '../support/time/eventually.ts';

function configWith(overrideCount: number): string {
  const overrides = Array.from(
    { length: overrideCount },
    (_, i) => `      - { key: customer-${i}, rate: 100/1m }\n`,
  );
  return `listen: 127.0.0.1:0
admin: { listen: 127.0.0.1:0 }
routes: [{ respond: {}, limits: [all] }]
limits:
  all:
    key: header:x-api-key
    rate: 10/1m
    overrides:
${overrides.join('')}`;
}

test('files that are too large are refused, and 11,000 overrides are loaded', async () => {
  await using gateway = await startAsChildProcess({
    config: configWith(1),
    env: { NODE_OPTIONS: '--max-old-space-size=256' },
  });
  const file = gateway.configFile;
  assert.ok(file !== undefined);
  const replaceFile = async (text: string, size: number, logged: string): Promise<void> => {
    writeFileSync(`${file}.new`, text);
    truncateSync(`${file}.new`, size);
    renameSync(`${file}.new`, file);
    await eventually(
      logged,
      () => gateway.stdout().includes(logged) || gateway.exit() !== undefined,
    );
    assert.equal(gateway.exit(), undefined, gateway.stderr());
  };

  await replaceFile('', 300_000_000, 'it is larger than 8MiB');
  const tooMany = configWith(100_000);
  await replaceFile(tooMany, tooMany.length, 'YAML tokens');
  const many = configWith(11_000);
  await replaceFile(many, many.length, '"reloaded"');

  const response = await request({
    port: gateway.port,
    headers: { 'x-api-key': 'customer-10999' },
  });
  assert.match(String(response.header('ratelimit-policy')), /q=100;/);
});
