/** Compares the README's table of sharing strategies with the documented output of the lab. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readPage } from './markdown.ts';

/** A row of the lab: strategy, instances, allowed requests, excess, false denials, messages. */
const LAB_ROW = /^(?<sharing>\S+) +16 +\S+ +(?<excess>\S+) % +\S+ % +(?<messages>\S+)/gm;

/** Converts a number as the lab prints it, such as `2.12k`, to one as the README has it. */
function spelledOut(text: string): string {
  const factor = text.endsWith('k') ? 1_000 : 1;
  return Math.round(Number.parseFloat(text) * factor).toLocaleString('en-US');
}

it('the README has the excess and the messages that the lab measures', () => {
  const { blocks } = readPage('docs/concepts/sharing.md');
  const output = blocks.find((block) => block.text.startsWith('$ npm run -s lab\n'));
  assert.ok(output);

  const measured = [...output.text.matchAll(LAB_ROW)].flatMap(([, sharing, excess, messages]) => {
    assert.ok(messages);
    if (sharing === 'local') return [];
    return [[`\`${sharing}\``, excess === '0' ? 'yes' : `${excess}% over`, spelledOut(messages)]];
  });
  const { rows } = readPage('README.md');
  const shown = rows.map(([sharing, , exact, , messages]) => [sharing, exact, messages]);

  assert.equal(shown.length, 5);
  assert.deepEqual(shown.toSorted(), measured.toSorted());
});
