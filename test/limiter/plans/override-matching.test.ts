/** Which override matches a key: by exact value, glob, hash or address block. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { KeySource } from '../../../src/config/config.ts';
import { overrideLookup } from '../../../src/limiter/plans/overrides.ts';
import { KeyReader } from '../../../src/request/keys/key.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { API_KEY, IP } from '../../support/instances/limiter.ts';

const compile = (...parts: KeySource[][]) => new KeyReader(parts, 56);
const BY_KEY = compile([API_KEY]);

describe('overrides', () => {
  const rules = (...patterns: string[]): { pattern: string; value: string }[] =>
    patterns.map((pattern, i) => ({ pattern, value: `${i}: ${pattern}` }));

  it('are matched in order, exact keys and globs alike', () => {
    const lookup = overrideLookup(rules('a-1', 'a-*', 'a-2', 'b'), 'none', BY_KEY);
    assert.equal(lookup('a-1'), '0: a-1');
    assert.equal(lookup('a-2'), '1: a-*');
    assert.equal(lookup('b'), '3: b');
    assert.equal(lookup('c'), 'none');
  });

  it('with Bearer and a glob match tokens, but no other scheme and no address', () => {
    const authorization = { kind: 'header', name: 'authorization' } as const;
    for (const reader of [compile([authorization, IP]), compile([API_KEY, authorization, IP])]) {
      const fits = (written: string, key: string): boolean => {
        const rule = { pattern: reader.normalizePattern(written), value: true };
        return overrideLookup([rule], false, reader)(key);
      };

      for (const pattern of ['Bearer *', 'Bearer*', 'token sk-*', 'Bearer sk-1', 'sk-*']) {
        assert.ok(fits(pattern, 'sk-1'), pattern);
        assert.ok(!fits(pattern, 'Basic%20c2stMTo%3D'), pattern);
        assert.ok(!fits(pattern, 'ip=192.0.2.1'), pattern);
      }
      assert.ok(!fits('B*', 'sk-1'));
    }
  });

  it('are found again in the cache, for any number of keys', () => {
    const patterns = Array.from({ length: 20 }, (_, i) => `${i}-*`);
    const lookup = overrideLookup(rules(...patterns, 'plain'), 'none', BY_KEY);
    for (let round = 0; round < 2; round++) {
      for (let i = 0; i < 10_000; i++) {
        const expected = i % 25 < 20 ? `${i % 25}: ${i % 25}-*` : 'none';
        assert.equal(lookup(`${i % 25}-key-${i}`), expected);
      }
      assert.equal(lookup('plain'), '20: plain');
      assert.equal(lookup(`3-${'x'.repeat(500)}`), '3: 3-*');
    }
  });

  it('match a key and its hash, whichever is configured', () => {
    const [abc, def] = [hashText('abc'), hashText('def')];
    const lookup = overrideLookup(rules('abc', def), 'none', BY_KEY);
    for (const text of ['abc', abc]) assert.equal(lookup(text), '0: abc');
    for (const text of ['def', def]) assert.equal(lookup(text), `1: ${def}`);
    assert.equal(lookup('ghi'), 'none');
    const joined = compile([API_KEY, IP], [{ kind: 'path' }]);
    const blocked = overrideLookup(rules(`${abc},*`), 'none', joined);
    const path = `/${'long/'.repeat(20)}`;
    assert.deepEqual(
      [`abc,${path}`, `${abc},/`, `def,${path}`].map((key) => blocked(key)),
      [`0: ${abc},*`, `0: ${abc},*`, 'none'],
    );
  });

  it('with an address block match each address in it, for any prefix length', () => {
    const lookup = overrideLookup(
      rules(
        '10.1.0.0/16',
        '10.*',
        '2001:db8::/32',
        '2001:db9::1',
        '2001:db9:0:0::/64',
        '192.0.2.1',
      ),
      'none',
      compile([IP]),
    );
    const cases: [label: string, ip: string, rule: string][] = [
      ['10.1.2.3', '10.1.2.3', '0: 10.1.0.0/16'],
      ['10.2.2.3', '10.2.2.3', '1: 10.*'],
      ['2001:db8:ffff:ff00::/56', '2001:db8:ffff:ffff::1', '2: 2001:db8::/32'],
      ['2001:db9::/56', '2001:db9::1', '3: 2001:db9::1'],
      ['2001:db9::/56', '2001:db9::2', '4: 2001:db9:0:0::/64'],
      ['2001:db9::/56', '2001:db9:0:1::1', 'none'],
      ['192.0.2.1', '192.0.2.1', '5: 192.0.2.1'],
      ['11.1.2.3', '11.1.2.3', 'none'],
    ];
    for (const [label, ip, rule] of cases) assert.equal(lookup(label, ip), rule, ip);
    assert.equal(lookup('10.1.2.3'), '0: 10.1.0.0/16', 'matched by the label alone');
    assert.equal(lookup('2001:db8:1:200::/56'), '2: 2001:db8::/32', 'matched by the label alone');
  });

  it('with an address block match only addresses, not header values that look like one', () => {
    const lookup = overrideLookup(
      rules('ip=10.0.0.0/8,orders', 'acme,2001:db8::/32'),
      'none',
      compile([API_KEY, IP], [API_KEY]),
    );
    assert.equal(lookup('ip=10.1.1.1,orders', '10.1.1.1'), '0: ip=10.0.0.0/8,orders');
    assert.equal(lookup('ip=10.1.1.1,users', '10.1.1.1'), 'none');
    assert.equal(lookup('10.1.1.1,orders', '10.1.1.1'), 'none');
    assert.equal(lookup('acme,2001:db8::/32', '10.1.1.1'), '1: acme,2001:db8::/32');
  });

  it('with many address blocks return the same result from the cache', () => {
    const blocks = Array.from({ length: 50 }, (_, i) => `2001:db8:0:${i.toString(16)}::/64`);
    const lookup = overrideLookup(rules(...blocks), 'none', compile([IP]));
    for (let round = 0; round < 2; round++) {
      for (const [i, block] of blocks.entries()) {
        assert.equal(lookup('2001:db8::/56', `2001:db8:0:${i.toString(16)}::1`), `${i}: ${block}`);
      }
      assert.equal(lookup('2001:db8::/56', '2001:db8:0:ff::1'), 'none');
    }
  });
});
