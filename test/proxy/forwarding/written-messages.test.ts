/**
 * The writing side of the proxy, with the parsers of Node.js as the oracle: they read from the
 * forwarded bytes exactly the messages that Sluice has accepted. All messages of a test share one
 * connection to the oracle, so that a surplus or missing byte breaks the next message.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import http2 from 'node:http2';
import type { AddressInfo, Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import fc from 'fast-check';
import type { Meter } from '../../../src/limiter/deciding/request-decision.ts';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import type { LimitSet } from '../../../src/limiter/limit-set.ts';
import { openSession } from '../../support/clients/node-http2.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import {
  END_STREAM,
  FRAMES,
  frame,
  headers,
  RawHttp2Client,
} from '../../support/clients/raw-http2.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import { route, startProxyOnly } from '../../support/instances/proxy.ts';
import { DENIED, limitSet } from '../../support/stand-ins/limit-set.ts';
import { eventually } from '../../support/time/eventually.ts';

type Version = 'HTTP/1.1' | 'HTTP/2';
type IncomingRequest = http.IncomingMessage | http2.Http2ServerRequest;

/** What the responses of `node:http` and `node:http2` have in common. */
interface OutgoingResponse extends NodeJS.WritableStream {
  setHeader(name: string, value: number): unknown;
  writeHead(status: number): unknown;
  addTrailers(fields: Record<string, string>): void;
}

const VERSIONS: readonly Version[] = ['HTTP/1.1', 'HTTP/2'];
const MAX_FRAME_BYTES = 16_384;
/** Five of these parts exceed what Sluice buffers before it forwards a body. */
const LARGE_PART = 'x'.repeat(MAX_FRAME_BYTES);

/** The content of a request or response. */
interface Content {
  readonly parts: readonly string[];
  readonly hasLength: boolean;
  /** The value of the trailer field `x-sum`. */
  readonly trailer: string | undefined;
}

const contents: fc.Arbitrary<Content> = fc.record({
  parts: fc.oneof(
    fc.constant([]),
    fc.array(
      fc.constantFrom(
        '',
        'x',
        '0\r\n\r\n',
        'GET /smuggled HTTP/1.1\r\nHost: h\r\n\r\n',
        LARGE_PART,
      ),
    ),
    fc.constant(Array.from({ length: 5 }, () => LARGE_PART)),
  ),
  hasLength: fc.boolean(),
  trailer: fc.constantFrom(undefined, '1', ''),
});

interface SentRequest extends Content {
  readonly method: string;
  /** `/denied` is throttled, and the limits of `/read` read the body. */
  readonly path: string;
  /** Flat. */
  readonly fields: readonly string[];
  /** The client violates the framing instead of sending the end of the request. */
  readonly isBroken: boolean;
  /** Each part arrives in a read of its own. */
  readonly isSlow: boolean;
}

const requests: fc.Arbitrary<SentRequest> = fc
  .tuple(
    contents,
    fc.record({
      method: fc.constantFrom('POST', 'PUT', 'GET', 'DELETE'),
      path: fc.constantFrom('/plain', '/plain', '/read', '/denied'),
      fields: fc.constantFrom(
        [],
        ['trailer', 'x-sum'],
        ['te', 'trailers'],
        ['content_length', '7'],
      ),
      isBroken: fc.constantFrom(false, false, false, true),
      isSlow: fc.boolean(),
    }),
  )
  .map(([content, rest]) => ({
    ...content,
    ...rest,
    isBroken: rest.isBroken && !content.hasLength,
  }));

/** Starts a server of Node.js. Its `errors` are those of its parser. */
async function startOracle(
  t: TestContext,
  version: Version,
  listener: (request: IncomingRequest, response: OutgoingResponse) => void,
): Promise<{ origin: string; errors: Error[] }> {
  const errors: Error[] = [];
  const sockets: Socket[] = [];
  const server = version === 'HTTP/2' ? http2.createServer(listener) : http.createServer(listener);
  server.on('connection', (socket: Socket) => sockets.push(socket));
  server.on('sessionError', (error: Error) => errors.push(error));
  server.on('clientError', (error: NodeJS.ErrnoException, socket: Socket) => {
    // Sluice closes the connection to abort a request that it has begun to forward.
    const isAborted = error.code === 'HPE_INVALID_EOF_STATE' || error.code === 'ECONNRESET';
    if (!isAborted) errors.push(error);
    socket.destroy();
  });

  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return { origin: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, errors };
}

function http1Writes({
  method,
  path,
  fields,
  parts,
  hasLength,
  trailer,
  isBroken,
}: SentRequest): string[] {
  const field = fields.length === 0 ? '' : `${fields.join(': ')}\r\n`;
  const start = `${method} ${path} HTTP/1.1\r\nHost: h\r\n${field}`;
  if (hasLength) return [`${start}Content-Length: ${parts.join('').length}\r\n\r\n`, ...parts];

  const chunks = parts
    .filter((part) => part !== '')
    .map((part) => `${part.length.toString(16)}\r\n${part}\r\n`);
  const trailers = trailer === undefined ? '' : `x-sum: ${trailer}\r\nContent-Length: 3\r\n`;
  const end = isBroken ? '0\n\n' : `0\r\n${trailers}\r\n`;
  return [`${start}Transfer-Encoding: chunked\r\n\r\n`, ...chunks, end];
}

function http2Writes({
  method,
  path,
  fields,
  parts,
  hasLength,
  trailer,
  isBroken,
}: SentRequest): string[] {
  const start = [':method', method, ':scheme', 'http', ':path', path, ':authority', 'h', ...fields];
  if (hasLength) start.push('content-length', String(parts.join('').length));

  let end =
    trailer === undefined ? frame(FRAMES.data, END_STREAM, 1) : headers(1, ['x-sum', trailer]);
  if (isBroken) end = headers(1, ['x-sum', '1\r\n\r\nGET /smuggled HTTP/1.1']);
  return [headers(1, start, 0), ...parts.map((part) => frame(FRAMES.data, 0, 1, part)), end];
}

/** Sends a request on a new connection, which the caller closes. */
async function send(
  t: TestContext,
  port: number,
  version: Version,
  request: SentRequest,
): Promise<RawClient> {
  const client =
    version === 'HTTP/2' ? await RawHttp2Client.connect(t, port) : await RawClient.open(t, port);
  client.socket.setNoDelay();
  const writes = version === 'HTTP/2' ? http2Writes(request) : http1Writes(request);
  for (const text of request.isSlow ? writes : [writes.join('')]) {
    client.send(text);
    await nextIteration();
  }
  return client;
}

/** What a parser has read of a complete message. */
interface Parsed {
  readonly start: string;
  readonly body: string;
  readonly trailer: unknown;
}

async function checkRequests(
  t: TestContext,
  clientVersion: Version,
  upstreamVersion: Version,
): Promise<void> {
  const parsed: Parsed[] = [];
  const oracle = await startOracle(t, upstreamVersion, (request, response) => {
    let body = '';
    request.on('error', () => {});
    request.on('data', (chunk: Buffer) => {
      body += chunk.toString('latin1');
    });
    request.on('end', () => {
      if (request.aborted) return;
      parsed.push({
        start: `${request.method} ${request.url}`,
        body,
        trailer: request.trailers['x-sum'],
      });
      response.end();
    });
  });
  const plain = limitSet(({ path }) => (path === '/denied' ? DENIED : UNLIMITED));
  const reading: LimitSet = {
    ...plain,
    body: { paths: ['user'], keyAndConditionPaths: [], isRequired: false },
  };
  const { port, events } = await startProxyOnly(t, {
    servers: [oracle.origin],
    upstream: { http2: upstreamVersion === 'HTTP/2', maxConnections: 1 },
    routes: [
      route({ name: 'read', match: { path: '/read' }, limits: reading }),
      route({ limits: plain }),
    ],
  });

  const property = fc.asyncProperty(
    fc.array(requests, { minLength: 1, maxLength: 4 }),
    async (sent) => {
      parsed.length = 0;
      oracle.errors.length = 0;
      for (const request of [...sent, LAST_REQUEST]) {
        events.length = 0;
        const client = await send(t, port, clientVersion, request);
        await eventually('the end of the request', () => events.length > 0);
        client.socket.destroy();
      }

      const accepted = [...sent, LAST_REQUEST].filter(
        ({ path, isBroken }) => path !== '/denied' && !isBroken,
      );
      assert.deepEqual(oracle.errors, []);
      assert.deepEqual(
        parsed.map(({ start, body }) => ({ start, body })),
        accepted.map(({ method, path, parts }) => ({
          start: `${method} ${path}`,
          body: parts.join(''),
        })),
      );
      // A request with Content-Length may lose its trailers.
      for (const [i, { hasLength, trailer }] of accepted.entries()) {
        if (!hasLength) assert.equal(parsed[i]?.trailer, trailer);
      }
    },
  );
  await fc.assert(property, { numRuns: randomRuns(200), examples: [[[ONLY_TRAILERS]]] });
}

const LAST_REQUEST: SentRequest = {
  method: 'GET',
  path: '/last',
  fields: [],
  parts: [],
  hasLength: true,
  trailer: undefined,
  isBroken: false,
  isSlow: false,
};
const ONLY_TRAILERS: SentRequest = {
  ...LAST_REQUEST,
  method: 'POST',
  hasLength: false,
  trailer: '1',
};

interface SentResponse extends Content {
  readonly status: number;
  /** The method of the request. */
  readonly method: string;
  /** Each part arrives in a read of its own. */
  readonly isSlow: boolean;
}

const responses: fc.Arbitrary<SentResponse> = fc
  .tuple(
    contents,
    fc.constantFrom(200, 200, 200, 204, 304),
    fc.constantFrom('GET', 'GET', 'HEAD'),
    fc.boolean(),
  )
  .map(([content, status, method, isSlow]) => {
    const hasBody = status === 200 && method === 'GET';
    // The client of Node.js closes its connection after a response to HEAD without a length.
    if (!hasBody)
      return {
        parts: [],
        hasLength: method === 'HEAD',
        trailer: undefined,
        status,
        method,
        isSlow,
      };
    // After an empty write, the HTTP/2 server of Node.js 24 can send wrong bytes.
    return {
      ...content,
      parts: content.parts.filter((part) => part !== ''),
      status,
      method,
      isSlow,
    };
  });

async function respond(response: OutgoingResponse, sent: SentResponse): Promise<void> {
  const { status, parts, hasLength, trailer, isSlow } = sent;
  if (hasLength) response.setHeader('content-length', parts.join('').length);
  response.writeHead(status);

  for (const part of parts) {
    response.write(part, 'latin1');
    if (isSlow) await nextIteration().then(nextIteration);
  }
  if (trailer !== undefined) response.addTrailers({ 'x-sum': trailer });
  response.end();
}

/** A meter that edits responses can have nothing left to send at their end. */
const METER_WITH_EMPTY_REST: Meter = {
  body: undefined,
  awaitsUsage: false,
  awaitsMoney: false,
  isLlmCall: false,
  rejected: () => false,
  begin: () => {},
  data: (chunk) => chunk,
  end: () => Buffer.alloc(0),
};

/**
 * Returns a function that gets a response with a client of Node.js, always on the same connection.
 */
function clientOf(
  t: TestContext,
  port: number,
  version: Version,
): (method: string) => Promise<Omit<Parsed, 'start'>> {
  if (version === 'HTTP/2') {
    const session = openSession(t, `http://127.0.0.1:${port}`);
    return async (method) => {
      const stream = session.request({ ':method': method, ':path': '/' });
      let trailer: unknown;
      stream.on('trailers', (fields) => {
        trailer = fields['x-sum'];
      });
      return { body: Buffer.concat(await stream.toArray()).toString('latin1'), trailer };
    };
  }

  const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
  t.after(() => agent.destroy());
  let isFirst = true;
  return async (method) => {
    const request = http.request({ host: '127.0.0.1', port, method, agent }).end();
    const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
      request.on('response', resolve).on('error', reject);
    });
    const body = Buffer.concat(await response.toArray()).toString('latin1');
    assert.ok(isFirst || request.reusedSocket, 'the parser has accepted all earlier bytes');
    isFirst = false;
    return { body, trailer: response.trailers['x-sum'] };
  };
}

async function checkResponses(
  t: TestContext,
  clientVersion: Version,
  upstreamVersion: Version,
): Promise<void> {
  const pending: SentResponse[] = [];
  const upstream = await startOracle(t, upstreamVersion, (_request, response) => {
    void respond(response, pending.pop() ?? assert.fail('a request that the client did not send'));
  });
  const charges = { settle: () => {}, meter: METER_WITH_EMPTY_REST };
  const { port } = await startProxyOnly(t, {
    servers: [upstream.origin],
    upstream: { http2: upstreamVersion === 'HTTP/2' },
    limits: limitSet(() => ({ ...UNLIMITED, charges })),
  });
  const get = clientOf(t, port, clientVersion);

  const property = fc.asyncProperty(responses, async (sent) => {
    pending.push(sent);
    const { body, trailer } = await get(sent.method);
    assert.equal(body, sent.parts.join(''));
    if (!sent.hasLength) assert.equal(trailer, sent.trailer);
  });
  const onlyTrailers = {
    status: 200,
    method: 'GET',
    parts: [],
    hasLength: false,
    trailer: '1',
    isSlow: false,
  };
  await fc.assert(property, { numRuns: randomRuns(300), examples: [[onlyTrailers]] });
}

for (const client of VERSIONS) {
  for (const upstream of VERSIONS) {
    describe(`between an ${client} client and an ${upstream} upstream`, () => {
      test('the upstream reads exactly the accepted requests', (t) =>
        checkRequests(t, client, upstream));
      test('the client reads exactly the responses', (t) => checkResponses(t, client, upstream));
    });
  }
}
