import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import fc from 'fast-check';
import type { Clock } from '../../../src/base/clock.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { ChunkDecoder, lastChunkText } from '../../../src/http/chunked.ts';
import { requestHeadText } from '../../../src/http/http1/http1-client-connection.ts';
import type { ResponseHeadText } from '../../../src/http/http1/http1-response-parser.ts';
import {
  CHUNKED,
  findResponseHeadEnd,
  parseResponseHead,
  UNTIL_CLOSE,
} from '../../../src/http/http1/http1-response-parser.ts';
import type {
  UpstreamCall,
  UpstreamClientOptions,
  UpstreamHandler,
  UpstreamRequest,
} from '../../../src/http/upstream-client.ts';
import { ConnectionPool } from '../../../src/proxy/upstreams/connection-pool.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import { UPSTREAM } from '../../support/instances/proxy.ts';
import { poolDeps } from '../../support/stand-ins/pool-deps.ts';
import { respondWith, startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { startTlsFront } from '../../support/stand-ins/tls-front.ts';
import { eventually } from '../../support/time/eventually.ts';

function head(text: string): ResponseHeadText | undefined {
  const parsed = parseResponseHead(text, findResponseHeadEnd(text));
  return typeof parsed === 'object' ? parsed : undefined;
}

describe('response headers', () => {
  test('are parsed with their framing', () => {
    const sized = head('HTTP/1.1 200 OK\r\nContent-Length:  5 \r\nX:\t\r\n\r\n');
    assert.deepEqual(
      { ...sized },
      {
        status: 200,
        fields: ['Content-Length', '5', 'X', ''],
        length: 5,
        keepAlive: true,
        keepAliveSeconds: undefined,
        isPersonal: false,
      },
    );
    assert.equal(head('HTTP/1.1 200\r\nTransfer-Encoding: CHUNKED\r\n\r\n')?.length, CHUNKED);
    assert.equal(head('HTTP/1.1 200 \r\n\r\n')?.length, UNTIL_CLOSE);
    assert.equal(head('HTTP/1.1 204 \u00fcber\r\n\r\n')?.status, 204);
  });
  test('determine whether the connection is kept', () => {
    assert.equal(head('HTTP/1.1 200 OK\r\nConnection: x, Close\r\n\r\n')?.keepAlive, false);
    assert.equal(head('HTTP/1.0 200 OK\r\n\r\n')?.keepAlive, false);
    assert.equal(head('HTTP/1.0 200 OK\r\nConnection: Keep-Alive\r\n\r\n')?.keepAlive, true);
    assert.equal(
      head('HTTP/1.1 200 OK\r\nKeep-Alive: max=5, timeout=7\r\n\r\n')?.keepAliveSeconds,
      7,
    );
  });
  test('may repeat that the body is chunked, and then end the connection', () => {
    const repeated = head(
      'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\ntransfer-encoding: Chunked\r\n\r\n',
    );
    assert.deepEqual([repeated?.length, repeated?.keepAlive], [CHUNKED, false]);
  });
  test('may end all lines with LF, and then end the connection', () => {
    const bare = head('HTTP/1.1 200 OK\nContent-Length: 5\nX: y\n\na\r\n\r\n');
    assert.deepEqual(
      [bare?.fields, bare?.length, bare?.keepAlive],
      [['Content-Length', '5', 'X', 'y'], 5, false],
    );
  });
  test('that are malformed or ambiguous are rejected', () => {
    for (const text of [
      'HTTP/2.0 200 OK\r\n\r\n',
      'HTTP/1.1  200 OK\r\n\r\n',
      'HTTP/1.1 20 OK\r\n\r\n',
      'HTTP/1.1 2000 OK\r\n\r\n',
      'HTTP/1.1 099 OK\r\n\r\n',
      'http/1.1 200 OK\r\n\r\n',
      'HTTP/1.1 200 O\u0001K\r\n\r\n',
      'HTTP/1.1 200 OK\nX: 1\r\n\r\n',
      'HTTP/1.1 200 OK\nX: 1\r\nY: 2\n\n',
      'HTTP/1.1 200 OK\nX: 1\n\r\n',
      'HTTP/1.1 200 OK\r\nX: 1\n\n',
      'HTTP/1.1 200 OK\r\nX : 1\r\n\r\n',
      'HTTP/1.1 200 OK\r\n: 1\r\n\r\n',
      'HTTP/1.1 200 OK\r\nX\r\n\r\n',
      'HTTP/1.1 200 OK\r\n X: 1\r\n\r\n',
      'HTTP/1.1 200 OK\r\nX: a\u0000b\r\n\r\n',
      'HTTP/1.1 200 OK\r\nX: a\rb\r\n\r\n',
      'HTTP/1.1 200 OK\r\nX: a\nb\r\n\r\n',
      'HTTP/1.1 200 OK\r\nContent-Length: 5\r\nContent-Length: 5\r\n\r\n',
      'HTTP/1.1 200 OK\r\nContent-Length: 5, 5\r\n\r\n',
      'HTTP/1.1 200 OK\r\nContent-Length: -5\r\n\r\n',
      'HTTP/1.1 200 OK\r\nContent-Length:\r\n\r\n',
      'HTTP/1.1 200 OK\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n',
      'HTTP/1.1 200 OK\r\nTransfer-Encoding:\r\n\r\n',
      'HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, chunked\r\n\r\n',
      'HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n',
      'HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip\r\nTransfer-Encoding: chunked\r\n\r\n',
    ])
      assert.equal(head(text), undefined, JSON.stringify(text));
  });
  test('with any valid fields are parsed unchanged', () => {
    const name = fc.string({
      unit: fc.constantFrom(...'abcXYZ019-_!~'),
      minLength: 1,
      maxLength: 9,
    });
    const value = fc
      .string({ unit: fc.constantFrom(...'ab ,;:"=\t\u00e9'), maxLength: 12 })
      .map((text) => text.replace(/^[ \t]+|[ \t]+$/g, ''));
    fc.assert(
      fc.property(fc.array(fc.tuple(name, value)), (fields) => {
        const text = `HTTP/1.1 200 OK\r\n${fields.map(([n, v]) => `${n}: ${v}\r\n`).join('')}\r\n`;
        assert.deepEqual(head(text)?.fields, fields.flat());
      }),
    );
  });
});

/** Decodes input that arrives in the given pieces. */
function decode(
  text: string,
  cuts: readonly number[],
): { body: string; trailers: string[]; done: boolean; broken: boolean; rest: string } {
  const bytes = Buffer.from(text, 'latin1');
  const decoder = new ChunkDecoder(true);
  let body = '';
  let at = 0;
  const ends = [...new Set(cuts.map((cut) => cut % (bytes.length + 1)))].sort((a, b) => a - b);
  for (const end of [...ends, bytes.length]) {
    while (at < end && !decoder.done) {
      // Each piece is a separate buffer that is overwritten afterwards, like the read buffer of a
      // connection.
      const piece = Buffer.from(bytes.subarray(at, end));
      const stop = decoder.decode(piece, 0, piece.length, (chunk) => {
        body += chunk.toString('latin1');
      });
      piece.fill(0);
      if (stop === -1) return { body, trailers: [], done: false, broken: true, rest: '' };
      at += stop;
    }
  }
  return {
    body,
    trailers: decoder.trailers,
    done: decoder.done,
    broken: false,
    rest: text.slice(at),
  };
}

describe('chunks', () => {
  test('are decoded wherever the input is split', () => {
    const chunk = fc.string({
      unit: fc.constantFrom('a', '\r', '\n', '0', ';', '\u00ff'),
      minLength: 1,
      maxLength: 40,
    });
    fc.assert(
      fc.property(fc.array(chunk), fc.boolean(), fc.array(fc.nat(400)), (chunks, trailer, cuts) => {
        const framed = chunks
          .map(
            (each, i) => `${each.length.toString(16)}${i % 2 === 0 ? '' : ';x="y"'}\r\n${each}\r\n`,
          )
          .join('');
        const text = `${framed}0\r\n${trailer ? 'X-Sum: 1\r\nY: 2\r\n' : ''}\r\nNEXT`;
        const result = decode(text, cuts);
        assert.deepEqual(result, {
          body: chunks.join(''),
          trailers: trailer ? ['X-Sum', '1', 'Y', '2'] : [],
          done: true,
          broken: false,
          rest: 'NEXT',
        });
      }),
      { numRuns: randomRuns(1_000) },
    );
  });
  test('are passed on together if they are small', () => {
    const text =
      `${'1\r\nx\r\n'.repeat(1_000)}7d0\r\n${'y'.repeat(2_000)}\r\n` +
      `${'2\r\nzz\r\n'.repeat(1_000)}0\r\n\r\n`;
    const parts: string[] = [];
    new ChunkDecoder(true).decode(Buffer.from(text), 0, text.length, (part) =>
      parts.push(part.toString()),
    );
    assert.deepEqual(parts, ['x'.repeat(1_000), 'y'.repeat(2_000) + 'z'.repeat(2_000)]);
  });
  test('may have whitespace after their size, as some servers send it', () => {
    assert.equal(decode('5  \r\nhello\r\n0 \r\n\r\n', []).body, 'hello');
  });
  test('with broken framing are rejected', () => {
    for (const text of [
      '\r\n',
      'x\r\n',
      '-1\r\n',
      ' 5\r\nhello\r\n',
      '5\nhello',
      '5\r\nhelloX',
      '5\r\nhello\n',
      '5\r\nhello\r0',
      `${'1'.repeat(14)}\r\n`,
      '5;a\u0000\r\n',
      '5;\n',
      '0\r\nX : 1\r\n\r\n',
      '0\r\nX\r\n\r\n',
      `0\r\nX: ${'x'.repeat(20_000)}`,
      `5;${'x'.repeat(5_000)}`,
    ]) {
      assert.equal(decode(text, []).broken, true, JSON.stringify(text.slice(0, 30)));
    }
  });
});

const REQUEST: UpstreamRequest = {
  method: 'GET',
  target: '/',
  host: 'h',
  fields: ['A', '1'],
  upgrade: undefined,
  body: undefined,
  streaming: false,
  awaitsTrailers: false,
  length: undefined,
  fresh: false,
  session: undefined,
};

describe('request headers', () => {
  test('have exactly the requested framing', () => {
    assert.equal(requestHeadText(REQUEST), 'GET / HTTP/1.1\r\nHost: h\r\nA: 1\r\n\r\n');
    assert.equal(
      requestHeadText({ ...REQUEST, length: 0 }),
      'GET / HTTP/1.1\r\nHost: h\r\nA: 1\r\nContent-Length: 0\r\n\r\n',
    );
    assert.match(requestHeadText({ ...REQUEST, method: 'POST' }), /\r\nContent-Length: 0\r\n\r\n$/);
    assert.match(
      requestHeadText({ ...REQUEST, streaming: true }),
      /\r\nTransfer-Encoding: chunked\r\n\r\n$/,
    );
    assert.match(
      requestHeadText({ ...REQUEST, streaming: true, length: 5 }),
      /A: 1\r\nContent-Length: 5\r\n\r\n$/,
    );
    assert.match(
      requestHeadText({ ...REQUEST, fields: ['TE', 'trailers'] }),
      /\r\nConnection: TE\r\n/,
    );
    assert.match(
      requestHeadText({ ...REQUEST, upgrade: 'foo' }),
      /\r\nConnection: Upgrade\r\nUpgrade: foo\r\n\r\n$/,
    );
    assert.equal(lastChunkText(['X', '1']), '0\r\nX: 1\r\n\r\n');
  });
});

describe('a response', () => {
  test('is read correctly after any other response, and however its bytes are split', async (t) => {
    const responses = [
      ['HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi', '200 Content-Length,2 hi end'],
      ['HTTP/1.1 200 OK\r\nContent-Length: 2\r\nX: y\r\n\r\nhi', '200 Content-Length,2,X,y hi end'],
      [
        'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\nT: v\r\n\r\n',
        '200 Transfer-Encoding,chunked hi end T,v',
      ],
      [
        'HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi',
        '103 200 Content-Length,2 hi end',
      ],
      ['HTTP/1.1 204 No Content\r\n\r\n', '204 end'],
      ['HTTP/1.1 200 OK\nContent-Length: 2\n\nhi', '200 Content-Length,2 hi end'],
      [
        'HTTP/1.1 200 OK\nX: y\r\n\r\n',
        'malformed response header: some lines end with CRLF, others with LF',
      ],
      [
        'HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nhi',
        'malformed response header: Content-Length is repeated or not a number',
      ],
      [
        `HTTP/1.1 200 OK\r\nX: ${'x'.repeat(3_000)}\r\nContent-Length: 2\r\n\r\nhi`,
        `200 X,${'x'.repeat(3_000)},Content-Length,2 hi end`,
      ],
    ] as const;
    let pieces: readonly string[] = [];
    await using upstream = await startRawUpstream((socket) => {
      socket.setNoDelay();
      socket.on('data', async () => {
        for (const piece of pieces) {
          socket.write(piece, 'latin1');
          // Meanwhile, the client reads.
          await new Promise(setImmediate);
          await new Promise(setImmediate);
        }
      });
    });
    const pool = poolOf(upstream.url);
    t.after(() => pool.close());
    const response = fc.record({ response: fc.constantFrom(...responses), at: fc.nat(60) });
    await fc.assert(
      fc.asyncProperty(fc.array(response, { minLength: 2, maxLength: 6 }), async (sequence) => {
        for (const {
          response: [text, expected],
          at,
        } of sequence) {
          pieces = [text.slice(0, at), text.slice(at)].filter((piece) => piece !== '');
          assert.equal(await transcript(pool), expected);
        }
      }),
    );
  });

  test('with a header larger than 64 KiB is an error', async () => {
    await using upstream = await startRawUpstream((socket) => {
      const more = (): void => {
        if (!socket.destroyed) socket.write(`X: ${'x'.repeat(1_000)}\r\n`, more);
      };
      socket.once('data', () =>
        socket.write(`HTTP/1.1 200 OK\r\nSet-Cookie: ${'x'.repeat(2_000)}\r\n`, more),
      );
    });
    assert.equal(
      await transcript(poolOf(upstream.url)),
      'response header larger than 64 KiB; longest field: Set-Cookie',
    );
    await eventually('the connection to be closed', () => upstream.sockets.size === 0);
  });
});

test('a body in single bytes pauses after a few parts, and then continues', async (t) => {
  let received = '';
  await using upstream = await startRawUpstream((socket) =>
    socket.on('data', (data) => (received += data)),
  );
  const pool = poolOf(upstream.url);
  t.after(() => pool.close());
  const length = 1_000;
  let written = 0;
  const write = (): void => {
    let hasRoom = true;
    for (; hasRoom && written < length; written++) hasRoom = call.write(Buffer.from('x'), true);
  };
  const { call } = send(pool, { method: 'POST', streaming: true, length }, undefined, write);
  await eventually('the header', () => received !== '');

  write();

  assert.ok(written < 100, `${written} parts wait in the socket`);
  assert.ok(call.buffered > 100 * written, `they count as ${call.buffered} bytes`);
  await eventually('the whole body', () => received.endsWith('x'.repeat(length)));
});

test('a call that has ended does not affect the next request on its connection', async (t) => {
  await using upstream = await startRawUpstream(
    respondWith('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi'),
  );
  const pool = poolOf(upstream.url);
  t.after(() => pool.close());
  const first = send(pool);
  await first.transcript;
  const second = send(pool);
  first.call.pause();
  first.call.abort();
  assert.equal(await second.transcript, '200 Content-Length,2 hi end');
});

test('the memory of a large request body is free once it cannot be sent again', async (t) => {
  await using upstream = await startRawUpstream(
    respondWith('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi'),
  );
  const pool = poolOf(upstream.url);
  t.after(() => pool.close());
  const sizeAfter = async (read: Buffer, from: number, to: number): Promise<number> => {
    const body = read.subarray(from, to);
    assert.equal(
      await send(pool, { method: 'PUT', body, length: body.length }).transcript,
      '200 Content-Length,2 hi end',
    );
    return read.length;
  };
  assert.equal(await sizeAfter(Buffer.alloc(60_000), 100, 60_000), 0);
  assert.equal(
    await sizeAfter(Buffer.alloc(60_000), 100, 59_900),
    60_000,
    'the next request follows',
  );
  assert.equal(
    await sizeAfter(Buffer.alloc(60_000), 30_000, 60_000),
    60_000,
    'another chunk may be in use',
  );

  await using silentUpstream = await startRawUpstream((socket) => socket.resume());
  const silent = poolOf(silentUpstream.url);
  const body = Buffer.alloc(60_000);
  const { call } = send(silent, { method: 'POST', body, length: body.length });
  await eventually(
    'the memory of a POST request, which is sent only once',
    () => body.length === 0,
  );
  call.abort();
});

test('bytes that arrive before a request is sent are not its response', async (t) => {
  const clock = new VirtualClock();
  const responses = respondWith('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi');
  await using upstream = await startRawUpstream(responses);
  const pool = poolOf(upstream.url, clock);
  t.after(() => pool.close());
  const ended: string[] = [];
  const next = async (): Promise<void> => void ended.push(await transcript(pool));
  const ends = (count: number): Promise<true> =>
    eventually('the response', () => {
      clock.advance(0);
      return ended.length === count;
    });
  void next();
  await ends(1);
  // The clock does not advance, so this request is held.
  void next();
  for (const socket of upstream.sockets)
    socket.write('HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nwrong');
  await eventually(
    'the end of the connection',
    () => upstream.sockets.size === 0 || ended.length === 2,
  );
  await ends(2);
  assert.deepEqual(ended, ['200 Content-Length,2 hi end', 'connection closed before the response']);
});

test('a request waits for a free connection no longer than connectTimeout', async () => {
  const clock = new VirtualClock();
  let isReceived = false;
  await using upstream = await startRawUpstream((socket) =>
    socket.once('data', () => {
      isReceived = true;
    }),
  );
  const pool = poolOf(upstream.url, clock);
  void transcript(pool);
  await eventually('the request is sent', () => {
    clock.advance(0);
    return isReceived;
  });
  const ended: string[] = [];
  const wait = (name: string): void => {
    void transcript(pool, () => ended.push(name));
  };
  wait('first');
  clock.advance(3_000);
  wait('second');
  clock.advance(1_999);
  assert.deepEqual(ended, []);
  clock.advance(1);
  assert.deepEqual(ended, ['first']);
  clock.advance(2_999);
  assert.deepEqual(ended, ['first']);
  clock.advance(1);
  assert.deepEqual(ended, ['first', 'second']);
});

for (const [rule, settings, started] of [
  ['each get a maxConnections that is set', { maxConnections: 2 }, 2],
  ['share the default of maxConnections', { maxConnections: undefined }, 1],
  ['each get maxConnectionsPerClient', { maxConnections: 8, maxConnectionsPerClient: 3 }, 3],
] as const) {
  test(`the addresses of a name ${rule}`, async () => {
    await using upstream = await startRawUpstream(() => {});
    const pool = poolOf(upstream.url, systemClock, { ...settings, addresses: () => 1_024 });
    const calls = Array.from({ length: 4 }, () => send(pool).call);
    assert.equal(calls.filter(({ isWaiting }) => !isWaiting).length, started);
  });
}

test('maxConnectionsPerClient does not let one client fill the default pool', async () => {
  await using upstream = await startRawUpstream(() => {});
  // Each of these addresses gets 4 of the 1,024 connections.
  const settings = { maxConnections: undefined, maxConnectionsPerClient: 100 };
  const pool = poolOf(upstream.url, systemClock, { ...settings, addresses: () => 256 });

  for (let i = 0; i < 4; i++) send(pool);
  assert.equal(pool.hasRoomFor('another client', false), true);
});

test('a TLS error right after a 101 is harmless if the handler drops the socket', async (t) => {
  const certificate = await createCertificates();
  t.after(() => certificate.remove());
  await using upstream = await startRawUpstream((socket) => {
    const response =
      'HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n';
    socket.once('data', () => socket.write(response));
  });
  await using front = await startTlsFront({
    target: Number(new URL(upstream.url).port),
    certificate,
  });
  front.restart({ step: 'first reply', action: 'alert' });

  const tls = { ca: undefined, cert: undefined, key: undefined, servername: undefined };
  const pool = poolOf(`https://127.0.0.1:${front.port}`, systemClock, {
    tls: { ...tls, verify: false },
  });
  assert.equal(await send(pool, { upgrade: 'x' }).transcript, 'upgraded');
  await eventually('the connection has ended', () => front.failures() === 1);
});

function poolOf(
  origin: string,
  clock: Clock = systemClock,
  changes: Partial<UpstreamClientOptions> = {},
): ConnectionPool {
  const options = { ...UPSTREAM, maxConnections: 1, connectTimeoutMs: 5_000, origin };
  return new ConnectionPool(
    { ...options, maxAgeMs: () => 60_000, addresses: () => 1, ...changes },
    poolDeps(clock),
  );
}

/** The events of one response, as text. */
function transcript(pool: ConnectionPool, failed?: () => void): Promise<string> {
  return send(pool, {}, failed).transcript;
}

function send(
  pool: ConnectionPool,
  request: Partial<UpstreamRequest> = {},
  failed?: () => void,
  onDrain = (): void => {},
): { call: UpstreamCall; transcript: Promise<string> } {
  const { promise, resolve } = Promise.withResolvers<string>();
  const events: string[] = [];
  let body = '';
  const handler: UpstreamHandler = {
    onReady: () => {},
    onInformation: (status) => events.push(String(status)),
    onHead: (status, fields) => events.push(String(status), fields.join()),
    onData: (chunk) => {
      body += chunk.toString('latin1');
    },
    onEnd: (trailers) =>
      resolve([...events, body, 'end', trailers.join()].filter((part) => part !== '').join(' ')),
    onPause: () => {},
    takesBuffer: () => false,
    onUpgrade: (_fields, socket) => {
      socket.destroy();
      resolve('upgraded');
    },
    onDrain,
    onFailure: ({ cause }) => {
      failed?.();
      resolve(cause);
    },
  };
  return {
    call: pool.dispatch({ ...REQUEST, ...request }, handler, '1.2.3.4'),
    transcript: promise,
  };
}
