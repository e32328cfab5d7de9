/** A key that an operator copies either blocks its client, or is refused with the reason. */
import assert from 'node:assert/strict';
import { after, describe, it } from 'node:test';
import { blockCommand } from '../../../src/cli/block/block.ts';
import { topLines } from '../../../src/cli/top/top-table.ts';
import { validateConfig } from '../../../src/config/load-config.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { openPage, startBrowser, textOf } from '../../support/clients/browser.ts';
import { request } from '../../support/clients/http.ts';
import { startAdminOnly } from '../../support/instances/admin-server.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startIssuer } from '../../support/stand-ins/issuer.ts';
import { eventually } from '../../support/time/eventually.ts';

const HASH = hashText('secret');
const SHORT_HASH = `${HASH.slice('sha256='.length, 'sha256='.length + 8)}…`;
const CLAIM = 'http://schemas.xmlsoap.org/ws/2005/05/identity/claims/nameidentifier';
const COOKIE = '__Secure-next-auth.session-token';
const CONFIG = {
  routes: [{ respond: {}, limits: ['api'] }],
  limits: { api: { key: ['header:x-tenant|header:user-agent', 'path'], rate: '100/1h' } },
};
const REFUSED = [
  [`header:x-tenant=${HASH},/orders`, /several parts/],
  [`header:x-api-key=acme,cookie:s=${HASH}`, /several parts/],
  ['header:x-tenant=acme,/orders', /several parts.*%2C/],
  [`${HASH},/orders`, /several parts/],
  ['192.0.2.7,/orders', /several parts/],
  [`header:x-api-key=${HASH.slice(0, -1)}`, /exactly 22 characters/],
  [`header:x-api-key=${SHORT_HASH}`, /exactly 22 characters/],
  [`header:x-api-key=header:x-api-key=${HASH}`, /exactly 22 characters/],
] as const;

let browser: ReturnType<typeof startBrowser> | undefined;
after(async () => (await browser?.catch(() => undefined))?.[Symbol.asyncDispose]());

function sharedBrowser(): ReturnType<typeof startBrowser> {
  browser ??= startBrowser();
  return browser;
}

function callRecord(
  { adminPort: port }: Pick<RunningApp, 'adminPort'>,
  method: string,
  list: string,
  client: string,
) {
  const path = `/v1/${list}/${encodeURIComponent(client)}`;
  const content = { headers: { 'content-type': 'application/json' }, body: '{}' };
  return request({ port, method, path, ...(method === 'PUT' && content) });
}

async function read({ adminPort: port }: RunningApp, path: string) {
  return JSON.parse((await request({ port, path })).text());
}

it('an override is refused with a shortened hash, or with an IP address without ip=', async () => {
  const api = { key: 'header:x-tenant|header:x-api-key|ip', rate: '100/1h' };
  await using app = await startInProcess({ ...CONFIG, limits: { api } });
  const mistakes = [
    [`header:x-api-key=${HASH.slice(0, -1)}`, /exactly 22 characters/],
    [SHORT_HASH, /exactly 22 characters/],
    ['192.0.2.7', /needs the prefix ip=/],
  ] as const;

  for (const [key, reason] of mistakes) {
    const reply = await request({
      port: app.adminPort,
      method: 'PUT',
      path: `/v1/limits/api/overrides/${encodeURIComponent(key)}`,
      headers: { 'content-type': 'application/json' },
      body: '{"unlimited":true}',
    });
    assert.match(reply.text(), reason);

    const limits = { api: { ...api, overrides: [{ key, unlimited: true }] } };
    const result = validateConfig({ ...CONFIG, limits }, '');
    assert.match(JSON.stringify('errors' in result && result.errors), reason);
  }
});

describe('a key with several parts, or a shortened hash', () => {
  it('is refused by the configuration, the admin API and sluice block', async () => {
    await using app = await startInProcess(CONFIG);
    const admin = `127.0.0.1:${app.adminPort}`;
    for (const [client, reason] of REFUSED) {
      for (const list of ['blocked', 'exempt']) {
        const reply = await callRecord(app, 'PUT', list, client);
        assert.equal(reply.status, 400, client);
        assert.match(reply.text(), reason);
      }
      for (const setting of ['block', 'exempt']) {
        const result = validateConfig({ ...CONFIG, [setting]: [client] }, '');
        assert.match(JSON.stringify('errors' in result && result.errors), reason);
      }
      await assert.rejects(blockCommand('PUT', [client], { admin }), reason);
    }
    assert.deepEqual((await read(app, '/v1/blocked')).clients, []);
  });

  it('is refused by sluice block with a token that may not read the limits', async () => {
    const token = 'a-token-that-may-only-block';
    const tokens = { oncall: { token, may: ['block'] } };
    const admin = { listen: '127.0.0.1:0', tokens };
    await using app = await startInProcess({ ...CONFIG, customers: 'header:x-tenant', admin });
    const block = (client: string) =>
      runInProcess(['block', client, '--admin', `127.0.0.1:${app.adminPort}`], {
        env: { SLUICE_ADMIN_TOKEN: token },
      });

    const { code, stderr } = await block('header:x-tenant=acme,/orders');
    assert.equal(code, 2);
    assert.match(stderr, /several parts.*%2C/);
    for (const key of ['CN=shop,O=Acme', 'a,b,c', 'a%2Cb']) {
      assert.equal((await block(`header:x-tenant=${key}`)).code, 0, key);
    }
  });

  it('is not confused with one value that has a comma', async () => {
    await using app = await startInProcess(CONFIG);
    for (const [name, value] of [
      ['user-agent', 'Crawler/1.0 (KHTML, like Gecko)'],
      ['x-tenant', 'CN=shop,O=Acme'],
      ['x-tenant', 'a,b,c'],
      ['x-tenant', 'a%2Cb'],
      ['x-groups', 'a,b'],
    ] as const) {
      const sent = decodeURIComponent(value);
      const send = () => request({ port: app.port, headers: { [name]: sent } });
      await callRecord(app, 'PUT', 'blocked', `header:${name}=${value}`);
      assert.equal((await send()).status, 403, value);
      await callRecord(app, 'DELETE', 'blocked', `header:${name}=${sent}`);
      assert.equal((await send()).status, 200, value);
    }

    const admin = `127.0.0.1:${app.adminPort}`;
    assert.equal((await runInProcess(['block', 'jwt:groups=a,b', '--admin', admin])).code, 0);
  });

  it('is recognized by its counter or as a top key if it is hashed as a whole', async () => {
    await using app = await startInProcess(CONFIG);
    const path = '/orders'.repeat(10);
    const send = () => request({ port: app.port, path, headers: { 'x-tenant': 'secret' } });
    await send();

    const whole = `header:x-tenant=${hashText(`${HASH},${path}`)}`;
    for (const list of ['blocked', 'exempt']) {
      const reply = await callRecord(app, 'PUT', list, whole);
      assert.equal(reply.status, 400);
      assert.match(reply.text(), /several parts.*api.* and path/);
    }

    // `sluice top` lists a key for minutes after the counter of a short window has ended.
    await callRecord(app, 'DELETE', 'limits/api/keys', hashText(`${HASH},${path}`));
    assert.equal((await callRecord(app, 'PUT', 'blocked', whole)).status, 400);

    await callRecord(app, 'PUT', 'blocked', `header:x-tenant=${HASH}`);
    assert.equal((await send()).status, 403);
  });

  it('does not keep a hash from being blocked while counters cannot be read', async () => {
    const loaded = validateConfig(CONFIG, '');
    assert.ok('config' in loaded);
    const hang = () => Promise.withResolvers<never>().promise;
    const fail = () => Promise.reject(new Error('the store is down'));
    for (const peek of [hang, fail]) {
      await using admin = await startAdminOnly({ config: () => loaded.config, keys: { peek } });
      const reply = await callRecord(
        { adminPort: admin.port },
        'PUT',
        'blocked',
        `credential=${HASH}`,
      );
      assert.equal(reply.status, 200);
    }
  });

  it('is refused on the dashboard', async () => {
    await using app = await startInProcess(CONFIG);
    await request({ port: app.port, headers: { 'x-tenant': 'secret' } });
    await using watched = await openPage(await sharedBrowser(), `${app.adminUrl}/#/limits/api`);
    const { page } = watched;
    await page.locator('.key:visible').first().click();
    assert.match(await textOf(page, '#block-warning'), /several parts/);

    for (const [client, reason] of REFUSED) {
      await page.fill('#c-client', client);
      await page.click('[data-list=blocked]');
      await eventually(client, async () => reason.test(await textOf(page, '#client-error')));
    }
    assert.deepEqual((await read(app, '/v1/blocked')).clients, []);
  });
});

describe('a key with a long source', () => {
  it('shows its value in a narrow terminal and on a phone, where it can be blocked', async () => {
    await using issuer = await startIssuer();
    const key = `header:x-tenant|header:x-api-key|cookie:${COOKIE}|jwt:${CLAIM}|param:id`;
    await using app = await startInProcess({
      jwt: issuer.jwt,
      routes: [{ match: { path: '/{id}' }, respond: {}, limits: ['api'] }],
      limits: { api: { key, rate: '100/1h' } },
    });
    const send = (headers = {}) => request({ port: app.port, path: '/7', headers });
    await send();
    await send({ 'x-api-key': 'other' });
    await send({ cookie: `${COOKIE}=secret` });
    await send({ authorization: `Bearer ${await issuer.sign({ [CLAIM]: 'ada' })}` });

    const viewport = { width: 360, height: 740 };
    await using watched = await openPage(await sharedBrowser(), `${app.adminUrl}/#/limits/api`, {
      viewport,
    });
    const { page } = watched;
    const button = (name: string) => page.getByRole('button', { name, exact: true }).first();
    await button('ada (nameidentifier)').waitFor();

    const [limit] = (await read(app, '/v1/limits')).limits;
    const screen = topLines(limit, await read(app, '/v1/top?limit=api'), 10, 79).join('\n');
    assert.ok(screen.includes(` header:x-api-key=${hashText('other')}`), screen);
    assert.ok(screen.includes(`session-token=${HASH}`), screen);
    assert.match(screen, / ….*nameidentifier=ada$/m);

    await button('param:id=7').click();
    await page.waitForSelector('#client-quota li');
    assert.equal(await page.inputValue('#c-client'), '');
    await page.click('#client-close');
    await button(SHORT_HASH).click();
    await page.waitForSelector('#client-quota li');
    await page.click('[data-list=blocked]');
    await eventually(
      'the block',
      async () => (await send({ cookie: `${COOKIE}=secret` })).status === 403,
    );
  });
});
