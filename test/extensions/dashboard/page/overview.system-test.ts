/** The first screen of the dashboard in a real browser, with one instance and with two. */
import assert from 'node:assert/strict';
import { hostname } from 'node:os';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { accessibilityErrors } from '../../../support/clients/axe.ts';
import { openPage, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { request } from '../../../support/clients/http.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { PATIENCE } from '../../../support/time/patience.ts';
import { shows } from './operator.ts';

const LISTENERS = {
  listen: '127.0.0.1:0',
  admin: { listen: '127.0.0.1:0' },
  log: { level: 'warn', access: 'off' },
};

/**
 * An expression for the browser: whether the chart of latency has the color of its marks. It reads
 * the whole canvas, because the measured latency decides which rows the grid lines cover.
 */
const IS_SHADED = `{
  const legend = getComputedStyle(document.querySelector('#fallback-marks'), '::before');
  const color = legend.backgroundColor.match(/[0-9]+/g).join();
  const canvas = document.querySelector('#latency-chart canvas');
  const copy = new OffscreenCanvas(canvas.width, canvas.height).getContext('2d');
  copy.drawImage(canvas, 0, 0);
  copy.getImageData(0, 0, canvas.width, canvas.height).data.join().includes(color);
}`;

describe('the overview of the dashboard', () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('says that it is connecting until the first data arrives', async () => {
    await using gateway = await startInProcess({ ...LISTENERS, routes: [{ respond: {} }] });
    await using watched = await openPage(browser, gateway.adminUrl);
    const { page } = watched;
    const release = Promise.withResolvers<void>();
    await page.route('**/*snapshot*', (route) => release.promise.then(() => route.continue()));

    await page.reload();
    assert.equal(await textOf(page, '#status'), 'Status Connecting to Sluice…');

    release.resolve();
    await shows(page, '#status', /^Status ✓ No problems$/);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  });

  it('counts each throttled request of a client once', async () => {
    const limit = { key: 'ip', rate: '1/1h' };
    await using gateway = await startInProcess({
      ...LISTENERS,
      routes: [
        { match: { path: '/a' }, respond: {}, limits: ['a'] },
        { match: { path: '/b' }, respond: {}, limits: ['b'] },
        { match: { path: '/both' }, respond: {}, limits: ['c', 'd'] },
      ],
      limits: { a: limit, b: limit, c: limit, d: limit },
    });
    await using watched = await openPage(browser, gateway.adminUrl);

    for (const path of 'aaaaaabbbb') await request({ port: gateway.port, path: `/${path}` });
    await shows(watched.page, '#throttled', /^127\.0\.0\.1 8 requests a, b · throttling began at/);
    await watched.page.hover('#throttled-panel .tip');
    await shows(watched.page, '#throttled-panel .head', /their throttled requests/);

    for (let i = 0; i < 3; i++) await request({ port: gateway.port, path: '/both' });
    await shows(watched.page, '#throttled', /^127\.0\.0\.1 at least 10 requests/);
    assert.deepEqual(watched.errors, []);
  });

  it('says in its first line when many requests are throttled, without an alarm', async () => {
    await using gateway = await startInProcess({
      ...LISTENERS,
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'ip', rate: '19/1h' } },
    });
    await using watched = await openPage(browser, gateway.adminUrl);
    const { page, errors } = watched;

    for (let i = 0; i < 20; i++) await request({ port: gateway.port });
    await shows(page, '#requests-panel', /throttled \S+ 5\.0%/);
    assert.match(await textOf(page, '#problems'), /^✓ No problems/);

    for (let i = 0; i < 56; i++) await request({ port: gateway.port });
    await shows(page, '#problems', /Throttling 75% of requests/);
    assert.equal(await textOf(page, '#problems .sign'), '●');
    assert.equal(await page.getAttribute('#problems li', 'data-level'), 'info');
    assert.equal(await page.title(), 'Sluice');
    assert.deepEqual(errors, []);
  });

  it('shows what a limit in shadow mode would do, without calling it a problem', async () => {
    await using gateway = await startInProcess({
      ...LISTENERS,
      routes: [{ respond: {}, limits: ['trial'] }],
      limits: { trial: { key: 'ip', rate: '21/1h', ban: '1h', mode: 'shadow' } },
    });
    await using watched = await openPage(browser, gateway.adminUrl);
    const { page, errors } = watched;
    await shows(page, '#status', /^Status ✓ No problems$/);
    assert.ok(await page.isHidden('#shadow-panel'));

    for (let i = 0; i < 25; i++) await request({ port: gateway.port });
    await shows(page, '#shadow-clients', /^127\.0\.0\.1 4 requests would be throttled trial$/);
    await shows(
      page,
      '#problems',
      /^✓ No problems In shadow mode, trial would throttle 16% of its/,
    );
    assert.equal(await textOf(page, '#throttled'), '');
    assert.equal(await textOf(page, '#not-throttled'), 'No client is throttled.');
    assert.equal(await page.title(), 'Sluice');
    assert.deepEqual(await accessibilityErrors(page), []);
    assert.deepEqual(errors, []);
  });

  it('keeps real throttling apart from many limits in shadow mode', async () => {
    const names = Array.from({ length: 13 }, (_, i) => `copy-${i}`);
    const copy = { key: 'ip', rate: '2/1h', mode: 'shadow' };
    await using gateway = await startInProcess({
      ...LISTENERS,
      routes: [
        { match: { path: '/login' }, respond: {}, limits: ['login'] },
        { respond: {}, limits: names },
      ],
      limits: {
        ...Object.fromEntries(names.map((name) => [name, copy])),
        login: { key: 'ip', rate: '1/1h' },
      },
    });
    await using watched = await openPage(browser, gateway.adminUrl, {
      viewport: { width: 390, height: 844 },
    });
    const { page, errors } = watched;
    for (let i = 0; i < 10; i++) await request({ port: gateway.port });
    for (let i = 0; i < 6; i++) await request({ port: gateway.port, path: '/login' });

    await shows(
      page,
      '#throttled',
      /^127\.0\.0\.1 5 requests login · throttling began at \S+ UTC$/,
    );
    await shows(page, '#shadow-clients', /^127\.0\.0\.1 at least 8 requests would be throttled/);
    await shows(page, '#shadow-note', /^Not listed: clients that copy-11, copy-12 would throttle/);
    await shows(page, '#problems', /^● Throttling 31% .* 80% of its requests \(the highest .* 13 /);
    assert.deepEqual(errors, []);
  });

  it('shows only the wait below a wide chart if there is nothing to compare', async () => {
    await using gateway = await startInProcess({
      ...LISTENERS,
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'ip', rate: '1/1s', algorithm: 'token-bucket', wait: '3s' } },
    });
    await using watched = await openPage(browser, gateway.adminUrl);
    const { page, errors } = watched;

    await request({ port: gateway.port });
    await shows(page, '#latency-chart-panel', /median [\d.]+ .* p99 [\d.]+/);
    assert.equal(await textOf(page, '#delays'), '');

    await Promise.all([1, 2, 3].map(() => request({ port: gateway.port })));
    await shows(page, '#delays', /^Wait for api: median .*, p99 [\d.]+ s\.$/);
    const p99 = /p99 ([\d.]+) s/.exec(await textOf(page, '#delays'))?.[1];
    assert.ok(Number(p99) <= 3, `the estimate of ${p99} s exceeds the wait of the limit`);

    const row = await page.locator('#charts').boundingBox();
    assert.deepEqual(await page.locator('#requests-panel').boundingBox(), row);

    await page.click('#delays a');
    await shows(page, '#limit-chart-start', /starts when you open/);
    assert.deepEqual(errors, []);
  });

  it('charts the latency of Redis, and shades an outage', async () => {
    await using redis = await startRedis();
    await using gateway = await startInProcess({
      ...LISTENERS,
      redis: { url: redis.url, timeout: PATIENCE },
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'ip', rate: '5/1h' } },
    });
    await request({ port: gateway.port });
    await using watched = await openPage(browser, gateway.adminUrl);
    const { page, errors } = watched;

    await shows(page, '#latency-chart-panel', /on this instance i median [\d.]+ .* p99 [\d.]+/);
    await page.getByRole('img', { name: /^Decision time .* Maximum: [\d.]*[1-9]/ }).waitFor();
    assert.ok(await page.isHidden('#fallback-marks'));
    assert.equal(await page.evaluate(IS_SHADED), false);

    await redis.kill9();
    await request({ port: gateway.port });
    await shows(page, '#latency-chart-panel', /limits fell back to their onFailure setting/);
    assert.equal(await page.evaluate(IS_SHADED), true);
    assert.deepEqual(errors, []);
  });

  it('compares the latency of two strategies', async (t) => {
    const redis = await startRedis();
    t.after(() => redis.stop());
    await using gateway = await startInProcess({
      ...LISTENERS,
      redis: { url: redis.url, timeout: PATIENCE },
      routes: [{ respond: {}, limits: ['shared', 'own'] }],
      limits: {
        shared: { key: 'ip', rate: '5/1h' },
        own: { key: 'ip', rate: '5/1h', sharing: 'local' },
      },
    });
    await using watched = await openPage(browser, gateway.adminUrl);
    const { page, errors } = watched;
    // A single decision in memory can be slower than one in Redis, if the process loses its core.
    for (let i = 0; i < 5; i++) await request({ port: gateway.port });

    await shows(page, '#latency-rows', /^redis .* local /);
    assert.equal(await page.locator('#latency-rows tr:visible').count(), 2);
    await shows(page, '#latency-chart-panel', /Slowest strategy: redis\./);

    await page.route('**/*snapshot*', async (route) => {
      const json = await (await route.fetch()).json();
      json.traffic = { ...json.traffic, scope: 'all', instances: 3 };
      json.traffic.bySharing = [
        { sharing: 'redis', perSecond: 1, latency: { p50: 0.004, p99: 7 } },
        { sharing: 'local', perSecond: 1, latency: { p50: 0.001, p99: 0.002 } },
      ];
      await route.fulfill({ json });
    });
    await shows(page, '#latency-rows', /4\.0 ms 7\.0 s/);
    assert.equal(
      await textOf(page, '#latency-strategy'),
      'Slowest strategy on all 3 instances: redis.',
    );
    const slow = await page.locator('#latency-rows .median').first().boundingBox();
    const fast = await page.locator('#latency-rows .median').last().boundingBox();
    assert.ok(slow !== null && fast !== null);
    assert.equal(Math.round(slow.width / fast.width), 4, 'the bars are linear');
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    assert.deepEqual(errors, []);
  });

  it('shows the traffic of other instances, and the numbers under the pointer', async (t) => {
    const redis = await startRedis();
    t.after(() => redis.stop());
    const config = {
      ...LISTENERS,
      redis: { url: redis.url, timeout: PATIENCE },
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'ip', rate: '5/1h' } },
    };
    await using idle = await startInProcess(config);
    await using busy = await startInProcess(config);
    await using watched = await openPage(browser, idle.adminUrl);
    const { page, errors } = watched;
    for (let i = 0; i < 20; i++) await request({ port: busy.port });

    await shows(page, '#requests-panel', /throttled \S+ 75%/);
    await shows(page, '#shares-panel', /2 instances share this limit .*:\d+ .*:\d+ .* Together/);
    // Instances that share a host have the names that `sluice status --fleet` prints.
    assert.ok((await textOf(page, '#shares-panel')).includes(`${hostname()}:${busy.adminPort}`));
    assert.ok(await page.isVisible('#shares-panel'));
    assert.equal(await textOf(page, '#fleet-choice'), 'all instances (2)');

    assert.equal(await page.locator('[role=tooltip]:visible').count(), 0);
    await page.press('#fleet', 'Tab');
    await shows(page, '#requests-panel', /leaves out stopped instances/);
    await page.keyboard.press('Escape');
    assert.equal(await page.locator('[role=tooltip]:visible').count(), 0);

    const minute = await page.locator('#charts').boundingBox();
    const longer = await page.locator('#throttled-panel').boundingBox();
    assert.ok(minute !== null && longer !== null);
    assert.ok(longer.y >= minute.y + minute.height, 'only figures of one period share a row');
    assert.ok(longer.y + longer.height <= 900, 'throttled clients are on the first screen');

    await page.hover('#requests .u-over');
    await shows(page, '#requests .pointed', /^\d\d:\d\d:\d\d UTC$/);

    await page.uncheck('#fleet');
    await shows(page, '#requests-scope', /^on this instance$/);
    assert.ok(await page.isHidden('#shares-panel'));
    assert.deepEqual(errors, []);
  });
});
