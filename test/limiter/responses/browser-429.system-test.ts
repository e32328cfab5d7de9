/** How a real browser handles Sluice's own responses. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { accessibilityErrors } from '../../support/clients/axe.ts';
import { openPage, startBrowser, textOf } from '../../support/clients/browser.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

/**
 * Calls the API with a header that needs a preflight; each call has a URL of its own, so that no
 * preflight is cached.
 */
function callApi(
  page: Page,
  api: string,
  credentials: 'include' | 'omit',
  times: number,
): Promise<unknown[]> {
  return page.evaluate(
    async ({ api, credentials, times }) => {
      const results: unknown[] = [];
      for (let i = 0; i < times; i++) {
        try {
          const response = await fetch(`${api}/${i}`, { method: 'PUT', credentials });
          const { detail = '' } =
            response.status === 429 ? ((await response.json()) as { detail?: string }) : {};
          const retry = response.headers.get('Retry-After') !== null;
          results.push([
            response.status,
            response.headers.get('RateLimit')?.slice(0, 11),
            retry,
            detail.slice(0, 19),
          ]);
        } catch (error) {
          results.push(String(error));
        }
      }
      return results;
    },
    { api, credentials, times },
  );
}

describe('a browser', () => {
  let app: Upstream;
  let api: Upstream;
  let gateway: RunningApp;
  let browser: Browser;
  const methods: string[] = [];

  before(async () => {
    app = await startUpstream((_request, response) => {
      response.setHeader('Content-Type', 'text/html').end('<!doctype html><title>App</title>');
    });
    api = await startUpstream((request, response) => {
      methods.push(request.method ?? '');
      response.setHeader('Access-Control-Allow-Origin', request.headers.origin ?? '');
      response.setHeader('Access-Control-Allow-Credentials', 'true');
      response.setHeader('Access-Control-Allow-Methods', 'PUT');
      response.end();
    });
    const route = (name: string) => ({
      name,
      match: { path: `/${name}/*` },
      upstream: 'api',
      limits: ['calls'],
    });
    gateway = await startInProcess({
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      upstreams: { api: { servers: [api.url] } },
      routes: [route('same-site'), route('cross-site'), route('page')],
      limits: { calls: { key: ['ip', 'route'], rate: '2/1h' } },
    });
    browser = await startBrowser();
  });
  after(async () => {
    await browser?.close();
    await gateway?.[Symbol.asyncDispose]();
    await api?.[Symbol.asyncDispose]();
    await app?.[Symbol.asyncDispose]();
  });

  const EXPECTED = [
    [200, '"calls";a=1', false, ''],
    [200, '"calls";a=0', false, ''],
    [429, '"calls";a=0', true, 'Rate limit exceeded'],
    [429, '"calls";a=0', true, 'Rate limit exceeded'],
  ];

  it('lets a same-site page with credentials read a 429; preflights use no quota', async () => {
    methods.length = 0;
    await using opened = await openPage(browser, app.url);
    const results = await callApi(
      opened.page,
      `http://127.0.0.1:${gateway.port}/same-site`,
      'include',
      4,
    );
    assert.deepEqual(results, EXPECTED);
    assert.deepEqual(methods, ['OPTIONS', 'PUT', 'OPTIONS', 'PUT', 'OPTIONS', 'OPTIONS']);
  });

  it('lets a page of another site read it without credentials only', async () => {
    await using opened = await openPage(browser, app.url.replace('127.0.0.1', 'localhost'));
    const url = `http://127.0.0.1:${gateway.port}/cross-site`;
    assert.deepEqual(await callApi(opened.page, url, 'omit', 4), EXPECTED);
    assert.deepEqual(await callApi(opened.page, url, 'include', 1), ['TypeError: Failed to fetch']);
  });

  it('shows a readable page to people', async () => {
    const url = `http://127.0.0.1:${gateway.port}/page/`;
    await using opened = await openPage(browser, url);
    const { page } = opened;
    await page.goto(url);
    const response = await page.goto(url);
    assert.equal(response?.status(), 429);
    assert.match(
      await textOf(page, 'main'),
      /^Rate limit exceeded Retry in \d+ (?:seconds?|minutes)\.$/,
    );
    for (const colorScheme of ['light', 'dark'] as const) {
      await page.emulateMedia({ colorScheme });
      assert.deepEqual(await accessibilityErrors(page), []);
    }
  });
});
