/**
 * CPU time of the first requests of an instance, with and without its warm-up.
 *
 *     npx node tools/bench/cold-start.ts [--rounds N]
 *
 * Each round starts new instances. Rows have the medians of CPU microseconds per request.
 */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { startGateway } from '../../test/support/gateway-process.ts';
import { startUpstream } from './contestants/nginx.ts';
import { cpuMicroseconds } from './process.ts';

const CONNECTIONS = 16;
/** Sizes of the groups of requests. The last one shows the CPU time of a warm process. */
const GROUPS = [1_000, 2_000, 7_000, 30_000, 20_000];
const REQUEST = 'GET /v1/orders?page=2 HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\n\r\n';

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '5' } } });

/** Resolves after `count` responses. */
function send(port: number, count: number): Promise<void> {
  return new Promise((resolve, reject) => {
    let sent = 0;
    let received = 0;
    for (let i = 0; i < CONNECTIONS; i++) {
      const socket = connect(port, '127.0.0.1').on('error', reject);
      const next = (): void => {
        if (sent++ < count) socket.write(REQUEST, 'latin1');
        else socket.end();
      };
      socket.on('connect', next).on('data', () => {
        if (++received === count) resolve();
        next();
      });
    }
  });
}

async function measure(upstream: string, warmUp: string): Promise<number[]> {
  await using gateway = await startGateway({
    env: { NODE_ENV: 'production', SLUICE_WARM_UP: warmUp },
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      upstreams: { backend: { servers: [upstream] } },
      routes: [{ upstream: 'backend', limits: ['per-client'] }],
      limits: { 'per-client': { key: 'ip', rate: '1000000/1m' } },
    },
  });
  const micros = [];
  for (const count of GROUPS) {
    const before = cpuMicroseconds(gateway.pid);
    await send(gateway.port, count);
    micros.push((cpuMicroseconds(gateway.pid) - before) / count);
  }
  return micros;
}

const dir = mkdtempSync(join(tmpdir(), 'sluice-cold-start-'));
mkdirSync(join(dir, 'upstream'));
const upstream = await startUpstream(join(dir, 'upstream'));
const rounds: Record<'on' | 'off', number[][]> = { on: [], off: [] };
for (let i = 0; i < Number(values.rounds); i++) {
  for (const warmUp of ['on', 'off'] as const)
    rounds[warmUp].push(await measure(upstream.origin, warmUp));
}
process.stdout.write(
  `| warm-up | ${GROUPS.map((count) => `next ${count}`).join(' | ')} |\n|${' --- |'.repeat(6)}\n`,
);
for (const [name, all] of Object.entries(rounds)) {
  const medians = GROUPS.map(
    (_, group) => all.map((micros) => micros[group] ?? 0).sort((a, b) => a - b)[all.length >> 1],
  );
  process.stdout.write(
    `| ${name} | ${medians.map((micros) => micros?.toFixed(0)).join(' | ')} |\n`,
  );
}
await upstream.stop();
rmSync(dir, { recursive: true });
