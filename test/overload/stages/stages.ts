/** The stages of each protocol: how a link gets there, and which floods are valid there. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Link, TlsVersion } from '../../support/clients/hostile-link.ts';
import type { Bytes } from '../../support/inputs/wire.ts';
import {
  bytes,
  FLAG,
  FRAME,
  frameBytes,
  HANDSHAKE,
  http10Head,
  plainRecord,
  RECORD,
  requestHead,
  staticHeaderBlock,
} from '../../support/inputs/wire.ts';
import { heldSockets } from '../../support/machine/proc.ts';
import { eventually } from '../../support/time/eventually.ts';
import type { StageFixture } from './fixture.ts';
import type { Floods } from './floods.ts';
import {
  ALL_FRAMES,
  allRecords,
  CANCEL,
  CHUNKS,
  data,
  EMPTY_LINES,
  ENCRYPTED_JUNK,
  FIELDS,
  PINGS,
  PLAIN_RECORDS,
  streams,
} from './floods.ts';

type Step = (link: Link, fixture: StageFixture) => Promise<unknown>;

export interface Stage {
  readonly name: string;
  /** The steps that bring a new link into this stage. */
  readonly steps: readonly Step[];
  /** The floods of this stage, in addition to the behaviors that every stage gets. */
  readonly floods: Floods;
  /** Whether Sluice may keep a silent connection in this stage. */
  readonly mayIdle?: boolean;
  /**
   * Waits until the client learns that the upstream has broken off. Only stages in which the
   * upstream has an unfinished request have this step.
   */
  readonly afterBreakOff?: Step;
}

/** The paths that a listener serves with GET and with POST. */
export interface Paths {
  readonly get: string;
  readonly post: string;
}

function say(...parts: readonly Bytes[]): Step {
  return (link) => link.say(...parts);
}

function expect(part: Bytes): Step {
  return (link) => link.expect(part);
}

/** Reads all that Sluice still sends, and waits until Sluice has closed its socket. */
async function expectClose(link: Link): Promise<void> {
  link.tcp.resume();
  await eventually('Sluice closes the connection', () => !heldSockets().has(link.farEnd));
}

/** Waits for a FIN. A tunnel passes it on, and stays open for what the client still sends. */
async function expectEnd(link: Link): Promise<void> {
  await eventually('Sluice ends its output', () => link.tcp.readableEnded);
}

const expectBadGateway = expect('HTTP/1.1 502');
const expectStream = expect('start of the stream');

const CHUNKED = ['Transfer-Encoding: chunked', 'Content-Type: application/json'];
const UPGRADE = ['Connection: Upgrade', 'Upgrade: websocket'];
const CLOSE = 'Connection: close';
const KEEP_ALIVE = 'Connection: keep-alive';

/** Returns the stages of a client of HTTP/1.1. */
export function http1({ get, post }: Paths): Stage[] {
  const requests = data(requestHead(`GET ${get}`));
  const upload = requestHead(`POST ${post}`, ...CHUNKED);
  return [
    { name: 'before a request', steps: [], floods: { 'empty lines': EMPTY_LINES } },
    { name: 'in a header', steps: [say(`GET ${get} HTTP/1.1\r\n`)], floods: { fields: FIELDS } },
    { name: 'in a body', steps: [say(upload)], floods: { chunks: CHUNKS } },
    { name: 'in a chunk extension', steps: [say(upload, '1')], floods: { extensions: data(';a') } },
    { name: 'in trailers', steps: [say(upload, '0\r\n')], floods: { fields: FIELDS } },
    {
      name: 'in an ignored body',
      steps: [say(requestHead(`GET ${get}`, ...CHUNKED))],
      floods: { chunks: CHUNKS },
    },
    {
      name: 'after a request',
      steps: [say(requestHead(`GET ${get}`)), expect('HTTP/1.1 ')],
      floods: { requests, 'empty lines': EMPTY_LINES },
      mayIdle: true,
    },
    {
      name: 'after an error',
      steps: [say('GET\x01 / HTTP/1.1\r\n\r\n'), expect('HTTP/1.1 4')],
      floods: { requests },
    },
    {
      name: 'after a last request',
      steps: [say(requestHead(`GET ${get}`, CLOSE)), expect('HTTP/1.1 ')],
      floods: { requests },
    },
  ];
}

/** Returns the stages of a client of HTTP/1.0 that differ from the stages of HTTP/1.1. */
export function http10({ get, post }: Paths): Stage[] {
  const request = http10Head(`GET ${get}`, KEEP_ALIVE);
  const upload = http10Head(
    `POST ${post}`,
    'Content-Length: 10000',
    'Content-Type: application/json',
  );
  return [
    { name: 'HTTP/1.0 in a body', steps: [say(upload)], floods: {} },
    {
      name: 'HTTP/1.0 after a request',
      steps: [say(request), expect('HTTP/1.1 ')],
      floods: { requests: data(request) },
      mayIdle: true,
    },
  ];
}

/**
 * Returns the stages of a client of HTTP/1.0 whose request goes to an upstream. HTTP/1.0 has no
 * chunks, so a response without a length ends when the connection closes.
 */
export function forwardedHttp10({ get }: Paths): Stage[] {
  const requests = data(http10Head(`GET ${get}`, KEEP_ALIVE));
  return [
    {
      name: 'HTTP/1.0 before a response',
      steps: [say(http10Head('GET /hang', KEEP_ALIVE))],
      floods: { requests },
      afterBreakOff: expectBadGateway,
    },
    {
      name: 'HTTP/1.0 in a response',
      steps: [say(http10Head('GET /stream', KEEP_ALIVE)), expectStream],
      floods: { requests },
      afterBreakOff: expectClose,
    },
    {
      name: 'HTTP/1.0 in a last response',
      steps: [say(http10Head('GET /stream')), expectStream],
      floods: { requests },
      afterBreakOff: expectClose,
    },
    {
      name: 'HTTP/1.0 in an unread response',
      steps: [leaveResponseUnread(http10Head('GET /endless', KEEP_ALIVE))],
      floods: { requests },
      afterBreakOff: expectClose,
    },
  ];
}

/** Returns the further stages of a client of HTTP/1.1 whose request goes to an upstream. */
export function forwarded({ get }: Paths): Stage[] {
  const requests = data(requestHead(`GET ${get}`));
  const emptyWebSocketPing = [0x89, 0x80, 0, 0, 0, 0];
  return [
    {
      name: 'before a response',
      steps: [say(requestHead('GET /hang'))],
      floods: { requests },
      afterBreakOff: expectBadGateway,
    },
    {
      name: 'before a last response',
      steps: [say(requestHead('GET /hang', CLOSE))],
      floods: { requests },
      afterBreakOff: expectBadGateway,
    },
    {
      name: 'in a response',
      steps: [say(requestHead('GET /stream')), expectStream],
      floods: { requests },
      afterBreakOff: expectClose,
    },
    {
      name: 'in an unread response',
      steps: [leaveResponseUnread(requestHead('GET /endless'))],
      floods: { requests },
      afterBreakOff: expectClose,
    },
    {
      name: 'before a tunnel',
      steps: [say(requestHead('GET /hang', ...UPGRADE))],
      floods: {},
      afterBreakOff: expectBadGateway,
    },
    {
      name: 'in a tunnel',
      steps: [say(requestHead('GET /echo', ...UPGRADE)), expect('HTTP/1.1 101')],
      floods: { pings: data(emptyWebSocketPing) },
      afterBreakOff: expectEnd,
    },
  ];
}

function leaveResponseUnread(request: string): Step {
  return async (link) => {
    link.tcp.pause();
    await link.say(request);
    await eventually('the response begins', () => link.tcp.readableLength > 0);
  };
}

export const H2_PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
const SETTINGS_ACK = frameBytes(FRAME.settings, FLAG.ack, 0);
export const WHOLE_MESSAGE = FLAG.endHeaders | FLAG.endStream;
const ONE_BYTE_OF_DATA = data(frameBytes(FRAME.data, FLAG.none, 1, ' '));

/**
 * Returns the stages of a client of HTTP/2. With `mayStreamIdle`, the listener has no timeout for
 * an open stream.
 */
export function http2({ get, post }: Paths, { mayStreamIdle = false } = {}): Stage[] {
  const preface = exchangePrefaces();
  const upload = frameBytes(FRAME.headers, FLAG.endHeaders, 1, staticHeaderBlock('POST', post));
  const request = (stream: number): Buffer =>
    frameBytes(FRAME.headers, WHOLE_MESSAGE, stream, staticHeaderBlock('GET', get));
  const requests = streams(request);
  const resets = streams((stream) =>
    bytes(request(stream), frameBytes(FRAME.reset, FLAG.none, stream, CANCEL)),
  );
  const invalidFrame = frameBytes(FRAME.data, FLAG.none, 0, 'x');
  return [
    {
      name: 'h2 after the preface',
      steps: preface,
      floods: { PING: PINGS, requests, resets },
      mayIdle: true,
    },
    {
      name: 'h2 in a header',
      steps: [
        ...preface,
        say(frameBytes(FRAME.headers, FLAG.none, 1, staticHeaderBlock('GET', get))),
      ],
      floods: { CONTINUATION: data(frameBytes(FRAME.continuation, FLAG.none, 1)) },
    },
    {
      name: 'h2 in a body',
      steps: [...preface, say(upload)],
      floods: { DATA: ONE_BYTE_OF_DATA, ...ALL_FRAMES },
      mayIdle: mayStreamIdle,
    },
    {
      name: 'h2 after a GOAWAY of the client',
      steps: [...preface, say(upload, frameBytes(FRAME.goAway, FLAG.none, 0, Buffer.alloc(8)))],
      floods: { PING: PINGS, requests },
      mayIdle: mayStreamIdle,
    },
    {
      name: 'h2 after a GOAWAY of Sluice',
      steps: [...preface, say(invalidFrame), expect([FRAME.goAway, FLAG.none, 0, 0, 0, 0])],
      floods: { PING: PINGS },
    },
  ];
}

/** Returns the stages of a client of HTTP/2 whose request goes to an upstream. */
export function forwardedHttp2(): Stage[] {
  const request = frameBytes(FRAME.headers, WHOLE_MESSAGE, 1, staticHeaderBlock('GET', '/stream'));
  return [
    {
      name: 'h2 in a response',
      steps: [...exchangePrefaces(), say(request), expectStream],
      floods: { PING: PINGS },
      afterBreakOff: expect([FRAME.reset, FLAG.none, 0, 0, 0, 1]),
    },
  ];
}

function exchangePrefaces(): Step[] {
  // The client opens its windows wide, so that flow control does not hold responses back.
  const wide = [127, 0, 0, 0];
  const initialWindowSize = [0, 4];
  return [
    say(
      H2_PREFACE,
      frameBytes(FRAME.settings, FLAG.none, 0, [...initialWindowSize, ...wide]),
      frameBytes(FRAME.windowUpdate, FLAG.none, 0, wide),
    ),
    expect(SETTINGS_ACK),
    say(SETTINGS_ACK),
  ];
}

const PEER_PREFACE = 'SLU1';

export const PEER: readonly Stage[] = [
  { name: 'before the preface', steps: [], floods: { prefaces: data(PEER_PREFACE) } },
  {
    name: 'after the preface',
    steps: [say(PEER_PREFACE)],
    floods: { 'empty greetings': data([1, 0, 0, 0]) },
  },
  { name: 'in a greeting', steps: [say(PEER_PREFACE, [1, 0, 2, 0])], floods: {} },
];

const PEER_FRAME = { request: 3, response: 4, part: 7 } as const;
const FULL_PART_BYTES = 65_536;

function peerFrame(type: number, content: Bytes): Buffer {
  const head = bytes([type, 0, 0, 0]);
  head.writeUIntBE(content.length, 1, 3);
  return bytes(head, content);
}

/** Returns the stages in which a program without the secret may send frames of this type. */
function peerFrames(type: number, greeting: Step): Stage[] {
  const part = (content: Bytes): Buffer => peerFrame(PEER_FRAME.part, content);
  const smallFrame = peerFrame(type, [255, 255, 255, 255]);
  const startOfLargeFrame = peerFrame(type, Buffer.alloc(4_000_000)).subarray(0, FULL_PART_BYTES);
  const emptyParts = data(part(''));
  return [
    {
      name: 'after the greeting',
      steps: [greeting],
      floods: {
        'small frames': data(smallFrame),
        'small frames in parts': data(part(smallFrame)),
        'empty parts': emptyParts,
      },
      mayIdle: true,
    },
    {
      name: 'in a large frame',
      steps: [greeting, say(part(startOfLargeFrame))],
      floods: { 'parts of one byte': data(part('x')), 'empty parts': emptyParts },
    },
  ];
}

/** The link starts with a greeting that Sluice has sent, and Sluice declines its request. */
export const REPLAYING_PEER = peerFrames(PEER_FRAME.request, async (link) => {
  const id = 'ID 1';
  await link.say(peerFrame(PEER_FRAME.request, id));
  await link.expect(id);
});

export const LISTED_PEER = peerFrames(PEER_FRAME.response, expect(PEER_PREFACE));

const PROXY_V1 = 'PROXY TCP4 127.7.0.1 127.0.0.1 1 2\r\n';
/** This header announces 65,535 bytes, and ends after its addresses. */
const PROXY_V2_START = bytes('\r\n\r\n\0\r\nQUIT\n', [0x21, 0x11, 255, 255], Buffer.alloc(12, 127));

export const PROXY_HEADER: readonly Stage[] = [
  { name: 'before the header', steps: [], floods: { headers: data(PROXY_V1) } },
  { name: 'in a header of version 1', steps: [say('PROXY TCP4 ')], floods: {} },
  {
    name: 'in a header of version 2',
    steps: [say(PROXY_V2_START)],
    floods: { 'empty options': data([4, 0, 0]) },
  },
];

const REQUEST = expect('\r\n\r\n');
const OK = 'HTTP/1.1 200 OK\r\n';
const CHUNKED_OK = `${OK}Transfer-Encoding: chunked\r\n\r\n`;
const EMPTY_OK = `${OK}Content-Length: 0\r\n\r\n`;

export const HTTP1_UPSTREAM: readonly Stage[] = [
  {
    name: 'before a response',
    steps: [REQUEST],
    floods: {
      '100 Continue': data('HTTP/1.1 100 Continue\r\n\r\n'),
      '103 Early Hints': data('HTTP/1.1 103 Early Hints\r\n\r\n'),
      'empty lines': EMPTY_LINES,
    },
  },
  { name: 'in a header', steps: [REQUEST, say(OK)], floods: { fields: FIELDS } },
  {
    name: 'in a response',
    steps: [REQUEST, say(CHUNKED_OK, '1\r\nx\r\n')],
    floods: { chunks: CHUNKS },
  },
  { name: 'in trailers', steps: [REQUEST, say(CHUNKED_OK, '0\r\n')], floods: { fields: FIELDS } },
  {
    name: 'in the pool',
    steps: [REQUEST, say(EMPTY_OK)],
    floods: { responses: data(EMPTY_OK) },
    mayIdle: true,
  },
];

const H2_REQUEST = [
  expect(H2_PREFACE),
  say(frameBytes(FRAME.settings, FLAG.none, 0), SETTINGS_ACK),
  expect([FRAME.headers, WHOLE_MESSAGE, 0, 0, 0, 1]),
];
/** Two header blocks in HPACK. */
const STATUS_200 = [0x88];
const STATUS_103 = bytes([8, 3], '103');

/** A timeout ends only the stream, so the connection may idle in each of these stages. */
export const HTTP2_UPSTREAM: readonly Stage[] = [
  {
    name: 'h2 before a response',
    steps: H2_REQUEST,
    floods: { '103 Early Hints': data(frameBytes(FRAME.headers, FLAG.endHeaders, 1, STATUS_103)) },
    mayIdle: true,
  },
  {
    name: 'h2 in a response',
    steps: [...H2_REQUEST, say(frameBytes(FRAME.headers, FLAG.endHeaders, 1, STATUS_200))],
    floods: { DATA: ONE_BYTE_OF_DATA, ...ALL_FRAMES },
    mayIdle: true,
  },
  {
    name: 'h2 in the pool',
    steps: [...H2_REQUEST, say(frameBytes(FRAME.headers, WHOLE_MESSAGE, 1, STATUS_200))],
    floods: { PING: PINGS },
    mayIdle: true,
  },
];

const REPLIES = data('+OK\r\n');

export const REDIS: readonly Stage[] = [
  { name: 'in the login', steps: [expect('\r\n')], floods: { replies: REPLIES } },
  { name: 'after the login', steps: [relayLogin], floods: { replies: REPLIES }, mayIdle: true },
];

/** Sluice has logged in when it has sent no further command for this time. */
const LOGIN_PAUSE_MS = 100;

async function relayLogin(link: Link, fixture: StageFixture): Promise<void> {
  await link.expect('\r\n');
  const redis = fixture.relayToRedis(link);
  let commands: string;
  do {
    commands = link.text;
    await sleep(LOGIN_PAUSE_MS);
  } while (link.text !== commands);
  redis.destroy();
}

/** Returns the stages of a TLS handshake, in which the hostile end owes the message `hello`. */
export function handshake(hello: 'ClientHello' | 'ServerHello'): Stage[] {
  const startOfLongHello = plainRecord(RECORD.handshake, [HANDSHAKE[hello], 0, 60, 0, 3]);
  // With TLS 1.3, the first flight of a server is all that its client needs.
  const versions: TlsVersion[] = hello === 'ClientHello' ? ['TLSv1.3', 'TLSv1.2'] : ['TLSv1.2'];
  return [
    { name: 'before TLS', steps: [], floods: PLAIN_RECORDS },
    { name: `in the ${hello}`, steps: [say(startOfLongHello)], floods: PLAIN_RECORDS },
    ...versions.map((version) => ({
      name: `in a handshake of ${version}`,
      steps: [(link: Link) => link.encrypt({ version, isAbandoned: true })],
      floods: PLAIN_RECORDS,
    })),
  ];
}

/** Puts stages behind a TLS handshake. Those whose name starts with "h2" negotiate HTTP/2. */
export function encrypted(version: TlsVersion, stages: readonly Stage[]): Stage[] {
  return stages.map((stage) => {
    const protocol = stage.name.startsWith('h2') ? 'h2' : 'http/1.1';
    return {
      ...stage,
      name: `${version}, ${stage.name}`,
      steps: [(link) => link.encrypt({ version, protocol }), ...stage.steps],
      floods: { 'encrypted junk': ENCRYPTED_JUNK, ...stage.floods },
    };
  });
}

/**
 * Returns `stages` behind TLS 1.3, and the stage named `probed` behind TLS 1.2, too. Only that
 * stage gets every type of record, because OpenSSL treats them alike in all stages.
 */
export function bothTlsVersions(stages: readonly Stage[], probed: string): Stage[] {
  const probe = (version: TlsVersion): Stage[] =>
    encrypted(version, only(stages, probed)).map((stage) => ({
      ...stage,
      floods: { ...stage.floods, ...allRecords(version) },
    }));
  const others = stages.filter(({ name }) => name !== probed);
  return [...encrypted('TLSv1.3', others), ...probe('TLSv1.3'), ...probe('TLSv1.2')];
}

/** Puts stages behind a header of the PROXY protocol. */
export function afterProxyHeader(stages: readonly Stage[]): Stage[] {
  return stages.map((stage) => ({ ...stage, steps: [say(PROXY_V1), ...stage.steps] }));
}

export function only(stages: readonly Stage[], ...names: readonly string[]): Stage[] {
  return names.map(
    (name) =>
      stages.find((stage) => stage.name === name) ?? assert.fail(`no stage is named "${name}"`),
  );
}
