import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { createServer, METHODS } from 'node:http';
import type { AddressInfo } from 'node:net';
import { connect } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import fc from 'fast-check';
import { ChunkDecoder } from '../../../src/http/chunked.ts';
import { RequestHead } from '../../../src/http/http-message.ts';
import type { RequestText } from '../../../src/http/http1/http1-parser.ts';
import { parseRequest, requestFraming, startError } from '../../../src/http/http1/http1-parser.ts';
import type { HttpError } from '../../../src/http/problems/http-errors.ts';
import { parseTarget } from '../../../src/request/request-target.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';

function parse(text: string): Partial<RequestText & HttpError> {
  const end = text.indexOf('\r\n\r\n');
  return parseRequest(text, 0, end);
}

describe('a request header', () => {
  test('is parsed', () => {
    assert.deepEqual(
      parse('GET /a?b=c HTTP/1.1\r\nHost: h\r\nX-Empty:\r\nX-Blank: \t v \t\r\n\r\nrest'),
      {
        method: 'GET',
        target: '/a?b=c',
        version: '1.1',
        fields: ['Host', 'h', 'X-Empty', '', 'X-Blank', 'v'],
      },
    );
    assert.equal(parse('OPTIONS * HTTP/1.0\r\n\r\n').version, '1.0');
    assert.equal(parse('QUERY / HTTP/1.1\r\n\r\n').method, 'QUERY');
  });

  test('that is ambiguous is rejected', () => {
    for (const text of [
      'GET  / HTTP/1.1\r\n\r\n',
      'GET /  HTTP/1.1\r\n\r\n',
      'GET /a b HTTP/1.1\r\n\r\n',
      'GET /a\tb HTTP/1.1\r\n\r\n',
      'GET /a\u0000b HTTP/1.1\r\n\r\n',
      'GET /a\u007fb HTTP/1.1\r\n\r\n',
      'GET\t/ HTTP/1.1\r\n\r\n',
      ' GET / HTTP/1.1\r\n\r\n',
      'GET HTTP/1.1\r\n\r\n',
      'GET / HTTP/1.1 \r\n\r\n',
      'GET / http/1.1\r\n\r\n',
      'GET / HTTP/11\r\n\r\n',
      'GET / HTTP/1.10\r\n\r\n',
      'GET / HTTP/01.1\r\n\r\n',
      'GET /\r\n\r\n',
      'G(T / HTTP/1.1\r\n\r\n',
      'GET / HTTP/1.1\r\nHost : h\r\n\r\n',
      'GET / HTTP/1.1\r\n Host: h\r\n\r\n',
      'GET / HTTP/1.1\r\nHost: h\r\n folded\r\n\r\n',
      'GET / HTTP/1.1\r\nHost: h\nX: y\r\n\r\n',
      'GET / HTTP/1.1\r\nHost: h\rX: y\r\n\r\n',
      'GET / HTTP/1.1\r\nHost\r\n\r\n',
      'GET / HTTP/1.1\r\n: h\r\n\r\n',
      'GET / HTTP/1.1\r\nX: \u0000\r\n\r\n',
      'GET / HTTP/1.1\r\nX\u00e9: y\r\n\r\n',
      'GET / HTTP/1.1\nHost: h\r\n\r\n',
    ]) {
      assert.equal(parse(text).code, 'malformed_request', JSON.stringify(text));
    }
  });

  test('may have any method in upper case, and a target outside ASCII', () => {
    for (const method of ['LIST', 'PROPFIND', 'VERSION-CONTROL', 'BREW']) {
      assert.equal(parse(`${method} /caf\u00c3\u00a9 HTTP/1.1\r\n\r\n`).method, method);
    }
  });

  test('with another version or an unsupported method gets a specific error', () => {
    assert.equal(parse('GET / HTTP/2.0\r\n\r\n').code, 'bad_version');
    assert.equal(parse('GET / HTTP/1.2\r\n\r\n').code, 'bad_version');
    for (const method of ['post', 'Get', 'CONNECT', 'PRI', 'A$']) {
      assert.equal(parse(`${method} / HTTP/1.1\r\n\r\n`).code, 'method_not_supported', method);
    }
  });

  test('that does not start like HTTP is rejected before it is complete', () => {
    for (const text of [
      '',
      '\r',
      'G',
      'GET',
      'GET ',
      'GET /a HTTP/1.1\r',
      'GET / HTTP/1.1\r\nX: y\r\n\r',
      'PROPFIND',
    ]) {
      assert.equal(startError(text, 0), undefined, JSON.stringify(text));
    }
    for (const text of [
      '\u0016\u0003\u0001',
      'G\n',
      '\rG',
      'GET / HTTP/1.1\n',
      'GET / HTTP/1.1\r\nX: \u0000',
      'A'.repeat(33),
    ]) {
      assert.equal(startError(text, 0)?.status, 400, JSON.stringify(text));
    }
    assert.equal(startError('x y', 0)?.status, 501);
  });
});

/** Parses headers with the server of Node.js. The result is undefined if it rejects the header. */
async function nodeReader(
  t: TestContext,
): Promise<(text: string) => Promise<IncomingMessage | undefined>> {
  const read = new Map<number, IncomingMessage>();
  const server = createServer(
    { requireHostHeader: false, shouldUpgradeCallback: () => false },
    (req, res) => {
      if (req.socket.remotePort !== undefined) read.set(req.socket.remotePort, req);
      res.destroy();
    },
  );
  server.on('checkExpectation', (req, res) => server.emit('request', req, res));
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  t.after(() => server.close());
  const { port } = server.address() as AddressInfo;
  return async (text) => {
    const socket = connect({ port, host: '127.0.0.1' });
    await new Promise<void>((resolve) => {
      socket.once('connect', resolve);
    });
    const { localPort = 0 } = socket;
    socket.on('error', () => {});
    socket.end(text, 'latin1');
    socket.resume();
    await new Promise<void>((resolve) => {
      socket.once('close', () => resolve());
    });
    return read.get(localPort);
  };
}

const PIECES = [
  'GET',
  'POST',
  ' ',
  '  ',
  '/',
  '/a',
  '*',
  'HTTP/1.1',
  'HTTP/1.0',
  '\r\n',
  '\n',
  '\r',
  '\t',
  ':',
  ': ',
  ' :',
  ',',
  'Host',
  'h',
  'X',
  'Content-Length',
  'Transfer-Encoding',
  'chunked',
  'identity',
  '5',
  '05',
  '+5',
  '0x5',
  '',
  '\u0000',
  '\u007f',
  '\u00e9',
  '\u000b',
  ';',
  'Connection',
  'close',
];

test('headers are parsed as by Node.js, or rejected', async (t) => {
  const read = await nodeReader(t);
  const head = fc.record({
    line: fc.constantFrom('GET / HTTP/1.1', 'POST /a HTTP/1.1', 'GET / HTTP/1.0'),
    fields: fc.array(
      fc.tuple(
        fc.constantFrom('Host', 'X', 'Content-Length', 'Transfer-Encoding', 'transfer-encoding'),
        fc.constantFrom(':', ': ', ' : ', ':\t'),
        fc.constantFrom(
          'h',
          '5',
          '5, 5',
          '+5',
          'chunked',
          'chunked, chunked',
          ' chunked ',
          'x\u00e9',
          '',
          'identity',
        ),
      ),
      { maxLength: 4 },
    ),
    noise: fc.array(fc.tuple(fc.nat(80), fc.constantFrom(...PIECES)), { maxLength: 2 }),
  });
  const property = fc.asyncProperty(head, async ({ line, fields, noise }) => {
    let text = `${[line, ...fields.map((field) => field.join(''))].join('\r\n')}\r\n`;
    for (const [at, piece] of noise) text = text.slice(0, at) + piece + text.slice(at);
    text += '\r\n';
    const end = text.indexOf('\r\n\r\n');
    if (end === -1 || text.startsWith('\r\n')) return;
    const ours = parseRequest(text, 0, end);
    if ('status' in ours || parseTarget(ours.method, ours.target) === undefined) return;
    // Node.js rejects other methods, and characters outside ASCII.
    if (!METHODS.includes(ours.method) || /[^!-~]/.test(ours.target)) return;
    const framing = requestFraming(new RequestHead(ours.fields), ours.version);
    if (framing === 'malformed' || framing === 'unsupported') return;
    const theirs = await read(text.slice(0, end + 4));
    assert.ok(theirs, `accepted only by Sluice: ${JSON.stringify(text)}`);
    assert.deepEqual(
      [ours.method, ours.target, ours.version, ours.fields],
      [theirs.method, theirs.url, theirs.httpVersion, theirs.rawHeaders],
      JSON.stringify(text),
    );
  });
  await fc.assert(property, { numRuns: randomRuns(400) });
});

test('chunk sizes are accepted only if Node.js accepts them', async (t) => {
  const server = createServer((req, res) => req.resume().on('end', () => res.end()));
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  t.after(() => server.close());
  const { port } = server.address() as AddressInfo;
  const pieces = [' ', '\t', ';', '=', '"', '\\', 'a', '(', '\u00e9', '\u0001', ';a=b', ';a="b c"'];
  const line = fc
    .array(fc.constantFrom(...pieces), { maxLength: 5 })
    .map((parts) => `5${parts.join('')}`);
  const property = fc.asyncProperty(line, async (size) => {
    const body = Buffer.from(`${size}\r\nhello\r\n0\r\n\r\n`, 'latin1');
    const decoder = new ChunkDecoder(false);
    if (decoder.decode(Buffer.from(body), 0, body.length, () => {}) === -1 || !decoder.done) return;
    const socket = connect({ port, host: '127.0.0.1' });
    socket.write(
      'POST / HTTP/1.1\r\nHost: h\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n',
    );
    socket.write(body);
    const [response] = await once(socket, 'data');
    socket.destroy();
    assert.match(
      String(response),
      /^HTTP\/1.1 200/,
      `accepted only by Sluice: ${JSON.stringify(size)}`,
    );
  });
  await fc.assert(property, {
    numRuns: randomRuns(500),
    examples: [['5 '], ['5;a="\\\u00e9\u00e9";b']],
  });
});
