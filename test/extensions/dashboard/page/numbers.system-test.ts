/** The numbers, lists, names and times of the dashboard are right, in a browser. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { hashText } from '../../../../src/request/keys/key-hash.ts';
import { openPage, openView, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { request } from '../../../support/clients/http.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { PATIENCE } from '../../../support/time/patience.ts';
import { blockedIn, callAdmin, PHONE, search, send, shows, withLimit } from './operator.ts';

describe('the numbers and lists of the dashboard', () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('show the burst of a token bucket, and keep it when the rate is raised', async () => {
    await using app = await startInProcess(withLimit({ algorithm: 'token-bucket', burst: 20 }));
    await send(app, 'ada', 20);
    await using watched = await openPage(browser, `${app.adminUrl}/#/limits/api`);
    const { page, errors } = watched;

    await page.click('#limit .key');
    await shows(page, '#client-quota', /^0 of 20 left, full in (4 h 0|3 h 5\d) min/);
    assert.match(await textOf(page, '#limit-rule'), /^5\/1h \(burst 20\) by/);
    await page.click('#client-reset');
    await shows(page, '#client-quota', /^20 of 20 left 5\/1h/);

    await page.fill('#c-rate', '10/1h');
    await page.keyboard.press('Enter');
    await shows(page, '#rate-state', /^Override: 10\/1h \(burst 20\), until/);
    assert.equal(await send(app, 'ada', 20), 200);

    await page.fill('#c-rate', '10/1h, 200/1d');
    await page.keyboard.press('Enter');
    await shows(page, '#client-warning', /the burst falls from 20 to 10/);
    assert.deepEqual(errors, []);
  });

  it('say that more than 1,000 clients are blocked, and list the rest on request', async () => {
    await using app = await startInProcess(withLimit());
    for (let i = 0; i < 1_001; i += 13) {
      const clients = Array.from({ length: 13 }, (_, j) => `10.0.${i / 13}.${j}`);
      await Promise.all(
        clients.map((client) => callAdmin(app, 'PUT', `/v1/blocked/${client}`, {})),
      );
    }
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;

    await shows(page, '#clients-more', /^Only the first 1,000 blocked clients are listed/);
    await page.click('#clients-next');
    await page.waitForSelector('#clients-more', { state: 'hidden' });
    assert.equal(await page.locator('#clients tbody tr').count(), 1_001);
  });

  for (const options of [{}, PHONE]) {
    const device = options === PHONE ? 'phone' : 'desktop';
    it(`name blocked and exempt customers next to a long reason, on a ${device}`, async () => {
      await using app = await startInProcess(withLimit());
      await send(app, 'ada');
      for (const [label, list] of [
        ['Ada', 'blocked'],
        ['Bob', 'exempt'],
      ]) {
        await callAdmin(app, 'PUT', `/v1/customers/key-of-${label}`, { label });
        await callAdmin(app, 'PUT', `/v1/${list}/header:x-api-key=key-of-${label}`, {});
      }
      const reason = 'It has been scraping the catalog since Monday. '.repeat(10);
      await callAdmin(app, 'PUT', '/v1/blocked/203.200.113.166', { reason });
      await using watched = await openPage(browser, `${app.adminUrl}/#/clients`, options);
      const { page } = watched;

      await shows(page, '#clients', /203\.200\.113\.166/);
      const address = await page.locator('#clients :text("203.200.113.166")').evaluate((cell) => {
        const text = cell.ownerDocument.createRange();
        text.selectNodeContents(cell);
        return { lines: text.getClientRects().length };
      });
      assert.deepEqual(address, { lines: 1 });
      assert.match(
        await textOf(page, '#clients'),
        /Ada credential=\S+ blocked .* Bob credential=\S+ exempt/,
      );
    });
  }

  it('find a shortened hash of another instance, and act on the whole hash', async () => {
    await using redis = await startRedis();
    const config = withLimit({}, { redis: { url: redis.url, timeout: PATIENCE } });
    await using idle = await startInProcess(config);
    await using busy = await startInProcess(config);
    await send(busy, 'ada', 2);
    await send(busy, 'bob');
    await using watched = await openPage(browser, `${idle.adminUrl}/#/clients`);
    const { page, errors } = watched;

    const shortHash = await textOf(page, '#busiest .key');
    assert.match(shortHash, /^[\w-]{8}…$/);
    await search(page, shortHash);
    await shows(page, '#search-summary', /^1 client matches/);
    await shows(page, '#search-matches', /Matched by hash .* 3 of 5 left/);

    await page.click('#search-matches .quota button');
    await page.waitForSelector('#client-quota li');
    await page.click('[data-list=blocked]');
    await shows(page, '#search-matches', /This client is blocked/);
    assert.deepEqual(await blockedIn(idle), [`credential=${hashText('ada')}`]);
    assert.deepEqual(errors, []);
  });

  it('find the shortened hash of an idle customer, but select nobody for a command', async () => {
    await using app = await startInProcess(withLimit());
    await callAdmin(app, 'PUT', '/v1/customers/ada', { label: 'Ada' });
    const start = hashText('ada').slice('sha256='.length).slice(0, 8);
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;

    for (const text of [`${start}…`, `${start}...`, start, `sha256=${start}`, `acme (${start}…)`]) {
      await search(page, 'AAAAAAAA…');
      await shows(page, '#search-summary', /no recently busy client has this shortened hash/);
      await search(page, text);
      await shows(page, '#search-matches', /^Ada Block… Matched by hash/);
      const result = await callAdmin<object>(app, 'POST', '/v1/search', { text });
      assert.ok(!('selected' in result), text);
    }
  });

  it('do not explain a blocked request by a route without limits', async () => {
    await using app = await startInProcess({
      ...withLimit(),
      block: ['192.0.2.7'],
      upstreams: { app: { servers: ['http://127.0.0.1:1'] } },
      routes: [
        { match: { path: '/free' }, upstream: 'app' },
        { upstream: 'app', limits: ['api'] },
      ],
    });
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;

    await page.fill('#x-address', '192.0.2.7');
    await page.keyboard.press('Enter');
    await shows(page, '#explained', /Response 403 .*blocked.* without checking a limit\.$/);

    await page.fill('#x-url', 'http://localhost/free');
    await page.fill('#x-address', '192.0.2.8');
    await page.keyboard.press('Enter');
    await shows(page, '#explained', /This route has no limits\.$/);
  });

  it('show a path as it was requested, and change the counter of exactly that path', async () => {
    await using app = await startInProcess(withLimit({ key: 'path', rate: '1/1h' }));
    const path = '/caf%c3%a9/a%20b';
    const status = async () => (await request({ port: app.port, path })).status;
    await status();
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page, errors } = watched;

    assert.equal(await textOf(page, '#busiest .key'), path);
    await page.fill('#x-url', `http://localhost${path}`);
    await page.keyboard.press('Enter');
    await shows(page, '#explained', new RegExp(`Key ${path} `));
    await search(page, path);
    await shows(page, '#search-matches', new RegExp(`^path=${path} .* 0 of 1 left`));

    await page.click('#busiest .key');
    await shows(page, '#client-id', new RegExp(`^api: ${path} `));
    await page.click('#client-reset');
    await shows(page, '#client-result', /^Reset the quota/);
    assert.equal(await status(), 200);
    assert.deepEqual(errors, []);
  });

  it('show all times in UTC, in any time zone', async () => {
    await using app = await startInProcess(withLimit({ rate: '1/1h' }));
    await send(app, 'ada', 2);
    await using watched = await openPage(browser, app.adminUrl, { timezoneId: 'Asia/Tokyo' });
    const { page } = watched;
    const assertIsNow = async (selector: string, pattern: RegExp): Promise<void> => {
      await shows(page, selector, pattern);
      const [, time] = pattern.exec(await textOf(page, selector)) ?? [];
      const recent = Array.from({ length: 30 }, (_, i) => new Date(Date.now() - i * 60_000));
      assert.ok(
        recent.some((date) => date.toISOString().includes(`T${time}`)),
        time,
      );
    };

    await assertIsNow('#throttled', /began at (\d\d:\d\d) UTC/);
    await page.hover('#requests .u-over');
    await assertIsNow('#requests .pointed', /^(\d\d:\d\d):\d\d UTC$/);
    await openView(page, 'Clients');
    await app.stop();
    await assertIsNow('#status', /last updated at (\d\d:\d\d):\d\d UTC/);
  });
});
