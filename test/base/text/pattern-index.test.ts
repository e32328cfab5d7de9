import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { PatternIndex } from '../../../src/base/text/pattern-index.ts';
import {
  hostCovers,
  matchesHost,
  matchesPath,
  pathCovers,
} from '../../support/conformance/pattern-model.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';

type Pattern = readonly [host: string | undefined, path: string | undefined];

const host = fc
  .array(fc.constantFrom('a', 'b', 'com'), { maxLength: 4 })
  .map((labels) => labels.join('.'));
const path = fc.oneof(
  fc.constant('*'),
  fc
    .array(fc.constantFrom('a', 'b', 'ab', 'abc'), { maxLength: 4 })
    .map((segments) => `/${segments.join('/')}`),
);
const pathPattern = fc.oneof(
  path.filter((text) => text !== '*'),
  fc
    .array(fc.constantFrom('a', 'ab', '{id}', '{b}'), { maxLength: 4 })
    .map((segments) => `/${segments.join('/')}`),
);
const pattern: fc.Arbitrary<Pattern> = fc.tuple(
  fc.option(
    fc.tuple(fc.constantFrom('', '*.'), host).map((parts) => parts.join('')),
    { nil: undefined },
  ),
  fc.option(
    fc
      .tuple(pathPattern, fc.constantFrom('', '/*', '*'))
      .map(([text, end]) =>
        end === '*' && text.endsWith('}')
          ? text
          : text.replace(/^\/$/, end === '/*' ? '' : '/') + end,
      ),
    { nil: undefined },
  ),
);

function indexOf(patterns: readonly Pattern[]): PatternIndex<Set<number>> {
  const index = new PatternIndex(() => new Set<number>());
  for (const [i, [h, p]] of patterns.entries()) index.at(h, p).add(i);
  return index;
}

const inOrder = (found: readonly Set<number>[]): number[] =>
  found.flatMap((set) => [...set]).sort((a, b) => a - b);

test('finds the patterns that match, and those that cover another one', () => {
  fc.assert(
    fc.property(
      fc.array(pattern, { maxLength: 12 }),
      host,
      path,
      pattern,
      (patterns, h, p, inner) => {
        const index = indexOf(patterns);
        const numbers = [...patterns.keys()];
        const found: Set<number>[] = [];
        const count = index.match(h, p, found);
        assert.deepEqual(
          inOrder(found.slice(0, count)),
          numbers.filter(
            (i) => matchesHost(patterns[i]?.[0], h) && matchesPath(patterns[i]?.[1], p),
          ),
        );
        assert.deepEqual(
          inOrder(index.covering(...inner)),
          numbers.filter(
            (i) => hostCovers(patterns[i]?.[0], inner[0]) && pathCovers(patterns[i]?.[1], inner[1]),
          ),
        );
      },
    ),
    { numRuns: randomRuns(5_000) },
  );
});
