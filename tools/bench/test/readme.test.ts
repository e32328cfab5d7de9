/** Compares the numbers of the README with the pages that it links to, and with their sources. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { it } from 'node:test';
import { readPage } from '../../../test/support/docs/markdown.ts';
import { filesWithSharings } from '../sharing/published-sharings.ts';
import { SHARINGS } from '../sharing/sharing-results.ts';

const NUMBER = /\d+(?:[.,]\d+)*/g;

it('each number in a list item of the README is on a page that the item links to', () => {
  const claims = readPage('README.md').listItems.filter(({ text }) => /\d/.test(text));
  assert.ok(claims.length > 0);

  for (const claim of claims) {
    assert.equal(claim.links.length, 1, claim.text);
    const pages = claim.links.map(({ target }) => readPage(target.replace(/#.*/, '')));
    const published = new Set(pages.flatMap(({ text }) => text.match(NUMBER) ?? []));
    const claimed = claim.text.match(NUMBER) ?? [];

    const missing = claimed.filter((number) => !published.has(number));
    assert.deepEqual(missing, [], claim.text);
  }
});

/** Returns the cells of each row of a page's tables, by the first cell of the row. */
function rowsOf(path: string): Map<string, string[]> {
  const lines = readPage(path).text.match(/^\|.*\|$/gm) ?? [];
  const rows = lines.map((line) => line.split('|').map((cell) => cell.trim()));
  return new Map(rows.map(([, first = '', ...rest]) => [first, rest.slice(0, -1)]));
}

it('the page on sharing recommends the same fleet sizes as the guide to sizing', () => {
  const shown = rowsOf('docs/concepts/sharing.md');
  const sizes = rowsOf('docs/guides/size-a-fleet.md');

  for (const name of SHARINGS.map((sharing) => `\`${sharing}\``)) {
    assert.equal(shown.get(name)?.[1], `up to ${sizes.get(name)?.[0]}`);
  }
});

it('the time that a client saves without Redis is the measured difference', () => {
  const added = rowsOf('tools/bench/README.md');
  const medianOf = (proxy: string) => Number.parseFloat(added.get(proxy)?.[0] ?? '');
  const savedMs = medianOf('Sluice, one Redis') - medianOf('Sluice, mesh');

  for (const path of ['README.md', 'docs/concepts/latency.md']) {
    assert.ok(readPage(path).text.includes(` ${savedMs.toFixed(1)} ms`), path);
  }
});

it('the chart and the tables of sharing strategies show the stored measurements', () => {
  for (const [path, text] of filesWithSharings()) {
    assert.equal(readFileSync(path, 'utf8'), text, `${path}: see npm run bench -- publish`);
  }
});
