/** A reader who has adapted the file copies only the marked lines of each further step. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parse } from 'yaml';
import { GUIDES, readSteps } from '../../support/docs/guide.ts';

const MARK = /# (?:new|changed)\b/;

const withoutComment = (line: string): string => line.replace(/\s*(?:^|\s)#.*/, '');

/** Returns the lines of `file` that `previous` lacks, unless they or their parents have a mark. */
function unmarkedChanges(previous: string, file: string): string[] {
  const known = new Set(previous.split('\n').map(withoutComment));
  const changes: string[] = [];
  let markedIndent = Number.POSITIVE_INFINITY;

  for (const line of file.split('\n')) {
    const indent = line.search(/\S/);
    if (indent < 0 || indent > markedIndent) continue;

    const isMarked = MARK.test(line);
    markedIndent = isMarked ? indent : Number.POSITIVE_INFINITY;
    if (!isMarked && !known.has(withoutComment(line))) changes.push(line);
  }
  return changes;
}

function limitsOf(file: string): string[] {
  const { limits }: { limits: object } = parse(file);
  return Object.keys(limits);
}

for (const guide of Object.values(GUIDES)) {
  describe(guide, () => {
    it('grows one file, and marks what each step adds', () => {
      const [first, ...further] = readSteps(guide);
      assert.ok(first && further.length > 0);

      let previous = first.text;
      for (const { title, text } of further) {
        const lost = limitsOf(previous).filter((name) => !limitsOf(text).includes(name));
        assert.deepEqual(lost, [], title);
        assert.deepEqual(unmarkedChanges(previous, text), [], title);
        previous = text;
      }
    });
  });
}
