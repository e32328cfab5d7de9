/** Keeps the planted bugs in step with the product. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { PLANTED_BUGS, plant } from '../planted-bugs.ts';

describe('a planted bug', () => {
  for (const bug of PLANTED_BUGS) {
    it(`${bug.name} changes ${bug.file}`, () => {
      const text = readFileSync(bug.file, 'utf8');
      assert.notEqual(plant(bug, text), text);
    });
  }

  it('is refused if its original text is missing or ambiguous', () => {
    const bug = { name: 'x', effect: '', file: 'a.ts', original: '<=', replacement: '<' };
    assert.throws(() => plant(bug, 'a < b'), /0 times instead of once: update the bug x/);
    assert.throws(() => plant(bug, 'a <= b <= c'), /2 times instead of once/);
  });
});
