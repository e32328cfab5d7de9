import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import fc from 'fast-check';
import type { HttpVersion } from '../../../src/http/http-message.ts';
import { RequestHead } from '../../../src/http/http-message.ts';
import { parseRequest, requestFraming } from '../../../src/http/http1/http1-parser.ts';
import { HeaderField } from '../../../src/http/http2/hpack.ts';
import type { RequestHeader } from '../../../src/http/http2/http2-request.ts';
import {
  readRequestHeader,
  readResponseHeader,
  readTrailers,
} from '../../../src/http/http2/http2-request.ts';
import { NormalizedRequest } from '../../../src/request/normalized-request.ts';
import { GET } from '../../support/clients/raw-http2.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';

function fieldsOf(flat: readonly string[]): HeaderField[] {
  const fields: HeaderField[] = [];
  for (let i = 0; i < flat.length; i += 2)
    fields.push(new HeaderField(flat[i] ?? '', flat[i + 1] ?? ''));
  return fields;
}

function read(...flat: string[]): RequestHeader | undefined {
  return readRequestHeader(fieldsOf(flat));
}

describe('readRequestHeader', () => {
  test('converts HTTP/2 fields to those of an HTTP/1.1 request', () => {
    const put = read(
      ':method',
      'PUT',
      ':path',
      '/a?b',
      ':scheme',
      'https',
      ':authority',
      'h:1',
      'x',
      'y',
    );
    assert.deepEqual(
      [put?.method, put?.target, put?.head.raw],
      ['PUT', '/a?b', ['host', 'h:1', 'x', 'y']],
    );
    const named = read(':method', 'GET', ':path', '/', ':scheme', 'http', 'x', 'y', 'host', 'h');
    assert.deepEqual(named?.head.raw, ['host', 'h', 'x', 'y']);
    assert.deepEqual(read(...GET, 'host', 'H')?.head.raw, ['host', 'h']);
    const cookies = read(...GET, 'cookie', 'a=1', 'x', 'y', 'cookie', 'b=2', 'cookie', 'c=3');
    assert.deepEqual(cookies?.head.raw, ['host', 'h', 'cookie', 'a=1; b=2; c=3', 'x', 'y']);
  });

  test('rejects malformed requests, and those that HTTP/1.1 servers could read differently', () => {
    const line = GET.slice(0, 6);
    for (const flat of [
      // Pseudo-header fields: missing, repeated, unknown, or after regular fields
      GET.slice(2),
      [...GET.slice(0, 2), ...GET.slice(4)],
      GET.slice(0, 4),
      [...GET, ':path', '/b'],
      [...GET, ':method', 'GET'],
      [...GET, ':authority', 'h'],
      [...GET, ':status', '200'],
      [...GET, ':protocol', 'websocket'],
      [...line, 'x', 'y', ':authority', 'h'],
      ['host', 'h', ...line],
      // Two hosts
      [...GET, 'host', 'other'],
      [...GET, 'host', 'h', 'host', 'h'],
      [...line, 'host', 'h', 'host', 'other'],
      // Targets that would split the request line, or override the host
      ...[
        '',
        'a',
        'http://other/',
        '/ HTTP/1.1\r\nhost: other',
        '/ x',
        '/\t',
        '/\0',
        '/\u007f',
      ].map((path) => [':method', 'GET', ':scheme', 'http', ':authority', 'h', ':path', path]),
      ...['', 'GE T', 'GET / HTTP/1.1\r\nx: y\r\n\r\nGET', 'G\0'].map((method) => [
        ':method',
        method,
        ...GET.slice(2),
      ]),
      ...['', 'ftp', 'http://other/?'].map((scheme) => [
        ...GET.slice(0, 2),
        ':scheme',
        scheme,
        ...GET.slice(4),
      ]),
      ...['', 'h\r\nx: y', 'h\0', ' h', 'h '].map((authority) => [
        ...line,
        ':authority',
        authority,
      ]),
      // Names
      ...['', 'X', 'x y', 'x:', 'x\r\ny', 'x\0', '\u00e9', ' x'].map((name) => [...GET, name, 'v']),
      // Values that would add lines
      ...['a\r\nb: c', 'a\nb', 'a\rb', 'a\0', '\u000b', 'a\r ', ' \na', '\u007f'].map((value) => [
        ...GET,
        'x',
        value,
      ]),
      // Fields that frame or end an HTTP/1.1 message
      [...GET, 'transfer-encoding', 'chunked'],
      [...GET, 'connection', 'close'],
      [...GET, 'connection', 'x-api-key'],
      [...GET, 'keep-alive', '5'],
      [...GET, 'proxy-connection', 'close'],
      [...GET, 'upgrade', 'websocket'],
      [...GET, 'te', 'chunked'],
      ...['', '+1', '1, 1', '0x1', '-1', ' '].map((length) => [...GET, 'content-length', length]),
    ]) {
      assert.equal(readRequestHeader(fieldsOf(flat)), undefined, JSON.stringify(flat));
    }
  });

  test('keeps a repeated content length, which is then invalid', () => {
    const repeated = read(...GET, 'content-length', '1', 'content-length', '1');
    assert.equal(repeated?.head.contentLength, -1);
  });
});

describe('spaces and tabs around a value', () => {
  test('are removed from requests before the value is checked', () => {
    const sent = ['host', 'h ', 'te', ' trailers', 'content-length', '1\t', 'x', ' \u00a0a b\t '];
    const trimmed = ['host', 'h', 'te', 'trailers', 'content-length', '1', 'x', '\u00a0a b'];
    assert.deepEqual(read(...GET, ...sent)?.head.raw, trimmed);

    const cookies = read(...GET, 'cookie', 'a=1 ', 'cookie', ' b=2');
    assert.deepEqual(cookies?.head.raw, ['host', 'h', 'cookie', 'a=1; b=2']);
  });

  test('are removed from responses and trailers', () => {
    const response = readResponseHeader(fieldsOf([':status', '200', 'content-length', ' 1 ']));
    assert.deepEqual(response, { status: 200, fields: ['content-length', '1'], contentLength: 1 });
    assert.deepEqual(readTrailers(fieldsOf(['x', 'y ', 'z', ' '])), ['x', 'y', 'z', '']);
  });

  test('still count toward the size of an entry in the HPACK table', () => {
    const field = new HeaderField('x', ' y ');
    const { size } = field;
    readTrailers([field]);
    assert.equal(field.size, size);
  });
});

test('readTrailers rejects malformed trailers', () => {
  assert.deepEqual(readTrailers(fieldsOf(['x', 'y', 'host', 'h'])), ['x', 'y', 'host', 'h']);
  for (const flat of [
    [':path', '/'],
    [':status', '200'],
    ['X', 'y'],
    ['x', 'y\r\nz: 1'],
    ['transfer-encoding', 'chunked'],
    ['', ''],
  ]) {
    assert.equal(readTrailers(fieldsOf(flat)), undefined, JSON.stringify(flat));
  }
});

interface Request {
  readonly method: string;
  readonly target: string;
  readonly host: string;
  readonly fields: readonly string[];
}

/** How the gateway reads a request; undefined if it is malformed. */
function reading(
  method: string,
  target: string,
  version: HttpVersion,
  fields: readonly string[],
): object {
  const head = new RequestHead(fields);
  const request = new NormalizedRequest({ method, target, version, head }, '192.0.2.1');
  const { error, authority, host, path, forwardedPath, search } = request;
  const keyOf = (get: () => string | undefined): string | undefined => {
    try {
      return get();
    } catch (reason) {
      return String(reason);
    }
  };
  return {
    error: error?.code,
    method,
    ...(error === undefined ? { authority, host, path, forwardedPath, search } : {}),
    keys: [
      keyOf(() => request.header('x-api-key')),
      keyOf(() => request.header('authorization')),
      keyOf(() => request.cookie('sid')),
      keyOf(() => request.query('key')),
    ],
    contentLength: head.contentLength,
    fields: fields.map((text, i) => (i % 2 === 0 ? text.toLowerCase() : text)),
  };
}

function readHttp1({ method, target, host, fields }: Request): object | undefined {
  let text = `${method} ${target} HTTP/1.1\r\nHost: ${host}\r\n`;
  for (let i = 0; i < fields.length; i += 2) text += `${fields[i]}: ${fields[i + 1]}\r\n`;
  const parsed = parseRequest(text, 0, text.length - 2);
  if ('status' in parsed) return undefined;
  if (requestFraming(new RequestHead(parsed.fields), '1.1') === 'malformed') return undefined;
  return reading(parsed.method, parsed.target, '1.1', parsed.fields);
}

function readHttp2({ method, target, host, fields }: Request): object | undefined {
  const parsed = read(
    ':method',
    method,
    ':scheme',
    'http',
    ':path',
    target,
    ':authority',
    host,
    ...fields,
  );
  if (parsed === undefined || parsed.head.contentLength === -1) return undefined;
  return reading(parsed.method, parsed.target, '2', parsed.head.raw);
}

test('requests are read as in HTTP/1.1, with the same keys', () => {
  const text = fc.string({
    unit: fc.constantFrom(...'a1/.%2f;=&?#\\"\' ,:@\t\0\r\n\u00e9'),
    maxLength: 12,
  });
  const request = fc.record({
    method: fc.constantFrom('GET', 'POST', 'OPTIONS'),
    target: fc.oneof(
      fc.constantFrom('/', '*', '/a?key=1', '/a?key=1;key=2', '/..;/a'),
      text.map((rest) => `/${rest}`),
    ),
    host: fc.oneof(fc.constantFrom('h', 'H.:80', '[::1]', 'a,b', 'u@h', 'h:x', 'h/'), text),
    fields: fc
      .array(
        fc.tuple(
          fc.constantFrom('x-api-key', 'x_api_key', 'authorization', 'accept', 'content-length'),
          fc.oneof(fc.constantFrom('5', 'Bearer  a', 'Basic YTpi', '"q"', ''), text),
        ),
        { maxLength: 4 },
      )
      .map((fields) => fields.flat()),
    cookie: fc.option(fc.oneof(fc.constantFrom('sid=1', 'sid="1"; sid=2'), text)),
  });
  const property = fc.property(request, ({ cookie, ...rest }) => {
    const fields = cookie === null ? rest.fields : [...rest.fields, 'cookie', cookie];
    // HTTP/1.1 ignores whitespace around the host, and requires one. It ends a line at CRLF.
    if (rest.host.trim() !== rest.host || rest.host === '') return;
    if ([rest.host, ...fields].some((value) => value.includes('\r\n'))) return;
    assert.deepEqual(readHttp2({ ...rest, fields }), readHttp1({ ...rest, fields }));
  });
  fc.assert(property, { numRuns: randomRuns(3_000) });
});
