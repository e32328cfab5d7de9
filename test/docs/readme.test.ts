/** Compares the numbers of the README with the pages that it links to, and with their sources. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { it } from 'node:test';
import { filesWithSharings } from '../../tools/bench/sharing/published-sharings.ts';
import { readPage } from './markdown.ts';

const NUMBER = /\d+(?:[.,]\d+)*/g;
const LINK_TARGET = /\]\((?<path>[^)#]+)[^)]*\)/g;

it('each number in a claim of the README is on the page that the claim links to', () => {
  const claims = readPage('README.md').text.match(/(?<=^\d\. )\*\*.+$/gm) ?? [];
  assert.ok(claims.length > 0);

  for (const claim of claims) {
    const pages = Array.from(claim.matchAll(LINK_TARGET), ([, path = '']) => readPage(path));
    const published = new Set(pages.flatMap(({ text }) => text.match(NUMBER) ?? []));
    const claimed = claim.replaceAll(LINK_TARGET, ']').match(NUMBER) ?? [];

    const missing = claimed.filter((number) => !published.has(number));
    assert.deepEqual(missing, [], claim);
  }
});

it('the tables and the chart of sharing strategies show the stored measurements', () => {
  for (const [path, text] of filesWithSharings()) {
    assert.equal(readFileSync(path, 'utf8'), text, `${path}: see npm run bench:publish`);
  }
});
