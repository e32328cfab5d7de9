/** Tests how the target, the host and the credentials of a request are read. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { HttpVersion } from '../../src/http/http-message.ts';
import { RequestHead } from '../../src/http/http-message.ts';
import { fieldKind, HOP_BY_HOP, PLAIN } from '../../src/http/http-syntax.ts';
import { requestFraming } from '../../src/http/http1/http1-parser.ts';
import { normalizeHost } from '../../src/request/host.ts';
import { NormalizedRequest } from '../../src/request/normalized-request.ts';
import { parseTarget } from '../../src/request/request-target.ts';

describe('hosts', () => {
  test('are compared without case, port and trailing dot', () => {
    assert.equal(normalizeHost('Example.COM.:8080'), 'example.com');
    assert.equal(normalizeHost('[2001:DB8:0::1]:80'), '[2001:db8::1]');
    assert.equal(normalizeHost('10.0.0.1:'), '10.0.0.1');
  });
  test('that are invalid are rejected', () => {
    const bad = [
      '',
      ':80',
      'a b',
      'a/b',
      'u@h',
      'a,b',
      'a:b',
      'a:123456',
      '[::1',
      '[zz]',
      '[::1]x',
      'ex%61mple',
      'a..',
      '.',
      'x'.repeat(300),
    ];
    for (const host of bad) assert.equal(normalizeHost(host), undefined, host);
  });
});

describe('targets', () => {
  test('are accepted in origin, absolute and asterisk form', () => {
    assert.deepEqual(parseTarget('GET', '/a?b?c'), {
      authority: undefined,
      path: '/a',
      query: '?b?c',
    });
    assert.deepEqual(parseTarget('GET', 'HTTP://h:1/a?x'), {
      authority: 'h:1',
      path: '/a',
      query: '?x',
    });
    assert.deepEqual(parseTarget('GET', 'http://h?x'), { authority: 'h', path: '/', query: '?x' });
    assert.deepEqual(parseTarget('OPTIONS', 'http://h'), { authority: 'h', path: '*', query: '' });
    assert.deepEqual(parseTarget('OPTIONS', '*'), { authority: undefined, path: '*', query: '' });
  });
  test('in other forms are rejected', () => {
    for (const target of ['*', 'h:80', 'ftp://h/', 'a', '', '/a?b#c'])
      assert.equal(parseTarget('GET', target), undefined, target);
  });
});

describe('framing', () => {
  function framing(fields: string[], version: HttpVersion = '1.1'): string {
    return requestFraming(new RequestHead(fields), version);
  }
  test('is unambiguous or rejected', () => {
    assert.equal(framing([]), 'none');
    assert.equal(framing(['content-length', '5']), 'length');
    assert.equal(framing(['Transfer-Encoding', 'Chunked']), 'chunked');
    assert.equal(framing(['transfer-encoding', 'gzip, chunked']), 'unsupported');
    for (const coding of [
      '',
      ',chunked',
      'chunked,',
      'chunked, chunked',
      'identity',
      'gzip',
      'chunked, gzip',
      'identity, chunked',
      'x chunked',
    ]) {
      assert.equal(framing(['transfer-encoding', coding]), 'malformed', coding);
    }
    assert.equal(
      framing(['transfer-encoding', 'chunked', 'transfer-encoding', 'chunked']),
      'malformed',
    );
    assert.equal(framing(['transfer-encoding', '', 'content-length', '5']), 'malformed');
    assert.equal(framing(['transfer-encoding', 'chunked', 'content-length', '5']), 'malformed');
    assert.equal(framing(['content-length', '5', 'content-length', '5']), 'malformed');
    assert.equal(framing(['transfer-encoding', 'chunked'], '1.0'), 'malformed');
    for (const length of ['5, 5', '+5', '-1', '0x5', '', '5 ', '9'.repeat(16)]) {
      assert.equal(framing(['content-length', length]), 'malformed', length);
    }
  });
});

test('a field matches in any case, but not with underscores instead of hyphens', () => {
  assert.equal(fieldKind('pRoXy-fOo'), HOP_BY_HOP);
  assert.equal(fieldKind('X_Forwarded_For'), HOP_BY_HOP);
  assert.equal(fieldKind('X_Custom'), PLAIN);
  assert.equal(fieldKind('proxied'), PLAIN);
});

function requestOf(target: string, fields: readonly string[]): NormalizedRequest {
  return new NormalizedRequest(
    { method: 'GET', target, version: '1.1', head: new RequestHead(fields) },
    '1.1.1.1',
  );
}

describe('the normalized request', () => {
  const raw = ['Host', 'h', 'X-Key', 'a', 'Cookie', 'a=1; sid="q"; b', 'cookie', 'c=3'];
  const facts = requestOf('/p?a=1&b%20c=d+e%21&bad=%zz&flag', raw);
  test('has fields, cookies and parameters', () => {
    assert.equal(facts.header('x-key'), 'a');
    assert.equal(facts.header('x-none'), undefined);
    assert.equal(facts.cookie('sid'), 'q');
    assert.equal(facts.cookie('c'), '3');
    assert.equal(facts.cookie('b'), undefined);
    assert.equal(facts.query('a'), '1');
    assert.equal(facts.query('b c'), 'd e!');
    assert.equal(facts.query('bad'), '%zz');
    assert.equal(facts.query('flag'), '');
    assert.equal(facts.query('none'), undefined);
  });
});
