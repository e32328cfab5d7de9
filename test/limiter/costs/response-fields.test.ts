import assert from 'node:assert/strict';
import { test } from 'node:test';
import { brotliCompressSync, createGzip, deflateSync, gzipSync, zstdCompressSync } from 'node:zlib';
import { ResponseFields } from '../../../src/limiter/costs/response-fields.ts';
import { failOnBug } from '../../support/stand-ins/error-log.ts';
import { eventually } from '../../support/time/eventually.ts';

const PATHS = ['usage.output_tokens', 'message.usage.input_tokens', 'cost'];
const EVENTS = ['Content-Type', 'text/event-stream; charset=utf-8'];

/** Reads a body that arrives in pieces of this size. */
async function read(
  body: string | Buffer,
  size: number,
  fields: readonly string[] = [],
): Promise<ResponseFields> {
  const response = new ResponseFields(PATHS, fields, failOnBug);
  const bytes = Buffer.from(body);
  for (let at = 0; at < bytes.length; at += size) response.write(bytes.subarray(at, at + size));
  await new Promise<void>((resolve) => response.end(resolve));
  return response;
}

function amounts(response: ResponseFields): (number | undefined)[] {
  return PATHS.map((path) => response.get(path));
}

test('JSON is read in pieces of any size, on one or several lines', async () => {
  const body =
    '{"id":"x","cost":2.5,"message":{"usage":{"input_tokens":3}},"usage":{"output_tokens":0}}\n';
  for (const size of [1, 2, 7, 1_000]) {
    assert.deepEqual(amounts(await read(body, size)), [0, 3, 2.5]);
    assert.deepEqual(
      amounts(await read(JSON.stringify(JSON.parse(body), undefined, 2), size)),
      [0, 3, 2.5],
    );
  }
});

test('of several events, the last one with a value counts', async () => {
  const body = [
    'event: message_start\ndata: {"message":{"usage":{"input_tokens":24}},' +
      '"usage":{"output_tokens":1}}\n\n',
    ': comment\n\n',
    'data: {"delta":{"text":"\\"usage\\":{\\"output_tokens\\":99}"},"usage":null}\n\n',
    'event: message_delta\r\ndata: {"usage":{"output_tokens":8}}\r\n\r\n',
    'data:{"usage":{"output_tokens":null}}\n\n',
    'data: [DONE]\n\n',
    'data: {"cost":7}\n',
  ].join('');
  for (const size of [1, 2, 3, 5, 64, 10_000])
    assert.deepEqual(amounts(await read(body, size, EVENTS)), [8, 24, 7]);
});

test('what is not an amount is missing', async () => {
  for (const cost of ['-1', '"5"', 'true', '[5]', '{"a":5}', '1e300', 'null']) {
    assert.equal((await read(`{"cost":${cost}}`, 100)).get('cost'), undefined, cost);
  }
  assert.equal((await read('<html>cost: 5</html>', 100)).get('cost'), undefined);
});

test('compressed responses are read', async () => {
  const body = `{"text":"${'x'.repeat(100_000)}","cost":5}`;
  const compressed = {
    gzip: gzipSync,
    deflate: deflateSync,
    br: brotliCompressSync,
    zstd: zstdCompressSync,
  };
  for (const [coding, compress] of Object.entries(compressed)) {
    const response = await read(compress(body), 50, ['content-encoding', coding]);
    assert.equal(response.get('cost'), 5, coding);
  }
});

test('a compressed stream is read while it arrives', async () => {
  const response = new ResponseFields(PATHS, [...EVENTS, 'Content-Encoding', 'gzip'], failOnBug);
  const gzip = createGzip().on('data', (chunk: Buffer) => response.write(chunk));
  gzip.write('data: {"cost":4}\n\n');
  gzip.flush();
  await eventually('the cost is read', () => response.get('cost') !== undefined);
  assert.equal(response.get('cost'), 4);
});

test('a response that cannot be decompressed has no amounts', async () => {
  const body = '{"cost":5}';
  const cases = [
    [body, 'gzip'],
    [gzipSync(body).subarray(0, 15), 'gzip'],
    [gzipSync(body), 'constructor'],
    [gzipSync(body), 'gzip, br'],
  ] as const;
  for (const [bytes, coding] of cases) {
    assert.equal(
      (await read(bytes, 5, ['content-encoding', coding])).get('cost'),
      undefined,
      coding,
    );
  }
});
