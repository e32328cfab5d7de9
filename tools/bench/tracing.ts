/**
 * The cost of tracing per request, enabled and disabled: CPU time of instances side by side under
 * the same load.
 *
 *     npx node tools/bench/tracing.ts [--rounds N] [--duration SECONDS]
 *
 * All instances run at the same time and get the load in turn, in rounds. Ratios are relative to
 * the instance without tracing in the same round. Rows have the median, minimum and maximum.
 */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Gateway } from '../../test/support/gateway-process.ts';
import { startGateway } from '../../test/support/gateway-process.ts';
import { startUpstream } from './contestants/nginx.ts';
import { cpuMicroseconds } from './process.ts';
import { runLoad } from './run-load.ts';

const CONNECTIONS = 32;
const WARM_UPS = 4;

interface Row {
  readonly name: string;
  /** Without a value, tracing is off. */
  readonly sample: number | undefined;
  readonly micros: number[];
}

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '15' },
    duration: { type: 'string', default: '1' },
  },
});
const rounds = Number(values.rounds);
const seconds = Number(values.duration);

const off: Row = { name: 'off', sample: undefined, micros: [] };
const rows: Row[] = [off];
for (const sample of [0, 0.1, 1]) {
  rows.push({ name: `on, ${sample * 100} % recorded`, sample, micros: [] });
}

/** Accepts spans and discards them, because the cost of a collector is not measured. */
const collector = createServer((request, response) => {
  request.resume().on('end', () => response.writeHead(200).end());
});
await new Promise<void>((done) => {
  collector.listen(0, '127.0.0.1', done);
});
const endpoint = `http://127.0.0.1:${(collector.address() as AddressInfo).port}`;

async function start(row: Row, upstreamPort: number): Promise<Gateway> {
  return startGateway({
    env: { NODE_ENV: 'production' },
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      log: { level: 'warn', access: 'off' },
      ...(row.sample === undefined
        ? {}
        : { tracing: { endpoint, sample: row.sample, maxSpans: 100_000 } }),
      upstreams: { backend: { servers: [`http://127.0.0.1:${upstreamPort}`] } },
      routes: [{ match: { path: '/*' }, upstream: 'backend', limits: ['per-key'] }],
      limits: { 'per-key': { key: 'header:x-api-key', rate: '1000000000/1h' } },
    },
  });
}

async function measure({ url, pid }: Gateway): Promise<number> {
  const before = cpuMicroseconds(pid);
  const { requests } = await runLoad(
    { dir, urls: [`${url}/?client`], http2: false, connections: CONNECTIONS, rate: undefined },
    seconds,
  );
  return (cpuMicroseconds(pid) - before) / requests;
}

const dir = mkdtempSync(join(tmpdir(), 'sluice-bench-'));
mkdirSync(join(dir, 'upstream'));
const upstream = await startUpstream(join(dir, 'upstream'));
const gateways = await Promise.all(rows.map((row) => start(row, upstream.port)));
try {
  for (const gateway of gateways) for (let i = 0; i < WARM_UPS; i++) await measure(gateway);
  for (let round = 1; round <= rounds; round++) {
    for (let i = 0; i < rows.length; i++) {
      // The order rotates, so that no contestant is always first.
      const at = (i + round) % rows.length;
      const row = rows[at];
      const gateway = gateways[at];
      if (row !== undefined && gateway !== undefined) row.micros.push(await measure(gateway));
    }
    process.stderr.write(`round ${round}/${rounds}\n`);
  }
} finally {
  for (const gateway of gateways) await gateway.stop();
  await upstream.stop();
  collector.closeAllConnections();
  collector.close();
  rmSync(dir, { recursive: true, force: true });
}

/** `median (least–most)` */
function spread(numbers: readonly number[], digits: number): string {
  const sorted = [...numbers].sort((a, b) => a - b);
  const at = (i: number): string => (sorted[i] ?? Number.NaN).toFixed(digits);
  return `${at(sorted.length >> 1)} (${at(0)}–${at(sorted.length - 1)})`;
}

process.stdout.write(`| tracing | CPU µs per request | relative to off |\n| --- | ---: | ---: |\n`);
for (const { name, micros } of rows) {
  const ratios = micros.map((value, i) => value / (off.micros[i] ?? Number.NaN));
  process.stdout.write(`| ${name} | ${spread(micros, 1)} | ${spread(ratios, 2)} |\n`);
}
