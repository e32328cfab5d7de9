/**
 * However an exchange ends, its request body must not stay in memory, because it no longer counts
 * toward the bound on all connections. These tests measure the buffers of their own process.
 *
 * Clients keep their connections open, and the clock stands still, so no timeout frees a body.
 *
 * @ownProcess It measures the memory of the process.
 */
import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { MAX_READ_BYTES } from '../../src/request/body/request-fields.ts';
import { openSession } from '../support/clients/node-http2.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { ProxyOptions } from '../support/instances/proxy.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { limitSet, noLimits } from '../support/stand-ins/limit-set.ts';
import { startRawUpstream } from '../support/stand-ins/raw-upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';

setFlagsFromString('--expose-gc');
const collectGarbage: NodeJS.GCFunction = runInNewContext('gc');

/** The operating system does not accept this much for a server that does not read. */
const BODY_BYTES = 6_000_000;
const BODY = Buffer.from('{"user":"ann"}'.padEnd(BODY_BYTES));
const HOUR_MS = 3_600_000;
const OK = 'HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n';
const UNAUTHORIZED = 'HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n';

/** Why Sluice holds the whole body. */
type Reason = 'a key from the body' | 'requestBufferBytes';

/** A request without Content-Length. `BODY` has been written, but not its end. */
interface Upload {
  /** The status of the response. It is 0 until the response arrives. */
  status(): number;
  end(): void;
  sendMore(): void;
  abort(): void;
}

interface Sluice {
  readonly port: number;
  /** It is undefined for a gateway without a configuration. */
  readonly adminUrl?: string;
  /** Advances the clock. */
  readonly skip: (ms: number) => void;
}

/** One way in which an exchange ends. */
interface Ending {
  readonly name: string;
  /** The status that the client gets, or 0 if it leaves. */
  readonly status: number;
  /** Ends the exchange, once Sluice holds the body. */
  readonly cause: (upload: Upload, sluice: Sluice) => void | Promise<void>;
  /** Handles a connection to the upstream. */
  readonly serve?: (socket: Socket) => void;
  /** Further settings of the limit. With them, an earlier request has used up the limit. */
  readonly exhaustedLimit?: object;
  /** Options of a gateway that no configuration can describe. */
  readonly gateway?: ProxyOptions;
  readonly onlyWith?: Reason;
}

const end = (upload: Upload): void => upload.end();
const sendMore = (upload: Upload): void => upload.sendMore();
const throwBug = (): never => assert.fail('a bug');

const ENDINGS: readonly Ending[] = [
  { name: 'an eviction', status: 503, cause: sendMore, gateway: { connectionBytes: 6_500_000 } },
  { name: 'a body that is too large', status: 413, cause: sendMore },
  { name: 'a timeout', status: 408, cause: (_upload, { skip }) => skip(HOUR_MS) },
  { name: 'an abort', status: 0, cause: (upload) => upload.abort() },
  { name: 'a success', status: 200, cause: end, serve: respondAfterBody },
  {
    name: 'an early response',
    status: 401,
    cause: end,
    serve: (socket) => socket.once('data', () => socket.pause().write(UNAUTHORIZED)),
  },
  {
    name: 'a failure of the upstream',
    status: 502,
    cause: end,
    serve: (socket) => socket.once('data', () => socket.resetAndDestroy()),
  },
  {
    name: 'a denial',
    status: 429,
    cause: end,
    exhaustedLimit: {},
    onlyWith: 'a key from the body',
  },
  {
    name: 'an abort in a queue',
    status: 0,
    cause: async (upload, { adminUrl }) => {
      upload.end();
      await eventually('the request is in the queue', async () => {
        const metrics = await (await fetch(`${adminUrl}/metrics`)).text();
        return /^sluice_queue_length\S* 1$/m.test(metrics);
      });
      upload.abort();
    },
    exhaustedLimit: { wait: '2m' },
    onlyWith: 'a key from the body',
  },
  {
    name: 'a bug',
    status: 500,
    cause: end,
    gateway: { limits: limitSet(throwBug) },
    onlyWith: 'a key from the body',
  },
];

const PROTOCOLS = { 'HTTP/1.1': uploadWithHttp1, 'HTTP/2': uploadWithHttp2 };

for (const ending of ENDINGS) {
  const reasons: Reason[] = ['a key from the body', 'requestBufferBytes'];
  for (const reason of ending.onlyWith === undefined ? reasons : [ending.onlyWith]) {
    for (const [protocol, startUpload] of Object.entries(PROTOCOLS)) {
      test(`${ending.name} releases the body, with ${reason} and ${protocol}`, async (t) => {
        const sluice = await startSluice(t, ending, reason);
        const before = bufferBytes();
        const heldBytes = (): number => bufferBytes() - before;

        const upload = await startUpload(t, sluice.port);
        await eventually('the body is held', () => heldBytes() > 0.8 * BODY_BYTES);
        await ending.cause(upload, sluice);

        await eventually(
          () => `status ${ending.status}; got ${upload.status()}`,
          () => upload.status() === ending.status,
        );
        await eventually('the body is released', () => heldBytes() < 0.1 * BODY_BYTES);
      });
    }
  }
}

/** Returns the bytes of all buffers that are still referenced. */
function bufferBytes(): number {
  collectGarbage();
  // The second collection waits until another thread has freed the buffers of the first.
  collectGarbage({ type: 'minor' });
  return process.memoryUsage().arrayBuffers;
}

function respondAfterBody(socket: Socket): void {
  let bytes = 0;
  socket.on('data', (chunk) => {
    bytes += chunk.length;
    if (bytes > BODY_BYTES) socket.write(OK);
  });
}

/** Starts Sluice and its upstream. */
async function startSluice(
  t: TestContext,
  { serve, exhaustedLimit, gateway }: Ending,
  reason: Reason,
): Promise<Sluice> {
  const { clock, skip } = manualMonotonicClock();
  const server = await startRawUpstream(
    serve ?? ((socket) => socket.on('data', () => socket.write(OK))),
  );
  t.after(() => server.close());
  const readsKey = reason === 'a key from the body';
  const upstream = readsKey ? {} : { requestBufferBytes: MAX_READ_BYTES };

  if (gateway !== undefined) {
    const body = { paths: ['user'], keyAndConditionPaths: [], isRequired: true };
    const limits = { ...(gateway.limits ?? noLimits), ...(readsKey ? { body } : {}) };
    const options = { ...gateway, servers: [server.url], upstream, limits, clock };
    return { port: (await startProxyOnly(t, options)).port, skip };
  }

  const key = readsKey ? { key: 'body:user', whenMissing: 'deny' } : { key: 'ip' };
  const config = {
    upstreams: { app: { servers: [server.url], ...upstream } },
    routes: [{ upstream: 'app', limits: ['logins'] }],
    limits: { logins: { ...key, rate: '1/1m', ...exhaustedLimit } },
  };
  const app = await startInProcess(config, clock);
  t.after(async () => {
    // A shutdown waits for time to pass.
    using _ticks = setInterval(() => skip(HOUR_MS), 10);
    await app[Symbol.asyncDispose]();
  });
  if (exhaustedLimit !== undefined) {
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(app.url, { method: 'POST', headers, body: '{"user":"ann"}' });
    assert.equal(response.status, 200);
  }
  return { port: app.port, adminUrl: app.adminUrl, skip };
}

async function uploadWithHttp1(t: TestContext, port: number): Promise<Upload> {
  const client = await RawClient.open(t, port);
  const sendChunk = (onWritten?: () => void): void => {
    client.send(`${BODY_BYTES.toString(16)}\r\n`);
    client.socket.write(BODY);
    client.socket.write('\r\n', onWritten);
  };
  client.send('POST / HTTP/1.1\r\nHost: h\r\nContent-Type: application/json\r\n');
  client.send('Transfer-Encoding: chunked\r\n\r\n');
  await new Promise<void>((resolve) => sendChunk(resolve));
  return {
    status: () => Number(client.text.split(' ')[1] ?? 0),
    end: () => client.send('0\r\n\r\n'),
    sendMore: sendChunk,
    abort: () => client.socket.resetAndDestroy(),
  };
}

async function uploadWithHttp2(t: TestContext, port: number): Promise<Upload> {
  const session = openSession(t, `http://127.0.0.1:${port}`);
  const stream = session.request({ ':method': 'POST', 'content-type': 'application/json' });
  let status = 0;
  stream.on('error', () => {}).resume();
  stream.on('response', (fields) => {
    status = fields[':status'] ?? 0;
  });
  await new Promise((resolve) => stream.write(BODY, resolve));
  return {
    status: () => status,
    end: () => stream.end(),
    sendMore: () => stream.write(BODY),
    abort: () => stream.destroy(new Error('the client leaves')),
  };
}
