/** The index finds what a test of each glob would find, and tests few of them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { seededRandom } from '../../../src/base/random.ts';
import { GlobIndex } from '../../../src/base/text/glob-index.ts';
import { compileGlob } from '../../../src/base/text/patterns.ts';
import { randomSeeds } from '../../support/inputs/random-runs.ts';

function indexOf(globs: readonly string[]): GlobIndex<string> {
  const index = new GlobIndex<string>();
  for (const glob of globs) index.add(glob.split('*'), glob);
  return index;
}

test('finds the first glob that matches, among random globs', () => {
  for (const seed of randomSeeds(100)) {
    const random = seededRandom(seed);
    // The last letter has the same low bits as `a`.
    const drawText = (maxLength: number): string =>
      Array.from({ length: random.below(maxLength + 1) }, () => 'abcѡ'[random.below(4)]).join('');
    const drawGlob = (): string => {
      const pieces = Array.from({ length: 1 + random.below(2) }, () => `b${drawText(4)}`);
      return ['', '*'][random.below(2)] + pieces.join('*') + ['', '*'][random.below(2)];
    };
    const globs = Array.from({ length: random.below(60) }, drawGlob);
    const index = indexOf(globs);

    for (let i = 0; i < 50; i++) {
      const text = drawText(i < 40 ? 10 : 100);
      const matches = (glob: string): boolean => compileGlob(glob)(text);
      assert.equal(index.find(text, matches), globs.find(matches), `seed ${seed}: ${text}`);
    }
  }
});

test('tests a glob once, however often a string repeats its piece', () => {
  const index = indexOf(Array.from({ length: 100 }, (_, i) => `*${100 + i}*end*`));
  const tested: string[] = [];
  index.find('150'.repeat(50), (glob) => tested.push(glob) === 0);
  assert.deepEqual(tested, ['*150*end*']);
});
