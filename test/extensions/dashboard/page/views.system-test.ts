/** The views of the dashboard and their addresses, in a browser. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { openPage, openView, startBrowser, textOf } from '../../../support/clients/browser.ts';
import {
  assertViewsAreAccessibleAndFit,
  httpCredentials,
  sendRequests,
  startWithLimits,
} from './views.ts';

describe('the views of the dashboard', () => {
  let browser: Browser;

  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  // views.long-test.ts has the other combinations of width and color scheme.
  it('are accessible and fit, 390 pixels wide, dark', async () => {
    await assertViewsAreAccessibleAndFit(browser, 390, 'dark');
  });

  it('list 500 limits, and open any of them with its clients', async () => {
    await using app = await startWithLimits(500);
    await using watched = await openPage(browser, `${app.adminUrl}/#/limits`, { httpCredentials });
    const { page, errors } = watched;

    await page.waitForSelector('#limit-rows tr:nth-child(500)');
    for (let i = 100; i < 300; i++) await sendRequests(app, `/${i}`, 2);
    await sendRequests(app, '/400', 5);
    await sendRequests(app, '/499', 1);
    await page.waitForSelector('#limit-rows tr:first-child:has-text("limit-400")');
    await page.fill('#limit-filter', 'limit-499');
    assert.equal(await textOf(page, '#limit-rows'), 'limit-499 2/1h by ip local – –');

    await page.click('#limit-rows a');
    await page.waitForSelector('#limit .key');
    assert.equal(await textOf(page, '#limit-client-rows'), '127.0.0.1 1 0');
    assert.equal(page.url(), `${app.adminUrl}/#/limits/limit-499`);
    assert.deepEqual(errors, []);
  });

  it('show the rates of more limits than an instance reports to others', async () => {
    await using app = await startWithLimits(60);
    for (let i = 0; i < 60; i++) await sendRequests(app, `/${i}`, 1);
    await using watched = await openPage(browser, `${app.adminUrl}/#/limits`, { httpCredentials });

    await watched.page.waitForSelector('#limit-rows tr:nth-child(60)');
    assert.doesNotMatch(await textOf(watched.page, '#limit-rows'), /–/);

    await watched.page.setViewportSize({ width: 390, height: 844 });
    assert.match(await textOf(watched.page, '#limit-rows tr'), /2\/1h by ip/);
  });

  it('survive wrong addresses, and keep the view when the user skips to its content', async () => {
    await using app = await startWithLimits(1);
    await using watched = await openPage(browser, `${app.adminUrl}/#/typo`, { httpCredentials });
    const { page, errors } = watched;
    await page.waitForSelector('#overview-view');

    await page.goto(`${app.adminUrl}/#/limits/%E0%`);
    await page.waitForSelector('#limit-rule:text("no such limit")');

    await openView(page, 'Fleet');
    await page.press('#skip', 'Enter');
    assert.equal(page.url(), `${app.adminUrl}/#/fleet`);
    assert.deepEqual(errors, []);
  });

  it('lead from the dialog of an address to the explanation of its request', async () => {
    await using app = await startWithLimits(1);
    await sendRequests(app, '/0', 3);
    await using watched = await openPage(browser, app.adminUrl, { httpCredentials });
    const { page } = watched;

    await page.click('#throttled .key');
    await page.click('#client-explain');
    assert.equal(await page.evaluate('document.activeElement.id'), 'x-url');
    assert.equal(await page.inputValue('#x-address'), '127.0.0.1');
  });
});
