/**
 * Starts programs that serve Envoy's rate limit protocol (`envoy/service/ratelimit/v3/rls.proto`),
 * and asks them for decisions. All of them read the environment variables of the reference,
 * `envoyproxy/ratelimit`.
 */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { basename, join } from 'node:path';
import { Client, credentials, Metadata } from '@grpc/grpc-js';
import { systemClock, withDeadline } from '../../../src/base/clock.ts';
import { request as requestHttp } from '../clients/http.ts';
import type { Message } from '../clients/protobuf.ts';
import { readMessage, writeMessage } from '../clients/protobuf.ts';
import { MAIN_FILE } from '../instances/gateway-process.ts';
import { end, hasEnded, spawnOwned } from '../machine/child.ts';
import { freePort } from '../machine/free-port.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { eventually } from '../time/eventually.ts';
import { PATIENCE_MS } from '../time/patience.ts';

/** In the numbers of the protocol. */
export const UNITS = {
  UNKNOWN: 0,
  SECOND: 1,
  MINUTE: 2,
  HOUR: 3,
  DAY: 4,
  MONTH: 5,
  YEAR: 6,
  WEEK: 7,
} as const;
export type Unit = keyof typeof UNITS;

export interface Descriptor {
  readonly entries: readonly (readonly [key: string, value: string])[];
  /** Overrides the configuration. */
  readonly limit?: { readonly requestsPerUnit: number; readonly unit: Unit } | undefined;
  /** Default: that of the request. */
  readonly hitsAddend?: number | undefined;
  readonly isRefund?: boolean | undefined;
}

export interface RateLimitRequest {
  readonly domain: string;
  readonly descriptors: readonly Descriptor[];
  readonly hitsAddend?: number | undefined;
}

type Code = 'OK' | 'OVER_LIMIT' | 'UNKNOWN';

export interface Status {
  readonly code: Code;
  readonly limit:
    | { readonly requestsPerUnit: number; readonly unit: string; readonly name: string }
    | undefined;
  readonly remaining: number;
  readonly secondsUntilReset: number | undefined;
}

export interface RateLimitResponse {
  readonly code: Code;
  readonly statuses: readonly Status[];
  readonly responseHeaders: Readonly<Record<string, string>>;
  readonly requestHeaders: Readonly<Record<string, string>>;
}

/** Sluice, as a program for {@link startRateLimitService}. */
export const SLUICE = MAIN_FILE;

/** Contents of files by name. */
export type Files = Readonly<Record<string, string>>;

export interface ServiceOptions {
  readonly redisPort: number;
  /** ConfigMaps and Secrets, by the path at which a container has them. */
  readonly mounts: Readonly<Record<string, Files>>;
  /** As in a container: values that start with `/` are paths. Ports are replaced by free ones. */
  readonly env?: Readonly<Record<string, string>>;
  /** Path of the certificate authority, if the service uses TLS for gRPC. */
  readonly ca?: string;
}

export interface RateLimitService extends AsyncDisposable {
  readonly pid: number;
  readonly grpcPort: number;
  readonly httpPort: number;
  readonly debugPort: number;
  /** With `USE_PROMETHEUS`. */
  readonly metricsPort: number;
  /** What it has written so far. */
  output(): string;
  /** @throws ServiceError */
  shouldRateLimit(request: RateLimitRequest): Promise<RateLimitResponse>;
  /** Replaces a ConfigMap or Secret, in one step. */
  replace(mount: string, files: Files): void;
  stop(): Promise<void>;
}

const SHOULD_RATE_LIMIT = '/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit';

/** Asks a service on 127.0.0.1 for decisions, with gRPC. */
export class RateLimitClient implements Disposable {
  readonly #client: Client;

  /** `ca` is the path of the certificate authority, if the service uses TLS. */
  constructor(port: number, ca?: string) {
    const security =
      ca === undefined ? credentials.createInsecure() : credentials.createSsl(readFileSync(ca));
    this.#client = new Client(`127.0.0.1:${port}`, security, {
      ...(ca !== undefined && { 'grpc.ssl_target_name_override': 'redis.test' }),
    });
  }

  /**
   * @param timeoutMs is announced to the service, but the client does not enforce it
   * @throws ServiceError
   */
  shouldRateLimit(request: RateLimitRequest, timeoutMs = PATIENCE_MS): Promise<RateLimitResponse> {
    const { promise, resolve, reject } = Promise.withResolvers<RateLimitResponse>();
    const metadata = new Metadata();
    metadata.set('grpc-timeout', `${timeoutMs}m`);
    this.#client.makeUnaryRequest(
      SHOULD_RATE_LIMIT,
      encodeRequest,
      decodeResponse,
      request,
      metadata,
      (error, response) => (response === undefined ? reject(error) : resolve(response)),
    );
    return withDeadline(systemClock, PATIENCE_MS, promise, () => new Error('no response'));
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }
}

/**
 * Resolves when the service reports that it is healthy. A program of Node.js is started by a link
 * named `ratelimit`, as in Sluice's image.
 */
export async function startRateLimitService(
  program: string,
  options: ServiceOptions,
): Promise<RateLimitService> {
  const root = temporaryFolder('rls');
  for (const [path, files] of Object.entries(options.mounts)) mount(join(root, path), files);
  const httpPort = await freePort();
  const grpcPort = await freePort();
  const debugPort = await freePort();
  const metricsPort = await freePort();
  const env = {
    HOST: '127.0.0.1',
    GRPC_HOST: '127.0.0.1',
    DEBUG_HOST: '127.0.0.1',
    RUNTIME_ROOT: '/data',
    RUNTIME_SUBDIRECTORY: 'ratelimit',
    RUNTIME_WATCH_ROOT: 'false',
    RUNTIME_IGNOREDOTFILES: 'true',
    REDIS_SOCKET_TYPE: 'tcp',
    ...options.env,
  };
  const link = join(root, 'ratelimit');
  symlinkSync(program, link);
  const [command, args] = /\.[jt]s$/.test(program) ? [process.execPath, [link]] : [program, []];
  const child = spawnOwned(command, args, {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: {
      PATH: process.env['PATH'],
      NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'],
      SLUICE_WARM_UP: 'off',
      ...Object.fromEntries(
        Object.entries(env).map(([name, value]) => [
          name,
          value.startsWith('/') ? join(root, value) : value,
        ]),
      ),
      PORT: String(httpPort),
      GRPC_PORT: String(grpcPort),
      DEBUG_PORT: String(debugPort),
      PROMETHEUS_ADDR: `127.0.0.1:${metricsPort}`,
      REDIS_URL: `127.0.0.1:${options.redisPort}`,
      // One thread uses less CPU time than two that wait for work.
      GOMAXPROCS: '1',
    },
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream?.setEncoding('utf8').on('data', (text: string) => {
      output += text;
    });
  const client = new RateLimitClient(grpcPort, options.ca);
  const stop = async (): Promise<void> => {
    client[Symbol.dispose]();
    await end(child, 'SIGTERM', 3_000);
    rmSync(root, { recursive: true, force: true });
  };
  try {
    await eventually(`${program} is healthy`, async () => {
      if (hasEnded(child)) return true;
      return (await requestHttp({ port: httpPort, path: '/healthcheck' })).status === 200;
    });
    if (hasEnded(child) || child.pid === undefined) throw new Error(`${program} exited`);
  } catch (error) {
    await stop();
    throw new Error(
      `${error instanceof Error ? error.message : String(error)}\n${output.slice(-4_000)}`,
    );
  }
  return {
    pid: child.pid,
    grpcPort,
    httpPort,
    debugPort,
    metricsPort,
    output: () => output,
    shouldRateLimit: (message) => client.shouldRateLimit(message),
    replace: (path, files) => mount(join(root, path), files),
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

/**
 * Like Kubernetes: files are links through `..data`, a link to a folder that is replaced as a
 * whole.
 */
function mount(folder: string, files: Files): void {
  mkdirSync(folder, { recursive: true });
  const version = mkdtempSync(join(folder, '..version-'));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(version, name), text);
  symlinkSync(basename(version), join(folder, '..new'));
  renameSync(join(folder, '..new'), join(folder, '..data'));
  for (const name of readdirSync(folder))
    if (!name.startsWith('..') && !Object.hasOwn(files, name)) rmSync(join(folder, name));
  for (const name of Object.keys(files))
    if (!existsSync(join(folder, name))) symlinkSync(join('..data', name), join(folder, name));
}

export function encodeRequest({ domain, descriptors, hitsAddend }: RateLimitRequest): Buffer {
  return writeMessage([
    [1, domain],
    ...descriptors.map((descriptor) => [2, encodeDescriptor(descriptor)] as const),
    [3, hitsAddend],
  ]);
}

function encodeDescriptor({ entries, limit, hitsAddend, isRefund }: Descriptor): Buffer {
  return writeMessage([
    ...entries.map(
      ([key, value]) =>
        [
          1,
          writeMessage([
            [1, key],
            [2, value],
          ]),
        ] as const,
    ),
    [
      2,
      limit &&
        writeMessage([
          [1, limit.requestsPerUnit],
          [2, UNITS[limit.unit]],
        ]),
    ],
    [3, hitsAddend === undefined ? undefined : writeMessage([[1, hitsAddend]])],
    [4, isRefund ? 1 : undefined],
  ]);
}

function decodeResponse(bytes: Buffer): RateLimitResponse {
  const response = readMessage(bytes);
  return {
    code: codeOf(response),
    statuses: response.messages(2).map((status) => {
      const [limit] = status.messages(2);
      const [reset] = status.messages(4);
      return {
        code: codeOf(status),
        limit: limit && {
          requestsPerUnit: numberOf(limit, 1),
          unit:
            Object.entries(UNITS).find(([, number]) => number === numberOf(limit, 2))?.[0] ??
            'UNKNOWN',
          name: limit.text(3) ?? '',
        },
        remaining: numberOf(status, 3),
        secondsUntilReset: reset && numberOf(reset, 1),
      };
    }),
    responseHeaders: headersOf(response.messages(3)),
    requestHeaders: headersOf(response.messages(4)),
  };
}

function numberOf(message: Message, field: number): number {
  return Number(message.number(field) ?? 0);
}

function codeOf(message: Message): Code {
  return (['UNKNOWN', 'OK', 'OVER_LIMIT'] as const)[numberOf(message, 1)] ?? 'UNKNOWN';
}

function headersOf(headers: readonly Message[]): Readonly<Record<string, string>> {
  return Object.fromEntries(headers.map((header) => [header.text(1) ?? '', header.text(2) ?? '']));
}
