/** Compares the numbers of the README with the pages that it links to. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readPage } from './markdown.ts';

/** Matches a row of the lab, and captures its strategy, excess, messages and p99. */
const LAB_ROW = /^(\S+) +16 +\S+ +(\S+) % +\S+ % +(\S+) +\S+ +\S+ +(?:0|\S+ .s) +(0|\S+ .s)/gm;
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

it('the README has the excess, the latency and the messages that the lab measures', () => {
  const { blocks } = readPage('docs/concepts/sharing.md');
  const output = blocks.find((block) => block.text.startsWith('$ npm run -s lab\n'));
  assert.ok(output);

  const measured = [...output.text.matchAll(LAB_ROW)].flatMap((row) => {
    const [, sharing, excess, messages, p99] = row;
    if (sharing === 'local') return [];

    const exact = excess === '0' ? 'yes' : `${excess}% over`;
    const latency = p99 === '0' ? 'none' : `one round trip, ${p99}`;
    return [[`\`${sharing}\``, exact, latency, messages]];
  });
  // The rows of the other table start with the name of a proxy, which is not code.
  const rows = readPage('README.md').rows.filter(([name = '']) => name.startsWith('`'));
  const shown = rows.map(([sharing, , exact, latency, messages]) => {
    return [sharing, exact, latency, messages];
  });

  assert.equal(shown.length, 5);
  assert.deepEqual(shown.toSorted(), measured.toSorted());
});
