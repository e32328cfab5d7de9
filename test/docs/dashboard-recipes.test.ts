/** The dashboard has its own copy of two remedies, so that its links work without the Internet. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { startAdmin } from '../admin/harness.ts';
import { readRecipe } from './markdown.ts';

const REMEDIES = [
  {
    id: 'noisy-tenant',
    guide: 'docs/guides/stop-a-noisy-tenant.md',
    title: 'Limit the tenant during an incident',
  },
  {
    id: 'scrapers-from-thousands-of-addresses',
    guide: 'docs/guides/stop-scrapers.md',
    title: 'Stop a flood that is under way',
  },
];

for (const { id, guide, title } of REMEDIES) {
  it(`the dashboard has the immediate remedy of ${guide}, and names that guide`, async () => {
    await using running = await startAdmin();
    const reply = await running.call({ path: '/page/recipes.html' });
    assert.equal(reply.header('content-type'), 'text/html; charset=utf-8');
    assert.match(reply.header('content-security-policy') ?? '', /default-src 'none'/);

    const sections = reply.text().split('<section');
    const section = sections.find((text) => text.includes(`id="${id}"`));
    assert.ok(section, `no section "${id}"`);

    const remedy = readRecipe(title, guide, 'yaml partial').trimEnd();
    assert.equal(/<pre.*?<code>(.*?)<\/code>/s.exec(section)?.[1], remedy);
    assert.ok(section.includes(`<code>${guide}</code>`));
  });
}
