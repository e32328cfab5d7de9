import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { WireError } from '../../../../src/base/errors.ts';
import {
  decodeCounters,
  encodeCounters,
} from '../../../../src/extensions/peers/replicated/counter-codec.ts';
import type { CounterMessage } from '../../../../src/extensions/peers/replicated/counter-message.ts';
import { Reader, Writer } from '../../../../src/extensions/peers/wire/binary.ts';
import { chosenSeed, randomRuns } from '../../../support/inputs/random-runs.ts';
import { messages } from '../wire/arbitraries.ts';

// Derived from the documented format, not by the encoder. Instances of different versions exchange
// messages, so these bytes never change; a different format needs a new version.
const hexOf = (text: string): string => Buffer.from(text).toString('hex');
const RECORDED_COUNTS = [
  ...['01', '02'],
  ...['00', '0d', hexOf('10.0.0.1:7946'), '80d095ffbc31', '00'],
  ...['00', '0e', hexOf('[fd00::2]:7946'), 'e7d795ffbc31', 'fa01'],
  // Same epoch; name, bucket length, bucket count, index; two counts.
  ...[
    '04',
    '00',
    '10',
    hexOf('per-client:alice'),
    'e0d403',
    '02',
    '95aac10d',
    '00',
    '07',
    '0f',
    'ac02',
    '02',
    'f403',
  ],
  // Same counter, buckets and epoch; the previous bucket.
  ...['07', '01', '0e', '01', '09'],
  // Shares 11 characters of the name; everything else is written.
  ...[
    '00',
    '0b',
    '03',
    hexOf('bob'),
    'e807',
    '01',
    '03',
    '80e2cfaa06',
    '05',
    'ffffffffffffff0f',
    '01',
  ],
].join('');
const MAX = 1_330;

/** One line for each count, in order, independent of payloads and origin numbers. */
function linesOf(message: CounterMessage): string[] {
  return message.records.flatMap(({ counts, ...bucket }) =>
    counts.map(({ origin, ...count }) =>
      JSON.stringify([
        Object.entries(bucket).sort(),
        Object.entries(count).sort(),
        message.origins[origin],
      ]),
    ),
  );
}

const COUNTS: CounterMessage = {
  origins: [
    { address: '10.0.0.1:7946', incarnation: 1_700_000_000_000, ageMs: 0 },
    { address: '[fd00::2]:7946', incarnation: 1_700_000_000_999, ageMs: 250 },
  ],
  records: [
    {
      counter: 'per-client:alice',
      bucketMs: 60_000,
      bucketCount: 2,
      epoch: 0,
      depth: 0,
      index: 28_333_333,
      counts: [
        { origin: 0, charged: 7, refunded: 0, requested: 7 },
        { origin: 1, charged: 300, refunded: 2, requested: 500 },
      ],
    },
    {
      counter: 'per-client:alice',
      bucketMs: 60_000,
      bucketCount: 2,
      epoch: 0,
      depth: 0,
      index: 28_333_332,
      counts: [{ origin: 1, charged: 1, refunded: 0, requested: 9 }],
    },
    {
      counter: 'per-client:bob',
      bucketMs: 1_000,
      bucketCount: 1,
      epoch: 3,
      depth: 0,
      index: 1_700_000_000,
      counts: [{ origin: 0, charged: 2 ** 53 - 1, refunded: 1, requested: 2 ** 53 - 1 }],
    },
  ],
};

describe('the counter codec', () => {
  it('decodes every message to the original, in payloads of the given size', () => {
    fc.assert(
      fc.property(messages, fc.integer({ min: 700, max: 5_000 }), (message, max) => {
        const payloads = encodeCounters(message, max);
        for (const payload of payloads)
          assert.ok(payload.length <= max, `${payload.length} bytes, not ${max}`);
        const back = payloads.map(decodeCounters);
        assert.deepEqual(back.flatMap(linesOf), linesOf(message));
      }),
      { numRuns: randomRuns(1_000) },
    );
  });

  it('decodes a message in one payload to the original', () => {
    for (const message of [COUNTS, { origins: [], records: [] }]) {
      const payloads = encodeCounters(message, MAX);
      assert.deepEqual(payloads.map(decodeCounters), [message]);
    }
  });

  it('encodes version 1 to the recorded bytes', () => {
    const payloads = encodeCounters(COUNTS, MAX);
    assert.deepEqual(
      payloads.map((bytes) => Buffer.from(bytes).toString('hex')),
      [RECORDED_COUNTS],
    );
  });

  it('is compact: 60 counters of one limit and instance fit into a packet', () => {
    const records = Array.from({ length: 60 }, (_, i) => ({
      counter: `per-client:60000:198.51.100.${i}`,
      bucketMs: 60_000,
      bucketCount: 2,
      epoch: 0,
      depth: 0,
      index: 28_333_333,
      counts: [{ origin: 0, charged: 1_000 + i, refunded: 0, requested: 2_000 + i }],
    }));
    const origins = [{ address: '10.0.0.1:7946', incarnation: 1_700_000_000_000, ageMs: 0 }];
    assert.equal(encodeCounters({ origins, records }, MAX).length, 1);
  });

  it('rounds ages, which are fractions', () => {
    const withAge = (ageMs: number): CounterMessage => ({
      ...COUNTS,
      origins: COUNTS.origins.map((origin) => ({ ...origin, ageMs })),
    });
    assert.deepEqual(encodeCounters(withAge(12.6), MAX).map(decodeCounters), [withAge(13)]);
  });

  it('rejects a counter name that does not fit into a payload', () => {
    const records = COUNTS.records.map((record) => ({ ...record, counter: 'x'.repeat(5_000) }));
    assert.throws(() => encodeCounters({ ...COUNTS, records }, MAX), RangeError);
  });

  it('limits the number of records in a payload, both when reading and writing', () => {
    const [, record] = COUNTS.records;
    assert.ok(record);
    const records = Array.from({ length: 150_000 }, () => record);
    const payloads = encodeCounters({ ...COUNTS, records }, 4 << 20);
    assert.deepEqual(
      payloads.map((payload) => decodeCounters(payload).records.length),
      [100_000, 50_000],
    );
    const tooMany = Buffer.concat([payloads[0] ?? new Uint8Array(), Uint8Array.of(7, 0, 4, 5)]);
    assert.throws(() => decodeCounters(tooMany), /maximum number of records/);
  });
});

describe('an invalid counter message', () => {
  const invalid: readonly (readonly [string, readonly number[], RegExp])[] = [
    ['an empty payload', [], /ends too early/],
    ['another version', [2, 0], /version/],
    ['a number that does not end', [1, ...Array(9).fill(0xff)], /2\^53/],
    ['a number of 2^53', [1, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x10], /2\^53/],
    ['a number with leading zeros', [1, 0x80, 0], /leading zeros/],
    ['more origins than bytes', [1, 0xff, 0xff, 0x03, 0, 1, 65, 0, 0], /too early/],
    ['a text that is longer than the payload', [1, 1, 0, 100, 65, 66], /too early/],
    ['a name of 701 characters', [1, 0, 0, 0, 0xbd, 5], /name of invalid length/],
    ['an origin without an address', [1, 1, 0, 0, 0, 0], /without an address/],
    ['a space in a name', [1, 0, 0, 0, 1, 32, 1, 1, 0], /printable/],
    ['a name with a missing prefix', [1, 0, 0, 5, 1, 65], /shared prefix/],
    ['a counter without a name', [1, 0, 0, 0, 0], /name of invalid length/],
    ['a bucket without a length', [1, 0, 0, 0, 1, 65, 0, 1, 0, 0], /invalid bucket length/],
    ['too many buckets', [1, 0, 0, 0, 1, 65, 1, 62, 0, 0], /invalid bucket length/],
    ['a count without an origin', [1, 0, 4, 0, 1, 65, 1, 1, 1, 4, 1], /unknown origin/],
    ['subtrees below the last level', [1, 0, 140, 0, 1, 65, 1, 1, 1], /too many levels/],
  ];
  for (const [what, bytes, reason] of invalid) {
    it(`is rejected with a reason: ${what}`, () => {
      assert.throws(
        () => decodeCounters(Uint8Array.from(bytes)),
        (error) => error instanceof WireError && reason.test(error.message),
      );
    });
  }

  it('is rejected or read up to its last complete record if it is truncated', () => {
    const [payload] = encodeCounters(COUNTS, MAX);
    assert.ok(payload);
    for (let length = 0; length < payload.length; length++) {
      const back = tryDecode(payload.subarray(0, length));
      if (back !== undefined) assert.ok(back.records.length < COUNTS.records.length);
    }
  });

  it('is decoded or causes a WireError, in limited memory, if random or mutated', () => {
    const seed = chosenSeed;
    const next = numbers(seed);
    const samples = fc
      .sample(messages, { numRuns: 300, seed })
      .flatMap((message) => encodeCounters(message, MAX));
    let read = 0;
    for (let i = 0; i < randomRuns(100_000); i++) {
      const bytes =
        i % 4 === 0
          ? randomBytes(next)
          : mutated(samples[i % samples.length] ?? new Uint8Array(), next);
      try {
        const back = tryDecode(bytes);
        if (back === undefined) continue;
        read++;
        // A record has at least 4 bytes, a count 2, an origin 4.
        assert.ok(back.records.length * 4 <= bytes.length);
        assert.ok(back.origins.length * 4 <= bytes.length);
        assert.ok(
          back.records.reduce((sum, { counts }) => sum + counts.length, 0) * 2 <= bytes.length,
        );
        for (const { counter, bucketCount, index } of back.records) {
          assert.match(counter, /^[\x21-\x7e]{1,700}$/);
          assert.ok(
            bucketCount >= 1 && bucketCount <= 61 && Number.isSafeInteger(index) && index >= 0,
          );
        }
      } catch (error) {
        assert.fail(
          `seed ${seed}, input ${i}: ${String(error)}\n${Buffer.from(bytes).toString('hex')}`,
        );
      }
    }
    assert.ok(read > randomRuns(100), `only ${read} inputs could be read: too few for this test`);
  });
});

describe('encoded numbers', () => {
  it('are decoded to the original, and use as few bytes as possible', () => {
    fc.assert(
      fc.property(fc.maxSafeNat(), (value) => {
        const writer = new Writer(8);
        writer.number(value);
        assert.equal(writer.length, Math.max(1, Math.ceil(value.toString(2).length / 7)));
        const reader = new Reader(writer.view());
        assert.equal(reader.number(), value);
        assert.equal(reader.left, 0);
      }),
    );
  });
  it('are not written if the buffer is full, and leave its contents unchanged', () => {
    const writer = new Writer(3);
    writer.number(300);
    writer.number(300);
    assert.equal(writer.overflowed, true);
    writer.byte(1);
    assert.equal(writer.length, 2);
    writer.backTo(2);
    writer.byte(1);
    assert.deepEqual([...writer.view()], [0xac, 2, 1]);
  });
});

function tryDecode(bytes: Uint8Array): CounterMessage | undefined {
  try {
    return decodeCounters(bytes);
  } catch (error) {
    assert.ok(error instanceof WireError, `threw ${String(error)}`);
    return undefined;
  }
}

/** Pseudorandom integers below a bound. */
function numbers(seed: number): (bound: number) => number {
  let state = seed | 0;
  return (bound) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) | 0;
    return Math.floor(((state >>> 8) / 16_777_216) * bound);
  };
}

function randomBytes(next: (bound: number) => number): Uint8Array {
  const bytes = Uint8Array.from({ length: next(200) }, () => next(256));
  if (bytes.length > 0 && next(3) > 0) bytes[0] = 1;
  return bytes;
}

/**
 * Applies one to four mutations: a flipped bit, an extreme byte, or removed, repeated or appended
 * bytes.
 */
function mutated(sample: Uint8Array, next: (bound: number) => number): Uint8Array {
  let bytes = [...sample];
  for (let left = 1 + next(4); left > 0; left--) {
    const at = next(bytes.length);
    const length = next(8);
    const how = next(5);
    if (how === 0) bytes[at] = (bytes[at] ?? 0) ^ (1 << next(8));
    else if (how === 1) bytes[at] = [0, 1, 0x7f, 0x80, 0xff][next(5)] ?? 0;
    else if (how === 2) bytes.splice(at, length);
    else if (how === 3) bytes.splice(at, 0, ...bytes.slice(at, at + length));
    else bytes = [...bytes, ...Array.from({ length }, () => next(256))];
  }
  return Uint8Array.from(bytes);
}
