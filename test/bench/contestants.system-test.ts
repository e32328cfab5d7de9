/** Checks that nginx and Sluice do the same work for the realistic requests of the benchmark. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { StartProxy } from '../../tools/bench/contestant.ts';
import { startNginx, startUpstream } from '../../tools/bench/contestants/nginx.ts';
import { startSluice } from '../../tools/bench/contestants/sluice.ts';
import { API_REQUEST, BROWSER_REQUEST, formatTemplate } from '../../tools/bench/request-shapes.ts';
import { createCertificates } from '../support/certificates.ts';
import { eventually } from '../support/eventually.ts';
import { Connection } from '../support/http.ts';

const REQUESTS = [BROWSER_REQUEST, API_REQUEST].map((shape) =>
  formatTemplate(shape, 'localhost').replace('{path}', '/').replaceAll('{client}', 'client-1'),
);

/** Sends the requests through a proxy, and returns the lines of its access log. */
async function accessLogOf(start: StartProxy): Promise<object[]> {
  await using cleanup = new AsyncDisposableStack();
  const dir = mkdtempSync(join(tmpdir(), 'sluice-bench-'));
  cleanup.defer(() => rmSync(dir, { recursive: true, force: true }));
  const certificate = await createCertificates();
  cleanup.defer(() => certificate.remove());
  mkdirSync(join(dir, 'upstream'));
  const upstream = await startUpstream(join(dir, 'upstream'));
  cleanup.defer(() => upstream.stop());
  const proxy = await start({
    dir,
    upstream,
    certificate,
    redisPort: 0,
    counters: 'local',
    limit: 100,
    http2: false,
    tls: false,
    accessLog: true,
  });
  cleanup.defer(() => proxy.stop());

  await using connection = await Connection.open(proxy.port);
  for (const request of REQUESTS) {
    connection.write(request);
    assert.equal((await connection.readReply()).status, 200);
  }

  const readLog = () => readFileSync(join(dir, 'access.log'), 'utf8');
  await eventually('the last request is logged', () => /"POST".*\n/.test(readLog()));
  const lines = readLog().trimEnd().split('\n');
  return lines.slice(-REQUESTS.length).map((line) => JSON.parse(line));
}

test('nginx and Sluice forward the requests, and log the same fields', async () => {
  const ofNginx = await accessLogOf(startNginx);
  const ofSluice = await accessLogOf(startSluice);

  // nginx does not measure the time of a decision.
  const sharedFields = (line: object) => Object.keys(line).filter((name) => name !== 'decisionMs');
  assert.deepEqual(ofNginx.map(sharedFields), ofSluice.map(sharedFields));
});
