/** Stores contain the escapes of keys, so unusual characters must keep their encoding. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parameterText } from '../../src/request/credential-spellings.ts';
import { escapeValue } from '../../src/request/keys/key-text.ts';
import { parseTarget } from '../../src/request/request-target.ts';

test('a key is escaped as UTF-8, except for unpaired surrogates', () => {
  assert.equal(escapeValue('a/,=% \0é😀'), 'a/%2C%3D%25%20%00%C3%A9%F0%9F%98%80');
  assert.equal(escapeValue('\udc00a,😀\ud800'), '%uDC00a%2C%F0%9F%98%80%uD800');
});

test('only the bytes outside ASCII are escaped in a query', () => {
  assert.equal(parseTarget('GET', '/?a=%\x80中\xff')?.query, '?a=%%80中%FF');
});

test('an escape that is not a part of a UTF-8 character is Latin-1, and %u is decoded once', () => {
  assert.equal(parameterText('%C3%A9%A0%e2%82%ac%E2%82'), 'é\xa0€\xe2\x82');
  assert.equal(parameterText('%u002541%25C3%A9'), '%41%C3\xa9');
  assert.equal(parameterText('%FF%41%4'), '\xffA%4');
  assert.equal(parameterText('%FF%U0041'), '\xffA');
  assert.equal(parameterText('%FF%u0025u0041'), '\xff%u0041');
});
