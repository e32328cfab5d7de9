/** A support engineer answers the tickets of customers with the dashboard, in a browser. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { accessibilityErrors } from '../../../support/clients/axe.ts';
import { openPage, openView, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { request } from '../../../support/clients/http.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE } from '../../../support/time/patience.ts';
import { blockedIn, callAdmin, PHONE, search, send, shows, withLimit } from './operator.ts';

const OWNER = 'the-token-of-the-owner';
const SUPPORT = 'the-token-of-the-support';
const API_KEY = 'header:x-api-key';
const TEAM = 'Smith, Jones';

describe('a ticket on the dashboard', () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('leads support from a team to the key and the day that caused its bill', async () => {
    await using redis = await startRedis();
    const tokens = { support: { token: SUPPORT, may: ['read', 'quotas'] } };
    await using app = await startInProcess({
      admin: { listen: '127.0.0.1:0', token: OWNER, tokens },
      redis: { url: redis.url, timeout: PATIENCE },
      customers: API_KEY,
      routes: [{ respond: {}, limits: ['monthly', 'hourly', 'daily'] }],
      limits: {
        monthly: { key: 'customer:team', rate: '100/1mo' },
        hourly: { key: API_KEY, rate: '7/1h' },
        daily: { key: API_KEY, rate: '50/1d' },
      },
    });
    const headers = { authorization: `Bearer ${OWNER}`, 'content-type': 'application/json' };
    const admin = async (method: string, path: string, body?: object) => {
      const content = body && { body: JSON.stringify(body) };
      const reply = await request({ port: app.adminPort, method, path, headers, ...content });
      assert.equal(reply.status, 200, JSON.stringify(reply.json()));
      return reply.json() as { usage: { day: string; units: number }[] };
    };
    await admin('PUT', '/v1/customers/ci', { label: '<i>CI', team: TEAM });
    await admin('PUT', '/v1/customers/shop', { label: 'Shop', team: TEAM });
    await send(app, 'shop', 2);
    await send(app, 'ci', 8);
    const { day } = await eventually('the usage is stored', async () => {
      const { usage } = await admin('GET', '/v1/limits/monthly/usage?by=day');
      return usage.find(({ units }) => units === 9);
    });
    const adjustments = [{ client: TEAM, id: 'outage', units: -4, reason: 'outage' }];
    await admin('POST', '/v1/limits/monthly/usage/adjustments', { adjustments });

    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`, {
      ...PHONE,
      httpCredentials: { username: 'any', password: SUPPORT },
      timezoneId: 'America/New_York',
    });
    const { page, errors } = watched;
    await search(page, TEAM);
    await shows(
      page,
      '.usage',
      /^Usage of the team Smith, Jones in monthly: 5 units .* adjustments of -4\./,
    );
    await shows(page, '.by-day', new RegExp(` 9 Busiest day: ${day} .* \\(other\\): -4,`));
    await shows(page, '.by-key', /^Key Used <i>CI 7 Shop 2 \(other\): -4,/);
    await shows(page, '.team-keys', /^Key Last used <i>CI .*\d\dZ Shop .*\d\dZ$/);
    await shows(page, '#search-matches', /Not shown: hourly, daily \(it counts by [\w:-]+\)$/);
    assert.equal(await page.getByRole('button', { name: /^Block/ }).count(), 0);
    assert.deepEqual(await accessibilityErrors(page), []);

    await page.selectOption('.usage select', 'last');
    await shows(page, '.usage', /: none recorded/);

    await page.click('.team-keys .key');
    await shows(page, '#search-matches', /^<i>CI .* last used: .* Denied by hourly.* 0 of 7 left/);
    await page.click('[aria-label="Details… <i>CI in hourly"]');
    await page.click('#client-reset');
    await shows(page, '#client-result', /^Reset the quota of <i>CI/);
    await shows(page, '#client', /Your token may reset quotas and set rates\. Blocks and bans/);
    await page.click('#client-close');

    await redis.cli('FLUSHALL');
    await send(app, 'ci');
    await eventually('the loss is noticed', async () =>
      JSON.stringify(await admin('GET', '/v1/limits/monthly/usage')).includes('incompleteSince'),
    );
    await page.click('[aria-label^="Show team"]');
    await shows(page, '#search-matches', /^team Smith, Jones .* Incomplete: usage may be missing/);
    assert.deepEqual(errors, []);
  });

  it('lists the keys of a large team in parts, and says so', async () => {
    await using app = await startInProcess(withLimit());
    const keys = Array.from({ length: 1_050 }, (_, i) => [`key-${i}`, { team: 'big' }]);
    await callAdmin(app, 'PUT', '/v1/customers', { customers: Object.fromEntries(keys) });
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;

    await search(page, 'big');
    await shows(page, '.more', /^Only 10 of more than 1,000 keys are listed\./);
    await page.locator('.more button').evaluate((button) => {
      for (let i = 0; i < 10; i++) button.click();
    });
    await shows(page, '.more', /^Only 1,000 of more than 1,000 keys are listed\. Search for/);
    assert.equal(await page.isVisible('.more button'), false);

    // So many keys are not read again after 11 seconds, as those of a small team are.
    let reads = 0;
    page.on('request', (each) => {
      if (each.url().includes('/v1/customers')) reads++;
    });
    await page.evaluate(`{
      const now = performance.now.bind(performance);
      performance.now = () => now() + 11_000;
    }; undefined`);
    for (let i = 0; i < 2; i++) await page.waitForResponse('**/v1/search');
    assert.equal(reads, 0);
  });

  it('lets a slow search finish, and then compares only the labels of its result', async () => {
    await using app = await startInProcess(withLimit());
    await callAdmin(app, 'PUT', '/v1/customers/ada', { label: 'Ada Lovelace' });
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;
    const slow = Promise.withResolvers<void>();
    let searches = 0;
    await page.route('**/v1/search', async (route) => {
      searches++;
      await slow.promise;
      await route.continue();
    });

    await search(page, 'love');
    // Three snapshots take longer than the pause between two refreshes.
    for (let i = 0; i < 3; i++) await page.waitForResponse('**/v1/snapshot*');
    assert.equal(searches, 1);
    slow.resolve();
    await shows(page, '#search-matches', /^Ada Lovelace .* 5 of 5 left/);

    await callAdmin(app, 'PUT', '/v1/customers/bob', { label: 'Bob Glover' });
    await send(app, 'ada');
    await shows(page, '#search-matches', /^Ada Lovelace .* a part of the label .* 4 of 5 left/);
    await shows(page, '#search-summary', /^1 client matches/);
    await search(page, 'love');
    await shows(page, '#search-summary', /^2 clients match/);
  });

  it("shows a key's own limits in the dialog of its team's quota", async () => {
    const limits = {
      'by-key': { key: API_KEY, rate: '1/1h' },
      'by-team': { key: 'customer:team', rate: '9/1h' },
      'by-method': { key: [API_KEY, 'method'], rate: '9/1h' },
    };
    const routes = [{ respond: {}, limits: Object.keys(limits) }];
    await using app = await startInProcess({ customers: API_KEY, routes, limits });
    await callAdmin(app, 'PUT', '/v1/customers/ada', { label: 'Ada', team: TEAM });
    await send(app, 'ada', 2);
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;

    await search(page, 'Ada');
    await page.click('[aria-label="Details… Ada in by-team"]');
    await shows(page, '#client-others', /^Also throttled by by-key.* Not shown: by-method \(it/);
  });

  it('counts the 403 of a limit with this response status as throttled', async () => {
    await using app = await startInProcess(withLimit({ rate: '1/1h', response: { status: 403 } }));
    await using watched = await openPage(browser, app.adminUrl);
    assert.equal(await send(app, 'ada', 9), 403);
    await shows(watched.page, '#status', /Throttling \d+% of requests/);
  });

  it('blocks and unblocks a team that no limit counts, and names it without escapes', async () => {
    await using app = await startInProcess(withLimit());
    const team = 'チーム, Inc';
    await callAdmin(app, 'PUT', '/v1/customers/ada', { label: 'Ada', team });
    await callAdmin(app, 'PUT', `/v1/teams/${encodeURIComponent(team)}`, { label: 'Tokyo' });
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page, errors } = watched;

    await search(page, team);
    await page.click('[aria-label="Block… Tokyo"]');
    assert.equal(await page.isVisible('[data-list=exempt]'), false);
    await page.keyboard.type('unpaid');
    await page.press('[data-list=blocked]', 'Enter');
    await shows(page, '#change', /^Saved the block of Tokyo \(customer:team=チーム, Inc\), until/);
    await shows(page, '.blocks', /^This team is blocked .* until .* UTC\. Reason: unpaid Unblock$/);
    await shows(page, '#clients', /Tokyo customer:team=チーム, Inc blocked/);
    assert.equal(await send(app, 'ada'), 403);
    await shows(page, '#status', /Blocking 100% of requests/);
    assert.doesNotMatch(await textOf(page, 'body'), /%E3|%2C/);

    await shows(page, '.team-keys', /Ada blocked/);
    await page.click('.team-keys .key');
    await page.click('[aria-label="Details… Ada in api"]');
    await shows(page, '#client .blocks', /^The team of this client is blocked .* Unblock team$/);
    await page.press('[data-list=exempt]', 'Enter');
    await shows(page, '#client-result', /^Saved the exemption of Ada /);
    await shows(page, '#client-warning', /the block stays/);
    await page.press('#client .blocks button', 'Enter');
    await shows(page, '#client-result', /^Removed the block of Tokyo /);
    assert.deepEqual(await blockedIn(app), []);
    assert.deepEqual(errors, []);
  });

  it('says that the throttled clients are cut, and shows all limits of a client', async () => {
    const limits = {
      'by-key': { key: API_KEY, rate: '1/1h' },
      'by-team': { key: 'customer:team', rate: '1/1h' },
      generous: { key: API_KEY, rate: '99/1h' },
    };
    const routes = [{ respond: {}, limits: Object.keys(limits) }];
    await using app = await startInProcess({ customers: API_KEY, routes, limits });
    // The key of the first team is a hash, because the name is long with its escapes.
    const teams = ['とても長い名前のチーム', TEAM, 'c', 'd', 'e', 'f', 'g'];
    for (const [i, team] of teams.entries()) {
      await callAdmin(app, 'PUT', `/v1/customers/key-${i}`, { label: `Key ${i}`, team });
      await send(app, `key-${i}`, 9 - i);
    }
    await using watched = await openPage(browser, app.adminUrl);
    const { page } = watched;

    await shows(page, '#throttled', /team とても長い名前のチーム .* team Smith, Jones /);
    await shows(page, '#not-throttled', /^Only the top 6 clients are listed\./);
    await page.click('#throttled .key:text("Key 1")');
    await shows(page, '#client-others', /^Also throttled by by-team(?!.*generous).* 0 of 1 left/);
    await page.click('#client-others button');
    await shows(page, '#client', /^Key 1 and its team Smith, Jones Close by-team: Smith, Jones 0/);
    await page.keyboard.press('Escape');
    await openView(page, 'Clients');
    await shows(page, '#busiest-cut', /^Only the top 12 clients are listed\./);
  });

  it('follows the server through an outage, and leaves the input alone', async () => {
    await using redis = await startRedis();
    await using app = await startInProcess(withLimit({}, { redis: { url: redis.url } }));
    await callAdmin(app, 'PUT', '/v1/customers/ada', { label: 'Ada' });
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;
    await search(page, 'Ada');
    await page.click('[aria-label="Details… Ada in api"]');
    await shows(page, '#client-quota', /^5 of 5 left/);
    await page.fill('#c-client', '');
    await page.fill('#c-rate', '');

    redis.freeze();
    await shows(page, '#client-quota', /its store is unreachable/);
    redis.thaw();
    await shows(page, '#client-quota', /^5 of 5 left/);
    await send(app, 'ada');
    await shows(page, '#client-quota', /^4 of 5 left/);
    for (let i = 0; i < 2; i++) await page.waitForResponse('**/v1/snapshot*');
    assert.equal(await page.evaluate('document.activeElement.id'), 'c-rate');
    assert.equal((await page.inputValue('#c-rate')) + (await page.inputValue('#c-client')), '');

    // The result pauses while the dialog covers it.
    assert.match(await textOf(page, '#search-matches'), /5 of 5 left/);
    redis.freeze();
    await page.keyboard.press('Escape');
    await shows(page, '#search-error', /the store of api is unreachable/);
    redis.thaw();
    await shows(page, '#search-matches', /4 of 5 left/);
    await shows(page, '#search-error', /^$/);
  });

  it('does not call an instance unreachable that waits for Redis', async () => {
    await using redis = await startRedis();
    const settings = { redis: { url: redis.url, timeout: '60s' } };
    await using app = await startInProcess(withLimit({ rate: '1/1h', ban: '1h' }, settings));
    await send(app, 'ada', 2);
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;
    await page.uncheck('#fleet');

    redis.freeze();
    try {
      // The snapshot has the ban of this client, which is in Redis.
      await callAdmin(app, 'GET', '/v1/snapshot?fleet=false');
      await page.evaluate(`AbortSignal.timeout = () => {
        const controller = new AbortController();
        setTimeout(() => controller.abort(), 5000);
        return controller.signal;
      }; undefined`);
      await search(page, 'ada');
      await shows(page, '#search-error', /^the instance is running, .* waiting for Redis/);
      await shows(page, '#link', /^live$/);
    } finally {
      redis.thaw();
    }
  });
});
