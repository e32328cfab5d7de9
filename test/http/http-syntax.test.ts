/** Compares the scanners of header fields with plain statements of their rules. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import fc from 'fast-check';
import { CRLF, foldedCode, isFieldChar } from '../../src/http/characters.ts';
import { fieldValueEnd, isReadAs, isToken, listHas } from '../../src/http/http-syntax.ts';
import { parseFields } from '../../src/http/http1/http1-parser.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';

const LATIN_1 = Array.from({ length: 256 }, (_, code) => String.fromCharCode(code));
const RUNS = { numRuns: randomRuns(20_000) };

function textOf(...pieces: readonly string[]): fc.Arbitrary<string> {
  return fc.string({ unit: fc.constantFrom(...pieces), maxLength: 6 });
}

function codesOf(text: string): number[] {
  return [...text].map((character) => character.charCodeAt(0));
}

describe('field lines', () => {
  /** Reads each line by itself, and keeps the fields before the first invalid line. */
  function expected(lines: string): { isValid: boolean; fields: string[] } {
    const fields: string[] = [];
    for (const line of lines.split(CRLF)) {
      const [name = '', ...rest] = line.split(':');
      const value = rest.join(':');
      const isValid = rest.length > 0 && isToken(name) && codesOf(value).every(isFieldChar);
      if (!isValid) return { isValid, fields };
      fields.push(name, value.replace(/^[ \t]+|[ \t]+$/g, ''));
    }
    return { isValid: true, fields };
  }

  /** Parses lines between a request line and a pipelined request. */
  function parsed(lines: string): { isValid: boolean; fields: string[] } {
    const before = 'GET / HTTP/1.1\r\n';
    const text = `${before}${lines}\r\n\r\nGET / HTTP/1.1\r\nNext: 1\r\n\r\n`;
    const fields: string[] = [];
    const isValid = parseFields(text, before.length, before.length + lines.length, fields);
    return { isValid, fields };
  }

  test('follow the rules for every byte in every position', () => {
    const valid = 'Ab: c d \r\nE:f';
    for (const byte of LATIN_1) {
      for (let at = 0; at <= valid.length; at++) {
        for (const replaced of [0, 1]) {
          const lines = valid.slice(0, at) + byte + valid.slice(at + replaced);
          assert.deepEqual(parsed(lines), expected(lines), JSON.stringify(lines));
        }
      }
    }
  });

  test('follow the rules with folding, bare CR and bare LF', () => {
    const piece = textOf('a', ':', ' ', '\t', '\r', '\n', '\r\nb:', '\r\n c', '\xa0', '\x7f');
    const property = fc.property(piece, (rest) => {
      // An empty line would have ended the header earlier.
      fc.pre(!rest.endsWith(CRLF));
      assert.deepEqual(parsed(`a:${rest}`), expected(`a:${rest}`));
    });
    fc.assert(property, RUNS);
  });

  test('take linear time: megabytes of blanks would otherwise never end', () => {
    const blanks = ' \t'.repeat(1_000_000);
    assert.equal(parsed(`a:${blanks}b${blanks}c${blanks}`).fields[1]?.length, blanks.length + 2);
    assert.equal(parsed(`a:${blanks}\0`).isValid, false);
    assert.equal(parsed('a'.repeat(blanks.length)).isValid, false);
  });
});

test('a field value ends at the first control character other than a tab', () => {
  for (const byte of LATIN_1) {
    assert.equal(fieldValueEnd(`\na${byte}b`, 1), isFieldChar(byte.charCodeAt(0)) ? 4 : 2);
  }
  assert.equal(fieldValueEnd('', 0), 0);
});

test('a name is read as another if only case, punctuation and brackets differ', () => {
  const fold = (text: string): string => String.fromCharCode(...codesOf(text).map(foldedCode));
  const around = textOf(' ', '?', '[', ']', '\0', 'a', '\u015b');
  const middle = fc.constantFrom('a-b', 'A_B', 'a[b', 'a-', 'ab', 'a-c', '');

  const property = fc.property(around, middle, around, (before, name, after) => {
    const given = before + name + after;
    const bare = given.replace(/^[ ?[\]]+/, '');
    const isSame = fold(bare.slice(0, 3)) === 'a_b' && '[]\0'.includes(bare.charAt(3));
    assert.equal(isReadAs(given, 'a-b'), isSame);
  });
  fc.assert(property, RUNS);
});

test('a list has only whole tokens, in any case', () => {
  for (const list of ['close', 'Close', 'a, CLOSE ,b']) assert.ok(listHas(list, 'close'), list);
  for (const list of ['', 'closed', 'a close']) assert.ok(!listHas(list, 'close'), list);
});
