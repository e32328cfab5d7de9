/**
 * What a client makes Sluice hold must count toward the bound on all connections. Wherever a
 * request can be held, it retains at most twice what is counted for it, plus 8 kB.
 *
 * If a feature lets requests wait at a new place, add a row to `PLACES`. If it keeps something new
 * of a request, add a shape to `held-requests.ts`. Sluice runs in a process of its own, so that the
 * memory of clients and upstreams is not measured.
 */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createServer as createHttp1Server } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import type { AddressInfo, Server, Socket } from 'node:net';
import { join } from 'node:path';
import { execPath } from 'node:process';
import type { Readable, Writable } from 'node:stream';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import type { SecureContextOptions } from 'node:tls';
import { build } from 'esbuild';
import { CLAIM_STEP_BYTES } from '../../src/overload/body-memory.ts';
import { memoryBudget } from '../../src/overload/memory-budget.ts';
import { WAIT_BYTES } from '../../src/proxy/queue-wait.ts';
// biome-ignore lint/style/noRestrictedImports: this test measures the bundle
import { bundleOptions } from '../../tools/build.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import { createCertificates } from '../support/inputs/certificates.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { freePort } from '../support/machine/free-port.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startIssuer } from '../support/stand-ins/issuer.ts';
import { startRawUpstream } from '../support/stand-ins/raw-upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';
import type { Additions, Shape, Version } from './held-requests.ts';
import { inputOf, SHAPES } from './held-requests.ts';
import type { MemoryReading } from './memory-probe.ts';

const SLACK_BYTES = 8_000;
/** Each measurement is the mean of this many requests, each on its own connection. */
const REQUESTS = 25;
/** The mean for clients that leave has to be more exact, because nothing is counted for them. */
const DEPARTURES = 50;
const VERSIONS: readonly Version[] = ['HTTP/1.1', 'HTTP/2'];
const EVENT = 'data: {}\n\n';
/** With this limit, Sluice reads each body completely before it decides. */
const READS_BODY = { key: 'body:model|ip', rate: '100000/1m' };
const BUNDLE = join(import.meta.dirname, '../../.cache/probed-dist');

/** How to make Sluice hold requests at a place. */
interface Setup extends Additions {
  readonly config: object;
  readonly env?: Readonly<Record<string, string>>;
  /** Where the clients connect, if not to the proxy. */
  readonly port?: number;
  /** Makes further requests wait. It is called after the first requests have compiled the code. */
  readonly stall?: () => void;
  /** Whether the requests of all clients are there. By default, it is enough that they are read. */
  readonly haveArrived?: (clients: readonly RawClient[]) => boolean;
}

/** A place at which a request, or what remains of it, can stay for long. */
interface Place {
  readonly name: string;
  readonly start: (t: TestContext) => Promise<Setup>;
  readonly only?: Version;
  /** Whether the requests have ended there, and only their connections remain. */
  readonly isIdle?: boolean;
  /** Whether the work of a request goes on after its client has left. */
  readonly outlivesClient?: boolean;
  /** What the limiter then needs beyond a plain check, whatever the request contains. */
  readonly limiterBytes?: number;
  /** Returns whether a request can get there. By default, all can. */
  readonly accepts?: (shape: Shape) => boolean;
}

const PLACES: readonly Place[] = [
  {
    name: 'behind a closed window',
    only: 'HTTP/2',
    start: async () => ({ config: ownResponses(), window: 0 }),
  },
  {
    name: 'on an idle connection',
    isIdle: true,
    start: async () => ({ config: ownResponses(), haveArrived: haveEvents }),
  },
  {
    name: 'on a stream that stays open after its response',
    only: 'HTTP/2',
    isIdle: true,
    start: async () => ({ config: ownResponses(), staysOpen: true, haveArrived: haveEvents }),
  },
  {
    name: 'while its body arrives',
    only: 'HTTP/2',
    accepts: ({ body }) => body !== undefined,
    start: async () => ({ config: site('http://127.0.0.1:9'), staysOpen: true }),
  },
  {
    name: 'while its body waits for memory',
    accepts: ({ body }) => body === undefined,
    start: async () => ({
      config: site('http://127.0.0.1:9', { key: 'ip', rate: '1000000000/1m', cost: 'llm-tokens' }),
      // With this heap, an address begins one such body at a time. The first body never ends.
      env: { NODE_OPTIONS: '--max-old-space-size=256' },
      method: 'POST',
      fields: ['content-type', 'application/json', 'content-length', '32000000'],
      // Sluice stops reading at the last byte.
      rest: ' '.repeat(CLAIM_STEP_BYTES + 1),
      staysOpen: true,
    }),
  },
  ...Object.entries({
    'a chunk extension': `1;${'a'.repeat(4_000)}`,
    'a trailer': `0\r\na: ${'a'.repeat(16_000)}`,
  }).map(([part, rest]) => ({
    name: `while ${part} arrives`,
    only: 'HTTP/1.1' as const,
    accepts: ({ name }: Shape) => name === 'a plain request',
    start: async (t: TestContext) => {
      const { origin } = await startHoldingUpstream(t, 'HTTP/1.1', 'silent');
      const config = site(origin, { key: 'ip', rate: '100000/1m' });
      return { config, method: 'POST', fields: ['transfer-encoding', 'chunked'], rest };
    },
  })),
  {
    name: 'until the upstream accepts its upgrade',
    only: 'HTTP/1.1',
    accepts: ({ body }) => body === undefined,
    start: async (t) => {
      const upstream = await startHoldingUpstream(t, 'HTTP/1.1', 'silent');
      return {
        config: site(upstream.origin),
        fields: ['connection', 'upgrade', 'upgrade', 'websocket'],
        rest: 'a'.repeat(40_000),
        haveArrived: (clients) => upstream.requests === clients.length,
      };
    },
  },
  { name: 'while its signature is checked', outlivesClient: true, start: checkingSignatures },
  { name: 'while Redis decides', outlivesClient: true, start: (t) => askingRedis(t, READS_BODY) },
  {
    name: 'while Redis decides on the tokens of an LLM',
    outlivesClient: true,
    // These tokens are estimated from the body, and corrected after the response.
    start: (t) => askingRedis(t, { key: 'ip', rate: '1000000000/1m', cost: 'llm-tokens' }),
    limiterBytes: WAIT_BYTES,
  },
  {
    name: 'while Redis decides whether it has to wait',
    outlivesClient: true,
    start: (t) => askingRedis(t, { ...READS_BODY, wait: '5m' }),
    limiterBytes: WAIT_BYTES,
  },
  {
    name: 'while forward auth checks its signature',
    outlivesClient: true,
    start: async (t) => inForwardAuth(await checkingSignatures(t)),
  },
  {
    name: 'while forward auth asks Redis',
    outlivesClient: true,
    start: async (t) => inForwardAuth(await askingRedis(t, { key: 'ip', rate: '100000/1m' })),
  },
  ...VERSIONS.map((version) => ({
    name: `while TLS connects to an ${version} upstream`,
    outlivesClient: true,
    start: async (t: TestContext) => {
      const server = await startRawUpstream((socket) => socket.resume());
      t.after(() => server.close());
      const upstream = { http2: version === 'HTTP/2', connectTimeout: '1m' };
      return { config: site(server.url.replace('http', 'https'), READS_BODY, upstream) };
    },
  })),
  {
    name: 'in a queue',
    start: async (t) => {
      const { origin } = await startHoldingUpstream(t, 'HTTP/1.1', 'silent');
      const limit = { key: 'global', algorithm: 'concurrency', max: 1, wait: '5m' };
      return { config: site(origin, limit) };
    },
  },
  {
    name: 'until the upstream responds',
    start: async (t) => {
      const upstream = await startHoldingUpstream(t, 'HTTP/1.1', 'silent');
      return {
        config: site(upstream.origin),
        haveArrived: (clients) => upstream.requests === clients.length,
      };
    },
  },
  ...VERSIONS.map((version) => ({
    name: `during a long response of an ${version} upstream`,
    start: async (t: TestContext) => {
      const { origin } = await startHoldingUpstream(t, version, 'streaming');
      const config = site(origin, READS_BODY, { http2: version === 'HTTP/2' });
      return { config, haveArrived: haveEvents };
    },
  })),
  {
    name: 'during a long response over TLS',
    start: async (t) => {
      const files = await createCertificates();
      t.after(() => files.remove());
      const keyPair = { cert: readFileSync(files.cert), key: readFileSync(files.key) };
      const { origin } = await startHoldingUpstream(t, 'HTTP/1.1', 'streaming', keyPair);
      const config = site(origin, READS_BODY, { tls: { ca: files.ca } });
      return { config, haveArrived: haveEvents };
    },
  },
];

// Each test measures its own process, which takes turns with the test, so two fit on two cores.
describe('a request', { concurrency: 2 }, () => {
  for (const place of PLACES) {
    it(`retains little more than is counted ${place.name}`, async (t) => {
      const setup = await place.start(t);
      const sluice = await ProbedSluice.start(t, setup);
      const cases = casesAt(place);

      // The first requests compile code, which stays in memory.
      for (const { shape, version } of cases) await sluice.send(version, shape, 1);
      await sluice.settled();
      sluice.process.signal('SIGURG');
      setup.stall?.();

      // Earlier requests stay, so that each reading is also the baseline of the next one.
      let before = await sluice.settled();
      const excesses: string[] = [];
      for (const { shape, version } of cases) {
        await sluice.send(version, shape, REQUESTS);
        const after = await sluice.settled();
        const name = `${shape.name} over ${version}`;
        assert.equal(after.busy - before.busy, place.isIdle ? 0 : REQUESTS, `${name} is held`);

        const retained = Math.round((after.retained - before.retained) / REQUESTS);
        const counted = Math.round((after.counted - before.counted) / REQUESTS);
        const result = `${name} retains ${retained} bytes, and counts as ${counted}`;
        if (retained > 2 * counted + SLACK_BYTES) excesses.push(result);
        before = after;
      }
      assert.deepEqual(excesses, []);
    });
  }

  for (const place of PLACES.filter(({ outlivesClient }) => outlivesClient)) {
    it(`retains next to nothing if its client leaves ${place.name}`, async (t) => {
      const setup = await place.start(t);
      const sluice = await ProbedSluice.start(t, setup);
      const cases = casesAt(place);

      for (const { shape, version } of cases) await sluice.send(version, shape, 1);
      await sluice.leave();
      sluice.process.signal('SIGURG');
      setup.stall?.();
      // The checks of signatures that run are never dropped, so they belong to the baseline.
      await sluice.send('HTTP/1.1', { name: 'a plain request' }, REQUESTS);
      await sluice.leave();

      const excesses: string[] = [];
      for (const { shape, version } of cases) {
        // The process keeps up to 200 kB for the latest request alone, which the next one replaces.
        await sluice.send(version, shape, 1);
        const before = await sluice.settled();
        await sluice.send(version, shape, DEPARTURES);
        const after = await sluice.leave();
        const retained = Math.round((after.retained - before.retained) / DEPARTURES);
        const result = `${shape.name} over ${version} retains ${retained} bytes`;
        if (retained > SLACK_BYTES + (place.limiterBytes ?? 0)) excesses.push(result);
      }
      assert.deepEqual(excesses, []);
    });
  }
});

it('512 MiB have room for 7,000 event streams of browsers without TLS', async (t) => {
  const { origin, streams } = await startHoldingUpstream(t, 'HTTP/1.1', 'streaming');
  const sluice = await ProbedSluice.start(t, { config: site(origin), haveArrived: haveEvents });
  const fields = Array.from({ length: 16 }, (_, i) => [`x-field-${i}`, 'v'.repeat(50)]).flat();
  const shape = { name: 'a stream', target: '/api/Events?topic=news', fields, isIndexed: true };
  // The image gives the heap half of the memory.
  const budget = memoryBudget(512 * 2 ** 20, 256 * 2 ** 20).connections;

  for (const version of VERSIONS) {
    const before = await sluice.settled();
    await sluice.send(version, shape, 1);
    await sluice.settled();
    // What a stream has passed on in small events occupies no memory.
    for (let i = 0; i < 20; i++) {
      const event = `data: ${String(i).padEnd(1_000)}\n\n`;
      streams.at(-1)?.write(event);
      await eventually('the event', () => sluice.lastResponse.includes(event));
    }
    const counted = (await sluice.settled()).counted - before.counted;
    t.diagnostic(`a stream over ${version} counts as ${counted} bytes`);
    assert.ok(7_000 * counted < budget, `${counted} bytes for a stream over ${version}`);
  }
});

let bundling: Promise<unknown> | undefined;

/** Bundles Sluice with the probe, which patches its modules. The sources start much more slowly. */
function bundleWithProbe(): Promise<unknown> {
  bundling ??= build({
    ...bundleOptions,
    entryPoints: { main: 'src/main.ts', probe: 'test/performance/memory-probe.ts' },
    absWorkingDir: join(import.meta.dirname, '../..'),
    outdir: BUNDLE,
    format: 'esm',
    splitting: true,
    // Some dependencies are CommonJS modules, which call `require`.
    banner: {
      js: "const require = process.getBuiltinModule('module').createRequire(import.meta.url);",
    },
  });
  return bundling;
}

/** Sluice with `memory-probe.ts`, and its clients. */
class ProbedSluice {
  readonly process: Gateway;
  readonly #t: TestContext;
  readonly #setup: Setup;
  readonly #clients: RawClient[] = [];
  #sentBytes = 0;

  private constructor(t: TestContext, setup: Setup, process: Gateway) {
    this.#t = t;
    this.#setup = setup;
    this.process = process;
  }

  static async start(t: TestContext, setup: Setup): Promise<ProbedSluice> {
    const directory = temporaryFolder('probe');
    const pipe = join(directory, 'pipe');
    execFileSync('mkfifo', [pipe]);

    await bundleWithProbe();
    // Machine code that comes and goes would be mistaken for the memory of requests.
    const flags = ['--no-opt', '--no-maglev', '--no-sparkplug', '--no-flush-bytecode'];
    const files = ['--import', join(BUNDLE, 'probe.js'), join(BUNDLE, 'main.js')];
    const process = await startAsChildProcess({
      program: [execPath, ...flags, '--expose-gc', ...files],
      env: { UV_THREADPOOL_SIZE: '1', PROBE_PIPE: pipe, ...setup.env },
      config: {
        listen: '127.0.0.1:0',
        admin: { listen: '127.0.0.1:0' },
        log: { access: 'off' },
        workers: 1,
        ...setup.config,
      },
    });
    t.after(() => process.kill9());
    return new ProbedSluice(t, setup, process);
  }

  /** All that the latest client has received. */
  get lastResponse(): string {
    return this.#clients.at(-1)?.text ?? '';
  }

  /** Opens `count` connections, and sends one request on each. */
  async send(version: Version, shape: Shape, count: number): Promise<void> {
    const input = inputOf(version, shape, this.#setup);
    for (let i = 0; i < count; i++) {
      const client = await RawClient.open(this.#t, this.#setup.port ?? this.process.port);
      client.send(input);
      this.#clients.push(client);
      this.#sentBytes += input.length;
    }
  }

  /** Waits until all requests are at their place, and returns the memory then. */
  async settled(): Promise<MemoryReading> {
    await this.#untilArrived();
    return this.#read('SIGALRM');
  }

  async #untilArrived(): Promise<void> {
    await eventually('the requests arrive', () => this.#setup.haveArrived?.(this.#clients) ?? true);
    await eventually('Sluice has read all requests', async () => {
      const { received } = await this.#read('SIGWINCH');
      return received === this.#sentBytes;
    });
  }

  /** Disconnects all clients once their requests are read, and returns the memory without them. */
  async leave(): Promise<MemoryReading> {
    await this.#untilArrived();
    for (const { socket } of this.#clients.splice(0)) socket.resetAndDestroy();
    this.#sentBytes = 0;
    return this.settled();
  }

  async #read(signal: 'SIGWINCH' | 'SIGALRM'): Promise<MemoryReading> {
    const readings = (): string[] => this.process.stderr().match(/(?<=^reading ).*\n/gm) ?? [];
    const { length } = readings();
    this.process.signal(signal);
    return JSON.parse(await eventually('a reading', () => readings()[length], { every: 5 }));
  }
}

/** Returns the requests that can get to a place. */
function casesAt(place: Place): { readonly shape: Shape; readonly version: Version }[] {
  return SHAPES.filter((shape) => place.accepts?.(shape) ?? true).flatMap((shape) =>
    VERSIONS.filter((version) =>
      [shape, place].every(({ only = version }) => only === version),
    ).map((version) => ({ shape, version })),
  );
}

async function checkingSignatures(t: TestContext): Promise<Setup> {
  const issuer = await startIssuer();
  t.after(() => issuer[Symbol.asyncDispose]());
  // Sluice remembers valid tokens, but checks a forged one each time.
  const forged = (await issuer.sign()).replace(/[^.]{8}(?=.{8}$)/, 'AAAAAAAA');
  const { origin } = await startHoldingUpstream(t, 'HTTP/1.1', 'silent');
  return {
    config: { ...site(origin, { key: 'jwt:sub|ip', rate: '100000/1m' }), jwt: issuer.jwt },
    fields: ['authorization', `Bearer ${forged}`],
  };
}

async function askingRedis(t: TestContext, limit: object): Promise<Setup> {
  const redis = await startRedis();
  t.after(() => redis.stop());
  const { origin } = await startHoldingUpstream(t, 'HTTP/1.1', 'silent');
  return {
    config: { ...site(origin, limit), redis: { url: redis.url, timeout: PATIENCE } },
    stall: () => redis.freeze(),
  };
}

/** Sends the requests of a setup to forward auth, with a path that grows when it is escaped. */
async function inForwardAuth(setup: Setup): Promise<Setup> {
  const port = await freePort();
  const description = Object.entries({
    'x-forwarded-method': 'GET',
    'x-forwarded-host': 'a.example',
    'x-forwarded-uri': `/${'\xff'.repeat(2_000)}`,
    'x-forwarded-for': '192.168.100.200',
  });
  return {
    ...setup,
    port,
    config: { ...setup.config, forwardAuth: { listen: `127.0.0.1:${port}` } },
    fields: [...(setup.fields ?? []), ...description.flat()],
    authority: 'localhost',
  };
}

function haveEvents(clients: readonly RawClient[]): boolean {
  return clients.every(({ text }) => text.includes(EVENT));
}

/** Returns a configuration with one upstream and one limit. */
function site(origin: string, limit: object = READS_BODY, upstream: object = {}): object {
  return {
    upstreams: { app: { servers: [origin], maxConnections: 10_000, ...upstream } },
    routes: [{ upstream: 'app', limits: ['only'] }],
    limits: { only: limit },
  };
}

/** Returns a configuration with which Sluice responds itself. */
function ownResponses(): object {
  return { routes: [{ respond: { status: 200, body: EVENT } }] };
}

function createUpstream(version: Version, keyPair: SecureContextOptions | undefined): Server {
  if (version === 'HTTP/2')
    return createHttp2Server({ maxHeaderListPairs: 1_000, maxSessionMemory: 1_000 });

  const options = { maxHeaderSize: 100_000, ...keyPair };
  return keyPair === undefined ? createHttp1Server(options) : createHttpsServer(options);
}

/** An upstream, with the requests that it has read and the event streams that it has begun. */
interface Upstream {
  origin: string;
  requests: number;
  readonly streams: Writable[];
}

/** Starts an upstream that reads requests, and then is silent or begins an event stream. */
async function startHoldingUpstream(
  t: TestContext,
  version: Version,
  behavior: 'silent' | 'streaming',
  keyPair?: SecureContextOptions,
): Promise<Upstream> {
  const upstream: Upstream = { origin: '', requests: 0, streams: [] };
  const server = createUpstream(version, keyPair);
  server.on('connection', (socket: Socket) => t.after(() => socket.destroy()));
  server.on('request', (request: Readable, response) => {
    request.on('error', () => {}).resume();
    request.on('end', () => {
      upstream.requests++;
      if (behavior === 'silent') return;
      response.writeHead(200, { 'content-type': 'text/event-stream' }).write(EVENT);
      upstream.streams.push(response);
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.after(() => void server.close());
  const scheme = keyPair === undefined ? 'http' : 'https';
  upstream.origin = `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return upstream;
}
