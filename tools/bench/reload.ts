/**
 * The cost of a configuration with many routes and limits: the delay of requests by a reload or a
 * scrape, and the last route compared with the first.
 *
 *     npx node tools/bench/reload.ts [--routes N] [--reloads N]
 *
 * Each reload changes every route. Each scrape is two at the same time, with the series of all
 * routes and limits. The longest delay without either is that of the machine.
 */

import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs, promisify } from 'node:util';
import { startGateway } from '../../test/support/gateway-process.ts';
import { Connection, formatRequest } from '../../test/support/http.ts';
import { startUpstream } from './contestants/nginx.ts';
import { cpuMicroseconds } from './process.ts';
import { upperMedian } from './quantile.ts';

const CONNECTIONS = 8;
const ROUNDS = 9;
const REQUESTS = 10_000;

const { values } = parseArgs({
  options: {
    routes: { type: 'string', default: '10000' },
    reloads: { type: 'string', default: '5' },
  },
});
const routes = Number(values.routes);

const folder = mkdtempSync(join(tmpdir(), 'sluice-reload-'));
const upstream = await startUpstream(folder);

/** All names have the same length, so that only the position of a route differs. */
const pathOf = (route: number): string => `/api/v1/service-${String(route).padStart(6, '0')}`;

/** @param version changes every route */
const configOf = (version: number): string =>
  JSON.stringify({
    listen: '127.0.0.1:0',
    admin: { listen: '127.0.0.1:0' },
    log: { level: 'warn', access: 'off' },
    upstreams: { backend: { servers: [`http://127.0.0.1:${upstream.port}`] } },
    limits: {
      a: { key: 'ip', rate: '1000000000/1h' },
      b: { key: 'ip', rate: '1000000001/1h' },
      ...Object.fromEntries(
        Array.from({ length: routes }, (_, i) => [`own-${i}`, { key: 'ip', rate: '1000000/1h' }]),
      ),
    },
    routes: [
      // Every version uses both limits.
      ...['a', 'b'].map((limit) => ({
        match: { path: `/${limit}` },
        upstream: 'backend',
        limits: [limit],
      })),
      ...Array.from({ length: routes }, (_, i) => ({
        match: { path: `${pathOf(i)}/*` },
        upstream: 'backend',
        limits: [version % 2 === 0 ? 'a' : 'b', `own-${i}`],
      })),
    ],
  });

await using gateway = await startGateway({
  config: configOf(0),
  env: { NODE_ENV: 'production' },
  readyWithin: 60_000,
});
const { port, pid, adminUrl, configFile = '' } = gateway;

/** Sends requests on every connection, one after another, until `work` is done. */
async function longestDelay(work: () => Promise<unknown>): Promise<number> {
  let isDone = false;
  let longest = 0;
  const send = async (): Promise<void> => {
    await using connection = await Connection.open(port);
    const message = formatRequest({ port, path: `${pathOf(routes - 1)}/x` });
    while (!isDone) {
      const start = performance.now();
      connection.write(message);
      const { status } = await connection.readReply();
      if (status !== 200) throw new Error(`status ${status}`);
      longest = Math.max(longest, performance.now() - start);
    }
  };
  const sending = Promise.all(Array.from({ length: CONNECTIONS }, send));
  await work().finally(() => {
    isDone = true;
  });
  await sending;
  return longest;
}

const idle = (): Promise<void> => sleep(2_000);

async function reload(version: number): Promise<void> {
  writeFileSync(configFile, configOf(version));
  const response = await fetch(`${adminUrl}/v1/reload`, { method: 'POST' });
  if (!response.ok) throw new Error(await response.text());
}

/** In a process of its own, because reading the response would delay the requests of this one. */
async function scrape(): Promise<string> {
  const format = '%{size_download} bytes in %{time_total} s';
  const { stdout } = await promisify(execFile)('curl', [
    '-sSf',
    '-o',
    '/dev/null',
    '-w',
    format,
    `${adminUrl}/metrics`,
  ]);
  return stdout;
}

/** CPU time of the instance per request to this route, in microseconds. */
async function costOf(route: number): Promise<number> {
  await using connection = await Connection.open(port);
  const message = formatRequest({ port, path: `${pathOf(route)}/x` });
  const before = cpuMicroseconds(pid);
  for (let i = 0; i < REQUESTS; i++) {
    connection.write(message);
    await connection.readReply();
  }
  return (cpuMicroseconds(pid) - before) / REQUESTS;
}

const print = (line: string): void => void process.stdout.write(`${line}\n`);

print(`${routes} routes, ${CONNECTIONS} connections\n`);
print('| | longest delay of a request |\n| --- | ---: |');
await longestDelay(idle);
for (let i = 1; i <= Number(values.reloads); i++) {
  print(`| no reload | ${(await longestDelay(idle)).toFixed(0)} ms |`);
  print(`| reload ${i} | ${(await longestDelay(() => reload(i))).toFixed(0)} ms |`);
}
await using connection = await Connection.open(port);
for (let i = 0; i < routes; i++) {
  connection.write(formatRequest({ port, path: `${pathOf(i)}/x` }));
  await connection.readReply();
}
for (let i = 1; i <= Number(values.reloads); i++) {
  let size = '';
  const delay = await longestDelay(async () => {
    size = (await Promise.all([scrape(), scrape()])).join(', ');
  });
  print(`| scrape ${i}: ${size} | ${delay.toFixed(0)} ms |`);
}
const peak = /^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
print(`\nPeak memory: ${(Number(peak) / 1_024).toFixed(0)} MiB`);

const first: number[] = [];
const last: number[] = [];
for (let i = 0; i < ROUNDS; i++) {
  first.push(await costOf(0));
  last.push(await costOf(routes - 1));
}
print('\n| | CPU time per request (median) |\n| --- | ---: |');
print(`| first route | ${upperMedian(first).toFixed(0)} µs |`);
print(`| last route | ${upperMedian(last).toFixed(0)} µs |`);
await upstream.stop();
rmSync(folder, { recursive: true, force: true });
