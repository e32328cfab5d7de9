/** The dashboard offers only what its token may do, in a browser. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import type { BrowserPage } from '../../../support/clients/browser.ts';
import { openPage, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';

const READER = 'the-token-of-a-reader';
const ONCALL = 'the-token-of-the-person-on-call';
const OWNER = 'the-token-of-the-owner';

/** Returns the names of the visible buttons in a part of the page. */
async function buttonsIn(page: Page, selector: string): Promise<string[]> {
  const buttons = await page.locator(`${selector} button:visible`).all();
  return Promise.all(
    buttons.map(async (button) => (await button.getAttribute('aria-label')) ?? button.innerText()),
  );
}

describe('scopes on the dashboard', () => {
  let browser: Browser;
  let app: RunningApp;

  before(async () => {
    browser = await startBrowser();
    app = await startInProcess({
      admin: {
        listen: '127.0.0.1:0',
        token: OWNER,
        tokens: {
          reader: { token: READER, may: ['read'] },
          oncall: { token: ONCALL, may: ['read', 'block'] },
        },
      },
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'header:x-api-key', rate: '5/1h' } },
    });
    await request({ port: app.port, headers: { 'x-api-key': 'ada' } });

    const headers = { authorization: `Bearer ${OWNER}`, 'content-type': 'application/json' };
    for (const record of [
      'blocked/192.0.2.7',
      'blocked/11.0.0.0%2F8?confirmed=true',
      'exempt/192.0.2.8',
    ]) {
      const path = `/v1/${record}`;
      await request({ port: app.adminPort, method: 'PUT', path, headers, body: '{}' });
    }
  });
  after(async () => {
    await browser.close();
    await app[Symbol.asyncDispose]();
  });

  /** Logs in, and opens the dialog of a client. */
  async function openClient(password: string): Promise<BrowserPage> {
    const httpCredentials = { username: 'any', password };
    const watched = await openPage(browser, `${app.adminUrl}/#/clients`, { httpCredentials });
    await watched.page.waitForSelector('#clients tbody tr');
    await watched.page.click('#busiest .key');
    await watched.page.waitForSelector('#client-quota li');
    return watched;
  }

  const LISTS = '[aria-labelledby=clients-title]';

  it('offers no change to a token that may only read', async () => {
    await using watched = await openClient(READER);
    const { page, errors } = watched;
    assert.deepEqual(await buttonsIn(page, LISTS), []);
    assert.deepEqual(await buttonsIn(page, '#client'), ['Close']);
    assert.equal(await page.locator('#client input:visible').count(), 0);
    assert.match(await textOf(page, '#client-quota'), /4 of 5 left/);
    assert.deepEqual(errors, []);
  });

  it('offers everything to a plain token', async () => {
    await using watched = await openClient(OWNER);
    const { page, errors } = watched;
    assert.equal((await buttonsIn(page, '#clients')).length, 3);
    const offered = await buttonsIn(page, '#client');
    assert.deepEqual(offered, ['Close', 'Reset quota', 'Set rate', 'Block', 'Exempt']);
    assert.deepEqual(errors, []);
  });

  it('offers only blocks that are not wide to a token that may block', async () => {
    await using watched = await openClient(ONCALL);
    const { page, errors } = watched;
    assert.deepEqual(await buttonsIn(page, LISTS), ['Add…', 'Remove ip=192.0.2.7']);
    assert.deepEqual(await buttonsIn(page, '#client'), ['Close', 'Block']);

    await page.waitForSelector('#client-quota li');
    await page.click('[data-list=blocked]');
    await page.waitForSelector('#client', { state: 'hidden' });
    assert.equal((await request({ port: app.port, headers: { 'x-api-key': 'ada' } })).status, 403);
    assert.deepEqual(errors, []);

    await page.click('#client-add');
    await page.fill('#c-client', '0.0.0.0/0');
    await page.click('[data-list=blocked]');
    await page.waitForSelector('#client-error:has-text("lacks the scope")');
  });
});
