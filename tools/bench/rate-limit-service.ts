/**
 * CPU time per decision and latency of services of Envoy's rate limit protocol at a fixed rate, in
 * turn, each with its own Redis: `envoyproxy/ratelimit`, Sluice, and perhaps other versions of
 * Sluice.
 *
 * usage: npx node tools/bench/rate-limit-service.ts [--rounds N] [--duration SECONDS]
 *   [--rate N] [--connections N] [../before/src/main.ts...]
 */
import { connect } from 'node:net';
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import {
  END_HEADERS,
  END_STREAM,
  FRAMES,
  frame,
  PREFACE,
  uint32,
} from '../../test/http/http2/raw-client.ts';
import { eventually } from '../../test/support/eventually.ts';
import { installServers } from '../../test/support/install-servers.ts';
import type { RateLimitService } from '../../test/support/rate-limit-service.ts';
import {
  encodeRequest,
  SLUICE,
  startRateLimitService,
} from '../../test/support/rate-limit-service.ts';
import type { Redis } from '../../test/support/redis.ts';
import { startRedis } from '../../test/support/redis.ts';
import { requireServer } from '../../test/support/servers.ts';
import { describeMachine } from './machine.ts';
import { cpuMicroseconds } from './process.ts';
import { quantile, upperMedian } from './quantile.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: { type: 'string', default: '5' },
    duration: { type: 'string', default: '5' },
    rate: { type: 'string', default: '5000' },
    connections: { type: 'string', default: '10' },
  },
});

/** Each worker thread of Envoy has one. */
const CONNECTIONS = Number(values.connections);
const CONFIG = `domain: bench
descriptors:
  - key: client
    rate_limit: { unit: year, requests_per_unit: 1000000000 }
`;
/** More than what services keep for repeated requests. */
const MESSAGES = Array.from({ length: 10_000 }, (_, i) => {
  const message = encodeRequest({
    domain: 'bench',
    descriptors: [{ entries: [['client', `client-${i}`]] }],
  });
  return `\0${uint32(message.length)}${message.toString('latin1')}`;
});

const HEADER = Object.entries({
  ':method': 'POST',
  ':scheme': 'http',
  ':authority': 'bench',
  ':path': '/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit',
  'content-type': 'application/grpc',
  te: 'trailers',
}).flat();
const FIELDS = HEADER.length / 2;
/**
 * Adds the fields to the table of the connection (RFC 7541, 6.2.1). The second one refers to them
 * there.
 */
const FIRST_HEADER = HEADER.map(
  (text, i) => `${i % 2 === 0 ? '@' : ''}${String.fromCharCode(text.length)}${text}`,
).join('');
const NEXT_HEADER = Array.from({ length: FIELDS }, (_, i) =>
  String.fromCharCode(128 + 61 + FIELDS - i),
).join('');

interface Sample {
  readonly serviceMicros: number;
  readonly redisMicros: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

interface Contestant {
  readonly name: string;
  readonly service: RateLimitService;
  readonly redis: Redis;
  readonly samples: Sample[];
}

async function start(name: string, program: string): Promise<Contestant> {
  const redis = await startRedis();
  const service = await startRateLimitService(program, {
    redisPort: redis.port,
    mounts: { '/data/ratelimit/config': { 'bench.yaml': CONFIG } },
    // As in Envoy Gateway.
    env: { USE_PROMETHEUS: 'true', USE_STATSD: 'false', LOG_LEVEL: 'warn' },
  });
  return { name, service, redis, samples: [] };
}

/** One connection for many calls. */
class Caller {
  /** In milliseconds, of calls that were allowed. */
  readonly latencies: number[] = [];
  readonly #socket;
  readonly #sentAt: number[] = [];
  #input: Buffer = Buffer.alloc(0);

  constructor(port: number) {
    this.#socket = connect(port, '127.0.0.1').setNoDelay();
    this.#socket.on('data', (chunk) => this.#read(chunk));
    this.#write(
      PREFACE + frame(FRAMES.settings, 0, 0) + frame(FRAMES.windowUpdate, 0, 0, uint32(2 ** 30)),
    );
  }

  call(message: string): void {
    const stream = 2 * this.#sentAt.length + 1;
    const header = frame(
      FRAMES.headers,
      END_HEADERS,
      stream,
      stream === 1 ? FIRST_HEADER : NEXT_HEADER,
    );
    this.#sentAt.push(performance.now());
    this.#write(header + frame(FRAMES.data, END_STREAM, stream, message));
  }

  close(): void {
    this.#socket.destroy();
  }

  #write(text: string): void {
    this.#socket.write(text, 'latin1');
  }

  #read(chunk: Buffer): void {
    let input = Buffer.concat([this.#input, chunk]);
    while (input.length >= 9) {
      const end = 9 + input.readUIntBE(0, 3);
      if (input.length < end) break;
      const type = input[3];
      const flags = input[4];
      const stream = input.readUInt32BE(5);
      // The response begins with the decision, after 5 bytes of gRPC and a tag.
      if (type === FRAMES.data && input[9 + 6] === 1)
        this.latencies.push(performance.now() - (this.#sentAt[(stream - 1) / 2] ?? 0));
      if (type === FRAMES.settings && flags === 0) this.#write(frame(type, 1, 0));
      if (type === FRAMES.ping && flags === 0)
        this.#write(frame(type, 1, 0, input.toString('latin1', 9, end)));
      input = input.subarray(end);
    }
    this.#input = input;
  }
}

/** Sends calls at the fixed rate, and returns their latencies in milliseconds, sorted. */
async function load(port: number): Promise<readonly number[]> {
  const callers = Array.from({ length: CONNECTIONS }, () => new Caller(port));
  const rate = Number(values.rate);
  const total = rate * Number(values.duration);
  const startedAt = performance.now();
  for (let sent = 0; sent < total; await sleep(1)) {
    const due = Math.min(total, ((performance.now() - startedAt) / 1_000) * rate);
    for (; sent < due; sent++)
      callers[sent % CONNECTIONS]?.call(MESSAGES[sent % MESSAGES.length] ?? '');
  }
  const latencies = () => callers.flatMap((caller) => caller.latencies);
  await eventually('all calls are allowed', () => latencies().length === total);
  for (const caller of callers) caller.close();
  return latencies().sort((a, b) => a - b);
}

async function measure({ service, redis }: Contestant): Promise<Sample> {
  const serviceBefore = cpuMicroseconds(service.pid);
  const redisBefore = cpuMicroseconds(redis.pid);
  const times = await load(service.grpcPort);
  const serviceAfter = cpuMicroseconds(service.pid);
  const redisAfter = cpuMicroseconds(redis.pid);
  return {
    serviceMicros: (serviceAfter - serviceBefore) / times.length,
    redisMicros: (redisAfter - redisBefore) / times.length,
    p50Ms: quantile(times, 0.5),
    p99Ms: quantile(times, 0.99),
  };
}

installServers(['redis-server', 'ratelimit']);
const programs = { 'envoyproxy/ratelimit': requireServer('ratelimit'), Sluice: SLUICE };
const others = positionals.map((path) => [path, resolve(path)] as const);
const contestants: Contestant[] = [];
for (const [name, program] of [...Object.entries(programs), ...others])
  contestants.push(await start(name, program));
try {
  // The first round warms them up.
  for (let round = 0; round <= Number(values.rounds); round++)
    for (const contestant of contestants) {
      const sample = await measure(contestant);
      if (round > 0) contestant.samples.push(sample);
    }
  process.stdout.write(
    `| ${values.rate} requests/s | service µs | Redis µs | both | p50 ms | p99 ms |\n`,
  );
  process.stdout.write('| --- | ---: | ---: | ---: | ---: | ---: |\n');
  for (const { name, samples } of contestants) {
    const columns = [
      upperMedian(samples.map(({ serviceMicros }) => serviceMicros)).toFixed(1),
      upperMedian(samples.map(({ redisMicros }) => redisMicros)).toFixed(1),
      upperMedian(
        samples.map(({ serviceMicros, redisMicros }) => serviceMicros + redisMicros),
      ).toFixed(1),
      upperMedian(samples.map(({ p50Ms }) => p50Ms)).toFixed(2),
      upperMedian(samples.map(({ p99Ms }) => p99Ms)).toFixed(2),
    ];
    process.stdout.write(`| ${name} | ${columns.join(' | ')} |\n`);
  }
} finally {
  for (const { service, redis } of contestants) {
    await service.stop();
    await redis.stop();
  }
}
process.stdout.write(`\nMachine: ${describeMachine()}.\n`);
