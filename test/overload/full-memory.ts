/**
 * Clients that fill the memory of an instance in every way at once, in a container with a real
 * limit. The kernel kills a process that exceeds it.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect as connectHttp2, createServer as createHttp2Server } from 'node:http2';
import type { AddressInfo, Socket } from 'node:net';
import { connect, createServer } from 'node:net';
import { request } from '../support/clients/http.ts';
import { FRAMES, frame, headers, PREFACE } from '../support/clients/raw-http2.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { metric } from '../support/instances/metrics.ts';
import { limitMemory } from '../support/machine/memory-limit.ts';

const DOCKERFILE = readFileSync(new URL('../../Dockerfile', import.meta.url), 'utf8');
const env = {
  NODE_OPTIONS: /^ENV NODE_OPTIONS=(\S+)$/m.exec(DOCKERFILE)?.[1] ?? assert.fail('no NODE_OPTIONS'),
};
const CONNECTIONS = 4_000;
/** All limits apply to one route, so each request adds one counter per limit. */
const LIMITS = Array.from({ length: 10 }, (_, i) => `limit-${i}`);
const PIPELINED = 50;

interface Upstream extends AsyncDisposable {
  readonly origin: string;
  readonly grpcOrigin: string;
}

const BIG_RESPONSE = `HTTP/1.1 200 OK\r\nContent-Length: 10000\r\n\r\n${'x'.repeat(10_000)}`;

/** Never responds to `/slow`, and never reads a gRPC call. */
async function startHttpAndGrpcUpstreams(): Promise<Upstream> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('close', () => sockets.delete(socket));
    socket.on('error', () => undefined);
    socket.on('data', (bytes) => {
      if (bytes.includes('GET /big')) socket.write(BIG_RESPONSE);
      else if (!bytes.includes('GET /slow')) socket.write('HTTP/1.1 204 No Content\r\n\r\n');
    });
  });
  server.listen({ port: 0, host: '127.0.0.1', backlog: 4_096 });
  await once(server, 'listening');

  const grpc = createHttp2Server({ maxSessionMemory: 1_000 });
  grpc.on('connection', (socket: Socket) => sockets.add(socket));
  grpc.on('stream', (stream) => stream.on('error', () => undefined));
  await once(grpc.listen(0, '127.0.0.1'), 'listening');
  return {
    grpcOrigin: `http://127.0.0.1:${(grpc.address() as AddressInfo).port}`,
    origin: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.asyncDispose]: async () => {
      for (const socket of sockets) socket.destroy();
      server.close();
      grpc.close();
    },
  };
}

const configOf = (upstream: Upstream): object => ({
  listen: '127.0.0.1:0',
  admin: { listen: '127.0.0.1:0' },
  log: { access: 'off' },
  upstreams: {
    app: {
      servers: [upstream.origin],
      maxConnections: 10_000,
      timeout: '300s',
      connectTimeout: '60s',
    },
    grpc: { servers: [upstream.grpcOrigin], http2: true, timeout: '300s' },
  },
  routes: [
    { match: { path: '/keys' }, upstream: 'app', limits: LIMITS },
    { match: { path: '/upload' }, upstream: 'grpc' },
    { upstream: 'app' },
  ],
  limits: Object.fromEntries(
    LIMITS.map((name) => [name, { key: 'header:x-api-key', rate: '100/1h' }]),
  ),
});

/**
 * Opens connections from 200 addresses, each with 60 KB of requests queued behind an unanswered
 * one.
 */
export async function fillBuffers({ port }: Gateway): Promise<Socket[]> {
  const slow = 'GET /slow HTTP/1.1\r\nHost: a\r\n\r\n';
  const pipelined = Buffer.from(slow.repeat(60_000 / slow.length));
  const sockets: Socket[] = [];
  for (let i = 0; i < CONNECTIONS; i++) {
    const socket = connect({ port, host: '127.0.0.1', localAddress: `127.0.1.${1 + (i % 200)}` });
    socket.on('error', () => undefined);
    socket.resume();
    socket.write(pipelined);
    sockets.push(socket);
    if (i % 50 === 0) await once(socket, 'connect');
  }
  return sockets;
}

/**
 * Opens HTTP/2 connections from 200 addresses, each with a hundred requests that have large
 * headers, and whose responses it does not accept.
 */
export async function fillStreams({ port }: Gateway): Promise<Socket[]> {
  const noWindow = frame(FRAMES.settings, 0, 0, '\0\x04\0\0\0\0');
  const fields = [
    ':method',
    'GET',
    ':scheme',
    'http',
    ':path',
    '/big',
    ':authority',
    'a',
    'x',
    'x'.repeat(10_000),
  ];
  let requests = '';
  for (let id = 1; id < 200; id += 2) requests += headers(id, fields);
  const bytes = Buffer.from(PREFACE + noWindow + requests, 'latin1');
  const sockets: Socket[] = [];
  for (let i = 0; i < 200; i++) {
    const socket = connect({ port, host: '127.0.0.1', localAddress: `127.0.1.${1 + (i % 200)}` });
    socket.on('error', () => undefined);
    socket.resume();
    socket.write(bytes);
    sockets.push(socket);
    if (i % 10 === 0) await once(socket, 'connect');
  }
  return sockets;
}

/** Opens 20 HTTP/2 connections, each with a hundred gRPC uploads that the upstream does not read. */
export async function fillUploads({ port, url }: Gateway): Promise<Socket[]> {
  const content = Buffer.alloc(1024 ** 2);
  const fields = { ':method': 'POST', ':path': '/upload', 'content-type': 'application/grpc' };
  const sockets: Socket[] = [];
  for (let i = 0; i < 20; i++) {
    const socket = connect({ port, host: '127.0.0.1', localAddress: `127.0.1.${1 + i}` });
    sockets.push(socket);
    const session = connectHttp2(url, { createConnection: () => socket, maxSessionMemory: 1_000 });
    session.on('error', () => undefined);
    await once(session, 'connect');
    for (let n = 0; n < 100; n++)
      session
        .request(fields)
        .on('error', () => undefined)
        .write(content);
  }
  return sockets;
}

/** Sends requests that all have new keys. */
async function makeUpKeys({ port }: Gateway, counters: number): Promise<void> {
  const socket = connect(port, '127.0.0.1');
  const closed = once(socket, 'close').then(() =>
    assert.fail('the instance closed the connection'),
  );
  closed.catch(() => undefined);
  let responses = 0;
  let answered = (): void => undefined;
  socket.setEncoding('latin1').on('data', (text: string) => {
    responses += text.split('HTTP/1.1 ').length - 1;
    if (responses >= PIPELINED) answered();
  });
  for (let key = 0; key * LIMITS.length < counters; ) {
    responses = 0;
    const done = new Promise<void>((resolve) => {
      answered = resolve;
    });
    let text = '';
    for (let i = 0; i < PIPELINED; i++)
      text += `GET /keys HTTP/1.1\r\nHost: a\r\nX-Api-Key: made-up-${key++}\r\n\r\n`;
    socket.write(text);
    await Promise.race([done, closed]);
  }
  socket.destroy();
}

/**
 * Asserts that an instance survives, and serves another client, while `fill` occupies its memory.
 * @param counters how many counters clients create meanwhile: about twice as many as fit
 */
export async function assertServesWithFullMemory(
  mebibytes: number,
  counters: number,
  fill: (gateway: Gateway) => Promise<Socket[]>,
): Promise<void> {
  await using memory = limitMemory(mebibytes * 1024 ** 2);
  await using upstream = await startHttpAndGrpcUpstreams();
  await using gateway = await startAsChildProcess({ config: configOf(upstream), memory, env });
  const [sockets] = await Promise.all([fill(gateway), makeUpKeys(gateway, counters)]);
  assert.equal((await request({ port: gateway.port })).status, 204);
  assert.ok(
    (await metric(gateway.adminUrl, /^sluice_connections_closed_total\{reason="memory"\}/)) > 0,
  );
  assert.ok(
    (await metric(gateway.adminUrl, /^sluice_counters_evicted_total\{sharing="local"\}/)) > 0,
  );
  assert.equal(gateway.exit(), undefined);
  for (const socket of sockets) socket.destroy();
}
