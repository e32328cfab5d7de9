/** The widths and color schemes that views.system-test.ts leaves out. */
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { startBrowser } from '../../../support/clients/browser.ts';
import { assertViewsAreAccessibleAndFit } from './views.ts';

describe('the views of the dashboard', () => {
  let browser: Browser;

  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  for (const [width, colorScheme] of [
    [1400, 'light'],
    [1400, 'dark'],
    [390, 'light'],
  ] as const) {
    it(`are accessible and fit, ${width} pixels wide, ${colorScheme}`, async () => {
      await assertViewsAreAccessibleAndFit(browser, width, colorScheme);
    });
  }
});
