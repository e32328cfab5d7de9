/**
 * Upstreams that send random responses, and what clients may get from them: their own response, the
 * beginning of it, or an error.
 */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:http';
import type { ClientHttp2Session } from 'node:http2';
import { constants } from 'node:http2';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import fc from 'fast-check';
import { FrameReader } from '../../../src/http/http2/frames.ts';
import { HpackDecoder } from '../../../src/http/http2/hpack.ts';
import { openSession } from '../../support/clients/node-http2.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import {
  END_HEADERS,
  END_STREAM,
  FRAMES,
  frame,
  get,
  headerBlock,
  PREFACE,
  uint32,
} from '../../support/clients/raw-http2.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

/** In random responses: the path of the request, without the slash. */
const TOKEN = '<token>_';

/** A path that no other request has. */
function nextPath(): string {
  return `/t${String(++count).padStart(6, '0')}_`;
}
let count = 0;

/** What a client has received. */
interface Received {
  /** 0: no response. */
  readonly status: number;
  /** Fields that a proxy leaves unchanged. */
  readonly fields: object;
  readonly trailers: object;
  readonly body: string;
  readonly isComplete: boolean;
}

const NOTHING: Received = { status: 0, fields: {}, trailers: {}, body: '', isComplete: false };

const ownFields = (fields: object): object =>
  Object.fromEntries(Object.entries(fields).filter(([name]) => name.startsWith('x-')));

/** Sends a request with the client of Node.js. */
function receive(
  port: number,
  method: string,
  path: string,
  agent: Agent | false,
): Promise<Received> {
  return new Promise((resolve) => {
    const call = request({ port, host: '127.0.0.1', method, path, agent });
    let hasResponse = false;
    call.on('response', (response: IncomingMessage) => {
      hasResponse = true;
      let body = '';
      response.on('data', (chunk: Buffer) => {
        body += chunk.toString('latin1');
      });
      response.on('error', () => {});
      response.on('close', () => {
        const { statusCode: status = 0, headers, trailers, complete: isComplete } = response;
        resolve({
          status,
          fields: ownFields(headers),
          trailers: ownFields(trailers),
          body,
          isComplete,
        });
      });
    });
    call.on('upgrade', (_response, socket) => {
      socket.destroy();
      resolve(NOTHING);
    });
    // An error may also concern the bytes behind a response.
    call.on('error', () => {
      if (!hasResponse) resolve(NOTHING);
    });
    call.end();
  });
}

/** Sends a request on an HTTP/2 connection, which has to remain usable. */
async function receiveHttp2(
  session: ClientHttp2Session,
  method: string,
  path: string,
): Promise<Received> {
  const stream = session.request({ ':method': method, ':path': path });
  let received = NOTHING;
  let body = '';
  stream.on('response', (headers) => {
    received = { ...received, status: headers[':status'] ?? 0, fields: ownFields(headers) };
  });
  stream.on('trailers', (trailers) => {
    received = { ...received, trailers: ownFields(trailers) };
  });
  stream.on('data', (chunk: Buffer) => {
    body += chunk.toString('latin1');
  });
  stream.on('error', () => {});
  await new Promise((resolve) => stream.on('close', resolve));
  assert.notEqual(
    stream.rstCode,
    constants.NGHTTP2_PROTOCOL_ERROR,
    `an invalid response to ${path}`,
  );
  return { ...received, body, isComplete: stream.rstCode === 0 };
}

/** A client that sends some of its requests with HTTP/2. */
function clientOf(
  t: TestContext,
  port: number,
): (isHttp2: boolean, method: string, path: string) => Promise<Received> {
  const agent = new Agent({ keepAlive: true });
  const session = openSession(t, `http://127.0.0.1:${port}`);
  t.after(() => agent.destroy());
  return (isHttp2, method, path) =>
    isHttp2 ? receiveHttp2(session, method, path) : receive(port, method, path, agent);
}

/**
 * Fails if a client has received bytes of another request.
 * @returns the details for further checks
 */
function checkTokens(path: string, received: Received, sent: unknown): string {
  const details = JSON.stringify({ path, received, sent });
  for (const [token] of JSON.stringify(received).matchAll(/t\d{6}_/g))
    assert.equal(`/${token}`, path, details);
  return details;
}

// HTTP/1.1

interface Script {
  readonly text: string;
  /** Where the text is split into several writes. */
  readonly cuts: readonly number[];
  /** The connection is closed after this many bytes. */
  readonly closesAt: number | undefined;
}

const PIECES = [
  ...[
    '\r\n',
    '\r\n\r\n',
    '\n',
    '\r',
    '\0',
    ' ',
    '\t',
    ':',
    ';',
    ',',
    '0',
    '1',
    '5',
    TOKEN,
    'x',
    '\x7f',
    '\xff',
  ],
  ...[
    '0\r\n\r\n',
    `1\r\n${TOKEN}\r\n`,
    'Content-Length: 3\r\n',
    'Transfer-Encoding: chunked\r\n',
    'HTTP/1.1 200 OK\r\n',
  ],
  ...[
    'HTTP/1.1 100 Continue\r\n\r\n',
    'HTTP/1.1 101 Switching Protocols\r\n\r\n',
    'X-A: b\r\n',
    ' folded\r\n',
  ],
];
const BODIES = [
  '',
  TOKEN,
  TOKEN.repeat(3),
  `${TOKEN}\r\n\r\n${TOKEN}`,
  `HTTP/1.1 200 OK\r\n\r\n${TOKEN}`,
];
const STATUSES = [
  '200 OK',
  '200 OK',
  '200 OK',
  '200',
  '404 Not Found',
  '204 No Content',
  '304 x',
  '999 ',
];
const FIELDS = [
  ...[
    `X-Token: ${TOKEN}`,
    'x-a:b',
    'X-Empty:',
    'Connection: close',
    'Connection: keep-alive',
    'Upgrade: x',
  ],
  'Keep-Alive: timeout=1',
];

const response = fc
  .record({
    version: fc.constantFrom('1.1', '1.1', '1.1', '1.1', '1.0'),
    status: fc.constantFrom(...STATUSES),
    fields: fc.array(fc.constantFrom(...FIELDS), { maxLength: 2 }),
    body: fc.constantFrom(...BODIES, ...BODIES, TOKEN.repeat(8_000)),
    framing: fc.constantFrom('length', 'length', 'chunks', 'chunks', 'close', 'both'),
    error: fc.constantFrom(0, 0, 0, 0, 0, 0, -1, 1, 10),
    extension: fc.constantFrom('', '', ';x', ' ', `;a="${TOKEN}"`),
    trailer: fc.constantFrom('', '', `X-Sum: ${TOKEN}\r\n`, 'Content-Length: 5\r\n'),
  })
  .map(({ version, status, fields, body, framing, error, extension, trailer }) => {
    const size = Math.max(0, body.length + error);
    let head = `HTTP/${version} ${status}\r\n${fields.map((field) => `${field}\r\n`).join('')}`;
    if (framing === 'length' || framing === 'both') head += `Content-Length: ${size}\r\n`;
    if (framing === 'length' || framing === 'close') return `${head}\r\n${body}`;
    const chunk = body === '' ? '' : `${size.toString(16)}${extension}\r\n${body}\r\n`;
    return `${head}Transfer-Encoding: chunked\r\n\r\n${chunk}0\r\n${trailer}\r\n`;
  });

const INFORMATION = [
  `HTTP/1.1 103 Early Hints\r\nX-Token: ${TOKEN}\r\n\r\n`,
  'HTTP/1.1 100\r\n\r\n',
  '\r\n',
];
const script = fc
  .record({
    before: fc.constantFrom('', '', '', '', ...INFORMATION),
    response,
    after: fc.oneof(
      { arbitrary: fc.constant(''), weight: 6 },
      response,
      fc.constantFrom(...PIECES),
    ),
    mutations: fc.oneof(
      fc.constant([]),
      fc.array(fc.tuple(fc.nat(150), fc.nat(3), fc.constantFrom(...PIECES)), { maxLength: 2 }),
    ),
    cuts: fc.oneof(fc.constant([]), fc.array(fc.nat(300), { maxLength: 5 })),
    closesAt: fc.option(fc.nat(300), { freq: 4, nil: undefined }),
  })
  .map(({ before, response, after, mutations, cuts, closesAt }): Script => {
    let text = before + response;
    for (const [at, removed, piece] of mutations)
      text = text.slice(0, at) + piece + text.slice(at + removed);
    return { text: text + after, cuts: [...cuts].sort((a, b) => a - b), closesAt };
  });

/**
 * Valid or common, but rejected by Node.js: framing fields in trailers, which Sluice removes,
 * unusual text after the size of a chunk, and a header whose lines all end with LF.
 */
const REJECTED_BY_NODE = [
  /\r\n0+\r\n(.+\r\n)*(Content-Length|Transfer-Encoding):/i,
  /^[\da-f]+(?!;x\r|;a="<token>_"\r)[ \t;]/im,
  /^HTTP\/1\.\d [^\r]*\n\n/m,
];

/** Clients get what Node.js reads from the same bytes, or an error. */
export async function fuzzHttp1(t: TestContext, parameters: fc.Parameters<unknown>): Promise<void> {
  const scripts = new Map<string, Script>();
  let sending = 0;
  const upstream = await startRawUpstream((socket) => {
    socket.setNoDelay();
    let timer: NodeJS.Timeout | undefined;
    socket.on('data', async (chunk) => {
      clearTimeout(timer);
      const path = /^\S+ (\S+)/.exec(chunk.toString('latin1'))?.[1] ?? '';
      const { text, cuts, closesAt } = scripts.get(path) ?? { text: '', cuts: [], closesAt: 0 };
      const bytes = Buffer.from(text.replaceAll(TOKEN, path.slice(1)), 'latin1').subarray(
        0,
        closesAt,
      );
      sending++;
      let at = 0;
      for (const end of [...cuts, bytes.length]) {
        if (end > at) socket.write(bytes.subarray(at, end));
        at = Math.max(at, end);
        await read();
      }
      sending--;
      if (closesAt !== undefined) socket.end();
      else timer = setTimeout(() => socket.end(), 3);
    });
  });
  t.after(() => upstream.close());
  const { port, gateway } = await startProxyOnly(t, { servers: [upstream.url] });
  const send = clientOf(t, port);
  const method = fc.constantFrom('GET', 'GET', 'GET', 'HEAD', 'DELETE');
  const exchange = fc.record({ script, method, isHttp2: fc.boolean() });
  const property = fc.asyncProperty(
    fc.array(exchange, { minLength: 1, maxLength: 5 }),
    async (exchanges) => {
      const checks = exchanges.map(async ({ script, method, isHttp2 }) => {
        const path = nextPath();
        scripts.set(path, script);
        const [ours, theirs] = await Promise.all([
          send(isHttp2, method, path),
          receive(Number(new URL(upstream.url).port), method, path, false),
        ]);
        const details = checkTokens(path, ours, { script, theirs });
        if (REJECTED_BY_NODE.some((pattern) => pattern.test(script.text))) return;
        if (ours.status === 502 && ours.isComplete) return;
        assert.deepEqual([ours.status, ours.fields], [theirs.status, theirs.fields], details);
        // Only chunks can carry trailers to the client.
        const trailers = Object.keys(ours.trailers).length === 0 ? {} : theirs.trailers;
        // Without a body, the header is all of it.
        const isComplete = theirs.isComplete || ours.status === 204 || ours.status === 304;
        if (ours.isComplete) assert.deepEqual(ours, { ...theirs, trailers, isComplete }, details);
        else assert.ok(theirs.body.startsWith(ours.body), details);
      });
      await Promise.all(checks);
      // Otherwise the late rest of a response could not be distinguished from the next response.
      await eventually('the end of all responses', () => gateway.inFlight === 0 && sending === 0);
      await read();
      scripts.clear();
    },
  );
  await fc.assert(property, parameters);
}

/** Waits until the other side has read what was written. */
async function read(): Promise<void> {
  for (let i = 0; i < 3; i++) await new Promise(setImmediate);
}

// HTTP/2

/** In the payload, `TOKEN` is replaced by the token of the request on the stream. */
interface Frame {
  readonly stream: number;
  readonly type: number;
  readonly flags: number;
  readonly payload: string;
}

const frameOf = (type: number, flags: number, payload: string): Frame => ({
  type,
  flags,
  payload,
  stream: 0,
});
const head = (...fields: string[]): Frame =>
  frameOf(FRAMES.headers, END_HEADERS, headerBlock([':status', ...fields]));

const OK = head('200', 'x-token', TOKEN);
const HEADERS = [
  ...[OK, OK, OK, head('200', 'x-token', TOKEN, 'content-length', '8')],
  ...[
    head('204'),
    head('304', 'content-length', '8'),
    frameOf(FRAMES.headers, END_HEADERS, '\x88'),
  ],
];
const INTERIM = [head('103', 'x-token', TOKEN), head('100')];
const content = fc.constantFrom(TOKEN, TOKEN, TOKEN, '', `${TOKEN}${TOKEN}`, TOKEN.repeat(2_000));
const data = content.map((text) => frameOf(FRAMES.data, 0, text));
const last = fc.oneof(
  content.map((text) => frameOf(FRAMES.data, END_STREAM, text)),
  fc.constant(frameOf(FRAMES.headers, END_HEADERS | END_STREAM, headerBlock(['x-sum', TOKEN]))),
);
const SETTINGS = [
  '',
  '\0\x01\0\0\0\0',
  '\0\x03\0\0\0\0',
  '\0\x03\0\0\0\x01',
  '\0\x04\0\0\0\0',
  '\0\x05\0\0\0\0',
];
const PAYLOADS = [
  '',
  TOKEN,
  '\0',
  '\0\0\0\0',
  `\x01${TOKEN}\0`,
  '\0\0\0\x01\x10\x88',
  '\x88',
  '\xbe',
];
const mutation = fc.record({
  at: fc.nat(14),
  removed: fc.nat(1),
  inserted: fc.oneof(
    data,
    last,
    fc.constantFrom(...HEADERS, ...INTERIM),
    fc.constantFrom(...[0, 1, 7, 8, 13].map((code) => frameOf(FRAMES.reset, 0, uint32(code)))),
    fc.constantFrom(
      ...[0, 1, 3, 2 ** 31 - 1].map((id) => frameOf(FRAMES.goaway, 0, uint32(id) + uint32(0))),
    ),
    fc.constantFrom(...SETTINGS.map((payload) => frameOf(FRAMES.settings, 0, payload))),
    fc
      .tuple(fc.nat(12), fc.constantFrom(0, 1, 4, 5, 8, 0x20, 0xff), fc.constantFrom(...PAYLOADS))
      .map((parts) => frameOf(...parts)),
  ),
  stream: fc.constantFrom(1, 1, 1, 3, 5, 7, 0, 2, 101),
});

/** The frames of complete responses in any order, with a few changes. */
const conversation = fc
  .record({
    responses: fc.array(
      fc.tuple(fc.constantFrom(...HEADERS), fc.array(data, { maxLength: 2 }), last),
      {
        minLength: 1,
        maxLength: 4,
      },
    ),
    order: fc.array(fc.nat(3), { maxLength: 12 }),
    mutations: fc.array(mutation, { maxLength: 3 }),
    isSlow: fc.boolean(),
  })
  .map(({ responses, order, mutations, isSlow }) => {
    const queues = responses.map(([first, middle, end]) => [first, ...middle, end]);
    const frames: Frame[] = [];
    for (const i of [...order, ...queues.flatMap((queue, i) => queue.map(() => i))]) {
      const next = queues[i]?.shift();
      if (next !== undefined) frames.push({ ...next, stream: 2 * i + 1 });
    }
    for (const { at, removed, inserted, stream } of mutations) {
      const isOfConnection = inserted.type === FRAMES.goaway || inserted.type === FRAMES.settings;
      frames.splice(at, removed, { ...inserted, stream: isOfConnection ? 0 : stream });
    }
    return { requests: responses.length, frames, isSlow };
  });

/** What was sent on one stream. */
interface Sent {
  body: string;
  isEnded: boolean;
  /**
   * A header has a Content-Length: the client may get a complete response before the end of the
   * stream.
   */
  hasLength: boolean;
}

/**
 * Calls `respond` when that many requests have arrived on the connection, with their paths by
 * stream.
 */
function onRequests(
  socket: Socket,
  expected: () => number,
  respond: (paths: Map<number, string>) => void,
): void {
  const decoder = new HpackDecoder();
  const paths = new Map<number, string>();
  let preface = PREFACE.length;
  const reader = new FrameReader({
    mayRead: () => true,
    dataFrame: () => {},
    data: () => {},
    dataFrameEnd: () => {},
    invalidFrame: () => {},
    frame: (type, _flags, stream, payload) => {
      if (type !== FRAMES.headers) return;
      const path =
        decoder.decode(payload, 65_536)?.fields.find(({ name }) => name === ':path')?.value ?? '';
      paths.set(stream, path);
      if (paths.size === expected()) respond(paths);
    },
  });
  socket.on('data', (chunk) => {
    const skipped = Math.min(chunk.length, preface);
    preface -= skipped;
    reader.read(chunk.subarray(skipped));
  });
}

/** The flag of a DATA frame whose first byte is the length of its padding (RFC 9113, 6.1). */
const PADDED_FLAG = 0x8;

/** Adds a frame to what was sent on its stream. */
function recordFrame(sent: Sent, type: number, flags: number, payload: string): void {
  if (type === FRAMES.data && !sent.isEnded) {
    const isPadded = (flags & PADDED_FLAG) !== 0;
    sent.body += isPadded ? payload.slice(1, payload.length - payload.charCodeAt(0)) : payload;
  }
  const canEndStream = type === FRAMES.data || type === FRAMES.headers;
  if (canEndStream && (flags & END_STREAM) !== 0) sent.isEnded = true;
}

/** Clients get the content of their stream, or an error. */
export async function fuzzHttp2(t: TestContext, parameters: fc.Parameters<unknown>): Promise<void> {
  let current: { requests: number; frames: readonly Frame[]; isSlow: boolean } | undefined;
  const sent = new Map<string, Sent>();
  const respond = async (socket: Socket, paths: ReadonlyMap<number, string>): Promise<void> => {
    const { frames, isSlow } = current ?? { frames: [], isSlow: false };
    // Refuse repeated requests.
    current = undefined;
    let held = '';
    for (const { type, flags, payload, stream } of frames) {
      const path = paths.get(stream) ?? '';
      const text = payload.replaceAll(TOKEN, path.slice(1));
      held += frame(type, flags, stream, text);
      const state = sent.get(path) ?? { body: '', isEnded: false, hasLength: false };
      sent.set(path, state);
      if (payload.includes('content-length')) state.hasLength = true;
      recordFrame(state, type, flags, text);
      if (!isSlow) continue;
      socket.write(held, 'latin1');
      held = '';
      await read();
    }
    socket.write(held, 'latin1');
    setTimeout(() => socket.destroySoon(), 5);
  };
  const upstream = await startRawUpstream((socket) => {
    socket.setNoDelay();
    socket.write(frame(FRAMES.settings, 0, 0), 'latin1');
    onRequests(
      socket,
      () => current?.requests ?? 1,
      (paths) => void respond(socket, paths),
    );
  });
  t.after(() => upstream.close());
  const { port, gateway } = await startProxyOnly(t, {
    servers: [upstream.url],
    upstream: { http2: true },
  });
  const send = clientOf(t, port);
  const property = fc.asyncProperty(conversation, fc.boolean(), async (next, isHttp2) => {
    current = next;
    sent.clear();
    const paths = Array.from({ length: next.requests }, nextPath);
    const checks = paths.map(async (path) => {
      const received = await send(isHttp2, 'GET', path);
      const { body, isEnded, hasLength } = sent.get(path) ?? {
        body: '',
        isEnded: false,
        hasLength: false,
      };
      const details = checkTokens(path, received, { frames: next.frames, body });
      if (received.status === 502 || received.status === 204 || received.status === 304) return;
      assert.ok(body.startsWith(received.body), details);
      if (received.isComplete && !hasLength)
        assert.deepEqual([received.body, isEnded], [body, true], details);
    });
    await Promise.all(checks);
    await eventually(
      'the end of all requests',
      () => gateway.inFlight === 0 && upstream.sockets.size === 0,
    );
    await read();
  });
  await fc.assert(property, parameters);
}

// Floods

/** Most memory that a flood may use. */
const MAX_GROWTH = 10_000_000;
/** A gateway that keeps a flood must exceed the bound, even though the kernel holds a part. */
const FLOOD_BYTES = 3 * MAX_GROWTH;

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

function usedBytes(): number {
  // V8 frees dead buffers in the background, and counts them until the next collection begins.
  collectGarbage();
  collectGarbage();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

/** What an upstream repeats endlessly, and what it sends before. */
const flood = fc.oneof(
  fc.record({
    isHttp2: fc.constant(false),
    before: fc.constantFrom(
      '',
      'HTTP/1.1 200 OK\r\n',
      'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n',
    ),
    repeated: fc.constantFrom(...PIECES, ...INFORMATION),
  }),
  fc.record({
    isHttp2: fc.constant(true),
    before: fc
      .constantFrom([], [OK], [frameOf(FRAMES.headers, 0, '')])
      .map((frames) => [frameOf(FRAMES.settings, 0, ''), ...frames].map(textOf).join('')),
    repeated: fc
      .oneof(
        fc.constantFrom(...HEADERS, ...INTERIM),
        fc
          .tuple(fc.nat(10), fc.constantFrom(0, 4), fc.constantFrom(...PAYLOADS))
          .map((parts) => frameOf(...parts)),
      )
      .map(textOf),
  }),
);

/** A frame for the first request. */
function textOf({ type, flags, payload }: Frame): string {
  const isOfConnection = type === FRAMES.settings || type === FRAMES.ping || type === FRAMES.goaway;
  return frame(type, flags, isOfConnection ? 0 : 1, payload);
}

/** The memory stays within bounds if an upstream floods a client that does not read. */
export async function fuzzFloods(
  t: TestContext,
  parameters: fc.Parameters<unknown>,
): Promise<void> {
  let current = { before: '', repeated: '' };
  let sent = 0;
  const upstream = await startRawUpstream((socket) => {
    socket.once('data', () => {
      const block = current.repeated.repeat(Math.ceil(65_536 / current.repeated.length));
      const more = (): void => {
        sent += block.length;
        if (!socket.destroyed) socket.write(block, 'latin1', () => setImmediate(more));
      };
      socket.write(current.before, 'latin1', more);
    });
  });
  t.after(() => upstream.close());
  const gateways = {
    http1: await startProxyOnly(t, { servers: [upstream.url] }),
    http2: await startProxyOnly(t, { servers: [upstream.url], upstream: { http2: true } }),
  };
  const property = fc.asyncProperty(
    flood,
    fc.boolean(),
    async ({ isHttp2, ...next }, isClientHttp2) => {
      current = next;
      sent = 0;
      const before = usedBytes();
      const { port, gateway } = isHttp2 ? gateways.http2 : gateways.http1;
      const client = await RawClient.open(t, port);
      client.socket.pause();
      client.send(
        isClientHttp2
          ? PREFACE + frame(FRAMES.settings, 0, 0) + get(1)
          : 'GET / HTTP/1.1\r\nHost: h\r\n\r\n',
      );
      await eventually('the request', () => sent > 0);
      const end = performance.now() + 2_000;
      while (gateway.inFlight === 1 && sent < FLOOD_BYTES && performance.now() < end)
        await sleep(10);
      const grown = usedBytes() - before;
      const details = `${grown} bytes more after ${sent}`;

      // A flood that outlived a failure would also fail the runs that shrink it.
      client.socket.destroy();
      for (const socket of upstream.sockets) socket.destroy();
      await eventually(
        'the end of the request',
        () => gateway.inFlight === 0 && upstream.sockets.size === 0,
      );
      await read();
      assert.ok(grown < MAX_GROWTH, details);
    },
  );
  // Few random floods are a valid body, which only backpressure can stop.
  const body = { isHttp2: false, before: 'HTTP/1.1 200 OK\r\n', repeated: '\r\n' } as const;
  await fc.assert(property, { ...parameters, examples: [[body, false]] });
}
