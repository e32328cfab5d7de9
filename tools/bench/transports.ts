/**
 * UDP and TCP between peers: delivery, delay, bytes and CPU time, on loopback and with a packet
 * loss of 0.5, 5 and 20 %. Needs root, `ip` and `nft`, and uses a separate network namespace. Run:
 * `npm run bench -- transports`.
 *
 * Two peers in one process send 400 bytes every 10 ms, with real sockets and encryption. If UDP
 * loses a packet, its counters arrive with the next message, one interval later. TCP retransmits
 * it, which delays all later messages.
 */
import { execFileSync } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Command, Option } from 'commander';
import { systemClock } from '../../src/base/clock.ts';
import { ErrorLog, silentLogger } from '../../src/base/logger.ts';
import { systemRandom } from '../../src/base/random.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import { TcpTransport } from '../../src/extensions/peers/transport/tcp-transport.ts';
import type { Transport } from '../../src/extensions/peers/transport/transport.ts';
import { UdpTransport } from '../../src/extensions/peers/transport/udp-transport.ts';
import { Messenger } from '../../src/extensions/peers/wire/messenger.ts';

const COUNT = 1_000;
const EVERY_MS = 10;
const BYTES = 400;
const LOSSES = [0, 0.5, 5, 20];

async function messenger(transport: Transport) {
  const address = `127.0.0.1:${await transport.start()}`;
  let sent = 0;
  return {
    address,
    transport,
    sentBytes: () => sent,
    messenger: new Messenger({
      self: { address, incarnation: systemClock.now() },
      secrets: ['a secret of enough characters'],
      transport,
      clock: systemClock,
      telemetry: {
        ...silentTelemetry,
        peerMessage: (_traffic, direction, bytes) => {
          if (direction === 'sent') sent += bytes;
        },
      },
      logger: silentLogger,
      errors: new ErrorLog(systemClock, silentLogger, () => {}),
    }),
  };
}

async function run(name: string, make: () => Transport): Promise<void> {
  const a = await messenger(make());
  const b = await messenger(make());
  const late: number[] = [];
  b.messenger.channel('mesh').receive({
    message: (_from, payload) => {
      late.push(performance.now() - new DataView(payload.buffer, payload.byteOffset).getFloat64(0));
    },
    request: () => new Uint8Array(),
  });
  const channel = a.messenger.channel('mesh');
  // Opens the connection, if there is one, before the measurement.
  channel.send(b.address, new Uint8Array(BYTES));
  await sleep(300);
  late.length = 0;
  const before = { bytes: a.sentBytes(), cpu: process.cpuUsage() };
  for (let i = 0; i < COUNT; i++) {
    const payload = new Uint8Array(BYTES);
    new DataView(payload.buffer).setFloat64(0, performance.now());
    channel.send(b.address, payload);
    await sleep(EVERY_MS);
  }
  await sleep(2_000);
  const { user, system } = process.cpuUsage(before.cpu);
  late.sort((x, y) => x - y);
  const ms = (part: number): string =>
    `${(late[Math.floor(part * (late.length - 1))] ?? Number.NaN).toFixed(2)} ms`;
  process.stdout.write(
    `  ${name}  received ${((100 * late.length) / COUNT).toFixed(1)} %  ` +
      `median ${ms(0.5)}  p99 ${ms(0.99)}  maximum ${ms(1)}  ` +
      `${((a.sentBytes() - before.bytes) / COUNT).toFixed(0)} bytes  ` +
      `${((user + system) / COUNT).toFixed(0)} µs of CPU per message\n`,
  );
  await Promise.all([a.transport.stop(), b.transport.stop()]);
}

async function both(): Promise<void> {
  const options = {
    listen: { host: '127.0.0.1', port: 0 },
    clock: systemClock,
    random: systemRandom,
    telemetry: silentTelemetry,
  };
  await run('udp', () => new UdpTransport(options));
  await run('tcp', () => new TcpTransport(options));
}

/** Runs in a network namespace whose loopback drops packets. */
function withLoss(percent: number): void {
  const netns = `sluice-bench-${process.pid}`;
  const ip = (...args: string[]): void =>
    void execFileSync('ip', args, { stdio: ['ignore', 'inherit', 'inherit'] });
  const inside = (...args: string[]): void => ip('netns', 'exec', netns, ...args);
  ip('netns', 'add', netns);
  try {
    inside('ip', 'link', 'set', 'lo', 'up');
    inside('nft', 'add table inet loss');
    inside('nft', 'add chain inet loss input { type filter hook input priority 0; }');
    inside('nft', `add rule inet loss input numgen random mod 1000 < ${10 * percent} drop`);
    inside(process.execPath, fileURLToPath(import.meta.url), '--in-namespace');
  } finally {
    ip('netns', 'delete', netns);
  }
}

const { inNamespace } = new Command('npm run bench -- transports')
  .description('Compares UDP with TCP between peers, with packet loss. Needs root, ip and nft.')
  .addOption(new Option('--in-namespace').hideHelp())
  .parse()
  .opts<{ inNamespace?: true }>();

if (inNamespace) await both();
else {
  for (const percent of LOSSES) {
    process.stdout.write(`${percent} % packet loss\n`);
    if (percent === 0) await both();
    else if (process.getuid?.() === 0) withLoss(percent);
    else process.stdout.write('  requires root\n');
  }
}
