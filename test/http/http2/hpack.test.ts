import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import type { ClientHttp2Session, IncomingHttpHeaders } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:net';
import { describe, test } from 'node:test';
import fc from 'fast-check';
import {
  FrameReader,
  HEADERS,
  headersFrames,
  SETTINGS,
  settingsFrame,
} from '../../../src/http/http2/frames.ts';
import { HpackDecoder, HpackEncoder } from '../../../src/http/http2/hpack.ts';
import { openSession } from '../../support/clients/node-http2.ts';
import { PREFACE } from '../../support/clients/raw-http2.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';

/**
 * Decodes blocks of one connection.
 * @param blocks hexadecimal
 */
function decode(...blocks: string[]): (string[] | undefined)[] {
  const decoder = new HpackDecoder();
  return blocks.map((hex) => {
    const decoded = decoder.decode(Buffer.from(hex.replaceAll(' ', ''), 'hex'), 65_536);
    return decoded?.fields.map(({ name, value }) => `${name}: ${value}`);
  });
}

const REQUESTS = [
  [':method: GET', ':scheme: http', ':path: /', ':authority: www.example.com'],
  [
    ':method: GET',
    ':scheme: http',
    ':path: /',
    ':authority: www.example.com',
    'cache-control: no-cache',
  ],
  [
    ':method: GET',
    ':scheme: https',
    ':path: /index.html',
    ':authority: www.example.com',
    'custom-key: custom-value',
  ],
];

const RESPONSES = [
  [
    ':status: 302',
    'cache-control: private',
    'date: Mon, 21 Oct 2013 20:13:21 GMT',
    'location: https://www.example.com',
  ],
  [
    ':status: 307',
    'cache-control: private',
    'date: Mon, 21 Oct 2013 20:13:21 GMT',
    'location: https://www.example.com',
  ],
  [
    ':status: 200',
    'cache-control: private',
    'date: Mon, 21 Oct 2013 20:13:22 GMT',
    'location: https://www.example.com',
    'content-encoding: gzip',
    'set-cookie: foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1',
  ],
];
/** The examples use a table of 256 bytes. */
const TABLE_OF_256 = '3fe101';

describe('a header block', () => {
  test('is decoded like the examples of RFC 7541, C.2 to C.6', () => {
    assert.deepEqual(decode('400a 6375 7374 6f6d 2d6b 6579 0d63 7573 746f 6d2d 6865 6164 6572'), [
      ['custom-key: custom-header'],
    ]);
    assert.deepEqual(decode('040c 2f73 616d 706c 652f 7061 7468'), [[':path: /sample/path']]);
    assert.deepEqual(decode('1008 7061 7373 776f 7264 0673 6563 7265 74'), [['password: secret']]);
    assert.deepEqual(
      decode(
        '8286 8441 0f77 7777 2e65 7861 6d70 6c65 2e63 6f6d',
        '8286 84be 5808 6e6f 2d63 6163 6865',
        '8287 85bf 400a 6375 7374 6f6d 2d6b 6579 0c63 7573 746f 6d2d 7661 6c75 65',
      ),
      REQUESTS,
    );
    assert.deepEqual(
      decode(
        '8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff',
        '8286 84be 5886 a8eb 1064 9cbf',
        '8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf',
      ),
      REQUESTS,
    );
    assert.deepEqual(
      decode(
        `${TABLE_OF_256} 4803 3330 3258 0770 7269 7661 7465 611d 4d6f 6e2c 2032 3120 4f63
         7420 3230 3133 2032 303a 3133 3a32 3120
         474d 546e 1768 7474 7073 3a2f 2f77 7777 2e65 7861 6d70 6c65 2e63 6f6d`.replaceAll(
          /\s/g,
          '',
        ),
        '4803 3330 37c1 c0bf',
        `88c1 611d 4d6f 6e2c 2032 3120 4f63 7420 3230 3133 2032 303a 3133 3a32 3220 474d
         54c0 5a04 677a 6970 7738 666f 6f3d 4153
         444a 4b48 514b 425a 584f 5157 454f 5049 5541 5851 5745 4f49 553b 206d 6178 2d61
         6765 3d33 3630 303b 2076 6572 7369 6f6e
         3d31`.replaceAll(/\s/g, ''),
      ),
      RESPONSES,
    );
    assert.deepEqual(
      decode(
        `${TABLE_OF_256} 4882 6402 5885 aec3 771a 4b61 96d0 7abe 9410 54d4 44a8 2005 9504
         0b81 66e0 82a6 2d1b ff6e 919d 29ad 1718
         63c7 8f0b 97c8 e9ae 82ae 43d3`.replaceAll(/\s/g, ''),
        '4883 640e ffc1 c0bf',
        `88c1 6196 d07a be94 1054 d444 a820 0595 040b 8166 e084 a62d 1bff c05a 839b d9ab
         77ad 94e7 821d d7f2 e6c7 b335 dfdf cd5b
         3960 d5af 2708 7f36 72c1 ab27 0fb5 291f 9587 3160 65c0 03ed 4ee5 b106 3d50 07`.replaceAll(
          /\s/g,
          '',
        ),
      ),
      RESPONSES,
    );
  });

  test('that is malformed is rejected', () => {
    for (const [what, hex] of [
      ['index 0', '80'],
      ['an index behind the tables', 'be'],
      ['a name behind the tables', '7f00 0161'],
      ['an incomplete integer', 'ff'],
      ['an endless integer', `ff${'80'.repeat(20)}01`],
      ['an integer above 2^32', 'ffffffffff7f'],
      ['a value that is missing', '4001 61'],
      ['a string that is too short', '0001 6105 62'],
      ['a string of 256 MiB', '0001 617f ffff ff7f'],
      ['a table that is too large', '3fe2 1f'],
      ['a new table size behind a field', '8220'],
      ['the end-of-string symbol', '0001 6184 ffff ffff'],
      ['padding of a whole byte', '0001 6182 1fff'],
      ['padding with zeros', '0001 6181 18'],
    ] as const) {
      assert.deepEqual(decode(hex), [undefined], what);
    }
    assert.deepEqual(decode('3fe11f 82'), [[':method: GET']], 'a table of 4,096 bytes is valid');
  });

  test('that is empty has no fields, also behind others', () => {
    const others = ['82', `82 ${'00 0161 0162'.repeat(200)}`, '4001 6101 62', '3fe1 1f'];
    for (const hex of others)
      assert.deepEqual(
        decode('', hex, '', '').filter((_, i) => i !== 1),
        [[], [], []],
      );
  });

  test('never causes an exception, whatever it contains', () => {
    const property = fc.property(
      fc.array(fc.uint8Array({ maxLength: 60 }), { maxLength: 4 }),
      (blocks) => {
        const decoder = new HpackDecoder();
        for (const block of blocks)
          if (decoder.decode(Buffer.from(block), 1_000) === undefined) break;
      },
    );
    fc.assert(property, { numRuns: randomRuns(2_000) });
  });

  test('that refers to one large entry many times is not expanded', () => {
    const decoder = new HpackDecoder();
    const value = 'x'.repeat(4_000);
    const entry = Buffer.from(`\x40\x01a\x7f\xa1\x1e${value}`, 'latin1');
    assert.equal(decoder.decode(entry, 16_384)?.fields[0]?.value, value);
    const bomb = Buffer.alloc(65_536, 0xbe);
    const decoded = decoder.decode(bomb, 16_384);
    assert.equal(decoded?.isTooLarge, true);
    assert.ok(decoded.fields.length <= 4);
  });
});

const VALUES = [
  '',
  'v',
  'gzip, deflate',
  'a b;c=d',
  '\u00e9\u00ff',
  'x'.repeat(126),
  'x'.repeat(127),
  'y'.repeat(3_000),
];
const NAMES = ['accept', 'user-agent', 'x-1', 'x-2', 'x-3', 'etag', `x-${'long'.repeat(40)}`];
const headersArbitrary = fc.dictionary(
  fc.constantFrom(...NAMES),
  fc.oneof(
    fc.constantFrom(...VALUES),
    fc.string({ maxLength: 40 }).map((text) => text.trim()),
  ),
);

/** Requests whose header was decoded return it, encoded again. */
async function reflect(
  session: ClientHttp2Session,
  headers: Record<string, string>,
): Promise<IncomingHttpHeaders> {
  const stream = session.request({ ':path': '/', ...headers });
  return new Promise((resolve, reject) => {
    stream.on('response', resolve);
    stream.on('error', reject);
    stream.resume();
  });
}

test('headers are decoded and encoded as by Node.js, with any table size', async (t) => {
  const server = createServer((socket) => {
    const decoder = new HpackDecoder();
    const encoder = new HpackEncoder();
    const reader = new FrameReader({
      mayRead: () => true,
      dataFrame: () => {},
      data: () => {},
      dataFrameEnd: () => {},
      invalidFrame: (_, reason) => assert.fail(reason),
      frame: (type, flags, stream, payload) => {
        if (type === SETTINGS && (flags & 1) === 0) {
          applyTableSize(encoder, payload);
          socket.write('\0\0\0\x04\x01\0\0\0\0', 'latin1');
        }
        if (type !== HEADERS) return;
        const decoded = decoder.decode(payload, 1e6);
        assert.ok(decoded);
        let block = encoder.start() + encoder.status(200);
        for (const { name, value } of decoded.fields)
          if (!name.startsWith(':')) block += encoder.field(name, value);
        socket.write(headersFrames(stream, block, true), 'latin1');
      },
    });
    socket.setNoDelay();
    socket.write(settingsFrame([]), 'latin1');
    socket.once('data', (first) => {
      reader.read(first.subarray(PREFACE.length));
      socket.on('data', (chunk) => reader.read(chunk));
    });
    socket.on('error', () => {});
  });
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  const session = openSession(t, `http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  t.after(() => server.close());
  const property = fc.asyncProperty(
    fc.array(headersArbitrary, { minLength: 1, maxLength: 5 }),
    fc.option(
      fc.array(fc.constantFrom(0, 50, 300, 4_096, 10_000), { minLength: 1, maxLength: 3 }),
      { freq: 2 },
    ),
    async (requests, tableSizes) => {
      for (const headerTableSize of tableSizes ?? []) session.settings({ headerTableSize });
      for (const headers of requests) {
        const { ':status': status, ...fields } = await reflect(session, headers);
        assert.deepEqual(
          [status, Object.fromEntries(Object.entries(fields))],
          [200, { ...headers }],
        );
      }
    },
  );
  await fc.assert(property, { numRuns: randomRuns(600) });
});

/** Tells the encoder each SETTINGS_HEADER_TABLE_SIZE in the payload of a SETTINGS frame. */
function applyTableSize(encoder: HpackEncoder, payload: Buffer): void {
  for (let at = 0; at < payload.length; at += 6) {
    if (payload.readUInt16BE(at) === 1) encoder.limit(payload.readUInt32BE(at + 2));
  }
}
