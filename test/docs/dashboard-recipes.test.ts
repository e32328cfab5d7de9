/** The dashboard has its own copy of two recipes, so that its links work without the Internet. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { startAdmin } from '../admin/harness.ts';
import { readRecipe } from './markdown.ts';

for (const title of ['Noisy tenant', 'Scrapers from thousands of addresses']) {
  it(`the dashboard has the configuration of the recipe "${title}"`, async () => {
    await using running = await startAdmin();
    const reply = await running.call({ path: '/page/recipes.html' });
    assert.equal(reply.header('content-type'), 'text/html; charset=utf-8');
    assert.match(reply.header('content-security-policy') ?? '', /default-src 'none'/);

    const anchor = `id="${title.toLowerCase().replaceAll(' ', '-')}"`;
    const section = reply
      .text()
      .split('<section')
      .find((text) => text.includes(anchor));
    assert.equal(/<pre.*?<code>(.*?)<\/code>/s.exec(section ?? '')?.[1], readRecipe(title).trim());
  });
}
