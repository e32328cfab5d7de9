/** The dashboard says why it has no data or offers no change, in a browser. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { openPage, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { request } from '../../../support/clients/http.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { shows, withLimit } from './operator.ts';

const OWNER = 'the-token-of-the-owner';
const READER = 'the-token-of-a-reader';
const ONCALL = 'the-token-of-the-person-on-call';
const BILLING = 'the-token-of-the-billing-system';

const WITH_TOKENS = withLimit(
  {},
  {
    admin: {
      listen: '127.0.0.1:0',
      token: OWNER,
      tokens: {
        reader: { token: READER, may: ['read'] },
        oncall: { token: ONCALL, may: ['read', 'block'] },
        billing: { token: BILLING, may: ['customers'] },
      },
    },
  },
);

describe('the reasons on the dashboard', () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  const logIn = (url: string, password: string) =>
    openPage(browser, url, { httpCredentials: { username: 'any', password } });

  it('call nothing healthy after Sluice has stopped, and say what clients get', async () => {
    await using upstream = await startUpstream();
    await using app = await startInProcess({
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app' }],
    });
    await using watched = await openPage(browser, app.adminUrl);
    const { page } = watched;
    await shows(page, '#status', /Healthy/);

    await app.stop();
    await shows(page, '#status', /This instance is unreachable/);
    assert.doesNotMatch(await textOf(page, '#status'), /Healthy/);
    assert.match(
      await textOf(page, '#status'),
      /If Sluice has stopped, its clients get connection errors/,
    );
  });

  it('do not call a changed token an outage, and offer a new login', async () => {
    await using app = await startInProcess(WITH_TOKENS);
    await using watched = await logIn(app.adminUrl, READER);
    const { page } = watched;
    await shows(page, '#link', /^live$/);

    const refused = page.waitForResponse((response) => response.status() === 401);
    const file = readFileSync(app.configFile, 'utf8');
    writeFileSync(app.configFile, file.replace(READER, 'another-token-of-a-reader'));
    const headers = { authorization: `Bearer ${OWNER}` };
    await request({ port: app.adminPort, method: 'POST', path: '/v1/reload', headers });

    await shows(page, '#status', /Your login is no longer valid .* clients are not affected/);
    assert.doesNotMatch(await textOf(page, 'body'), /unreachable|no connection/);
    // With a window, Chromium would answer `Basic` with a dialog, and the request would time out.
    assert.match((await (await refused).headerValue('www-authenticate')) ?? '', /^Bearer/);

    await page.click('#problems a');
    await shows(page, 'h1', /^Log in to Sluice$/);
  });

  it('name the scope that a token lacks for the hidden buttons', async () => {
    await using app = await startInProcess(WITH_TOKENS);
    await request({ port: app.port, headers: { 'x-api-key': 'ada' } });

    for (const [token, note] of [
      [READER, /Your token may only read\. .* the scope block\. Other changes need the scope all/],
      [ONCALL, /Your token may block clients and lift bans\. .* scope quotas\. Other changes need/],
      [OWNER, /^(?!.*Your token)/],
    ] as const) {
      await using watched = await logIn(`${app.adminUrl}/#/clients`, token);
      await watched.page.click('#busiest .key');
      await shows(watched.page, '#client', note);
      await shows(watched.page, '[aria-labelledby=clients-title]', note);
    }
  });

  it('tell a person how to log in after a wrong token, and a script as before', async () => {
    await using app = await startInProcess(WITH_TOKENS);
    for (const [token, reason] of [
      ['a-mistyped-token', /token is missing or wrong\. Send it as the password/],
      [BILLING, /token billing lacks the scope "read"/],
    ] as const) {
      await using watched = await logIn(app.adminUrl, token);
      const text = await textOf(watched.page, 'body');
      assert.match(text, reason);
      assert.doesNotMatch(text, new RegExp(`Bearer|[{}]|${token}`));
    }

    const wrong = await request({ port: app.adminPort, path: '/v1/snapshot' });
    assert.match((wrong.json() as { hint: string }).hint, /Authorization: Bearer/);
    const headers = { authorization: `Bearer ${BILLING}` };
    assert.equal((await request({ port: app.adminPort, headers })).status, 403);
  });
});
