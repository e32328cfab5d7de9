/** Blocking the networks and user agents that the dashboard lists, in a browser. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { accessibilityErrors } from '../../../support/clients/axe.ts';
import { openPage, openView, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { freePort } from '../../../support/machine/free-port.ts';
import { eventually } from '../../../support/time/eventually.ts';

const BOT =
  'Mozilla/5.0 AppleWebKit/537.36 (KHTML, like Gecko); compatible; GPTBot/1.2; ' +
  '+https://openai.com/gptbot';
const FIREFOX = 'Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0';
const ONCALL = 'the-token-of-the-person-on-call';
const READER = 'the-token-of-a-reader';

function start(config: object = {}): Promise<RunningApp> {
  return startInProcess({
    admin: { listen: '127.0.0.1:0' },
    trustedProxies: ['127.0.0.1'],
    routes: [{ respond: {}, limits: ['per-client'] }],
    limits: { 'per-client': { key: 'ip', rate: '100/1m' } },
    ...config,
  });
}

async function visit({ port }: RunningApp, address: string, userAgent: string): Promise<number> {
  const headers = { 'x-forwarded-for': address, 'user-agent': userAgent };
  return (await request({ port, headers })).status;
}

/** Sends one request from each of 500 addresses. Returns the distinct statuses. */
async function flood(app: RunningApp): Promise<number[]> {
  const statuses = new Set<number>();
  for (let i = 0; i < 500; i++) statuses.add(await visit(app, `10.0.${i % 5}.${(i / 5) | 0}`, BOT));
  return [...statuses];
}

async function block(page: Page): Promise<void> {
  await page.click('[data-list=blocked]');
  await page.waitForSelector('#client', { state: 'hidden' });
}

/** Returns the heading of the first panel below the search. */
function firstPanel(page: Page): Promise<string> {
  return textOf(page, '#clients-view h2:not(#search-title)');
}

describe('blocks on the dashboard', () => {
  let browser: Browser;

  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('do not shorten a permanent block, and say so', async () => {
    await using app = await start();
    const path = '/v1/blocked/10.0.0.0%2F24';
    const headers = { 'content-type': 'application/json' };
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;
    await request({ port: app.adminPort, method: 'PUT', path, headers, body: '{}' });

    await page.click('#client-add');
    await page.fill('#c-client', '10.0.0.0/24');
    await page.click('[data-list=blocked]');

    await page.waitForSelector('#client :text("the permanent block stays")');
    assert.deepEqual((await request({ port: app.adminPort, path })).json(), {});
  });

  it('stop a flood from 500 addresses by its user agent, and can be undone', async () => {
    await using app = await start();
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page, errors } = watched;
    await eventually(
      'the usual number of addresses is known',
      async () => {
        await visit(app, '192.0.2.7', FIREFOX);
        const snapshot = await request({ port: app.adminPort, path: '/v1/snapshot' });
        const { crowd } = snapshot.json() as { crowd: { history: number[] } };
        return crowd.history.filter((addresses) => addresses > 0).length >= 3;
      },
      { every: 1_000 },
    );
    assert.match(await firstPanel(page), /clients/);

    assert.deepEqual(await flood(app), [200]);
    await page.click('#problems button:has-text("Block this user agent")');
    assert.match(await firstPanel(page), /networks/);
    assert.equal(await textOf(page, '#suspect-name'), BOT);
    assert.match(await textOf(page, '#suspect-share'), /^>?\d+% of the requests/);
    assert.equal(await textOf(page, '#block-warning'), '');
    assert.deepEqual(await accessibilityErrors(page), []);
    await block(page);
    assert.deepEqual(await flood(app), [403]);
    const offer = page.locator('#problems button:has-text("Block this user agent")');
    await page.waitForSelector('#problems :text("which is blocked")');
    assert.equal(await offer.count(), 0);
    assert.equal(await visit(app, '192.0.2.7', FIREFOX), 200);
    assert.equal(await visit(app, '10.0.0.1', FIREFOX), 200);

    const entry = page.locator('#clients tr', { hasText: BOT });
    assert.match(await entry.innerText(), /blocked · until/);
    await entry.locator('button').click();
    await entry.waitFor({ state: 'detached' });
    assert.deepEqual(await flood(app), [200]);
    await offer.waitFor();
    assert.deepEqual(errors, []);
  });

  it('are not shown as an empty list before the records are loaded', async () => {
    const redis = { url: `redis://127.0.0.1:${await freePort()}` };
    await using app = await startInProcess({ redis, routes: [{ respond: {} }] });
    await using opened = await openPage(browser, app.adminUrl);
    const { page } = opened;
    await openView(page, 'Clients');

    await page.waitForSelector('#clients-error:has-text("has not loaded its records")');
    assert.equal(await page.locator('#no-clients').isVisible(), false);
  });

  it('warn about a browser until the client is edited, and omit a cut user agent', async () => {
    await using app = await start();
    await visit(app, '192.0.2.7', FIREFOX);
    await visit(app, '198.51.100.7', 'x'.repeat(300));
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page, errors } = watched;

    await page.waitForSelector('#agent-rows :text("xxx")');
    assert.deepEqual(await page.locator('#agent-rows button').allInnerTexts(), [FIREFOX]);
    await page.click('#agent-rows button');
    assert.match(await textOf(page, '#client'), /50% of the requests.*common browser/);

    await page.fill('#c-client', '203.0.113.9');
    assert.doesNotMatch(await textOf(page, '#client'), /50%|browser|Firefox/);
    assert.equal(await page.inputValue('#c-reason'), '');
    await page.click('#client-close');

    await page.click('#network-rows button:has-text("198.51.100.0/24")');
    await block(page);
    assert.equal(await visit(app, '198.51.100.8', FIREFOX), 403);
    assert.equal(await visit(app, '192.0.2.7', FIREFOX), 200);
    assert.deepEqual(errors, []);
  });

  it('need a confirmation for a network that contains everybody', async () => {
    await using app = await start();
    await visit(app, '192.0.2.7', FIREFOX);
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;

    await page.click('#network-rows button');
    assert.match(await textOf(page, '#block-warning'), /^Nearly all requests/);
    await page.click('[data-list=blocked]');
    await page.waitForSelector('#client-error:has-text("checkbox")');
    await page.check('#c-confirmed');

    // The confirmation of one network is not valid for another one.
    await page.fill('#c-client', '192.0.0.0/8');
    await page.click('[data-list=blocked]');
    await page.waitForSelector('#block-warning:has-text("/8 or wider")');
    assert.equal(await visit(app, '192.0.2.7', FIREFOX), 200);

    await page.check('#c-confirmed');
    await block(page);
    assert.equal(await visit(app, '192.0.2.7', FIREFOX), 403);
  });

  it('are not offered to a reader, and name the scope that a user agent needs', async () => {
    const tokens = {
      reader: { token: READER, may: ['read'] },
      oncall: { token: ONCALL, may: ['read', 'block'] },
    };
    await using app = await start({ admin: { listen: '127.0.0.1:0', tokens } });
    await visit(app, '192.0.2.7', BOT);
    const logIn = (password: string) =>
      openPage(browser, `${app.adminUrl}/#/clients`, {
        httpCredentials: { username: 'any', password },
      });

    await using reader = await logIn(READER);
    await reader.page.waitForSelector('#agent-rows tr');
    assert.equal(await reader.page.locator('#who button').count(), 0);

    await using oncall = await logIn(ONCALL);
    await oncall.page.click('#agent-rows button');
    await oncall.page.click('[data-list=blocked]');
    await oncall.page.waitForSelector('#client-error:has-text("lacks the scope")');
    assert.match(await textOf(oncall.page, '#client-error'), /"all".*the same user agent/);
  });

  it('never list the key of a limit for all clients as a client', async () => {
    await using app = await start({
      routes: [{ respond: {}, limits: ['site', 'tenant'] }],
      limits: {
        site: { key: 'global', rate: '1/1h' },
        tenant: { key: 'header:x-tenant|global', showKey: ['header:x-tenant'], rate: '9/1h' },
      },
    });
    await request({ port: app.port, headers: { 'x-tenant': 'global' } });
    await request({ port: app.port });
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page, errors } = watched;

    await page.waitForSelector('#busiest-rows tr');
    assert.deepEqual(await page.locator('#busiest-rows a').allInnerTexts(), ['tenant']);

    await page.goto(`${app.adminUrl}/#/overview`);
    await page.waitForSelector('#not-throttled:has-text("site counts all clients together")');
    assert.equal(await page.locator('#throttled li').count(), 0);

    await page.goto(`${app.adminUrl}/#/limits/site`);
    await page.waitForSelector('#limit-idle:has-text("all clients together")');
    assert.equal(await page.locator('#limit .key').count(), 0);
    assert.deepEqual(errors, []);
  });

  for (const key of ['global', 'header:x-tenant|global']) {
    it(`are not offered for the key ${key}, whose quota can be reset and overridden`, async () => {
      await using app = await start({
        routes: [{ respond: {}, limits: ['site'] }],
        limits: { site: { key, rate: '1/1h' } },
      });
      const status = () => visit(app, '192.0.2.7', FIREFOX);
      assert.deepEqual([await status(), await status()], [200, 429]);
      await using watched = await openPage(browser, `${app.adminUrl}/#/limits/site`);
      const { page, errors } = watched;

      await page.click('#limit-global');
      assert.equal(await page.isVisible('[data-list=blocked]'), false);
      await page.click('#client-reset');
      await eventually('the quota is reset', async () => (await status()) === 200);

      await page.waitForSelector('#client-quota li');
      await page.fill('#c-rate', '100/1h');
      await page.click('#rate-set');
      await page.waitForSelector('#rate-state:has-text("Override")');
      assert.deepEqual([await status(), await status()], [200, 200]);

      await page.click('#client-close');
      await page.goto(`${app.adminUrl}/#/clients`);
      await page.click('#client-add');
      assert.equal(await page.isVisible('[data-list=blocked]'), true);
      assert.deepEqual(errors, []);
    });
  }
});
