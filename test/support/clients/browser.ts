/** Opens pages in Chromium and collects their errors. */
import assert from 'node:assert/strict';
import type { Browser, BrowserContextOptions, Page } from 'playwright-core';
import { chromium } from 'playwright-core';
import type { Snapshot } from '../../../src/extensions/dashboard/snapshot/snapshot-schema.ts';
import { verdictOf } from '../../../src/extensions/dashboard/status/rules/verdict.ts';
import { requireServer } from '../servers/servers.ts';
import { PATIENCE_MS } from '../time/patience.ts';
import { useDashboardBundle } from './dashboard-bundle.ts';

export interface BrowserPage extends AsyncDisposable {
  readonly page: Page;
  /**
   * Console errors and warnings, exceptions, CSP violations, dialogs, and requests to other
   * origins.
   */
  readonly errors: readonly string[];
}

export interface PageOptions extends BrowserContextOptions {
  /** Whether the dashboard leaves out "Redis is slow", which a loaded machine can cause. */
  readonly ignoresSlowRedis?: boolean;
  /** Whether the dashboard names overloaded instances, which a loaded machine can cause. */
  readonly showsOverload?: boolean;
  /** Whether the dashboard loads each of its modules from the instance, instead of a bundle. */
  readonly loadsModules?: boolean;
}

/**
 * Clears `slow` in a snapshot if the median call has really taken 20 ms. A warning about a fast
 * Redis still appears. The same warning of other instances is cleared, too.
 */
function ignoreSlowRedis({ store, statuses }: Snapshot): void {
  for (const calls of store ? [store, ...store.nodes] : []) {
    if ((calls.latency?.p50 ?? 0) >= 0.02) calls.slow = false;
  }
  for (const row of statuses?.instances ?? []) {
    if (/Redis.* slow$/.test(row.title))
      Object.assign(row, { level: 'good', title: 'No problems' });
  }
}

/** Clears `overloaded` in a snapshot if there is real lag. */
function ignoreOverload({ traffic }: Snapshot): void {
  for (const { eventLoop } of traffic.byInstance) {
    if (eventLoop !== undefined && eventLoop.lag.p99 >= 0.02) eventLoop.overloaded = false;
  }
}

/** A script for the browser, which passes each snapshot through `ignoreLoad` in this process. */
const IGNORE_LOAD = `{
  const { json } = Response.prototype;
  Response.prototype.json = async function () {
    const body = await json.call(this);
    return body?.verdict ? JSON.parse(await ignoreLoad(JSON.stringify(body))) : body;
  };
}`;

/**
 * A script for the browser, which extends the timeout of the dashboard's requests. On a loaded
 * machine, one check of accessibility can block the page for longer than that timeout.
 */
const BE_PATIENT = `{
  const { timeout } = AbortSignal;
  AbortSignal.timeout = () => timeout.call(AbortSignal, ${PATIENCE_MS});
}`;

/**
 * A script for the browser, which reports content that extends beyond a card of the dashboard, even
 * if a scrolling element hides it. It measures after every change of the page, so it sees each
 * state that a test visits, however slow the machine is.
 */
const WATCH_OVERFLOW = `addEventListener('DOMContentLoaded', () => {
  const rightEdgeOf = (element) => {
    const { left, right } = element.getBoundingClientRect();
    const hasSpillingText =
      element.childElementCount === 0 &&
      element.scrollWidth > element.clientWidth &&
      getComputedStyle(element).overflowX === 'visible';
    return hasSpillingText ? left + element.scrollWidth : right;
  };
  const measure = () => {
    // For a screenshot of the whole page, Chromium briefly shrinks the window to one pixel.
    if (innerWidth === 1) return;
    for (const card of document.querySelectorAll('#main .panel, #problems li, dialog#client')) {
      if (!card.checkVisibility()) continue;
      const edge = card.getBoundingClientRect().right;
      // A chart gets the new width of its card one frame later.
      const content = [...card.querySelectorAll(':not(.uplot, .uplot *)')];
      const outside = content.find((each) => each.checkVisibility() && rightEdgeOf(each) > edge);
      if (outside === undefined) continue;
      const name = outside.localName + ' in #' + outside.closest('[id]').id;
      reportOverflow(name + ', in a window of ' + innerWidth + ' pixels');
    }
  };
  const changes = { subtree: true, childList: true, attributes: true, characterData: true };
  new MutationObserver(measure).observe(document, changes);
  addEventListener('resize', measure);
});`;

export async function startBrowser(): Promise<Browser> {
  // Chromium's sandbox does not support root.
  const args = process.getuid?.() === 0 ? ['--no-sandbox'] : [];
  // Chromium would otherwise look up the services of its maker.
  args.push('--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.*');
  // An emulated GPU and optimizing compilers cost more CPU time than they save in a short test.
  args.push('--disable-gpu', '--disable-software-rasterizer');
  args.push('--js-flags=--no-opt --no-maglev --single-threaded --min-semi-space-size=32');
  return chromium.launch({ executablePath: requireServer('chromium'), args, timeout: PATIENCE_MS });
}

/** Opens a URL in a new browser context. Disposal fails if content has overflowed a card. */
export async function openPage(
  browser: Browser,
  url: string,
  { ignoresSlowRedis, showsOverload, loadsModules, ...options }: PageOptions = {},
): Promise<BrowserPage> {
  const context = await browser.newContext({ viewport: { width: 1440, height: 900 }, ...options });
  context.setDefaultTimeout(PATIENCE_MS);
  const page = await context.newPage();
  const errors: string[] = [];
  page.on('console', (message) => {
    if (message.type() === 'error' || message.type() === 'warning') errors.push(message.text());
  });
  page.on('pageerror', (error) => errors.push(`exception: ${error.message}`));
  page.on('dialog', (dialog) => {
    errors.push(`dialog: ${dialog.message()}`);
    void dialog.dismiss();
  });
  const { host } = new URL(url);
  page.on('request', (request) => {
    if (new URL(request.url()).host !== host) errors.push(`request to ${request.url()}`);
  });
  await page.exposeFunction('reportViolation', (violation: string) =>
    errors.push(`CSP: ${violation}`),
  );
  await page.addInitScript(
    "addEventListener('securitypolicyviolation', " +
      "(e) => reportViolation(e.violatedDirective + ' ' + e.blockedURI));",
  );
  const overflows = new Set<string>();
  await page.exposeFunction('reportOverflow', (overflow: string) => {
    // If the test also fails for another reason, the runner hides the error of the disposal.
    if (!overflows.has(overflow)) process.stderr.write(`content overflows its card: ${overflow}\n`);
    overflows.add(overflow);
  });
  await page.addInitScript(WATCH_OVERFLOW);
  await page.addInitScript(BE_PATIENT);
  await page.exposeFunction('ignoreLoad', (json: string) => {
    const snapshot = JSON.parse(json) as Snapshot;
    if (ignoresSlowRedis) ignoreSlowRedis(snapshot);
    if (!showsOverload) ignoreOverload(snapshot);
    // Usually nothing has changed, and the page shows the verdict that the instance has sent.
    if (JSON.stringify(snapshot) === json) return json;
    return JSON.stringify({ ...snapshot, verdict: verdictOf(snapshot) });
  });
  await page.addInitScript(IGNORE_LOAD);
  if (!loadsModules) await useDashboardBundle(page);
  await page.goto(url);

  const close = async (): Promise<void> => {
    await context.close();
    assert.ok(overflows.size === 0, `content overflows its card: ${[...overflows].join('; ')}`);
  };
  return { page, errors, [Symbol.asyncDispose]: close };
}

/** Opens a view of the dashboard by its link, as a user does. */
export async function openView(page: Page, name: string): Promise<void> {
  await page.locator('#views a', { hasText: name }).click();
  await page.locator('#views a[aria-current]', { hasText: name }).waitFor();
}

/** Text of the first element that matches, with whitespace collapsed. */
export async function textOf(page: Page, selector: string): Promise<string> {
  return (await page.locator(selector).first().innerText()).replaceAll(/\s+/g, ' ').trim();
}
