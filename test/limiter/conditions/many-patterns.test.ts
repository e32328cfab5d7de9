/** The work for a request does not depend on the number of patterns that cannot match it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CidrSet } from '../../../src/base/network/ip-address.ts';
import { startWithRules } from './long-paths.ts';

const PATTERNS = 1_000;

const KINDS: readonly (readonly [source: string, patternOf: (index: number) => string])[] = [
  ['path', (index) => `/closed-${index}/*`],
  ['path', (index) => `*.type${index}`],
  ['header:user-agent', (index) => `*crawler${index}bot*`],
  ['ip', (index) => `10.${index >> 8}.${index & 255}.0/24`],
  ['ip', (index) => `2001:db8:${index}::/48`],
];

for (const [source, patternOf] of KINDS) {
  test(`a request is not compared with each pattern such as ${patternOf(1)}`, async (t) => {
    const patterns = Array.from({ length: PATTERNS }, (_, index) => patternOf(index));
    await using gateway = await startWithRules([{ [source]: patterns }]);
    const headers = { 'user-agent': 'Mozilla/5.0 (compatible; Googlebot/2.1)' };

    // The test of a glob begins with `startsWith`.
    const globs = t.mock.method(String.prototype, 'startsWith').mock;
    const blocks = t.mock.method(CidrSet.prototype, 'contains').mock;
    assert.equal(await gateway.statusOf('/products/chair', headers), 200);
    const comparisons = globs.callCount() + blocks.callCount();
    assert.ok(comparisons < PATTERNS / 10, `${comparisons} comparisons`);
  });
}
