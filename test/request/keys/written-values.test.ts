/** Tests that an operator can write a cookie or a query parameter as the client sends it. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { compileGlob } from '../../../src/base/text/patterns.ts';
import { percentDecoded } from '../../../src/base/text/percent-decoding.ts';
import type { KeySource } from '../../../src/config/config.ts';
import { clientId, clientReader, parseClient } from '../../../src/customers/client-id.ts';
import { overrideLookup } from '../../../src/limiter/plans/overrides.ts';
import { cookieValue, parameterText } from '../../../src/request/credential-spellings.ts';
import { KeyReader } from '../../../src/request/keys/key.ts';
import { escapeValue, normalizeEscapes } from '../../../src/request/keys/key-text.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import { API_KEY, facts, IP } from '../../support/instances/limiter.ts';

const COOKIE: KeySource = { kind: 'cookie', name: 'sid' };
const QUERY: KeySource = { kind: 'query', name: 'sid' };
const HEADER: KeySource = { kind: 'header', name: 'sid' };

const readerOf = (...parts: KeySource[][]) => new KeyReader(parts, 56);

/** Returns whether an override or an entry of `except` matches the text of a key. */
function matches(reader: KeyReader, written: string, key: string): boolean {
  const rule = { pattern: reader.normalizePattern(written), value: true };
  return overrideLookup([rule], false, reader)(key);
}

const joined = (...pieces: string[]) =>
  fc.array(fc.constantFrom(...pieces), { minLength: 1, maxLength: 5 }).map((it) => it.join(''));

const ESCAPES = ['%3A', '%3a', '%2B', '%2A', '%2a', '%2C', '%3D', '%25', '%41', '%22', '%C3%A9'];
/** What clients send. The digits can form a second escape behind `%25`. */
const sentValue = joined(...ESCAPES, 'a', 'a%20b', ':', '=', '3A', '2A');
const writtenValue = joined(...ESCAPES, 'a', ':', '=', ',', '+', '*', '%', ' ', '3A', '2A', '%32');
/** Values after the decoding of a request. */
const decodedValue = joined('a', 'A', ':', '=', ',', '+', '*', '%', ' ', '3A', '2A', 'é');
const decodedSource = fc.constantFrom<KeySource>(COOKIE, QUERY);

describe('a value that an operator writes', () => {
  it('matches the client that sends it, and no other client', () => {
    const property = fc.property(decodedSource, sentValue, decodedValue, (source, sent, other) => {
      const value = source === COOKIE ? cookieValue(sent) : parameterText(sent);
      const request = facts({ cookies: { sid: value }, query: { sid: value } });
      const usualIds = clientReader(source)(request).map((client) =>
        typeof client === 'string' ? client : client.ids[0],
      );
      assert.deepEqual([clientId({ source, value: sent })], usualIds);

      const places: [KeyReader, string][] = [
        [readerOf([source]), sent],
        [readerOf([source, IP]), sent],
        [readerOf([HEADER, source]), `${source.kind}:sid=${sent}`],
        [readerOf([{ kind: 'method' }], [source]), `GET,${sent}`],
      ];
      for (const [reader, written] of places) {
        const key = reader.read(request);
        assert.ok(key !== undefined);
        assert.equal(reader.normalize(written), key);
        assert.ok(matches(reader, written, key));
      }
      assert.equal(matches(readerOf([source]), sent, escapeValue(other)), other === value);
    });
    fc.assert(property, { numRuns: randomRuns(1000) });
  });

  it('keeps its meaning in key notation, if that notation matches any request', () => {
    const property = fc.property(decodedSource, writtenValue, decodedValue, (source, text, any) => {
      const notation = normalizeEscapes(text).replaceAll(',', '%2C').replaceAll('=', '%3D');
      const canMatch = escapeValue(percentDecoded(notation)) === notation;
      fc.pre(canMatch);

      const reader = readerOf([source]);
      assert.equal(reader.normalize(text), notation);
      for (const key of [escapeValue(any), notation.replaceAll('*', escapeValue(any))]) {
        assert.equal(matches(reader, text, key), compileGlob(notation)(key));
      }
    });
    fc.assert(property, { numRuns: randomRuns(1000) });
  });

  it('does not change if it is normalized again', () => {
    const property = fc.property(decodedSource, writtenValue, (source, text) => {
      for (const reader of [readerOf([source, IP]), readerOf([source], [HEADER])]) {
        const key = reader.normalize(text);
        const pattern = reader.normalizePattern(text);
        assert.equal(reader.normalize(key), key);
        assert.equal(reader.normalizePattern(pattern), pattern);
      }
    });
    fc.assert(property, { numRuns: randomRuns(1000) });
  });

  it('is not decoded for a header', () => {
    const reader = readerOf([HEADER, COOKIE]);
    assert.equal(reader.normalize('a%3Ab%2A'), 'a%3Ab%2A');
    assert.ok(!matches(reader, 'a%3Ab', 'a:b'));
    assert.ok(!matches(reader, 'a%2Ab', 'a*b'));
    assert.notDeepEqual(parseClient('credential=a%3Ab'), parseClient('credential=a:b'));
  });

  it('is decoded for a parameter that shares its counters with a header', () => {
    const reader = readerOf([API_KEY, { kind: 'query', name: 'api_key' }]);
    assert.ok(matches(reader, 'query:api_key=a%2Bb%2A', 'a+b*'));
    assert.ok(!matches(reader, 'query:api_key=a%2Bb%2A', 'a+bc'));
  });

  it('gets no wildcard, tag or hash from decoding', () => {
    const reader = readerOf([COOKIE, IP]);
    assert.ok(matches(reader, 's%3A%2A*', 's:*abc'));
    assert.ok(!matches(reader, 's%3A%2A*', 's:abc'));
    assert.ok(!matches(reader, 'ip%3D192.0.2.1', 'ip=192.0.2.1'));
    assert.ok(!matches(reader, reader.idOf('abc').replace('=', '%3D'), 'abc'));

    const withAddress = readerOf([IP], [COOKIE]);
    assert.ok(matches(withAddress, '10.0.0.0/8,a%2A', '10.0.0.1,a*'));
    assert.ok(!matches(withAddress, '10.0.0.0/8,a%2A', '10.0.0.1,ab'));
  });

  it('keeps a plus sign, which a query has in place of a space', () => {
    const reader = readerOf([QUERY]);
    assert.ok(matches(reader, 'a+b', escapeValue(parameterText('a%2Bb'))));
    assert.ok(!matches(reader, 'a+b', escapeValue(parameterText('a+b'))));
    assert.ok(matches(reader, 'a%20b', escapeValue(parameterText('a+b'))));
  });
});
