/** The search field of the dashboard, in a browser. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { hashText } from '../../../../src/request/keys/key-hash.ts';
import { accessibilityErrors } from '../../../support/clients/axe.ts';
import { openPage, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startShop } from '../../../support/instances/shop.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE } from '../../../support/time/patience.ts';
import { search, shows } from './operator.ts';

const KEY = 'sk.live-Secret';

/** Starts an instance on which Acme Corp is banned, and Acme staging has sent nothing. */
async function startWithCustomers(settings: object = {}): Promise<RunningApp> {
  const app = await startInProcess({
    ...settings,
    log: { level: 'debug' },
    customers: 'header:x-api-key',
    routes: [{ respond: {}, limits: ['api', 'address'] }],
    limits: {
      api: { key: 'header:x-api-key', rate: '1/1h', ban: '2h', plans: { pro: { rate: '2/1h' } } },
      address: { key: 'ip', rate: '100/1h' },
    },
  });
  const customers = {
    [KEY]: { label: 'Acme Corp', plan: 'pro' },
    other: { label: 'Acme staging' },
  };
  await request({
    port: app.adminPort,
    method: 'PUT',
    path: '/v1/customers',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ customers }),
  });
  for (let i = 0; i < 3; i++) await status(app);
  return app;
}

async function status({ port }: RunningApp): Promise<number> {
  return (await request({ port, headers: { 'x-api-key': KEY } })).status;
}

describe('the search on the dashboard', () => {
  let browser: Browser;

  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('shows first which limits have denied a customer', async () => {
    await using redis = await startRedis();
    await using app = await startWithCustomers({ redis: { url: redis.url } });
    const viewport = { width: 390, height: 844 };
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`, { viewport });
    const { page } = watched;
    await eventually('the history in Redis', async () =>
      (await redis.cli('KEYS', '*')).includes('denials'),
    );

    await search(page, 'Acme Corp');
    const shown = /Denied by api: 1 request, at .* UTC from 127\.0\.0\.1 .* 0 of 2 left/;
    await shows(page, '#search-matches', shown);
    await shows(page, '#search-matches', /can leave gaps/);

    await search(page, 'Acme staging');
    await shows(page, '#search-matches', /No denials recorded in the last 24 hours/);

    await search(page, '127.0.0.1');
    await shows(page, '#search-matches', /see the log, .* only for registered customers/);
  });

  it('says first that a full Redis does not decide, in the list and in the dialog', async () => {
    await using redis = await startRedis();
    await using app = await startWithCustomers({ redis: { url: redis.url, timeout: PATIENCE } });
    await redis.cli('CONFIG', 'SET', 'maxmemory', '1');
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;
    await eventually('the status shows the failure', async () => {
      await request({ port: app.port, headers: { 'x-api-key': 'other' } });
      return (await textOf(page, '#problems')).includes('Redis is full');
    });

    const warning = /^Warning: the stored counters of api do not decide .*OOM/;
    await search(page, 'Acme staging');
    await shows(page, '#search-error', warning);
    await shows(page, '#search-matches', /1 of 1 left/);

    await page.getByRole('button', { name: 'Details… Acme staging in api' }).click();
    await shows(page, '#client-quota', warning);
  });

  it('finds a client by label, key, hash and address, and fits a phone', async () => {
    await using app = await startWithCustomers();
    const viewport = { width: 390, height: 844 };
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`, { viewport });
    const { page, errors } = watched;

    for (const [text, matchedBy] of [
      ['acme corp', 'label'],
      [KEY, 'key'],
      [hashText(KEY), 'hash'],
    ] as const) {
      await search(page, text);
      const shown = `^Acme Corp Block… Matched by ${matchedBy} · plan pro .* Banned for .* 0 of 2 left`;
      await shows(page, '#search-matches', new RegExp(shown));
    }
    assert.equal(await page.evaluate('document.documentElement.scrollWidth - innerWidth'), 0);
    assert.deepEqual(await accessibilityErrors(page), []);

    await search(page, '127.0.0.1');
    await shows(page, '#search-matches', /Matched by IP address .* of 100 left/);

    await search(page, 'Acme');
    await shows(page, '#search-summary', /^2 clients match/);
    await page.click('[aria-label="Show quota Acme staging"]');
    await shows(page, '#search-matches', /^Acme staging .* 1 of 1 left/);

    await search(page, 'Acme Crop');
    await shows(page, '#search-summary', /^No customer and no counter matches\.$/);
    assert.equal(await textOf(page, '#search-matches'), '');
    assert.deepEqual(errors, []);
  });

  it('finds a team by its label, and blocks it from the dialog of its quota', async () => {
    await using shop = await startShop({
      customers: 'header:x-api-key',
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'customer:team', rate: '1/1h', plans: { pro: { rate: '9/1h' } } } },
    });
    await shop.admin('PUT', '/v1/teams/acme', { label: '<i>Acme Corp', plan: 'pro' });
    await shop.admin('PUT', `/v1/customers/${KEY}`, { label: 'Ada', team: 'acme' });
    await using watched = await openPage(browser, `${shop.app.adminUrl}/#/clients`);
    const { page, errors } = watched;

    await search(page, 'acme corp');
    await shows(page, '#search-matches', /^<i>Acme Corp .* plan pro .* 9 of 9 left/);
    await page.click('[aria-label="Details… <i>Acme Corp in api"]');
    await eventually(
      'the ID of the team',
      async () => (await page.inputValue('#c-client')) === 'customer:team=acme',
    );
    await page.click('[data-list="blocked"]');
    await shows(page, '#search-matches', /This team is blocked/);
    assert.equal(await shop.statusOf(KEY), 403);

    await search(page, 'Ada');
    const facts = /plan pro from its team · team acme "<i>Acme Corp" .* The team of this client is/;
    await shows(page, '#search-matches', facts);
    assert.deepEqual(errors, []);
  });

  it('puts a plain key into no URL, no log and no message', async () => {
    await using app = await startWithCustomers();
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page, errors } = watched;
    const seen: string[] = [];
    page.on('request', (sent) => seen.push(sent.url()));
    page.on('framenavigated', (frame) => seen.push(frame.url()));

    await search(page, `${KEY}-mistyped`);
    await shows(page, '#search-summary', /^No customer/);
    seen.push(await textOf(page, 'body'));

    await page.fill('#x-headers', KEY);
    await page.click('#explain button');
    await shows(page, '#x-error', /^line 1 is not a header/);
    seen.push(await textOf(page, '#x-error'));
    await page.fill('#x-headers', `x-api-key: ${KEY}`);
    await page.click('#explain button');
    await shows(page, '#explained', /Banned for .* 0 of 2 left/);

    await search(page, KEY);
    await page.click('#search-matches .quota button');
    await page.click('#client-lift');
    await shows(page, '#client-quota', /^2 of 2 left/);
    assert.equal(await status(app), 200);
    const wasReset = page.waitForResponse((reply) => reply.request().method() === 'DELETE');
    await page.click('#client-reset');
    await wasReset;
    await page.fill('#c-rate', '7/1h');
    await page.click('#rate-set');
    await shows(page, '#rate-state', /^Override/);
    await page.click('#client-close');
    await shows(page, '#search-matches', /override .* 7 of 7 left/);
    assert.equal(await status(app), 200);

    await page.click('#client-add');
    for (const [text, message] of [
      [KEY, /does not identify a client/],
      [`header:x-api-key=${KEY}*`, /only a user agent can be a pattern/],
    ] as const) {
      await page.fill('#c-client', text);
      await page.click('[data-list=blocked]');
      await shows(page, '#client-error', message);
      seen.push(await textOf(page, '#client-error'));
    }
    await page.fill('#c-client', `header:x-api-key=${KEY}`);
    await page.click('[data-list=blocked]');
    await page.waitForSelector('#clients button');
    assert.equal(await status(app), 403);
    await search(page, 'Acme Corp');
    await shows(page, '#search-matches', /This client is blocked/);

    assert.ok(seen.some((url) => url.includes('/v1/blocked/credential')));
    assert.doesNotMatch([...seen, page.url(), app.stdout()].join('\n'), /Secret/i);
    assert.deepEqual(errors, []);
  });
});
