/** A real upstream stops answering, and the dashboard and the metrics say so. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { request } from 'node:http';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import type { Snapshot } from '../../../../src/extensions/dashboard/snapshot/snapshot-schema.ts';
import { hashText } from '../../../../src/request/keys/key-hash.ts';
import { openPage, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { eventually } from '../../../support/time/eventually.ts';

const REPORTS = 12;

describe('a slow upstream', { concurrency: true }, () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('is waited for from the end of an upload to the start of a download', async (t) => {
    const arrived = Promise.withResolvers<ServerResponse>();
    const upstream = await startUpstream((received, response) => {
      received.resume();
      arrived.resolve(response);
    });
    t.after(() => upstream.close());
    await using gateway = await startInProcess({
      upstreams: { app: { servers: [upstream.url], timeout: '5m' } },
      routes: [{ upstream: 'app', limits: [] }],
    });
    const unanswered = async () => {
      const metrics = await (await fetch(new URL('/metrics', gateway.adminUrl))).text();
      return Number(/^sluice_upstream_unanswered_requests\S* (\d+)$/m.exec(metrics)?.[1]);
    };

    const upload = request(`http://127.0.0.1:${gateway.port}/`, { method: 'POST', agent: false });
    upload.write('the first part');
    const response = await arrived.promise;
    assert.equal(await unanswered(), 0);

    upload.end();
    await eventually('an unanswered request', async () => (await unanswered()) === 1);

    response.write('the first part');
    const [download] = await once(upload, 'response');
    assert.equal(await unanswered(), 0);
    response.end();
    await once(download.resume(), 'end');
  });

  for (const workers of [1, 2]) {
    it(`is a problem while its requests are unanswered, with ${workers} workers`, async (t) => {
      const reports: ServerResponse[] = [];
      const upstream = await startUpstream(({ url }, response) => {
        if (url === '/report') reports.push(response);
        else response.end('ok');
      });
      t.after(() => upstream.close());
      await using gateway = await startInProcess({
        listen: '127.0.0.1:0',
        admin: { listen: '127.0.0.1:0' },
        log: { level: 'warn', access: 'off' },
        workers,
        upstreams: { app: { servers: [upstream.url], timeout: '5m' } },
        routes: [{ name: 'api', upstream: 'app', limits: ['per-tenant'] }],
        limits: { 'per-tenant': { key: 'header:x-tenant', rate: '600/1m' } },
      });
      const send = async (tenant: string, path: string) => {
        const headers = { 'x-tenant': tenant };
        return (await fetch(`http://127.0.0.1:${gateway.port}${path}`, { headers })).text();
      };
      const read = async (path: string) => (await fetch(new URL(path, gateway.adminUrl))).text();

      for (let i = 0; i < 60; i++) await send(`light-${i % 4}`, '/');
      await eventually('latency in the history', async () => {
        const { history }: Snapshot = JSON.parse(await read('/v1/snapshot'));
        return history.latency.p50.some((seconds) => seconds !== null);
      });
      assert.match(await read('/metrics'), /^sluice_upstream_slow\{upstream="app"\} 0$/m);

      const responses = Array.from({ length: REPORTS }, () => send('globex', '/report'));
      try {
        await using watched = await openPage(browser, `${gateway.adminUrl}/#/fleet`);
        const status = () => textOf(watched.page, '#status');
        await eventually('the problem', async () =>
          /app is much slower than usual.* 12 unanswered requests/.test(await status()),
        );
        assert.match(await status(), /Affected routes: api/);
        await eventually('the client', async () => {
          const client = /Client (\S+) \(limit per-tenant\) uses >?[\d.]+%/.exec(await status());
          return client?.[1]?.includes(hashText('globex').replace('sha256=', '').slice(0, 8));
        });
        const link = await watched.page.locator('#problems a:visible').getAttribute('href');
        assert.equal(link, 'page/recipes.html#noisy-tenant');
        assert.match(await read(link), /id="noisy-tenant"/);
        assert.match(await textOf(watched.page, '#response-times'), /12 unanswered requests/);
        assert.deepEqual(watched.errors, []);

        const metrics = await read('/metrics');
        assert.match(metrics, /^sluice_upstream_slow\{upstream="app"\} 1$/m);
        assert.match(metrics, /^sluice_upstream_unanswered_requests\{upstream="app"\} 12$/m);
        assert.match(metrics, /^sluice_upstream_header_seconds_count\{upstream="app"\} 60$/m);
      } finally {
        for (const response of reports) response.end('ok');
        await Promise.allSettled(responses);
      }
    });
  }
});
