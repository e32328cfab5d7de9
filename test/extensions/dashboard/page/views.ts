/** What the system test and the long test of the dashboard's views share. */
import assert from 'node:assert/strict';
import type { Browser, Page } from 'playwright-core';
import { accessibilityErrors } from '../../../support/clients/axe.ts';
import { openPage, openView } from '../../../support/clients/browser.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';

const TOKEN = 'a-token-long-enough';
export const httpCredentials = { username: 'me', password: TOKEN };

/** Starts an instance in which the path `/N` has the limit `limit-N`. */
export function startWithLimits(length: number): Promise<RunningApp> {
  const names = Array.from({ length }, (_, i) => `limit-${i}`);
  return startInProcess({
    admin: { listen: '127.0.0.1:0', token: TOKEN },
    routes: names.map((name, i) => ({ match: { path: `/${i}` }, respond: {}, limits: [name] })),
    limits: Object.fromEntries(names.map((name) => [name, { key: 'ip', rate: '2/1h' }])),
  });
}

export async function sendRequests(
  { port }: RunningApp,
  path: string,
  times: number,
): Promise<void> {
  for (let i = 0; i < times; i++) await request({ port, path });
}

/** Returns the labels of the visible buttons that take several lines, or stick out of their box. */
function wrappedButtons(page: Page): Promise<string[]> {
  return page.evaluate(`[...document.querySelectorAll('button')].filter((button) => {
    // A user agent is text that can be clicked, and needs several lines.
    if (!button.checkVisibility() || button.matches('#agent-rows .key')) return false;
    const label = document.createRange();
    label.selectNodeContents(button);
    const lines = [...label.getClientRects()];
    const isWrapped = lines.some((line) => line.top >= lines[0].top + lines[0].height / 2);
    const isSpilling =
      getComputedStyle(button).overflowX === 'visible' && button.scrollWidth > button.clientWidth;
    const box = button.closest('dialog, .panel, body').getBoundingClientRect();
    return isWrapped || isSpilling || button.getBoundingClientRect().right > box.right;
  }).map((button) => button.textContent)`);
}

/** Checks that every view is accessible, and that views and dialogs fit into `width` pixels. */
export async function assertViewsAreAccessibleAndFit(
  browser: Browser,
  width: number,
  colorScheme: 'light' | 'dark',
): Promise<void> {
  await using app = await startWithLimits(1);
  await sendRequests(app, '/0', 5);
  const options = { viewport: { width, height: 844 }, colorScheme, httpCredentials };
  await using watched = await openPage(browser, app.adminUrl, options);
  const { page, errors } = watched;
  await page.waitForSelector('#throttled .key');

  for (const [address, view] of [
    ['overview', 'overview'],
    ['limits', 'limits'],
    ['limits/limit-0', 'limit'],
    ['clients', 'clients'],
    ['fleet', 'fleet'],
  ]) {
    await page.goto(`${app.adminUrl}/#/${address}`);
    await page.waitForSelector(`#${view}-view`);
    assert.equal(await page.locator('.view:visible').count(), 1);
    const overflow = await page.evaluate('document.documentElement.scrollWidth - innerWidth');
    assert.equal(overflow, 0, address);
    assert.deepEqual(await wrappedButtons(page), [], address);
    assert.deepEqual(await accessibilityErrors(page), [], address);
  }

  await openView(page, 'Clients');
  await page.click('#client-add');
  await page.fill('#c-client', 'header:x-api-key=a-key-that-is-listed-by-its-long-hash');
  await page.click('[data-list=blocked]');
  await page.waitForSelector('#clients button');
  await page.keyboard.press('Escape');
  assert.deepEqual(await wrappedButtons(page), [], 'the list of blocked clients');

  for (const opener of ['#client-add', '#busiest-rows .key']) {
    await page.click(opener);
    await page.waitForSelector('#client[open]');
    assert.deepEqual(await wrappedButtons(page), [], opener);
    await page.click('#client-close');
  }
  assert.deepEqual(errors, []);
}
