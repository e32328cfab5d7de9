/**
 * `sluice suggest` on a log in which 210 clients share a load balancer with two that send much
 * more.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { suggestCommand } from '../../../src/cli/replay/suggest.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { runSluice } from '../../support/instances/gateway-process.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

const dir = temporaryFolder('suggest');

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
  const { code, stdout, stderr } = await runInProcess([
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
  const replayed = await runInProcess(['replay', '--config', config, log]);
  assert.match(replayed.stdout, /^ {4}79 throttled keys:$/m);
  assert.ok(replayed.stdout.includes(`limit each: ${rows[1]?.[3]} of `), replayed.stdout);
});

it('shows both results, and proposes no limit that throttles a browser for images', async () => {
  // Each of 100 clients loads two pages. One of them opens a gallery with 60 images.
  const line = (second: number, client: number, path: string): string =>
    `${1_780_000_000 + second}|192.0.2.${client}|${path}`;
  const pages = Array.from({ length: 200 }, (_, i) => line(i, i % 100, '/list.json?of=a.png'));
  const images = Array.from({ length: 60 }, (_, i) => line(200, 7, `/img/${i}.JPG?v=1`));
  const site = join(dir, 'site.log');
  writeFileSync(site, [...pages, ...images].join('\n'));

  const pattern = String.raw`^(?<time>\d+)\|(?<client>[^|]+)\|(?<path>.+)`;
  const { code, stdout, stderr } = await runSluice(['suggest', '--pattern', pattern, site]);

  assert.deepEqual([code, stderr], [0, '']);
  assert.match(stdout, /^With static files:\n.*\n {2}10\/1m +1 /m);
  assert.match(stdout, /^Without static files \(60 requests .*\n.*\n {2}10\/1m +0 /m);
  assert.match(stdout, /separate routes, 10\/1m is enough .*\n.*\n {2}\/img\/\* +100 %$/m);
  assert.match(stdout, /^Proposal: --limit 100\/1m$/m);
});

it('names the cause if a gzip file is damaged before its first request', async () => {
  const damaged = join(dir, 'damaged.log.gz');
  writeFileSync(damaged, Buffer.from('\x1f\x8bnot compressed', 'latin1'));

  const message = /damaged\.log\.gz: truncated or damaged gzip: \w+/;
  await assert.rejects(suggestCommand([damaged], {}), { code: 'SLUICE_USAGE', message });
});

it('does not take requests without an address for one client', async () => {
  const envoy = join(dir, 'envoy.log');
  const line = '[2026-07-01T12:00:05.000Z] "GET / HTTP/1.1" 200 - 0 0 3 - "-" "-" "id" "a" "-"\n';
  writeFileSync(envoy, line.repeat(3));

  const { stdout } = await runInProcess(['replay', '--limit', '1/1m', envoy]);
  assert.match(stdout, /3 requests without a client address/);
  assert.match(stdout, /0 of 3 requests throttled/);
  assert.match(stdout, /skipped for 3 requests: the log does not contain client addresses/);
  await assert.rejects(suggestCommand([envoy], {}), /needs client addresses/);
});

it('proposes nothing for a short log, or one with only a load balancer’s address', async () => {
  const short = join(dir, 'short.log');
  writeFileSync(short, lines.slice(0, 1_000).join('\n'));
  const failures = [
    [log, undefined, /^a proposal needs 20 clients, but found 1 \(behind a load balancer, /],
    [
      short,
      '10.0.0.0/8',
      /^a proposal needs a log of at least a minute, .* this log covers \d+ s$/,
    ],
  ] as const;
  for (const [file, proxies, message] of failures) {
    await assert.rejects(suggestCommand([file], { trustedProxies: proxies }), {
      code: 'SLUICE_USAGE',
      message,
    });
  }
});
