/** An instance in a container with a real limit, whose memory is filled by a file that it loads. */
import assert from 'node:assert/strict';
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { buildMmdb } from '../support/inputs/mmdb.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { metric } from '../support/instances/metrics.ts';
import { freePort } from '../support/machine/free-port.ts';
import { limitMemory, noMemoryLimit } from '../support/machine/memory-limit.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { eventually } from '../support/time/eventually.ts';

const MIB = 1024 ** 2;
const FORWARDED = {
  'X-Forwarded-Method': 'GET',
  'X-Forwarded-Host': 'a.example',
  'X-Forwarded-Uri': '/',
  'X-Forwarded-For': '192.0.2.7',
};

/** Returns a GeoIP database with unused bytes between its records and its metadata. */
function paddedDatabase(bytes: number): Buffer {
  const file = buildMmdb({ 10: { country: { iso_code: 'DE' } } });
  const end = file.lastIndexOf('\xab\xcd\xefMaxMind.com', undefined, 'latin1');
  return Buffer.concat([file.subarray(0, end), Buffer.alloc(bytes), file.subarray(end)]);
}

it('sheds load after loading a large file, and then serves again', {
  skip: noMemoryLimit ?? false,
}, async () => {
  const folder = temporaryFolder('shedding');
  const file = join(folder, 'country.mmdb');
  writeFileSync(file, paddedDatabase(0));
  const authPort = await freePort();
  await using memory = limitMemory(256 * MIB);
  await using gateway = await startAsChildProcess({
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      forwardAuth: { listen: `127.0.0.1:${authPort}` },
      workers: 1,
      geoip: [file],
      routes: [{ respond: { status: 404 } }],
    },
    env: { NODE_OPTIONS: '--max-old-space-size-percentage=50' },
    memory,
  });
  const statuses = async (): Promise<string> => {
    const replies = await Promise.all([
      request({ port: gateway.port }),
      request({ port: authPort, headers: FORWARDED }),
      request({ port: gateway.adminPort, path: '/healthz' }),
      request({ port: gateway.adminPort, path: '/readyz' }),
    ]).catch(() => []);
    return replies.map(({ status }) => status).join();
  };
  assert.equal(await statuses(), '404,200,200,200');

  writeFileSync(`${file}.new`, paddedDatabase(135 * MIB));
  renameSync(`${file}.new`, file);
  // An eviction may close the connection of a request, so each result is waited for.
  await eventually('refusals', async () => (await statuses()) === '503,503,200,200');
  await eventually('the warning', () => gateway.stdout().includes('even without clients'));

  for (let i = 0; i < 20; i++) assert.equal(await statuses(), '404,200,200,200');
  assert.ok((await metric(gateway.adminUrl, /^sluice_load_shed_total\{action="refused"\}/)) > 1);
  assert.equal(gateway.stdout().split('refusing requests').length - 1, 1);
});
