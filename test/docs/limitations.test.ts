/** Limitations have one list, so that a reader need not look for them at the end of each page. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { allPages } from '../support/docs/markdown.ts';

const LISTS = ['docs/reference/limitations.md', 'test/edge-cases.md'];

it('no other page has a section of limitations or edge cases', () => {
  const sections = allPages()
    .filter(({ path }) => !LISTS.includes(path))
    .flatMap(({ path, headings }) => headings.map(({ title }) => `${path}: ${title}`))
    .filter((section) => /: (?:known )?(?:limitations|edge cases)$/i.test(section));

  assert.deepEqual(sections, [], 'put each danger at its step, and into limitations.md');
});

it('of the pages for users, only the runbook links to the rare cases, and only once', () => {
  const pages = allPages()
    .filter(({ path }) => path.startsWith('docs/') || path === 'README.md')
    .flatMap(({ path, links }) =>
      links.filter(({ target }) => target.includes('edge-cases.md')).map(() => path),
    );

  assert.deepEqual(pages, ['docs/guides/respond-to-an-incident.md']);
});
