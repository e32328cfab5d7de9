/** The dashboard on a phone, while several things are wrong. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { parse, stringify } from 'yaml';
import type { Snapshot } from '../../../../src/extensions/dashboard/snapshot/snapshot-schema.ts';
import { verdictOf } from '../../../../src/extensions/dashboard/status/rules/verdict.ts';
import { accessibilityErrors } from '../../../support/clients/axe.ts';
import { openPage, openView, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';

const PHONE = { viewport: { width: 360, height: 740 } };

/** Adds an overload, a slow upstream and a proxy that is not trusted. */
function withThreeProblems(snapshot: Snapshot): Snapshot {
  const { traffic, upstreams, at } = snapshot;
  const eventLoop = { lag: { p50: 0.1, p99: 0.4 }, overloaded: true };
  const slow = {
    seconds: 0.9,
    usualSeconds: 0.05,
    since: at,
    unanswered: 0,
    routes: [],
    routesLeftOut: 0,
  };
  const changed = {
    ...snapshot,
    untrustedProxies: ['10.0.0.7'],
    upstreams: upstreams.map((upstream) => ({ ...upstream, slow })),
    traffic: { ...traffic, byInstance: traffic.byInstance.map((each) => ({ ...each, eventLoop })) },
  };
  return { ...changed, verdict: verdictOf(changed) };
}

describe('the dashboard on a phone', () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('shows an overload in full, and folds the slow upstream that it can cause', async () => {
    await using upstream = await startUpstream();
    await using app = await startInProcess({
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app' }],
    });
    await using opened = await openPage(browser, app.adminUrl, { ...PHONE, showsOverload: true });
    const { page, errors } = opened;
    await page.route('**/v1/snapshot*', async (route) => {
      const snapshot = (await (await fetch(`${app.adminUrl}/v1/snapshot`)).json()) as Snapshot;
      await route.fulfill({ json: withThreeProblems(snapshot) });
    });
    const slowness = page.locator('#problems summary', { hasText: 'slower' });
    await slowness.waitFor();

    const status = await textOf(page, '#problems');
    assert.match(status, /^! This instance is overloaded .* can make upstreams seem slow/);
    assert.match(
      status,
      /⚠ app is much slower than usual ! All clients of \S+ share their limits$/,
    );
    assert.equal(await page.title(), '⚠ Sluice');
    assert.deepEqual(await accessibilityErrors(page), []);

    await slowness.press('Enter');
    await page.waitForResponse('**/v1/snapshot*');
    assert.match(await textOf(page, '#problems'), /slower than usual Requests wait 900 ms/);
    assert.deepEqual(errors, []);
  });

  it('puts a slow upstream before a valid file that requires a restart', async () => {
    await using upstream = await startUpstream();
    await using app = await startInProcess({
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['api'] }],
      limits: { api: { key: 'ip', rate: '5/1h' } },
    });
    const config = parse(readFileSync(app.configFile, 'utf8'));
    writeFileSync(app.configFile, stringify({ ...config, redis: { url: 'redis://127.0.0.1:1' } }));
    await (await fetch(`${app.adminUrl}/v1/reload`, { method: 'POST' })).text();

    await using opened = await openPage(browser, app.adminUrl, { ...PHONE, showsOverload: true });
    const { page, errors } = opened;
    await page.route('**/v1/snapshot*', async (route) => {
      const snapshot = (await (await fetch(`${app.adminUrl}/v1/snapshot`)).json()) as Snapshot;
      await route.fulfill({ json: withThreeProblems(snapshot) });
    });
    await page.locator('#problems li', { hasText: 'slower' }).waitFor();
    assert.match(
      await textOf(page, '#problems'),
      /^! This instance is overloaded .* much slower .* ! The new configuration was not applied$/,
    );

    await page.locator('#problems summary', { hasText: 'configuration' }).click();
    assert.match(await textOf(page, '#problems'), /was not applied .* requires a restart/);
    assert.deepEqual(errors, []);
  });

  it('does not cut off IP addresses', async () => {
    await using app = await startInProcess({
      trustedProxies: ['127.0.0.1'],
      routes: [{ respond: { body: 'ok' }, limits: ['login'] }],
      limits: { login: { key: 'ip', rate: '1/1h' } },
    });
    for (const address of ['203.200.113.166', '2001:db8:aaaa:bb00::1']) {
      const headers = { 'x-forwarded-for': address };
      for (let i = 0; i < 3; i++) await (await fetch(app.url, { headers })).text();
    }
    await using opened = await openPage(browser, app.adminUrl, PHONE);
    const { page } = opened;

    for (const view of ['Overview', 'Clients']) {
      await openView(page, view);
      const keys = page.locator('.key:visible');
      await keys.filter({ hasText: '2001:db8' }).first().waitFor();
      const cutOff = await keys.evaluateAll((all) =>
        all.filter((key) => key.scrollWidth > key.clientWidth).map((key) => key.textContent),
      );
      assert.deepEqual(cutOff, [], view);
    }
  });
});
