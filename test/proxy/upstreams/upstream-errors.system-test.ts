/**
 * Every kind of upstream failure is explained in the log and on the dashboard, with the default
 * settings.
 */
import assert from 'node:assert/strict';
import { copyFileSync, readFileSync } from 'node:fs';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo, Server } from 'node:net';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { openPage, startBrowser, textOf } from '../../support/clients/browser.ts';
import { request } from '../../support/clients/http.ts';
import type { Certificates } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { eventually } from '../../support/time/eventually.ts';

interface Report {
  readonly name: string;
  readonly requests: number;
  readonly errors: number;
  readonly servers: readonly {
    readonly state: string;
    readonly lastError?: { readonly cause: string };
  }[];
}

const CAUSES: Readonly<Record<string, { readonly error: string; readonly cause: RegExp }>> = {
  refused: { error: 'upstream_unreachable', cause: /^connect ECONNREFUSED 127\.0\.0\.1:9$/ },
  unknown: { error: 'upstream_unreachable', cause: /^getaddrinfo E\w+ nowhere\.\.invalid$/ },
  untrusted: { error: 'upstream_unreachable', cause: /^unable to verify the first certificate$/ },
  closing: { error: 'upstream_lost', cause: /^connection closed before the response$/ },
  breaking: {
    error: 'upstream_truncated',
    cause: /^connection closed before the end of the response$/,
  },
  strange: { error: 'upstream_protocol', cause: /^malformed response header$/ },
  slow: { error: 'upstream_timeout', cause: /^no response header within 300ms$/ },
};

describe('a failed upstream', () => {
  const servers: Server[] = [];
  let certificates: Certificates;
  let browser: Browser;
  let gateway: RunningApp;
  let ca: string;

  const listen = async (server: Server): Promise<string> => {
    servers.push(server);
    await new Promise<void>((resolve) => {
      server.listen(0, '127.0.0.1', resolve);
    });
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  };
  /**
   * Starts a server that sends these bytes on each connection and closes it. Without bytes, the
   * server never responds.
   */
  const respondWith = async (bytes: string | undefined): Promise<string> => {
    const server = createServer((socket) => {
      socket.on('error', () => {});
      if (bytes !== undefined) socket.once('data', () => socket.end(bytes));
    });
    return `http://${await listen(server)}`;
  };

  before(async () => {
    [certificates, browser] = [await createCertificates(), await startBrowser()];
    ca = join(certificates.dir, 'upstream-ca.pem');
    copyFileSync(certificates.cert, ca);
    const identity = { cert: readFileSync(certificates.cert), key: readFileSync(certificates.key) };
    const secure = createTlsServer(identity, (_request, response) => response.end('secure'));
    const upstreams: Record<string, object> = {
      refused: { servers: ['http://127.0.0.1:9'] },
      // A name with an empty label fails without a query to a name server.
      unknown: { servers: ['http://nowhere..invalid'], connectTimeout: '10s' },
      untrusted: { servers: [`https://${await listen(secure)}`], tls: { ca } },
      closing: { servers: [await respondWith('')] },
      breaking: {
        servers: [await respondWith('HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf')],
      },
      strange: { servers: [await respondWith('SSH-2.0-OpenSSH_9.2\r\n\r\n')] },
      slow: { servers: [await respondWith(undefined)], timeout: '300ms' },
    };
    const routes = Object.keys(upstreams).map((upstream) => ({
      upstream,
      match: { path: `/${upstream}` },
    }));
    gateway = await startInProcess({ log: { level: 'info' }, upstreams, routes });
    for (const name of Object.keys(CAUSES)) {
      const response = await request({ port: gateway.port, path: `/${name}` }).catch(
        () => undefined,
      );
      assert.doesNotMatch(
        response?.text() ?? '',
        /127\.0\.0\.1|invalid"|certificate|ECONN/,
        'clients learn nothing',
      );
    }
  });
  after(async () => {
    await browser.close();
    await gateway[Symbol.asyncDispose]();
    for (const server of servers) server.close();
    certificates.remove();
  });

  it('is explained in the access log', async () => {
    const lines = () =>
      logLines(gateway).filter(({ msg }) => msg === 'request') as Record<string, string>[];
    await eventually('all lines', () => lines().length === Object.keys(CAUSES).length);
    for (const { upstream = '', error, cause = '', server = '' } of lines()) {
      assert.equal(error, CAUSES[upstream]?.error);
      assert.match(cause, CAUSES[upstream]?.cause ?? /^$/);
      assert.match(server, /^https?:/);
    }
  });

  it('is explained by the admin API, whose counts are those of the metrics', async () => {
    const { upstreams } = (
      await request({ port: gateway.adminPort, path: '/v1/upstreams' })
    ).json() as {
      upstreams: Report[];
    };
    const metrics = (await request({ port: gateway.adminPort, path: '/metrics' })).text();
    assert.equal(upstreams.length, Object.keys(CAUSES).length);
    for (const { name, requests, errors, servers: reports } of upstreams) {
      assert.match(reports[0]?.lastError?.cause ?? '', CAUSES[name]?.cause ?? /^$/);
      assert.deepEqual([requests, errors, reports[0]?.state], [1, 1, 'failing'], name);
      assert.ok(
        metrics.includes(`sluice_upstream_responses_total{upstream="${name}",code="failed"} 1\n`),
        name,
      );
    }
  });

  it('is explained on the dashboard, which turns red', async () => {
    await using watched = await openPage(browser, gateway.adminUrl);
    const { page, errors } = watched;
    await eventually('the problems', async () =>
      /is failing Affected routes: /.test(await textOf(page, '#status')),
    );
    assert.equal(await page.locator('#problems li[data-level="bad"]').count(), 7);
    assert.equal(await page.locator('#problems .body:visible').count(), 1);
    for (const [i, { cause: expected }] of Object.values(CAUSES).entries()) {
      const error = await page.locator('#upstreams .server p').nth(i).innerText();
      assert.match(
        error.replace(/^\d+\s\w+ ago: /, ''),
        new RegExp(expected.source.replace('$', '')),
      );
    }
    assert.deepEqual(errors, []);
  });

  it('works after its CA file was replaced and the configuration reloaded', async () => {
    copyFileSync(certificates.ca, ca);
    const reload = await request({ port: gateway.adminPort, path: '/v1/reload', method: 'POST' });
    assert.equal(reload.status, 200);
    // The file watcher may apply the new file first, so only the log is sure to name the change.
    const reloads = logLines(gateway).filter(({ msg }) => msg === 'reloaded');
    assert.deepEqual(
      reloads.map(({ changes }) => changes),
      [['upstream untrusted: tls.ca changed']],
    );
    assert.equal((await request({ port: gateway.port, path: '/untrusted' })).text(), 'secure');
  });
});
