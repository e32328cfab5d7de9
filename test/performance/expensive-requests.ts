/**
 * Builds the largest requests that an instance accepts by default, and measures the CPU time of
 * each under ten rules. All texts of this file are Latin-1: one character per byte.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { MAX_AUTH_HEADER_BYTES } from '../../src/extensions/forward-auth/forward-auth.ts';
import { MAX_CONDITION_TEXT } from '../../src/request/body/field-values.ts';
import { isTooComplex } from '../../src/request/path-complexity.ts';
import { startInProcessWithForwardAuth } from '../support/instances/app.ts';
import { freePort } from '../support/machine/free-port.ts';
import type { Issuer } from '../support/stand-ins/issuer.ts';
import { startIssuer } from '../support/stand-ins/issuer.ts';

/** Three times the 50 ms that a request may block, for slow machines and garbage collection. */
const MAX_CPU_MS = 150;

const RULES = 10;
/** The default of `server.maxHeaderBytes`. */
const MAX_HEADER_BYTES = 16_384;
/** The room for everything in a request but its hostile text. */
const RESERVED_BYTES = 700;
/** Fills the longest text that conditions read with characters of three bytes. */
const BODY_BYTES = 3 * MAX_CONDITION_TEXT - RESERVED_BYTES;
/** Stays below the default of `server.maxHeaderCount`. */
const MAX_HEADERS = 90;

/** What a hostile text changes in an ordinary request. */
interface Content {
  readonly target?: string;
  readonly lines?: readonly string[];
  readonly body?: string;
}

/** A place in a request for hostile texts. */
interface Place {
  /** The source that the rules read. */
  readonly source: string;
  /** The bytes that `fill` adds to each text. */
  readonly overhead: number;
  readonly maxParts?: number;
  readonly encoding?: 'base64' | 'body' | 'path';
  fill(texts: readonly string[], issuer: Issuer): Content | Promise<Content>;
}

const joined = (texts: readonly string[], template: string, separator: string): string =>
  texts.map((text) => template.replace('TEXT', () => text)).join(separator);

const pathOf = (texts: readonly string[]): string => `/${texts.join('/')}`;

const inPath = (source: string): Place => ({
  source,
  overhead: 1,
  encoding: 'path',
  fill: (texts) => ({ target: pathOf(texts) }),
});

const inQuery = (source: string, template: string): Place => ({
  source,
  overhead: template.length - 'TEXT'.length + 1,
  fill: (texts) => ({ target: `/a?${joined(texts, template, '&')}` }),
});

const inCookies = (template: string): Place => ({
  source: 'cookie:q',
  overhead: template.length - 'TEXT'.length + 1,
  fill: (texts) => ({ lines: [`Cookie: ${joined(texts, template, ';')}`] }),
});

const inHeaders = (name: string, start = ''): Place => ({
  source: `header:${name}`,
  overhead: `${name}: ${start}\r\n`.length,
  maxParts: MAX_HEADERS,
  fill: (texts) => ({ lines: texts.map((text) => `${name}: ${start}${text}`) }),
});

const inBody = (type: string, template: string, separator: string, around = 'TEXT'): Place => ({
  source: 'body:q',
  overhead: template.length - 'TEXT'.length + separator.length,
  maxParts: 999,
  encoding: 'body',
  fill: (texts) => ({
    lines: [`Content-Type: ${type}`],
    body: joined([joined(texts, template, separator)], around, ''),
  }),
});

const inJwt = (isForged: boolean): Place => ({
  source: 'jwt:q',
  overhead: '"",'.length,
  encoding: 'base64',
  fill: async (texts, issuer) => {
    const values = texts.map((text) => Buffer.from(text, 'latin1').toString());
    const jwt = await issuer.sign({ q: values.length === 1 ? values[0] : values });
    return { lines: [`Authorization: Bearer ${jwt}${isForged ? 'A' : ''}`] };
  },
});

const FORM = 'application/x-www-form-urlencoded';
const PART = '--b\r\nContent-Disposition: form-data; name="TEXT"\r\n\r\n1\r\n';

export const PLACES = {
  path: inPath('path'),
  'named segment': inPath('param:q'),
  'query names': inQuery('query:q', 'TEXT'),
  'query values': inQuery('query:q', 'q=TEXT'),
  'API keys in the query': inQuery('query:api_key', 'api_key=TEXT'),
  'body names in the query': inQuery('body:q', 'TEXT'),
  'body values in the query': inQuery('body:q', 'q=TEXT'),
  'cookie names': inCookies('TEXT'),
  'cookie values': inCookies('q=TEXT'),
  headers: inHeaders('q'),
  'user agents': inHeaders('user-agent'),
  'bearer tokens': inHeaders('authorization', 'Bearer '),
  'basic credentials': inHeaders('authorization', 'Basic '),
  'signed JWT': inJwt(false),
  'forged JWT': inJwt(true),
  'JSON names': inBody('application/json', '"TEXT":1', ',', '{TEXT}'),
  'JSON values': inBody('application/json', '"TEXT"', ',', '{"q":[TEXT]}'),
  'form names': inBody(FORM, 'TEXT=1', '&'),
  'form values': inBody(FORM, 'q=TEXT', '&'),
  'multipart names': inBody('multipart/form-data; boundary=b', PART, '', 'TEXT--b--'),
} satisfies Record<string, Place>;

/** Blocks try each API key, each user agent, and each value of a claim that is a list. */
const BLOCKS = [
  'header:x-api-key=blocked',
  'jwt:q=blocked',
  'header:user-agent=BlockedBot/1.0',
  ...Array.from({ length: RULES }, (_, i) => `header:user-agent=*Blocked${i}Bot*`),
];

const RATE = '1000000000/1h';

/** The ways in which ten limits read a source. No request fits a pattern, so all are evaluated. */
export const RULE_SETS = {
  match: (source: string, i: number) => ({
    match: { [source]: source === 'path' ? `/rule${i}/*` : [`*rule${i}*`, `${i}000000`] },
    key: 'ip',
    rate: RATE,
  }),
  'closed paths': (_source: string, i: number) => ({ match: { path: `/rule${i}/*` }, deny: true }),
  except: (source: string, i: number) => ({
    except: { [source]: source === 'path' ? `/rule${i}/*` : `*rule${i}*` },
    key: 'ip',
    rate: RATE,
  }),
  key: (source: string) => ({ key: source, rate: RATE }),
  'match of ten names': (source: string, i: number) => ({
    match: { [source.replace(/(?<!param):q$/, `:q${i}`)]: `/rule${i}/*` },
    key: 'ip',
    rate: RATE,
  }),
};

/** Describes a request whose place is filled with texts that repeat one piece. */
export interface RepeatingShape {
  readonly place: keyof typeof PLACES;
  readonly rules: keyof typeof RULE_SETS;
  /** Forward auth accepts a header of four times the size, and sees no body. */
  readonly entry: 'proxy' | 'forward auth';
  /** The number of texts, as far as they fit. A number at its start makes each text different. */
  readonly parts: number;
  readonly piece: string;
  /** What follows the last text. */
  readonly end: string;
}

/** Returns the CPU time that a request may cost. It is in proportion to the size of the header. */
export function maxCpuMsOf({ entry }: RepeatingShape): number {
  return entry === 'proxy' ? MAX_CPU_MS : (MAX_CPU_MS * MAX_AUTH_HEADER_BYTES) / MAX_HEADER_BYTES;
}

/** An instance with a route for each source and set of rules. */
export interface RulesBench extends AsyncDisposable {
  /** Returns the status of a request, and the least CPU time of several attempts. */
  measure(shape: RepeatingShape, attempts: number): Promise<{ status: number; cpuMs: number }>;
}

/** Starts the instance in this process. Its times include the client and the upstream. */
export async function startBench(): Promise<RulesBench> {
  await using started = new AsyncDisposableStack();
  const issuer = started.use(await startIssuer());
  const upstreamPort = await freePort();
  const upstream = createServer({ maxHeaderSize: MAX_AUTH_HEADER_BYTES }, (request, response) => {
    request.resume().on('end', () => response.end());
  });
  await once(upstream.listen(upstreamPort, '127.0.0.1'), 'listening');
  started.use(upstream);

  const app = await startInProcessWithForwardAuth({
    jwt: issuer.jwt,
    block: BLOCKS,
    upstreams: { api: { servers: [`http://127.0.0.1:${upstreamPort}`] } },
    ...routesAndLimits(),
  });
  started.use(app);
  const running = started.move();

  return {
    measure: async (shape, attempts) => {
      const port = shape.entry === 'proxy' ? app.port : app.forwardAuthPort;
      let least = { status: 0, cpuMs: Number.POSITIVE_INFINITY };
      for (let attempt = 0; attempt < attempts; attempt++) {
        // A small request replaces whatever the instance remembers of the previous attempt.
        await send(port, await requestOf(shape, issuer, RESERVED_BYTES));
        const request = await requestOf(shape, issuer, bytesOf(shape));

        const before = process.cpuUsage();
        const status = await send(port, request);
        const { user, system } = process.cpuUsage(before);
        const cpuMs = Math.round((user + system) / 1_000);
        if (cpuMs < least.cpuMs) least = { status, cpuMs };
      }
      return least;
    },
    [Symbol.asyncDispose]: () => running.disposeAsync(),
  };
}

function routesAndLimits(): object {
  const limits: Record<string, object> = {};
  const routes: object[] = [];
  for (const source of new Set(Object.values(PLACES).map((place) => place.source))) {
    for (const [rules, limitOf] of Object.entries(RULE_SETS)) {
      const host = hostOf(source, rules);
      const names = Array.from({ length: RULES }, (_, i) => `${host}-${i}`);
      for (const [i, name] of names.entries()) limits[name] = limitOf(source, i);

      const path = source === 'param:q' ? '/{q}/*' : '/*';
      routes.push({ match: { host, path }, upstream: 'api', limits: names });
    }
  }
  return { limits, routes };
}

function hostOf(source: string, rules: string): string {
  return `${source} ${rules}`.replace(/[^a-z]/g, '-');
}

/** Returns the number of bytes that the texts of a request can have. */
function bytesOf(shape: RepeatingShape): number {
  const { place, entry } = shape;
  const { encoding } = PLACES[place];
  if (encoding === 'body') return BODY_BYTES;

  const bytes = (entry === 'proxy' ? MAX_HEADER_BYTES : MAX_AUTH_HEADER_BYTES) - RESERVED_BYTES;
  if (encoding === 'path') return acceptedPathBytes(shape, bytes);
  return encoding === 'base64' ? (bytes * 3) / 4 : bytes;
}

/** Shortens a path in steps of 5% until it is accepted, because a refused path reaches no rule. */
function acceptedPathBytes(shape: RepeatingShape, maxBytes: number): number {
  let bytes = maxBytes;
  while (isTooComplex(pathOf(textsOf(shape, bytes)))) bytes = Math.floor(bytes * 0.95);
  return bytes;
}

function textsOf({ place, parts, piece, end }: RepeatingShape, bytes: number): readonly string[] {
  const { overhead, maxParts = parts } = PLACES[place];
  const numberLength = parts === 1 ? 0 : parts.toString(36).length;
  const fixedBytes = overhead + numberLength;
  const count = Math.min(parts, maxParts, Math.floor(bytes / (fixedBytes + piece.length)));
  const repeated = piece.repeat((bytes / count - fixedBytes) / piece.length);

  return Array.from({ length: count }, (_, i) => {
    const number = parts === 1 ? '' : i.toString(36);
    return number + repeated + (i === count - 1 ? end : '');
  });
}

async function requestOf(shape: RepeatingShape, issuer: Issuer, bytes: number): Promise<Buffer> {
  const place = PLACES[shape.place];
  const { target = '/a', lines = [], body } = await place.fill(textsOf(shape, bytes), issuer);
  const host = hostOf(place.source, shape.rules);
  const method = body === undefined ? 'GET' : 'POST';
  const textOf = (head: readonly string[], content = ''): Buffer =>
    Buffer.from([...head, ...lines, 'Connection: close', '', content].join('\r\n'), 'latin1');

  if (shape.entry === 'proxy') {
    const length = `Content-Length: ${body?.length ?? 0}`;
    return textOf([`${method} ${target} HTTP/1.1`, `Host: ${host}`, length], body);
  }
  return textOf([
    'GET /v1/check HTTP/1.1',
    'Host: localhost',
    `X-Forwarded-Method: ${method}`,
    `X-Forwarded-Host: ${host}`,
    `X-Forwarded-Uri: ${target}`,
    'X-Forwarded-For: 192.0.2.1',
  ]);
}

/** Returns the status of the response. It does not poll, which would cost CPU time. */
async function send(port: number, request: Buffer): Promise<number> {
  const socket = connect(port, '127.0.0.1');
  socket.write(request);
  const [response] = await once(socket, 'data');
  socket.destroy();

  const status = /^HTTP\/1\.1 (\d+)/.exec(String(response))?.[1];
  assert(status !== undefined, 'the response starts with a status line');
  return Number(status);
}
