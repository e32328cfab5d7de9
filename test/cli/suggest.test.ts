/**
 * `sluice suggest` on a log in which 210 clients share a load balancer with two that send much
 * more.
 */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, it } from 'node:test';
import { suggestCommand } from '../../src/cli/suggest.ts';
import { runSluice } from '../support/gateway-process.ts';

const dir = mkdtempSync(join(tmpdir(), 'sluice-suggest-'));
after(() => rmSync(dir, { recursive: true, force: true }));

const log = join(dir, 'access.log');
const times = Array.from({ length: 212 }, (_, client) => {
  const requests = client < 210 ? 2 + (client % 30) : 700;
  const startMs = (client % 2) * 20_000;
  return Array.from({ length: requests }, (_, i) => ({
    client,
    atMs: startMs + Math.floor((i * 50_000) / requests),
  }));
});
const lines = times
  .flat()
  .sort((a, b) => a.atMs - b.atMs)
  .map(({ client, atMs }) => {
    const time = new Date(Date.UTC(2026, 6, 1) + atMs).toISOString();
    const fields = { http_x_forwarded_for: `192.0.2.${client}`, method: 'GET', path: '/' };
    return JSON.stringify({ time, client_ip: '10.0.0.5', ...fields });
  });
writeFileSync(log, lines.join('\n'));

it('proposes the lowest limit that throttles up to 1 % of clients, as in a replay', async () => {
  const { code, stdout, stderr } = await runSluice([
    'suggest',
    '--trusted-proxies',
    '10.0.0.0/8',
    log,
  ]);
  assert.deepEqual([code, stderr], [0, '']);
  const rows = [...stdout.matchAll(/^ {2}(\d+)\/1m +(\d+) +(\S+ %) +([\d,]+)$/gm)].map(
    ([, ...cells]) => cells,
  );
  // Of each 30 clients, 21 send more than 10 requests and 11 more than 20.
  assert.deepEqual(
    rows.map(([rate, clients]) => [rate, clients]),
    [
      ['10', '149'],
      ['20', '79'],
      ['50', '2'],
      ['100', '2'],
      ['200', '2'],
      ['500', '2'],
      ['1000', '0'],
    ],
  );
  assert.match(stdout, /^Proposal: --limit 50\/1m --trusted-proxies 10\.0\.0\.0\/8\n$/m);
  const config = join(dir, 'sluice.yaml');
  const limits = { each: { key: 'ip', rate: '20/1m' } };
  const routes = [{ name: 'all', upstream: 'site', limits: ['each'] }];
  const upstreams = { site: { servers: ['http://127.0.0.1:1'] } };
  writeFileSync(
    config,
    JSON.stringify({ trustedProxies: ['10.0.0.0/8'], upstreams, routes, limits }),
  );
  const replayed = await runSluice(['replay', '--config', config, log]);
  assert.match(replayed.stdout, /^ {4}79 throttled keys:$/m);
  assert.ok(replayed.stdout.includes(`limit each: ${rows[1]?.[3]} of `), replayed.stdout);
});

it('proposes nothing for a short log, or one with only a load balancer’s address', async () => {
  const short = join(dir, 'short.log');
  writeFileSync(short, lines.slice(0, 1_000).join('\n'));
  const failures = [
    [log, undefined, /^a proposal needs 20 clients, but found 1 \(behind a load balancer, /],
    [short, '10.0.0.0/8', /^a proposal needs a log of at least a minute, .* this one has \d+ s$/],
  ] as const;
  for (const [file, proxies, message] of failures) {
    await assert.rejects(suggestCommand([file], proxies), { code: 'SLUICE_USAGE', message });
  }
});
