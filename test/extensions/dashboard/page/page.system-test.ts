/** The dashboard in a real browser, with real instances, a real Redis and traffic. */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import type { RequestListener } from 'node:http';
import { after, before, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Browser, Page } from 'playwright-core';
import { hashText } from '../../../../src/request/keys/key-hash.ts';
import { accessibilityErrors } from '../../../support/clients/axe.ts';
import type { PageOptions } from '../../../support/clients/browser.ts';
import { openPage, openView, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import type { Upstream } from '../../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../../support/time/endless-window.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE } from '../../../support/time/patience.ts';
import { shows } from './operator.ts';

const TOKEN = 'a-token-long-enough';

/** Returns the text of all problems. Those that an earlier test has left may fold the others. */
async function unfoldedStatus(page: Page): Promise<string> {
  await page.locator('#problems details:not([open]) summary').evaluateAll((summaries) => {
    for (const summary of summaries) summary.click();
  });
  return textOf(page, '#status');
}

describe('the dashboard', () => {
  let redis: Redis;
  let upstream: Upstream;
  let gateway: RunningApp;
  let other: RunningApp;
  let browser: Browser;
  let running = true;
  let isFailing = false;
  const respond: RequestListener = (_request, response) => {
    response.writeHead(isFailing ? 500 : 200).end('ok');
  };
  let traffic: Promise<void> = Promise.resolve();

  before(async () => {
    [redis, upstream, browser] = [
      await startRedis(),
      await startUpstream(respond),
      await startBrowser(),
    ];
    const config = {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      log: { level: 'warn', access: 'off' },
      redis: { url: redis.url, timeout: '2s' },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [
        { name: 'login', match: { path: '/login' }, upstream: 'app', limits: ['login', 'monthly'] },
        { name: 'everything', upstream: 'app', limits: ['per-client'] },
      ],
      limits: {
        'per-client': { key: 'header:x-api-key|ip', rate: '5/1m' },
        login: { key: 'ip', rate: '3/1m', mode: 'shadow', sharing: 'local' },
        monthly: { key: 'ip', rate: ['900/1m', '1000/1mo'], calendar: MID_MONTH },
      },
    };
    gateway = await startInProcess(config);
    other = await startInProcess(config);
    await request({
      method: 'PUT',
      port: gateway.adminPort,
      path: '/v1/customers/header:x-api-key=alice',
      headers: { 'content-type': 'application/json' },
      body: '{"label":"Alice & Co."}',
    });
    traffic = (async () => {
      for (let i = 0; running; i++) {
        // Denials are cached for a while, so the test keeps sending checks that reach Redis.
        const other = i % 9 === 1 ? `guest-${i}` : 'alice';
        await request({ port: gateway.port, headers: { 'x-api-key': other } }).catch(() => {});
        await sleep(50);
      }
    })();
  });
  after(async () => {
    running = false;
    await traffic;
    await browser.close();
    await Promise.all([gateway[Symbol.asyncDispose](), other[Symbol.asyncDispose]()]);
    await upstream.close();
    await redis.stop();
  });

  /** Opens the dashboard of an instance with Redis, whose speed depends on the machine. */
  const openDashboard = (url: string, options: PageOptions = {}) =>
    openPage(browser, url, { ...options, ignoresSlowRedis: true });

  const live = (page: Page) => shows(page, '.figures', /[1-9]/);

  it('shows requests, who is throttled, and each limit', async () => {
    await using watched = await openDashboard(gateway.adminUrl);
    const { page, errors } = watched;
    await live(page);
    assert.equal(await textOf(page, '#link'), 'live');
    await shows(
      page,
      '#status',
      /^Status ● Throttling \d+% of requests Healthy: 1 upstream, Redis, 2 instances$/,
    );
    await shows(page, '.figures', /throttled [\d.]+ [\d.]+%/);
    // The chart has no values until the first step of the history has ended.
    await eventually('the chart has values', async () => {
      const label = await page.locator('#requests .plot').getAttribute('aria-label');
      return /Now [\d.]+ successful, [\d.]+ throttled, 0 failed/.test(label ?? '');
    });
    // The row shows "1 request" if its snapshot was taken just after the first denial.
    await shows(
      page,
      '#throttled li',
      /^Alice & Co. [\d,]+ requests per-client · throttling began at \d/,
    );
    await openView(page, 'Limits');
    assert.match(
      await textOf(page, '#limit-rows tr'),
      /^per-client 5\/1m by header:x-api-key\|ip redis [\d.]+ [\d.]+%$/,
    );
    await page.click('#limits a:text("monthly")');
    await page.waitForSelector(
      '#limit-rule:has-text("sliding-window · calendar · sharing: redis")',
    );
    await page.goBack();
    await page.click('#limits a:text("per-client")');
    await page.waitForSelector('#limit-name:text("per-client")');
    const card = page.locator('#limit-clients');
    const [name, requests, throttled] = (await card.locator('tbody tr').first().innerText()).split(
      /\t/,
    );
    assert.equal(name?.trim(), 'Alice & Co.');
    assert.ok(Number(requests?.replace(',', '')) > Number(throttled?.replace(',', '')));
    await openView(page, 'Fleet');
    assert.match(
      await textOf(page, '#store'),
      /State in use Call duration .* Shared by 2 instances/,
    );
    assert.equal(await page.locator('#instance-rows tr:visible').count(), 2);
    assert.ok(!(await page.locator('#peers-panel').isVisible()), 'hides what does not apply');
    assert.deepEqual(errors, []);
  });

  it('escapes hostile text', async () => {
    await using watched = await openDashboard(gateway.adminUrl);
    const { page, errors } = watched;
    await live(page);
    await openView(page, 'Clients');
    await page.fill('#x-headers', 'x-api-key: <img src=x onerror=alert(1)>');
    await page.fill('#x-url', 'http://a.example/<script>alert(9)</script>');
    await page.click('#explain button');
    await page.waitForSelector('#explained:not([hidden])');
    // Limits escape all but plain characters in keys.
    assert.match(await textOf(page, '#explained'), /<img%20src%3Dx%20onerror%3Dalert\(1\)>/);
    assert.equal(await page.locator('main img, main script').count(), 0);
    assert.deepEqual(errors, []);
  });

  it('shows the busiest keys of all instances, or on request of this one', async () => {
    for (let i = 0; i < 90; i++)
      await request({ port: other.port, headers: { 'x-api-key': 'elsewhere' } });
    await using watched = await openDashboard(gateway.adminUrl);
    const { page, errors } = watched;
    await live(page);
    await openView(page, 'Limits');
    await page.click('#limits a:text("per-client")');
    const card = page.locator('#limit-clients');
    const elsewhere = `${hashText('elsewhere').slice(7, 15)}…`;
    await shows(page, '#fleet-note', /\(2\)/);
    await eventually('the other one’s key', async () =>
      new RegExp(`${elsewhere}\\s+90\\s+85`).test(await card.innerText()),
    );
    await page.uncheck('#fleet');
    await eventually(
      'only this instance',
      async () => !(await card.innerText()).includes(elsewhere),
    );
    assert.deepEqual(errors, []);
  });

  it('warns of a load balancer that is missing in trustedProxies', async () => {
    for (let i = 0; i < 5; i++) {
      await request({
        port: other.port,
        headers: { 'x-api-key': 'lb', 'x-forwarded-for': `192.0.2.${i}` },
      });
    }
    await using watched = await openDashboard(other.adminUrl);
    await eventually('the warning', async () =>
      /All clients of 127\.0\.0\.1 share their limits If it is your load balancer/.test(
        await unfoldedStatus(watched.page),
      ),
    );
  });

  it('explains a request by keyboard alone, and reports invalid input', async () => {
    await using watched = await openDashboard(`${gateway.adminUrl}/#/clients`);
    const { page, errors } = watched;
    await page.waitForSelector('#busiest .key');
    const reached: string[] = [];
    while (reached.length < 50 && !reached.includes('x-headers')) {
      await page.keyboard.press('Tab');
      reached.push(
        await page.evaluate(
          "document.activeElement.id || document.activeElement.className || 'LINK'",
        ),
      );
    }
    // The number of links, and of buttons for clients and networks, depends on the traffic.
    const fields = reached.filter((id) => !['key', 'key name', 'LINK'].includes(id));
    assert.deepEqual(fields, [
      'skip',
      'fleet',
      'search-text',
      'client-add',
      'x-method',
      'x-url',
      'x-address',
      'x-headers',
    ]);
    await page.focus('#x-url');
    assert.notEqual(
      await page.evaluate("getComputedStyle(document.querySelector('#x-url')).outlineStyle"),
      'none',
    );
    await page.fill('#x-url', 'nowhere');
    await page.keyboard.press('Enter');
    await eventually('the error is shown', async () =>
      (await textOf(page, '#x-error')).includes('url is not an absolute http URL'),
    );
    assert.equal(await page.evaluate('document.activeElement.id'), 'x-url');
    assert.equal(errors.length, 1);
    assert.match(errors.join(), /^Failed to load resource: .* 400/, 'the browser’s own line');
    await page.fill('#x-url', 'http://shop.example/orders?page=2');
    await page.fill('#x-headers', 'X-Api-Key: alice');
    await page.focus('#x-url');
    await page.keyboard.press('Enter');
    await page.waitForSelector('#explained:not([hidden])');
    assert.equal(
      await page.evaluate('document.activeElement.id'),
      'explained',
      'a screen reader goes on there',
    );
    const text = await textOf(page, '#explained');
    assert.match(text, /Request GET shop\.example\/orders .*Route everything .*Upstream app/);
    assert.match(text, /per-client Key alice · sharing: redis · onFailure: local/);
    assert.match(text, /\d of 5 left.* 5\/1m sliding-window/);
    assert.match(text, new RegExp(`Counters: per-client:l\\.1m:${hashText('alice')}`));
  });

  it('shows the quota of a key, resets it, and blocks its client on all routes', async () => {
    await using watched = await openDashboard(gateway.adminUrl);
    const { page, errors } = watched;
    const status = async (): Promise<number> =>
      (await request({ port: other.port, path: '/login', headers: { 'x-api-key': 'alice' } }))
        .status;
    for (let i = 0; i < 6; i++)
      await request({ port: gateway.port, headers: { 'x-api-key': 'bob' } });
    const bob = hashText('bob');
    await page.locator('#throttled button', { hasText: bob.slice(7, 15) }).click();
    await shows(page, '#client-quota', /0 of 5 left/);
    assert.equal(await textOf(page, '#client-id'), `per-client: ${bob}`);
    assert.deepEqual(await accessibilityErrors(page), []);
    await page.click('#client-reset');
    await shows(page, '#client-quota', /5 of 5 left/);
    await page.keyboard.press('Escape');
    await page.locator('#throttled button', { hasText: 'Alice' }).click();
    await page.waitForSelector('#client-quota li');
    await page.fill('#c-reason', 'scraping');
    await page.click('#client-form [data-list=blocked]');
    await openView(page, 'Clients');
    await eventually('it is listed', async () =>
      new RegExp(`${hashText('alice')} blocked · until 20.* · scraping`).test(
        await textOf(page, '#clients'),
      ),
    );
    await eventually('another instance denies it', async () => (await status()) === 403);
    await page.click('#clients button');
    await eventually('it is not listed', async () => !(await page.locator('#clients').isVisible()));
    await eventually('another instance allows it', async () => (await status()) !== 403);
    assert.deepEqual(errors, []);
  });

  it('shows what a reload changed', async () => {
    await using watched = await openDashboard(gateway.adminUrl);
    const { page, errors } = watched;
    await live(page);
    await openView(page, 'Fleet');
    const change = async (from: string, to: string): Promise<void> => {
      writeFileSync(gateway.configFile, readFileSync(gateway.configFile, 'utf8').replace(from, to));
      await request({ method: 'POST', port: gateway.adminPort, path: '/v1/reload' });
    };
    await change('5/1m', '6/1m');
    await shows(page, '#reload', /rate 5\/1m → 6\/1m/);
    assert.equal(await page.locator('#reload del').innerText(), '5/1m');
    assert.equal(await page.locator('#reload ins').innerText(), '6/1m');
    await change('6/1m', 'often');
    await eventually('the error', async () =>
      /The new configuration was not applied .*often/.test(await unfoldedStatus(page)),
    );
    assert.match(await textOf(page, '#reload .invalid'), /often/);
    assert.match(await textOf(page, '#announcer'), /The new configuration was not applied/);
    assert.deepEqual(errors, []);
  });

  for (const [width, colorScheme] of [
    [1400, 'dark'],
    [390, 'light'],
  ] as const) {
    it(`shows a failing upstream first, ${width} pixels wide, ${colorScheme}`, async () => {
      const viewport = { width, height: 844 };
      await using watched = await openDashboard(gateway.adminUrl, { viewport, colorScheme });
      const { page, errors } = watched;
      isFailing = true;
      const problem = page.locator('#problems li[data-level=bad]', {
        hasText: /^⚠app failed \d+% of its requests in the last minute/,
      });
      await problem.waitFor();
      const { y = 0, height = 999 } = (await problem.boundingBox()) ?? {};
      await openView(page, 'Fleet');
      const server = page.locator('#upstreams .server');
      assert.match(await server.innerText(), /in use, but the upstream fails requests/);
      const end = y + height - ((await page.locator('.tabs').boundingBox())?.height ?? 0);
      assert.ok(end < 200, `without the navigation, it ends at ${end}`);
      assert.match(
        await problem.innerText(),
        /Affected routes: login, everything\nIt responds with errors/,
      );
      assert.deepEqual(await accessibilityErrors(page), []);
      await openView(page, 'Clients');
      await page.fill('#x-url', `http://shop.example/${'long-'.repeat(60)}?q=${'w'.repeat(300)}`);
      await page.click('#explain button');
      await page.waitForSelector('#explained:not([hidden])');
      assert.equal(
        await page.evaluate('document.documentElement.scrollWidth - innerWidth'),
        0,
        'fits',
      );
      const heights = await page
        .locator('.key:visible')
        .evaluateAll((keys) => keys.map((key) => key.clientHeight));
      assert.ok(heights.length > 3 && Math.max(...heights) < 30, `no key wraps: ${heights}`);
      assert.deepEqual(await accessibilityErrors(page), []);
      assert.deepEqual(errors, []);
    });
  }

  it('announces a Redis failure, but not each new number', async () => {
    await using watched = await openDashboard(gateway.adminUrl);
    const { page, errors } = watched;
    await live(page);
    await openView(page, 'Fleet');
    assert.equal(await textOf(page, '#announcer'), '');
    await redis.kill9();
    const address = `127.0.0.1:${redis.port}`;
    const state =
      `Redis is unreachable ${address}: connect ECONNREFUSED ${address} ` +
      'per-client, monthly: each instance allows its share of the ' +
      'remaining quota (onFailure: local) Last known: 2 instances Check Redis';
    await eventually('the problem', async () => (await unfoldedStatus(page)).includes(state));
    assert.match(await textOf(page, '#announcer'), /Redis is unreachable/);
    assert.match(await textOf(page, '#store'), /Shared by last known: 2 instances/);
    await shows(
      page,
      '#store',
      /Failed calls since the start: .*\d (without a connection|skipped)/,
    );
    await redis.restart();
    // Redis has returned empty.
    await eventually('the recovery', async () =>
      /! Calls to Redis failed .*Usage for invoices may be missing/.test(
        await unfoldedStatus(page),
      ),
    );
    await shows(page, '#store', /Shared by 2 instances/);
    assert.deepEqual(errors, []);
  });

  it('marks the size of the fleet as outdated before the circuit breaker opens', async () => {
    // Without requests, no check fails, so the circuit stays closed.
    await using ownRedis = await startRedis();
    await using idle = await startInProcess({
      redis: { url: ownRedis.url, timeout: PATIENCE },
      routes: [{ respond: { body: 'ok' }, limits: ['l'] }],
      limits: { l: { key: 'ip', rate: '5/1m' } },
    });
    await using watched = await openDashboard(idle.adminUrl);
    await openView(watched.page, 'Fleet');
    await ownRedis.kill9();

    const facts = await eventually('the outage', async () => {
      const text = await textOf(watched.page, '#store');
      return text.startsWith('State unreachable') && text;
    });
    assert.match(facts, /Shared by last known: 1 instance/);
  });

  it('supports a token, by the login dialog of the browser, and a prefix of a proxy', async () => {
    const config = {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0', token: TOKEN },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['l'] }],
      limits: { l: { key: 'ip', rate: '5/1m' } },
    };
    await using locked = await startInProcess(config);
    const outside = await request({ port: locked.adminPort });
    assert.deepEqual(
      [outside.status, outside.header('www-authenticate')?.split(' ')[0]],
      [401, 'Basic'],
    );
    await using proxy = await startInProcess({
      upstreams: { admin: { servers: [locked.adminUrl] } },
      routes: [{ match: { path: '/ops/sluice/*' }, upstream: 'admin', replacePrefix: '/' }],
    });
    const ways = [
      [`${proxy.url}/ops/sluice/`, { httpCredentials: { username: 'me', password: TOKEN } }],
      [locked.adminUrl, { httpCredentials: { username: 'me', password: TOKEN } }],
      [locked.adminUrl.replace('//', `//me:${TOKEN}@`), {}],
    ] as const;
    for (const [url, options] of ways) {
      await using watched = await openPage(browser, url, { ...options, loadsModules: true });
      const { page, errors } = watched;
      await shows(page, '#link', /^live$/);
      await openView(page, 'Clients');
      assert.ok(!(await page.evaluate<string>('document.links[1].href')).includes(TOKEN));
      await page.click('#explain button');
      await page.waitForSelector('#explained:not([hidden])');
      assert.match(await textOf(page, '#explained'), /5 of 5 left/);
      assert.deepEqual(errors, []);
    }
  });

  it('keeps its data and the input of the user if a response breaks off', async () => {
    await using breaking = await startUpstream((_request, response) => {
      response.writeHead(200, { 'content-type': 'application/json' });
      response.write('{"version":', () => response.socket?.end());
    });
    await using idle = await startInProcess({ routes: [{ respond: { body: 'ok' } }] });
    await using watched = await openPage(browser, idle.adminUrl);
    const { page } = watched;
    await shows(page, '#link', /^live$/);
    await openView(page, 'Clients');
    await page.fill('#x-url', 'http://shop.example/cart');

    await page.route('**/v1/snapshot*', (route) => route.continue({ url: breaking.url }));
    await shows(page, '#status', /This instance is unreachable The data below/);
    await page.unrouteAll();
    await shows(page, '#link', /^live$/);
    assert.equal(await page.inputValue('#x-url'), 'http://shop.example/cart');
  });

  it('reports when the instance is unreachable, and continues when it is back', async () => {
    const config = (adminPort: number): object => ({
      admin: { listen: `127.0.0.1:${adminPort}` },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app' }],
    });
    await using going = await startInProcess(config(0));
    await using watched = await openPage(browser, going.adminUrl);
    const { page } = watched;
    await shows(page, '#link', /^live$/);
    await going.stop();
    await shows(
      page,
      '#status',
      /This instance is unreachable The data below was last updated at \d\d:\d\d:\d\d/,
    );
    await using _back = await startInProcess(config(going.adminPort));
    await shows(page, '#link', /^live$/);
  });
});
