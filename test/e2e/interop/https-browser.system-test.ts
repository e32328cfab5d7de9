/** A browser uses an application through `sluice run --tls-cert FILE --tls-key FILE`. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { WebSocketServer } from 'ws';
import type { BrowserPage } from '../../support/clients/browser.ts';
import { openPage, startBrowser } from '../../support/clients/browser.ts';
import type { Certificates } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

const IMAGES = 150;
const PAGE = '<!doctype html><title>App</title><link rel="icon" href="data:,">';
const GALLERY = PAGE + Array.from({ length: IMAGES }, (_, i) => `<img src="/${i}.svg">`).join('');

/**
 * Requests the URL, and uploads 1 MB to it.
 * @returns what the page can read of the responses
 */
function requestTwice(page: Page, url: string): Promise<unknown[]> {
  return page.evaluate(async (url) => {
    const results: unknown[] = [];
    for (const init of [{}, { method: 'POST', body: 'x'.repeat(1_000_000) }]) {
      const response = await fetch(url, init);
      const { detail } = (await response.json()) as { detail: string };
      results.push([response.status, response.headers.has('Retry-After'), detail.slice(0, 20)]);
    }
    return results;
  }, url);
}

describe('a browser over HTTPS', () => {
  let certificates: Certificates;
  let app: Upstream;
  let browser: Browser;
  let gateway: Gateway;

  before(async () => {
    certificates = await createCertificates();
    app = await startUpstream((request, response) => {
      const { url, method, headers } = request;
      if (method === 'POST') {
        let size = 0;
        request.on('data', (chunk: Buffer) => {
          size += chunk.length;
        });
        const cookie = Buffer.from(headers.cookie ?? '', 'latin1').toString();
        request.on('end', () => response.end(`${url} ${size} ${cookie}`));
      } else if (url === '/events') {
        const id = Number(headers['last-event-id'] ?? 0) + 1;
        response
          .setHeader('Content-Type', 'text/event-stream')
          .end(`retry: 1\nid: ${id}\ndata: ${id}\n\n`);
      } else if (url === '/' || url === '/gallery') {
        response.setHeader('Content-Type', 'text/html').end(url === '/' ? PAGE : GALLERY);
      } else
        response
          .setHeader('Content-Type', 'image/svg+xml')
          .end('<svg xmlns="http://www.w3.org/2000/svg"/>');
    });
    new WebSocketServer({ server: app.server }).on('connection', (socket) => {
      socket.on('message', (data) => socket.send(`echo ${String(data)}`));
    });
    browser = await startBrowser();
    gateway = await start('1000/1h');
  });
  after(async () => {
    await browser?.close();
    await gateway?.[Symbol.asyncDispose]();
    await app?.[Symbol.asyncDispose]();
    certificates?.remove();
  });

  function start(limit: string): Promise<Gateway> {
    const { cert, key } = certificates;
    const command = ['--upstream', app.url, '--limit', limit, '--tls-cert', cert, '--tls-key', key];
    return startAsChildProcess({
      args: [...command, '--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0'],
    });
  }

  const open = (url: string): Promise<BrowserPage> =>
    openPage(browser, url, { ignoreHTTPSErrors: true });

  it('loads a page with many images over HTTP/2, and uses a WebSocket', async () => {
    await using opened = await open(`${gateway.url}/gallery`);
    const protocols = await opened.page.evaluate(
      'performance.getEntries()' +
        ".filter((e) => e.nextHopProtocol && e.name.startsWith('https:'))" +
        '.map((e) => e.nextHopProtocol)',
    );
    assert.deepEqual(protocols, Array(1 + IMAGES).fill('h2'));
    const answer = await opened.page.evaluate(
      (url) =>
        new Promise((resolve, reject) => {
          const socket = new WebSocket(url);
          socket.onopen = () => socket.send('hi');
          socket.onmessage = ({ data }) => resolve(data);
          socket.onerror = () => reject(new Error('the connection failed'));
        }),
      gateway.url.replace('https:', 'wss:'),
    );
    assert.equal(answer, 'echo hi');
    assert.deepEqual(opened.errors, []);
  });

  it('resumes an event stream, and uploads a stream with a cookie to a Unicode path', async () => {
    await using opened = await open(gateway.url);
    await opened.page.context().addCookies([{ name: 'name', value: 'café', url: gateway.url }]);
    const results = await opened.page.evaluate(async () => {
      const source = new EventSource('/events');
      const ids: string[] = [];
      await new Promise<void>((resolve) => {
        source.onmessage = ({ data }) => {
          if (ids.push(data) === 3) resolve();
        };
      });
      source.close();
      const body = new Blob(['x'.repeat(500_000)]).stream();
      const response = await fetch('/naïve?q=ü|{}', {
        method: 'POST',
        body,
        duplex: 'half',
      } as RequestInit);
      return [...ids, await response.text()];
    });
    assert.deepEqual(results, ['1', '2', '3', '/na%C3%AFve?q=%C3%BC|{} 500000 name=café']);
    assert.deepEqual(opened.errors, []);
  });

  it('lets pages of every origin read why a request or an upload was throttled', async () => {
    await using strict = await start('1/1h');
    for (const origin of [strict.url, app.url]) {
      await using opened = await open(origin);
      const throttled = [429, true, 'Rate limit exceeded.'];
      assert.deepEqual(await requestTwice(opened.page, strict.url), [throttled, throttled], origin);
    }
  });
});
