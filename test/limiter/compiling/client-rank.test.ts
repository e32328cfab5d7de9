import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readKeyPart } from '../../../src/config/keys/key-sources.ts';
import { compileGranularity } from '../../../src/limiter/compiling/client-rank.ts';
import { KeyReader } from '../../../src/request/keys/key.ts';

describe('the granularity of a key', () => {
  for (const [written, key, expected] of [
    [['ip'], '203.0.113.7', 'address'],
    [['ip', 'path'], '203.0.113.7,/search', 'address'],
    [['ip', 'header:x-key'], '203.0.113.7,ann', 'client'],
    [['header:x-key|ip'], 'ann', 'client'],
    [['header:x-key|ip'], 'ip=203.0.113.7', 'address'],
    [['header:x-key', 'path'], 'ann,/search', 'client'],
    [['global'], 'global', 'shared'],
    [['host', 'route'], 'shop.example,search', 'shared'],
    [['body:model'], 'large', 'shared'],
    [['header:x-key|global'], 'ann', 'client'],
    [['header:x-key|global'], 'global', 'client'],
    [['header:x-key|global'], 'global=global', 'shared'],
    [['route', 'header:x-key|global'], 'search,global=global', 'shared'],
    [['customer:team'], 'search', 'team'],
    [['customer:team', 'path'], 'search,/', 'team'],
    [['customer:team|ip'], 'ip=203.0.113.7', 'address'],
    // An address stands in for the team of a token that cannot be verified.
    [['customer:team'], 'ip=203.0.113.7', 'address'],
  ] as const) {
    it(`is ${expected} for ${key} of ${written.join(' and ')}`, () => {
      const parts = written.map((text) => {
        const part = readKeyPart(text);
        assert.ok('value' in part);
        return part.value;
      });
      assert.equal(compileGranularity(parts, new KeyReader(parts, 56))(key), expected);
    });
  }
});
