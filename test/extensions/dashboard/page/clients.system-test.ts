/** The clients of a limit and the dialog of a client on the dashboard, in a browser. */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { hashText } from '../../../../src/request/keys/key-hash.ts';
import { openPage, openView, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { shows } from './operator.ts';

/** Starts an instance with one limit, which all requests use. */
function startWith(limit: object, route: object = {}): Promise<RunningApp> {
  return startInProcess({
    admin: { listen: '127.0.0.1:0' },
    routes: [{ respond: {}, limits: ['api'], ...route }],
    limits: { api: { key: 'header:x-api-key', ...limit } },
  });
}

/** Sends requests one after another, and returns their statuses. */
async function send({ port }: RunningApp, key: string, times: number): Promise<number[]> {
  const statuses = [];
  for (let i = 0; i < times; i++) {
    statuses.push((await request({ port, headers: { 'x-api-key': key } })).status);
  }
  return statuses;
}

describe('clients on the dashboard', () => {
  let browser: Browser;

  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('shows totals that agree with the list, and what shadow mode would do', async () => {
    await using app = await startWith({ rate: '3/1h', mode: 'shadow' });
    await send(app, 'greedy', 13);
    for (let i = 0; i < 7; i++) await send(app, `modest-${i}`, 1);

    await using watched = await openPage(browser, `${app.adminUrl}/#/limits/api`);
    const { page, errors } = watched;
    await shows(page, '#limit-totals', /^20 requests, 10 would be throttled \(50%\)$/);
    assert.match(await textOf(page, '#limit thead'), /Would be throttled/);
    assert.equal(await page.locator('#limit tbody tr').count(), 5);
    assert.equal(await textOf(page, '#limit .remainder'), 'Not listed: 3 requests');
    assert.deepEqual(errors, []);
  });

  it('gives a client another rate for an hour, and takes it back', async () => {
    await using app = await startWith({ rate: ['2/1h', '40/1d'] });
    await send(app, 'ada', 2);
    await using watched = await openPage(browser, `${app.adminUrl}/#/limits/api`);
    const { page, errors } = watched;

    await page.click('#limit .key');
    await shows(page, '#client-quota', /0 of 2 left/);
    assert.equal(await page.inputValue('#c-rate'), '2/1h, 40/1d');
    await page.fill('#c-rate', '3/1h, 40/1d');
    await page.keyboard.press('Enter');
    await shows(page, '#rate-state', /^Override: 3\/1h and 40\/1d, until 20/);
    assert.deepEqual(await send(app, 'ada', 2), [200, 429]);
    assert.deepEqual(await send(app, 'bob', 3), [200, 200, 429]);

    await page.click('#rate-remove');
    await shows(page, '#client-quota', /0 of 2 left/);
    assert.equal(await textOf(page, '#rate-state'), '');
    assert.deepEqual(errors, []);

    await page.fill('#c-rate', 'often');
    await page.click('#rate-set');
    await shows(page, '#client-error', /often/);
  });

  it('replaces neither an override of the file nor one that lasts longer', async () => {
    const overrides = [{ key: '/agreed', rate: '9/1h' }];
    await using app = await startWith({ key: 'path', rate: '2/1h', overrides });
    for (const path of ['/agreed', '/a*']) await request({ port: app.port, path });
    await using watched = await openPage(browser, `${app.adminUrl}/#/limits/api`);
    const { page } = watched;
    const setRate = async (hours: string): Promise<void> => {
      await shows(page, '#client-quota', /left/);
      await page.fill('#c-rate', '3/1h');
      await page.selectOption('#c-rate-hours', hours);
      await page.click('#rate-set');
    };

    await page.click('#limit .key[title="/agreed"]');
    await setRate('1');
    await shows(page, '#client-error', /Nothing was changed.*configuration file/);
    await page.click('#client-close');

    await page.click('#limit .key[title="/a*"]');
    await setRate('24');
    await shows(page, '#rate-state', /^Override: 3\/1h/);
    await setRate('1');
    await shows(page, '#client-error', /Nothing was changed.*lasts longer/);
  });

  it('shows a ban, and ends it by a reset', async () => {
    await using app = await startWith({ rate: '1/1h', ban: '2h' });
    await send(app, 'ada', 3);
    await using watched = await openPage(browser, `${app.adminUrl}/#/overview`);
    const { page, errors } = watched;

    await shows(page, '#throttled', /2 requests, banned/);
    await page.click('#throttled .key');
    await shows(page, '#client-quota', /^Banned for another/);
    await page.click('#client-reset');
    await shows(page, '#client-quota', /^1 of 1 left/);
    assert.deepEqual(await send(app, 'ada', 1), [200]);
    assert.deepEqual(errors, []);
  });

  it('lifts a ban, and resets no long quota', async () => {
    await using app = await startWith({ rate: '1/7d', ban: '2h' });
    await send(app, 'ada', 2);
    await using watched = await openPage(browser, `${app.adminUrl}/#/overview`);
    const { page, errors } = watched;

    await page.click('#throttled .key');
    await shows(page, '#client-quota', /^Banned for another .*, until 20.* UTC/);
    await page.click('#client-lift');
    await shows(page, '#client-quota', /^0 of 1 left/);
    assert.equal(await page.isVisible('#client-lift'), false);
    await shows(page, '#throttled', /1 request(?!, banned)/);
    assert.deepEqual(errors, []);
  });

  it('lists the ban of a trap before its client comes back', async () => {
    const trap = { match: { path: '/.env' }, deny: true, ban: '2h' };
    await using app = await startWith(trap);
    await request({ port: app.port, path: '/.env', headers: { 'x-api-key': 'ada' } });
    await using watched = await openPage(browser, `${app.adminUrl}/#/overview`);
    const { page, errors } = watched;

    await shows(page, '#throttled', /1 request, banned for \d/);
    await openView(page, 'Clients');
    await shows(page, '#busiest-rows', /banned for \d/);
    await openView(page, 'Overview');
    await page.click('#throttled .key');
    await page.click('#client-lift');
    await shows(page, '#throttled', /1 request(?!, banned)/);
    await page.keyboard.press('Escape');
    await openView(page, 'Clients');
    await shows(page, '#busiest-rows', /^(?!.*banned).+/);
    assert.deepEqual(await send(app, 'ada', 1), [200]);
    assert.deepEqual(errors, []);
  });

  it('does not show the ban of a shadow limit as a ban', async () => {
    await using app = await startWith({ rate: '1/1h', ban: '2h', mode: 'shadow' });
    await send(app, 'ada', 2);
    await using watched = await openPage(browser, `${app.adminUrl}/#/limits/api`);
    const { page } = watched;

    await page.click('#limit .key');
    await shows(page, '#client-quota', /^Would be banned/);
    assert.equal(await page.isVisible('#client-lift'), false);
    assert.equal(await page.locator('#throttled li').count(), 0);
  });

  it('sets the maximum of a concurrency limit, and blocks nobody by the Enter key', async () => {
    await using app = await startWith({ algorithm: 'concurrency', max: 8 });
    await send(app, 'ada', 1);
    await using watched = await openPage(browser, `${app.adminUrl}/#/limits/api`);
    const { page, errors } = watched;

    await page.click('#limit .key');
    await shows(page, '#client-quota', /of 8 left/);
    assert.equal(await page.inputValue('#c-client'), `credential=${hashText('ada')}`);
    await page.press('#c-reason', 'Enter');
    await page.fill('#c-rate', '2');
    await page.click('#rate-set');
    await shows(page, '#rate-state', /^Override: 2 in flight/);
    assert.deepEqual(await send(app, 'ada', 1), [200]);
    assert.deepEqual(errors, []);
  });

  it('does not offer to block a whole network', async () => {
    await using app = await startWith({ key: 'ip', ipv4Prefix: 24, rate: '5/1h' });
    await send(app, 'ada', 1);
    await using watched = await openPage(browser, `${app.adminUrl}/#/limits/api`);
    const { page } = watched;

    await page.click('#limit .key');
    assert.equal(await textOf(page, '#client-id'), 'api: 127.0.0.0/24');
    await shows(page, '#client-quota', /4 of 5 left/);
    assert.equal(await page.inputValue('#c-client'), '');
  });

  it('explains how long a request would wait, and what decides its position in the queue', async () => {
    const limit = { key: 'global', rate: '5/1s', wait: '3s', fair: 'ip' };
    await using app = await startWith(limit, { priority: 'high' });
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);

    await watched.page.click('#explain button');
    const facts = /Priority high .*Wait at most 3\.0 s Fair is queued as client 127\.0\.0\.1/;
    await shows(watched.page, '#explained', facts);
  });
});
