/** Real transfers through a gateway share a budget, whatever their protocol and direction. */
import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { createServer, request } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { request as requestWithTls } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import type { Readable, Writable } from 'node:stream';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import {
  QUANTUM_BYTES,
  ReadScheduler,
  TRANSFER_BUDGET_BYTES,
} from '../../src/overload/read-scheduler.ts';
import { PARTIAL_HEADER_BYTES } from '../../src/overload/transfer.ts';
import { openSession } from '../support/clients/node-http2.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import { FRAMES, frame, GET, headers, PREFACE } from '../support/clients/raw-http2.ts';
import { createCertificates } from '../support/inputs/certificates.ts';
import { tlsWith } from '../support/inputs/listener-tls.ts';
import type { ProxyOptions } from '../support/instances/proxy.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { DENIED, limitSet } from '../support/stand-ins/limit-set.ts';
import { eventually } from '../support/time/eventually.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';
import { repeatUntil } from '../support/time/repeat-until.ts';

const MEBIBYTE = 1_048_576;
const BLOCK = Buffer.alloc(4 * MEBIBYTE, 'x');
const TIMEOUT_MS = 200;
const UPGRADE = { Connection: 'Upgrade', Upgrade: 'websocket' };

interface Kind {
  readonly direction: 'download' | 'upload';
  readonly client: 'HTTP/1.1' | 'TLS' | 'HTTP/2' | 'WebSocket';
  readonly hasHttp2Upstream?: boolean;
}

const KINDS: readonly Kind[] = [
  { direction: 'download', client: 'HTTP/1.1' },
  { direction: 'download', client: 'TLS' },
  { direction: 'download', client: 'WebSocket' },
  { direction: 'download', client: 'HTTP/1.1', hasHttp2Upstream: true },
  { direction: 'upload', client: 'HTTP/1.1' },
  { direction: 'upload', client: 'TLS' },
  { direction: 'upload', client: 'HTTP/2' },
  { direction: 'upload', client: 'WebSocket' },
];

function nameOf({ direction, client, hasHttp2Upstream }: Kind): string {
  return `${direction}s over ${client}${hasHttp2Upstream ? ' from an HTTP/2 upstream' : ''}`;
}

function sendEndlessly(stream: Writable): void {
  stream.on('error', () => {}).on('drain', () => stream.write(BLOCK));
  stream.write(BLOCK);
}

/** Starts a gateway with endless transfers. `received` has the bytes that each has delivered. */
async function startTransfers(t: TestContext, kind: Kind, count: number, options: ProxyOptions) {
  const received: number[] = [];
  const receive = (stream: Readable): void => {
    const index = received.push(0) - 1;
    stream.on('error', () => {});
    stream.on('data', (chunk: Buffer) => {
      received[index] = (received[index] ?? 0) + chunk.length;
    });
  };
  const isUpload = kind.direction === 'upload';
  const serve = (body: Readable, response: Writable): void =>
    isUpload ? receive(body) : sendEndlessly(response);

  const upstream = kind.hasHttp2Upstream
    ? createHttp2Server({ maxSessionMemory: 1_000 }, serve)
    : createServer(serve).on('upgrade', (_request, socket) => {
        socket.write('HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
        serve(socket, socket);
      });
  upstream.on('connection', (socket: Socket) => t.after(() => socket.destroy()));
  await once(upstream.listen(0, '127.0.0.1'), 'listening');
  t.after(() => upstream.close());
  const upstreamPort = (upstream.address() as AddressInfo).port;

  const gateway = await startProxyOnly(t, {
    ...options,
    servers: [`http://127.0.0.1:${upstreamPort}`],
    upstream: { ...options.upstream, http2: kind.hasHttp2Upstream === true, maxConnections: 1_000 },
    ...(kind.client === 'TLS' && { tls: tlsWith([await createCertificates()]) }),
  });
  for (let i = 0; i < count; i++) connect(t, kind, gateway.port, isUpload ? undefined : receive);
  return { ...gateway, upstreamPort, received };
}

/** Begins a download that `receive` reads, or an upload if there is no such function. */
function connect(
  t: TestContext,
  { client }: Kind,
  port: number,
  receive: ((stream: Readable) => void) | undefined,
): void {
  const method = receive === undefined && client !== 'WebSocket' ? 'POST' : 'GET';
  const use = receive ?? sendEndlessly;
  if (client === 'HTTP/2') {
    use(openSession(t, `http://127.0.0.1:${port}`).request({ ':method': method }));
    return;
  }

  const fields = client === 'WebSocket' ? UPGRADE : {};
  const target = { host: '127.0.0.1', port, method, headers: fields, agent: false };
  const sent =
    client === 'TLS' ? requestWithTls({ ...target, rejectUnauthorized: false }) : request(target);
  t.after(() => sent.destroy());
  sent.on('error', () => {}).on('response', (response: IncomingMessage) => receive?.(response));
  sent.on('upgrade', (_response, socket) => {
    t.after(() => socket.destroy());
    use(socket);
  });
  if (method === 'POST') sendEndlessly(sent);
  else sent.end();
}

/** Collects all sockets that this process opens or accepts from now on. */
function watchSockets(t: TestContext): Socket[] {
  const sockets: Socket[] = [];
  const add = (message: unknown): void => void sockets.push((message as { socket: Socket }).socket);
  for (const channel of ['net.client.socket', 'net.server.socket']) {
    subscribe(channel, add);
    t.after(() => unsubscribe(channel, add));
  }
  return sockets;
}

/** Returns a clock whose time passes only in `stall`, between two checks of the timeouts. */
function stallingClock() {
  const { clock, skip } = manualMonotonicClock();
  let ticks = 0;
  const every: typeof clock.every = (ms, tick) =>
    clock.every(ms, () => {
      tick();
      ticks++;
    });
  const awaitTimeoutChecks = (): Promise<unknown> => {
    const goal = ticks + 4;
    return eventually('the checks of the timeouts', () => ticks >= goal);
  };

  const stall = async (ms: number): Promise<void> => {
    await awaitTimeoutChecks();
    skip(ms);
    await awaitTimeoutChecks();
  };
  return { clock: { ...clock, every }, stall };
}

/** Stands in for other transfers, which use the whole budget and keep the queue from advancing. */
function occupyBudget(t: TestContext) {
  const isUsed = t.mock.method(ReadScheduler.prototype, 'isTransferBudgetUsed', () => true);
  const queue = t.mock.method(ReadScheduler.prototype, 'queueTransfer', () => {});
  return {
    isKeepingOneWaiting: (): boolean => queue.mock.callCount() === 1,
    waitingAddress: (): string | undefined => queue.mock.calls[0]?.arguments[0],
    leave(): void {
      const waiting = queue.mock.calls[0]?.arguments[1];
      isUsed.mock.restore();
      queue.mock.restore();
      waiting?.resume();
    },
  };
}

describe('the bytes that the gateway reads in one iteration of the event loop', () => {
  const COUNT = 100;

  // Each of these moves up to a gigabyte. The next suite shows that every kind obeys the budget.
  for (const kind of [
    { direction: 'download', client: 'TLS' },
    { direction: 'download', client: 'WebSocket' },
    { direction: 'upload', client: 'HTTP/1.1' },
    { direction: 'upload', client: 'HTTP/2' },
  ] as const) {
    test(`are bounded for ${COUNT} ${nameOf(kind)}, and each transfer moves`, async (t) => {
      const sockets = watchSockets(t);
      const { port, upstreamPort, received } = await startTransfers(t, kind, COUNT, {});
      const haveAll = (bytes: number): boolean =>
        received.length === COUNT && Math.min(...received) >= bytes;
      await eventually('the start of all transfers', () => haveAll(MEBIBYTE));

      const own = sockets.filter(
        (each) => each.localPort === port || each.remotePort === upstreamPort,
      );
      const bytesRead = (): number => own.reduce((total, each) => total + each.bytesRead, 0);
      const goal = Math.min(...received) + QUANTUM_BYTES;
      let total = 0;
      let aboveBudget = 0;
      while (!haveAll(goal)) {
        const before = bytesRead();
        await nextIteration();
        const bytes = bytesRead() - before;
        total += bytes;
        aboveBudget += Math.max(0, bytes - TRANSFER_BUDGET_BYTES);
      }

      // Each running transfer completes one read after the budget is used, or its HTTP/2 window.
      t.diagnostic(`${aboveBudget} of ${total} bytes were above the budget`);
      assert.ok(aboveBudget < total / 4, `${aboveBudget} of ${total} bytes were above the budget`);
    });
  }
});

describe('no timeout ends', () => {
  for (const kind of KINDS) {
    test(`${nameOf(kind)} while they wait for other transfers`, async (t) => {
      const { clock, stall } = stallingClock();
      const others = occupyBudget(t);
      const { events, received } = await startTransfers(t, kind, 1, {
        clock,
        server: { streamIdleTimeoutMs: TIMEOUT_MS, requestTimeoutMs: TIMEOUT_MS },
        upstream: { timeoutMs: TIMEOUT_MS, bodyTimeoutMs: TIMEOUT_MS },
      });
      await eventually('the wait of the transfer', others.isKeepingOneWaiting);

      await stall(100 * TIMEOUT_MS);
      assert.ok((received[0] ?? 0) < MEBIBYTE, 'the transfer is stopped');

      others.leave();
      await eventually('the rest of the transfer', () => (received[0] ?? 0) > 4 * MEBIBYTE);
      await stall(0);
      assert.deepEqual(events, []);
    });
  }
});

describe('behind a trusted proxy, an upload waits under the address of its client', () => {
  for (const protocol of ['HTTP/1.1', 'HTTP/2']) {
    test(`over ${protocol}`, async (t) => {
      const others = occupyBudget(t);
      const kind = { direction: 'upload', client: 'HTTP/1.1' } as const;
      const { port } = await startTransfers(t, kind, 0, { trustedProxies: ['127.0.0.1'] });
      const url = `http://127.0.0.1:${port}`;
      const fields = { 'x-forwarded-for': '2001:db8::1' };

      const upload =
        protocol === 'HTTP/2'
          ? openSession(t, url).request({ ':method': 'POST', ...fields })
          : request(url, { method: 'POST', headers: fields, agent: false });
      t.after(() => upload.destroy());
      sendEndlessly(upload);
      await eventually('the wait of the upload', others.isKeepingOneWaiting);

      assert.equal(others.waitingAddress(), '2001:db8::/56');
      others.leave();
    });
  }
});

describe('headers that arrive byte by byte are queued like transfers, and are served', () => {
  const COUNT = 300;
  const padding = 'x'.repeat(30);
  const protocols = {
    'HTTP/1.1': { start: '', header: `GET / HTTP/1.1\r\nHost: h\r\nA: ${padding}\r\n\r\n` },
    'HTTP/2': {
      start: PREFACE + frame(FRAMES.settings, 0, 0),
      header: headers(1, [...GET, 'a', padding]),
    },
  };

  for (const [protocol, { start, header }] of Object.entries(protocols)) {
    test(`over ${protocol}`, async (t) => {
      const sockets = watchSockets(t);
      const { gateway, port, events } = await startProxyOnly(t, { limits: limitSet(() => DENIED) });
      const clients: RawClient[] = [];
      while (clients.length < COUNT) clients.push(await RawClient.open(t, port));
      for (const client of clients) client.socket.setNoDelay().write(start, 'latin1');
      await eventually('all connections', () => gateway.connections === COUNT);
      const own = sockets.filter(({ localPort }) => localPort === port);

      const readsByIteration: number[] = [];
      for (const byte of header) {
        const before = own.map(({ bytesRead }) => bytesRead);
        for (const client of clients) client.send(byte);
        await nextIteration();
        readsByIteration.push(own.filter(({ bytesRead }, i) => bytesRead !== before[i]).length);
      }

      // The first reads of each header never wait.
      const maxReads = Math.max(...readsByIteration.slice(10));
      assert.ok(maxReads <= TRANSFER_BUDGET_BYTES / PARTIAL_HEADER_BYTES + 1, `${maxReads} reads`);
      await eventually('all responses', () => events.length === COUNT);
      assert.deepEqual(new Set(events.map(({ status }) => status)), new Set([429]));
    });

    test(`over ${protocol}, even if the wait is longer than headersTimeout`, async (t) => {
      const { clock, stall } = stallingClock();
      const others = occupyBudget(t);
      const { port, event } = await startProxyOnly(t, {
        clock,
        limits: limitSet(() => DENIED),
        server: { headersTimeoutMs: TIMEOUT_MS },
      });
      const client = await RawClient.open(t, port);
      client.socket.setNoDelay().write(start, 'latin1');
      const unsent = [...header];
      const sendByte = (): void => client.send(unsent.shift() ?? '');
      await repeatUntil('the wait of the header', others.isKeepingOneWaiting, sendByte);

      await stall(100 * TIMEOUT_MS);
      others.leave();
      await stall(0);
      client.send(unsent.join(''));

      assert.equal((await event(0)).status, 429);
    });
  }
});
