/** The decoders without exceptions have the results of those in Node.js. */
import assert from 'node:assert/strict';
import { isUtf8 } from 'node:buffer';
import { unescape as lenientlyDecoded } from 'node:querystring';
import { test } from 'node:test';
import fc from 'fast-check';
import { percentDecoded, withMultibyteDecoded } from '../../../src/base/text/percent-decoding.ts';
import '../../support/inputs/random-runs.ts';

const VALID = ['a', '4', '+', '%25', '%2f', '%00', '%C3%A9', '%EF%BB%BF', '%F0%9F%98%80'];
const INVALID = ['%', '%4', '%g1', '%C3', '%A9', '%FF', '%C0%80', '%ED%A0%80', '%F4%90%80%80'];

function textsOf(...pieces: readonly string[]): fc.Arbitrary<string> {
  return fc.string({ unit: fc.constantFrom(...pieces), maxLength: 5 });
}

test('withMultibyteDecoded never throws, and keeps the meaning of valid escapes', () => {
  fc.assert(
    fc.property(textsOf(...VALID, ...INVALID, 'é'), (text) => {
      assert.equal(percentDecoded(withMultibyteDecoded(text)), percentDecoded(text));
    }),
  );
});

test('withMultibyteDecoded decodes exactly the byte sequences of UTF-8', () => {
  const bounds = [0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0];
  const rests = bounds.flatMap((second) => [[second], [second, 0x80], [second, 0xbf, 0x80]]);
  for (let first = 0; first < 256; first++) {
    for (const rest of rests) {
      const bytes = Buffer.from([first, ...rest]);
      const text = bytes.toString('hex').replace(/../g, '%$&');
      const hasInvalidByte = /%[89a-f]/.test(withMultibyteDecoded(text));
      assert.equal(hasInvalidByte, !isUtf8(bytes), text);
    }
  }
});

test('percentDecoded decodes like querystring.unescape', () => {
  // After an incomplete escape, Node.js skips the next character even if that starts an escape.
  const pieces = [...VALID, ...INVALID.map((each) => (each.length < 3 ? `${each}--` : each))];
  fc.assert(
    fc.property(textsOf(...pieces), (text) => {
      assert.equal(percentDecoded(text), lenientlyDecoded(text));
    }),
  );
});
