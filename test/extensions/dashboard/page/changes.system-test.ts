/** The dashboard shows what the instance has answered to a change, in a browser. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { accessibilityErrors } from '../../../support/clients/axe.ts';
import { openPage, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { callAdmin, isInSight, PHONE, search, send, shows, withLimit } from './operator.ts';

const HOUR_MS = 3_600_000;

describe('changes on the dashboard', () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('show the warning of a block and of an exemption without effect', async () => {
    await using app = await startInProcess(withLimit());
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page, errors } = watched;

    await page.click('#client-add');
    await page.fill('#c-client', 'jwt:sub=42');
    await page.click('[data-list=blocked]');
    await shows(page, '#client-warning', /^Warning: .*the block has no effect/);
    await page.click('[data-list=exempt]');
    await shows(page, '#client-warning', /^Warning: .*the exemption has no effect/);

    await page.fill('#c-client', '192.0.2.7');
    await page.click('[data-list=blocked]');
    await shows(page, '#change', /^Saved the block of 192\.0\.2\.7, until .* UTC\. Dismiss$/);
    assert.deepEqual(await accessibilityErrors(page), []);
    await page.click('#change-dismiss');
    assert.equal(await textOf(page, '#change'), '');
    assert.deepEqual(errors, []);
  });

  it('show that a removal has failed, or that another block still applies', async () => {
    await using app = await startInProcess(withLimit());
    for (const client of ['192.0.2.0%2F24', '192.0.2.7']) {
      await callAdmin(app, 'PUT', `/v1/blocked/${client}`, {});
    }
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`, PHONE);
    const { page } = watched;

    await page.press('[aria-label="Remove ip=192.0.2.7"]', 'Enter');
    await shows(
      page,
      '#change',
      /^Removed the block of ip=192\.0\.2\.7\. Warning: .* still blocked by ip=192\.0\.2\.0\/24/,
    );

    // Another operator removes the block while the request is on its way.
    await page.route('**/v1/blocked/*', async (route) => {
      await callAdmin(app, 'DELETE', '/v1/blocked/192.0.2.0%2F24');
      await route.continue();
    });
    await page.press('[aria-label="Remove ip=192.0.2.0/24"]', 'Enter');
    await shows(page, '#change', /^ip=192\.0\.2\.0\/24: there is no such block/);
    assert.ok(await isInSight(page, '#change-error'));
    await page.waitForSelector('#no-clients');
  });

  it('do not claim to know the result of a removal without a response', async () => {
    await using app = await startInProcess(withLimit());
    await callAdmin(app, 'PUT', '/v1/blocked/192.0.2.7', {});
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;
    await page.waitForSelector('#clients button');

    await app.stop();
    await page.click('#clients button');
    await shows(page, '#change-error', /unreachable, so it is unknown whether the change was made/);
  });

  it('refresh the dialog, the search and the explanation of a client', async () => {
    await using app = await startInProcess(withLimit());
    await callAdmin(app, 'PUT', '/v1/customers/ada', { label: 'Ada' });
    await callAdmin(app, 'PUT', '/v1/blocked/header:x-api-key=ada', {});
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page, errors } = watched;

    await page.fill('#x-headers', 'x-api-key: ada');
    await page.click('#explain button');
    await shows(page, '#explained', /Response 403/);
    await search(page, 'Ada');
    await shows(page, '#search-matches', /This client is blocked/);
    await page.click('#search-matches .quota button');
    await shows(page, '#client-key', /This client is blocked on all routes/);
    await page.keyboard.press('Escape');

    // Without snapshots, only the change itself can refresh the views.
    await page.route('**/v1/snapshot*', (route) => route.abort());
    await page.press('#clients button', 'Enter');
    await shows(page, '#search-matches', /^Ada (?!.*blocked)/);
    await shows(page, '#explained', /5 of 5 left/);
    await page.unrouteAll();

    await page.click('#search-matches .quota button');
    await shows(page, '#client-key', /^(?!.*blocked).*5 of 5 left/);
    await callAdmin(app, 'PUT', '/v1/exempt/header:x-api-key=ada', {});
    await shows(page, '#client-key', /This client is exempt/);
    await page.keyboard.press('Escape');
    await shows(page, '#search-matches', /exempt from all limits/);
    assert.deepEqual(
      errors.filter((error) => !error.includes('ERR_FAILED')),
      [],
    );
  });

  it('do not show a late answer in the dialog of another client', async () => {
    await using app = await startInProcess(withLimit());
    for (const label of ['Ada', 'Bob']) {
      await callAdmin(app, 'PUT', `/v1/customers/key-of-${label}`, { label });
      await send(app, `key-of-${label}`);
    }
    await using watched = await openPage(browser, `${app.adminUrl}/#/limits/api`);
    const { page } = watched;
    const mayAnswer = Promise.withResolvers<void>();
    await page.route('**/v1/blocked/*', (route) => mayAnswer.promise.then(() => route.continue()));

    await page.click('#limit .key:text("Ada")');
    await page.waitForSelector('#client-quota li');
    await page.click('[data-list=blocked]');
    await page.keyboard.press('Escape');
    await page.click('#limit .key:text("Bob")');
    mayAnswer.resolve();

    await shows(page, '#change', /^Saved the block/);
    await shows(page, '#client[open]', /^Bob (?!.*(Saved|is blocked))/);
    assert.deepEqual([await send(app, 'key-of-Ada'), await send(app, 'key-of-Bob')], [403, 200]);
  });

  it('last one hour by the clock of the instance, if the browser is three hours behind', async () => {
    await using app = await startInProcess(withLimit({ rate: '1/1h', ban: '1h' }));
    await send(app, 'ada', 2);
    const earliest = Date.now() + HOUR_MS;
    await using watched = await openPage(browser, `${app.adminUrl}/#/limits/api`);
    const { page } = watched;
    await page.addInitScript(`{ const { now } = Date; Date.now = () => now() - ${3 * HOUR_MS}; }`);
    await page.reload();

    await page.click('#limit .key');
    await shows(page, '#client-quota', /^Banned/);
    const [, banEnd] = /until (.*?) UTC/.exec(await textOf(page, '#client-quota')) ?? [];
    await page.fill('#c-rate', '9/1h');
    const overriding = page.waitForResponse('**/overrides/*');
    await page.click('#rate-set');
    const override = await (await overriding).json();
    const blocking = page.waitForResponse('**/v1/blocked/*');
    await page.press('[data-list=blocked]', 'Enter');
    const block = await (await blocking).json();

    for (const end of [`${banEnd}Z`, override.expires, block.expires]) {
      const error = Date.parse(end) - earliest;
      assert.ok(Math.abs(error) < HOUR_MS / 4, `${end} is off by ${error} ms`);
    }
    assert.equal(await send(app, 'ada'), 403);
  });

  it('leave an override of the file in force if a hash hides that it applies', async () => {
    const overrides = [{ key: 'partner-*', rate: '50/1h' }];
    await using app = await startInProcess(withLimit({ overrides }));
    await send(app, 'partner-ada');
    await using watched = await openPage(browser, `${app.adminUrl}/#/limits/api`);
    const { page } = watched;

    await page.click('#limit .key');
    await page.waitForSelector('#client-quota li');
    await page.fill('#c-rate', '6/1h');
    await page.keyboard.press('Enter');
    await shows(page, '#rate-state', /^Override: 6\/1h, .* unless the configuration file has/);
    assert.equal(await send(app, 'partner-ada', 9), 200);
  });

  it('show their result and their error in the dialog on a phone', async () => {
    await using app = await startInProcess(withLimit({ rate: ['1/1h', '9/1d'], ban: '1h' }));
    await send(app, 'ada', 2);
    await using watched = await openPage(browser, `${app.adminUrl}/#/limits/api`, PHONE);
    const { page } = watched;

    await page.click('#limit .key');
    await shows(page, '#client-quota', /^Banned/);
    await page.fill('#c-rate', 'often');
    await page.keyboard.press('Enter');
    await shows(page, '#client-error', /often/);
    assert.ok(await isInSight(page, '#client-error'));

    await page.click('#client-lift');
    await shows(page, '#client-result', /^Lifted the ban of/);
    assert.ok(await isInSight(page, '#client-result'));
    assert.equal(await textOf(page, '#client-error'), '');
  });
});
