/** The dashboard and `sluice top` say whom and what their numbers count. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { hashText } from '../../../../src/request/keys/key-hash.ts';
import { openPage, openView, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { runSluice } from '../../../support/instances/gateway-process.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE } from '../../../support/time/patience.ts';

const ADMIN = { admin: { listen: '127.0.0.1:0' } };
const API_KEY = 'header:x-api-key';
const PLANS = { paid: { rate: '8/1h' } };

async function send({ port }: RunningApp, key: string, times: number, path = '/'): Promise<void> {
  for (let i = 0; i < times; i++) await request({ port, path, headers: { 'x-api-key': key } });
}

async function register({ adminPort }: RunningApp, key: string, record: object): Promise<void> {
  const { status } = await request({
    port: adminPort,
    method: 'PUT',
    path: `/v1/customers/${key}`,
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(record),
  });
  assert.equal(status, 200);
}

/** Returns the short form in which the dashboard shows an API key. */
function shortHash(key: string): string {
  return `${hashText(key).slice('sha256='.length, 'sha256='.length + 8)}…`;
}

/** Waits until the rows of a list or table have exactly these texts. */
async function showsRows(page: Page, selector: string, expected: string[]): Promise<void> {
  await eventually(`the rows of ${selector}`, async () => {
    const texts = await page.locator(`${selector} > *`).allInnerTexts();
    const rows = texts.map((text) => text.replaceAll(/\s+/g, ' ').replace(/\d\d:\d\d UTC/, 'TIME'));
    assert.deepEqual(
      rows.map((row) => row.trim()),
      expected,
    );
    return true;
  });
}

describe('the labels of the dashboard', () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('name the plans and teams of clients that only another instance has seen', async () => {
    await using redis = await startRedis();
    const overrides = [{ key: 'secret-partner', rate: '5/1h' }];
    const config = {
      ...ADMIN,
      redis: { url: redis.url, timeout: PATIENCE },
      customers: API_KEY,
      routes: [
        { match: { path: '/export' }, respond: {}, limits: ['exports'] },
        { respond: {}, limits: ['api'] },
      ],
      limits: {
        api: { key: API_KEY, rate: '2/1h', plans: PLANS, overrides },
        exports: { key: API_KEY, rate: '1/1h', plans: { other: { rate: '2/1h' } } },
      },
    };
    await using idle = await startInProcess(config);
    await using busy = await startInProcess(config);
    await register(busy, 'ada', { label: 'ACME', team: 'acme', plan: 'paid' });
    // The limit `api` does not have this plan, so its own rate applies.
    await register(busy, 'bob', { team: '<i>hobby', plan: 'other' });
    await send(busy, 'ada', 9);
    await send(busy, 'bob', 4);
    await send(busy, 'secret-partner', 3);

    await using watched = await openPage(browser, `${idle.adminUrl}/#/limits/api`);
    const { page, errors } = watched;
    const bob = `<i>hobby (${shortHash('bob')})`;
    await showsRows(page, '#limit-client-rows', [
      'ACME plan paid 9 1',
      `${bob} 4 2`,
      `${shortHash('secret-partner')} override 3 0`,
    ]);
    assert.match(await textOf(page, '#limit-rule'), /^2\/1h by .* · 1 plan · 1 override/);

    await openView(page, 'Overview');
    await showsRows(page, '#throttled', [
      `${bob} 2 requests api · throttling began at TIME`,
      'ACME 1 request api (plan paid) · throttling began at TIME',
    ]);
    assert.match(await textOf(page, '#throttled-title'), /in the last one to two minutes$/);
    assert.match(await textOf(page, '#shares-summary'), /2\/1h per client without a plan\./);
    assert.deepEqual(errors, []);

    const top = ['top', '--admin', `127.0.0.1:${idle.adminPort}`, '--once', '--fleet'];
    const { stdout } = await runSluice([...top, '--limit', 'api']);
    const [heading = '', , ...rows] = stdout.trim().split('\n');
    assert.match(heading, /^api: 2\/1h by header:x-api-key, 1 plan;/);
    assert.deepEqual(
      rows.map((row) => row.trim().replaceAll(/ +/g, ' ')),
      [
        `9 1 ${hashText('ada')} (ACME, plan paid)`,
        `4 2 ${hashText('bob')} (team <i>hobby)`,
        `3 0 ${hashText('secret-partner')} (override)`,
      ],
    );
  });

  it('give each client one row, and keep two keys of one customer apart', async () => {
    await using app = await startInProcess({
      ...ADMIN,
      customers: API_KEY,
      routes: [
        { match: { path: '/other' }, respond: {}, limits: ['other'] },
        { respond: {}, limits: ['hourly', 'daily', 'by-team'] },
      ],
      limits: {
        hourly: { key: API_KEY, rate: '2/1h', plans: PLANS },
        daily: { key: API_KEY, rate: '100/1d' },
        other: { key: API_KEY, rate: '1/1h' },
        'by-team': { key: 'customer:team', rate: '5/1d', plans: { paid: { rate: '50/1d' } } },
      },
    });
    await register(app, 'old', { label: 'ACME', team: 'acme', plan: 'paid' });
    await register(app, 'new', { label: 'ACME' });
    await send(app, 'old', 9);
    await send(app, 'old', 3, '/other');
    await send(app, 'new', 2, '/other');

    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    await showsRows(watched.page, '#busiest-rows', [
      `ACME (${shortHash('old')}) hourly (plan paid) daily other ≥ 12 3`,
      'team acme by-team (plan paid) 9 0',
      `ACME (${shortHash('new')}) other 2 1`,
    ]);
    assert.deepEqual(watched.errors, []);
  });

  it('find one address in keys of two notations, but not in a value that looks alike', async () => {
    const rate = '1/1h';
    await using app = await startInProcess({
      ...ADMIN,
      routes: [
        { match: { path: '/a' }, respond: {}, limits: ['a'] },
        { match: { path: '/b' }, respond: {}, limits: ['b'] },
        { respond: {}, limits: ['c'] },
      ],
      limits: {
        a: { key: 'ip', rate },
        b: { key: 'header:x-user|ip', rate },
        c: { key: 'host', rate },
      },
    });
    await send(app, 'ada', 4, '/a');
    await send(app, 'ada', 3, '/b');
    await send(app, 'ada', 2, '/c');

    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    await showsRows(watched.page, '#busiest-rows', ['127.0.0.1 a b 7 5', '127.0.0.1 c 2 1']);
    await openView(watched.page, 'Overview');
    assert.match(await textOf(watched.page, '#throttled'), /^127\.0\.0\.1 5 requests a, b /);
  });
});
