/** Uses the final file of each guide as its honest users would. Sluice must serve them all. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { text } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Browser, Page } from 'playwright-core';
import { openPage, startBrowser } from '../../support/clients/browser.ts';
import type { Reply, RequestOptions } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { configOf, GUIDES, readFinalFile, redisAt } from '../../support/docs/guide.ts';
import { LLM_FORMATS } from '../../support/inputs/llm-formats.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

type Fields = Readonly<Record<string, string>>;

const IMAGES_PER_PAGE = 75;
/** With their images, these pages exceed the 300 requests per minute of the website and login. */
const PAGES = 5;
/** A GIF of one pixel. */
const IMAGE = Buffer.from('R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7', 'base64');
const LOGIN_FORM =
  '<form method="post" action="/login"><input name="username" value="ada">' +
  '<input name="password"><button>Log in</button></form>';

/** More than the `max` of any guide's `capacity`. */
const DOWNLOADS = 10;
const PIECE_OF_FILE = 'x'.repeat(50_000);
const PIECE_INTERVAL_MS = 500;

/** The query and the prompt have about 100 kB each. */
const LONG_QUERY = { query: `{ ${'orders { id } '.repeat(7_200)}}` };
const LONG_PROMPT = 'Summarize this line. '.repeat(4_800);
const LONG_CHAT = { model: 'gpt-4o', messages: [{ role: 'user', content: LONG_PROMPT }] };
const TOKENS = { input: 25_000, cached: 0, output: 100 };

const API_KEY = 'sk-ada';
const CUSTOMER: Fields = { Authorization: `Bearer ${API_KEY}` };
/** A customer of the guide "Sell an API". */
const BUYER: Fields = { 'X-Api-Key': API_KEY };
const TENANT: Fields = { 'X-Tenant': 'acme' };

/** A response that the application is still sending. */
interface Download {
  /** Ends the response, and returns the number of bytes in its body. */
  finish(): number;
}

/** Sluice with the final file of a guide, in front of an application. */
interface Site extends AsyncDisposable {
  readonly url: string;
  /** The request bodies that have reached the application. */
  readonly bodies: readonly string[];
  /** The responses for files in a directory `slow`, by path. */
  readonly downloads: ReadonlyMap<string, Download>;
  send(options: Omit<RequestOptions, 'port'>): Promise<Reply>;
  registerCustomer(record: object): Promise<void>;
}

/** Responds as a website, a login and an LLM server. A page for `?images=/a` has images in `/a`. */
function respond(path: string, body: string, response: ServerResponse): void {
  if (path.endsWith('.gif')) {
    response.setHeader('Content-Type', 'image/gif').end(IMAGE);
  } else if (path.startsWith('/v1/')) {
    const format = path === '/v1/responses' ? LLM_FORMATS.responses : LLM_FORMATS.chat;
    const answer = { ...format.response('Hello', TOKENS), model: LONG_CHAT.model };
    response.setHeader('Content-Type', 'application/json').end(JSON.stringify(answer));
  } else if (path === '/exhausted') {
    response.writeHead(429, { 'Retry-After': '1' }).end();
  } else {
    const { searchParams } = new URL(path, 'http://application');
    const directory = searchParams.get('images');
    const length = directory === null ? 0 : IMAGES_PER_PAGE;
    const images = Array.from({ length }, (_, i) => `<img src="${directory}/${i}.gif">`);
    const status = body.includes('password=wrong') ? 401 : 200;
    response.writeHead(status, { 'Content-Type': 'text/html' }).end(LOGIN_FORM + images.join(''));
  }
}

/**
 * Sends pieces of a file until the download is finished. It must not stall, because the visit that
 * it accompanies can outlast the client's read timeout on a busy machine.
 */
function sendSlowly(response: ServerResponse): Download {
  let bytes = 0;
  const sendPiece = (): void => {
    response.write(PIECE_OF_FILE);
    bytes += PIECE_OF_FILE.length;
  };
  sendPiece();
  const timer = setInterval(sendPiece, PIECE_INTERVAL_MS);
  response.on('close', () => clearInterval(timer));

  return {
    finish() {
      clearInterval(timer);
      response.end();
      return bytes;
    },
  };
}

async function startSite(guide: string, replacements: Fields = {}): Promise<Site> {
  await using stack = new AsyncDisposableStack();
  const bodies: string[] = [];
  const downloads = new Map<string, Download>();
  const application = await startUpstream(async (message, response) => {
    const { url = '' } = message;
    const body = await text(message);
    // The browser can ask for its icon at any time, so only requests with a body are recorded.
    if (body !== '') bodies.push(body);
    if (url.includes('/slow/')) downloads.set(url, sendSlowly(response));
    else respond(url, body, response);
  });
  stack.use(application);

  const file = readFinalFile(guide).replace(/\$\{OPENAI_API_KEY\}/g, 'sk-provider');
  const redis = file.includes('redis://') ? stack.use(await startRedis()) : undefined;
  const config = configOf(file, {
    ...(redis && redisAt(redis.url)),
    'http://127.0.0.1:3000': application.url,
    'http://127.0.0.1:8000': application.url,
    'https://api.openai.com': application.url,
    'https://api.example.com': application.url,
    // A busy machine can pause for longer than this wait.
    'wait: 5s': `wait: ${PATIENCE}`,
    ...replacements,
  });
  const app = stack.use(await startInProcess(config));
  // The application closes first, because Sluice waits for the requests in progress.
  stack.use(application);

  const owned = stack.move();
  return {
    url: app.url,
    bodies,
    downloads,
    send: (options) => request({ port: app.port, ...options }),
    async registerCustomer(record) {
      const path = `/v1/customers/${API_KEY}`;
      const reply = await request({ port: app.adminPort, ...jsonRequest('PUT', path, record) });
      assert.equal(reply.status, 200, reply.text());
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

function jsonRequest(method: string, path: string, content: object, fields: Fields = {}) {
  const headers = { 'Content-Type': 'application/json', ...fields };
  return { method, path, headers, body: JSON.stringify(content) };
}

async function assertImagesLoad(page: Page, site: Site, directory: string): Promise<void> {
  const response = await page.goto(`${site.url}/gallery?images=${directory}`);
  assert.equal(response?.status(), 200);
  const loaded = await page.evaluate('[...document.images].filter((i) => i.naturalWidth).length');
  assert.equal(loaded, IMAGES_PER_PAGE, `images in ${directory}`);
}

/** Requests the images of several pages. Only the last page needs the expensive browser. */
async function assertPagesLoad(page: Page, site: Site, headers: Fields = {}): Promise<void> {
  for (let i = 0; i < (PAGES - 1) * IMAGES_PER_PAGE; i++) {
    assert.equal((await site.send({ path: `/static/${i}.gif`, headers })).status, 200);
  }
  await assertImagesLoad(page, site, '/static/last');
}

/** Starts slow downloads. The returned function finishes and checks them. */
async function startDownloads(site: Site, directory: string, headers: Fields = {}) {
  const paths = Array.from({ length: DOWNLOADS }, (_, i) => `${directory}/${i}`);
  const replies = Promise.all(paths.map((path) => site.send({ path, headers })));
  await eventually('all downloads have started', () => site.downloads.size === DOWNLOADS);

  return async (): Promise<void> => {
    const sent = paths.map((path) => [200, true, site.downloads.get(path)?.finish()]);
    const received = (await replies).map((r) => [r.status, r.complete, r.body.length]);
    assert.deepEqual(received, sent);
  };
}

async function assertArrives(site: Site, path: string, content: object, headers?: Fields) {
  const reply = await site.send(jsonRequest('POST', path, content, headers));
  assert.deepEqual([reply.status, reply.complete], [200, true], reply.text());
  assert.deepEqual(JSON.parse(site.bodies.at(-1) ?? assert.fail()), content);
}

/** Repeats a request until it is throttled, obeys `Retry-After`, and expects to be served. */
async function assertServedAfterRetry(site: Site, path: string, headers: Fields = {}) {
  let reply = await site.send({ path, headers });
  for (let i = 0; i < 100 && reply.status === 200; i++) reply = await site.send({ path, headers });
  assert.equal(reply.status, 429);
  const seconds = Number(reply.header('retry-after'));
  assert.ok(seconds < 60, `Retry-After: ${seconds} is not the end of a ban`);

  await sleep(seconds * 1_000);

  assert.equal((await site.send({ headers })).status, 200);
}

describe('an honest visitor', () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser.close());

  it('sees every image of the website, during slow downloads', async () => {
    await using site = await startSite(GUIDES.website);
    await using visit = await openPage(browser, site.url);
    const finishDownloads = await startDownloads(site, '/downloads/slow');

    await assertPagesLoad(visit.page, site);
    await assertImagesLoad(visit.page, site, '/media');
    await assertArrives(site, '/graphql', LONG_QUERY);

    await finishDownloads();
    assert.deepEqual(visit.errors, []);
  });

  it('is served by the website after Retry-After', async () => {
    // A short window saves the test a wait of a minute.
    await using site = await startSite(GUIDES.website, { '300/1m': '3/2s' });

    await assertServedAfterRetry(site, '/');
  });

  it('sees every image around the login, and logs in after two typos', async () => {
    await using site = await startSite(GUIDES.login);
    await using visit = await openPage(browser, site.url);
    const { page } = visit;
    await assertPagesLoad(page, site);

    const statuses: number[] = [];
    for (const password of ['wrong', 'wrong', 'right']) {
      await page.goto(site.url);
      await page.locator('[name=password]').fill(password);
      const [response] = await Promise.all([
        page.waitForResponse(`${site.url}/login`),
        page.waitForURL(`${site.url}/login`),
        page.locator('button').click(),
      ]);
      statuses.push(response.status());
    }

    assert.deepEqual(statuses, [401, 401, 200]);
    await assertImagesLoad(page, site, '/account');
    await assertArrives(site, '/graphql', LONG_QUERY);
  });

  it('sees every image as a tenant, and sends a long query during slow downloads', async () => {
    await using site = await startSite(GUIDES.tenants);
    await using visit = await openPage(browser, site.url, { extraHTTPHeaders: { ...TENANT } });
    const finishDownloads = await startDownloads(site, '/streams/slow', TENANT);

    await assertPagesLoad(visit.page, site, TENANT);
    await assertArrives(site, '/graphql', LONG_QUERY, TENANT);

    await finishDownloads();
    assert.deepEqual(visit.errors, []);
  });

  it('sends a long query and a long prompt on the free plan, during slow downloads', async () => {
    await using site = await startSite(GUIDES.selling);
    await site.registerCustomer({ team: 'acme' });
    const finishDownloads = await startDownloads(site, '/exports/slow', BUYER);

    await assertArrives(site, '/graphql', LONG_QUERY, BUYER);
    await assertArrives(site, '/v1/chat/completions', LONG_CHAT, BUYER);

    await finishDownloads();
    assert.equal((await site.send({ path: '/usage', headers: BUYER })).status, 200);
  });

  it('is served as a customer after Retry-After', async () => {
    await using site = await startSite(GUIDES.selling, { 'rate: 60/1h': 'rate: 3/2s' });
    await site.registerCustomer({ team: 'acme' });

    await assertServedAfterRetry(site, '/', BUYER);
  });

  it('sends long prompts to both APIs within a budget', async () => {
    await using site = await startSite(GUIDES.budgets);
    await site.registerCustomer({ label: 'Ada' });

    await assertArrives(site, '/v1/chat/completions', LONG_CHAT, CUSTOMER);
    await assertArrives(site, '/v1/responses', { model: 'gpt-4o', input: LONG_PROMPT }, CUSTOMER);
  });

  it('sends a long query and a long prompt to a provider, and obeys its Retry-After', async () => {
    await using site = await startSite(GUIDES.provider);

    await assertArrives(site, '/graphql', LONG_QUERY, CUSTOMER);
    await assertArrives(site, '/v1/chat/completions', LONG_CHAT, CUSTOMER);
    await assertServedAfterRetry(site, '/exhausted', CUSTOMER);
  });
});
