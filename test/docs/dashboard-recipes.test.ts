/** The dashboard has its own copy of two recipes, so that its links work without the Internet. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { startAdmin } from '../admin/harness.ts';
import { readPage } from './markdown.ts';

/** Returns the limits for an incident that is under way, which are the first block of a recipe. */
function readRemedy(title: string): string {
  const [, section = ''] = readPage('docs/guides/put-sluice-in-front-of-an-application.md').text.split(`\n## ${title}\n`);
  const [, yaml] = /```yaml partial\n(.*?)\n```/s.exec(section) ?? [];
  assert.ok(yaml, `no remedy in the recipe "${title}"`);
  return yaml;
}

for (const title of ['Noisy tenant', 'Scrapers from thousands of addresses']) {
  it(`the dashboard has the immediate remedy of the recipe "${title}"`, async () => {
    await using running = await startAdmin();
    const reply = await running.call({ path: '/page/recipes.html' });
    assert.equal(reply.header('content-type'), 'text/html; charset=utf-8');
    assert.match(reply.header('content-security-policy') ?? '', /default-src 'none'/);

    const anchor = `id="${title.toLowerCase().replaceAll(' ', '-')}"`;
    const section = reply
      .text()
      .split('<section')
      .find((text) => text.includes(anchor));
    assert.equal(/<pre.*?<code>(.*?)<\/code>/s.exec(section ?? '')?.[1], readRemedy(title));
  });
}
