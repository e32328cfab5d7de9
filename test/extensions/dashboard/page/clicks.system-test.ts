/** A click or a key on the dashboard changes the client that the operator saw, in a browser. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { openPage, startBrowser, textOf } from '../../../support/clients/browser.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { blockedIn, callAdmin, search, send, shows, withLimit } from './operator.ts';

const [FIRST, SECOND, THIRD] = ['ip=192.0.2.1', 'ip=192.0.2.2', 'ip=192.0.2.3'] as const;
/** The window is high enough that a shorter list does not scroll the page. */
const TALL = { viewport: { width: 1280, height: 1400 } };

async function startWithBlocks(...clients: string[]): Promise<RunningApp> {
  const app = await startInProcess(withLimit());
  for (const client of clients) await callAdmin(app, 'PUT', `/v1/blocked/${client}`, {});
  return app;
}

function removeButton(client: string): string {
  return `[aria-label="Remove ${client}"]`;
}

/**
 * Rests the mouse on an element. Its clicks have the given times in milliseconds, so a slow machine
 * does not stretch a double click.
 */
async function restMouseOn(page: Page, selector: string) {
  const box = await page.locator(selector).boundingBox();
  assert.ok(box !== null);
  const point = { x: Math.round(box.x + box.width / 2), y: Math.round(box.y + box.height / 2) };
  await page.mouse.move(point.x, point.y);

  const session = await page.context().newCDPSession(page);
  const start = Date.now();
  return async (afterMs: number, clickCount = 1): Promise<void> => {
    const click = {
      ...point,
      button: 'left',
      clickCount,
      timestamp: (start + afterMs) / 1_000,
    } as const;
    await session.send('Input.dispatchMouseEvent', { type: 'mousePressed', ...click });
    await session.send('Input.dispatchMouseEvent', { type: 'mouseReleased', ...click });
  };
}

/** Asserts that a click has not begun a change, which would first mark its button as busy. */
async function assertStaysBlocked(page: Page, app: RunningApp, clients: string[]): Promise<void> {
  assert.equal(await page.locator('[aria-disabled=true]').count(), 0);
  await page.waitForResponse('**/v1/snapshot*');
  assert.deepEqual(await blockedIn(app), clients);
}

describe('clicks and keys on the dashboard', () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  for (const [kind, afterMs, clickCount] of [
    ['two clicks 250 ms apart', 250, 1],
    ['a slow double click', 900, 2],
  ] as const) {
    it(`remove one block by ${kind}, and the next by a deliberate click`, async () => {
      await using app = await startWithBlocks(FIRST, SECOND, THIRD);
      await using watched = await openPage(browser, `${app.adminUrl}/#/clients`, TALL);
      const { page, errors } = watched;

      const click = await restMouseOn(page, removeButton(FIRST));
      await click(0);
      await page.waitForSelector(removeButton(FIRST), { state: 'detached' });
      await click(afterMs, clickCount);
      await assertStaysBlocked(page, app, [SECOND, THIRD]);

      const clickAgain = await restMouseOn(page, removeButton(SECOND));
      await clickAgain(1_000);
      await page.waitForSelector(removeButton(SECOND), { state: 'detached' });
      assert.deepEqual(await blockedIn(app), [THIRD]);
      assert.deepEqual(errors, []);
    });
  }

  it('do not remove a block that has just moved under the pointer', async () => {
    await using app = await startWithBlocks(SECOND);
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`, TALL);
    const { page } = watched;

    const click = await restMouseOn(page, removeButton(SECOND));
    await callAdmin(app, 'PUT', `/v1/blocked/${FIRST}`, {});
    await page.waitForSelector(removeButton(FIRST));
    await click(0);
    await assertStaysBlocked(page, app, [FIRST, SECOND]);
  });

  it('keep the focus on a Remove button, and do not pass it to the next one', async () => {
    await using app = await startWithBlocks(SECOND, THIRD);
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;

    await page.focus(removeButton(SECOND));
    await callAdmin(app, 'PUT', `/v1/blocked/${FIRST}`, {});
    await page.waitForSelector(removeButton(FIRST));
    assert.equal(await page.evaluate('document.activeElement.ariaLabel'), `Remove ${SECOND}`);

    await page.keyboard.press('Enter');
    await page.waitForSelector(removeButton(SECOND), { state: 'detached' });
    await page.keyboard.press('Enter');
    await assertStaysBlocked(page, app, [FIRST, THIRD]);
    assert.match(await textOf(page, ':focus'), /^Blocked and exempt clients/);
  });

  for (const [view, rows] of [
    ['overview', '#throttled'],
    ['clients', '#busiest-rows'],
    ['limits/api', '#limit-client-rows'],
  ] as const) {
    it(`open the focused client of ${rows} after the order has changed`, async () => {
      await using app = await startInProcess(withLimit({ rate: '1/1h' }));
      for (const label of ['Ada', 'Bob']) {
        await callAdmin(app, 'PUT', `/v1/customers/key-of-${label}`, { label });
      }
      await send(app, 'key-of-Ada', 3);
      await send(app, 'key-of-Bob', 2);
      await using watched = await openPage(browser, `${app.adminUrl}/#/${view}`);
      const { page, errors } = watched;

      await page.focus(`${rows} .key:text("Bob")`);
      await send(app, 'key-of-Bob', 3);
      await shows(page, rows, /^Bob .* Ada/);
      await page.keyboard.press('Enter');
      assert.equal(await textOf(page, '#client-title'), 'Bob');

      await send(app, 'key-of-Ada', 5);
      await shows(page, rows, /^Ada .* Bob/);
      await page.keyboard.press('Escape');
      assert.equal(await textOf(page, ':focus'), 'Bob');
      assert.deepEqual(errors, []);
    });
  }

  it('press a button once while Enter is held', async () => {
    await using app = await startInProcess(withLimit());
    await send(app, 'ada');
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;
    await search(page, 'ada');
    await page.press('#search-matches .quota button', 'Enter');
    await page.evaluate('presses = 0; addEventListener("click", () => presses++)');

    await page.focus('#client-reset');
    for (let i = 0; i < 3; i++) await page.keyboard.down('Enter');
    assert.equal(await page.evaluate('presses'), 1);
  });

  it('return the focus to a search result that a change has refreshed', async () => {
    await using app = await startInProcess(withLimit());
    await send(app, 'ada');
    await using watched = await openPage(browser, `${app.adminUrl}/#/clients`);
    const { page } = watched;

    await search(page, 'ada');
    await page.press('#search-matches .quota button', 'Enter');
    await page.press('#client-reset', 'Enter');
    await shows(page, '#client-result', /^Reset/);
    await callAdmin(app, 'PUT', '/v1/customers/ada', { label: 'Ada' });
    await page.keyboard.press('Escape');
    await shows(page, '#search-matches', /^Ada/);
    assert.equal(await page.evaluate('document.activeElement.ariaLabel'), 'Details… Ada in api');
  });
});
