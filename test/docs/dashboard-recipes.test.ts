/** The dashboard has its own copy of two remedies, so that its links work without the Internet. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { parse } from 'yaml';
import { readRecipe } from '../support/docs/markdown.ts';
import { startAdminOnly } from '../support/instances/admin-server.ts';

const REMEDIES = [
  {
    id: 'noisy-tenant',
    guide: 'docs/guides/protect-an-application-from-its-tenants.md',
    title: "2. Limit each tenant's requests in progress",
    anchor: '2-limit-each-tenants-requests-in-progress',
    kind: 'yaml',
  },
  {
    id: 'scrapers-from-thousands-of-addresses',
    guide: 'docs/guides/protect-a-website.md',
    title: 'Stop a flood that is under way',
    anchor: 'stop-a-flood-that-is-under-way',
    kind: 'yaml partial',
  },
];

for (const { id, guide, title, anchor, kind } of REMEDIES) {
  it(`the dashboard has the immediate remedy of ${guide}, and names that guide`, async () => {
    await using running = await startAdminOnly();
    const reply = await running.call({ path: '/page/recipes.html' });
    assert.equal(reply.header('content-type'), 'text/html; charset=utf-8');
    assert.match(reply.header('content-security-policy') ?? '', /default-src 'none'/);

    const sections = reply.text().split('<section');
    const section = sections.find((text) => text.includes(`id="${id}"`));
    assert.ok(section, `no section "${id}"`);

    const [, remedy = ''] = /<pre.*?<code>(.*?)<\/code>/s.exec(section) ?? assert.fail('no remedy');
    const { limits } = parse(readRecipe(title, guide, kind));
    for (const [name, limit] of Object.entries(parse(remedy).limits)) {
      assert.deepEqual(limit, limits[name], name);
    }
    assert.ok(section.includes(`<code>${guide}#${anchor}</code>`));
  });
}
