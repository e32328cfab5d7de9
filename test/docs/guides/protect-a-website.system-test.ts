/** Runs each step of the guide to a website, and checks what it and all earlier steps promise. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { describe, it } from 'node:test';
import { parse } from 'yaml';
import type { Reply, RequestOptions } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import {
  configOf,
  GUIDES,
  readFinalFile,
  readStepsFrom,
  withTenthOfRates,
} from '../../support/docs/guide.ts';
import { readPage, readRecipe } from '../../support/docs/markdown.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { metric } from '../../support/instances/metrics.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const GUIDE = GUIDES.website;
const SHADOW = 'Watch your traffic in shadow mode';
const ENFORCE = 'Enforce the limits, and ban repeat offenders';
const CRAWLERS = 'Block crawlers by name';
const CAPACITY = 'Keep capacity for your visitors';
const FLOOD = 'Stop a flood that is under way';

const VISITOR = '192.0.2.1';
const OTHER_VISITOR = '192.0.2.2';

interface Visit extends Pick<RequestOptions, 'method' | 'path'> {
  readonly from?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

/** The settings that the tests change in a running instance. */
interface Settings {
  routes: { limits: string[] }[];
  limits: Record<string, object>;
}

/** Sluice and an application, which keeps requests for `…/slow` in progress until told otherwise. */
interface Site extends AsyncDisposable {
  readonly app: RunningApp;
  /** The paths that have reached the application. */
  readonly paths: readonly string[];
  /** Sends a request as nginx would. */
  send(visit?: Visit): Promise<Reply>;
  edit(change: (settings: Settings) => void): Promise<void>;
  /** Waits until this many requests, since the start, wait or have reached the application. */
  untilArrived(count: number): Promise<unknown>;
  finishOne(): void;
  finishAll(): void;
}

async function startSite(file: string): Promise<Site> {
  await using stack = new AsyncDisposableStack();
  const paths: string[] = [];
  const inProgress: ServerResponse[] = [];
  let isSlow = true;
  const application = await startUpstream(({ url = '' }, response) => {
    paths.push(url);
    if (isSlow && url.endsWith('/slow')) inProgress.push(response);
    else response.end();
  });
  const replacements = { 'http://127.0.0.1:3000': application.url, 'wait: 5s': 'wait: 60s' };
  const app = stack.use(await startInProcess(configOf(file, replacements)));
  // The application closes first, because Sluice waits for the requests in progress.
  stack.use(application);

  const owned = stack.move();
  return {
    app,
    paths,
    send: ({ from = VISITOR, headers, ...line } = {}) =>
      request({ port: app.port, ...line, headers: { 'X-Forwarded-For': from, ...headers } }),
    async edit(change) {
      const settings: Settings = JSON.parse(readFileSync(app.configFile, 'utf8'));
      change(settings);
      writeFileSync(app.configFile, JSON.stringify(settings));
      const reply = await request({ port: app.adminPort, method: 'POST', path: '/v1/reload' });
      assert.equal(reply.status, 200, reply.text());
    },
    untilArrived: (count) =>
      eventually(`${count} requests have arrived`, async () => {
        const waiting = await metric(app.adminUrl, /^sluice_queue_length/);
        return paths.length + waiting === count;
      }),
    finishOne: () => void inProgress.shift()?.end(),
    finishAll() {
      isSlow = false;
      for (const response of inProgress.splice(0)) response.end();
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/** Allows 30 pages instead of 300, and bans after 60 denials instead of 600. */
function scaledDown(file: string): string {
  return withTenthOfRates(file, '5m').replace(/\bafter: 600\b/, 'after: 60');
}

/** Sends a request several times, and counts the responses by status. */
async function statusesOf(site: Site, times: number, visit?: Visit) {
  const counts: Record<number, number> = {};
  for (let i = 0; i < times; i++) {
    const { status } = await site.send(visit);
    counts[status] = (counts[status] ?? 0) + 1;
  }
  return counts;
}

/** Returns the name of the first limit that has counted a request. */
async function limitOf(site: Site, visit: Visit): Promise<string | undefined> {
  const policy = (await site.send(visit)).header('ratelimit-policy') ?? '';
  return /"([^"]+)"/.exec(policy)?.[1];
}

describe(SHADOW, () => {
  const file = readRecipe(`1. ${SHADOW}`, GUIDE);

  it('throttles nobody, and logs whom it would throttle', async () => {
    await using site = await startSite(file);

    assert.deepEqual(await statusesOf(site, 301), { 200: 301 });
    await eventually('the log names the visitor', () =>
      logLines(site.app).some((line) => {
        return line['outcome'] === 'shadow_denied' && line['client'] === VISITOR;
      }),
    );
  });
});

for (const { title, text } of readStepsFrom(ENFORCE, GUIDE)) {
  describe(`the limits after "${title}"`, () => {
    it('count only GETs below the prefix as files', async () => {
      await using site = await startSite(scaledDown(text));

      assert.deepEqual(await statusesOf(site, 38, { path: '/static/a.png' }), { 200: 38 });
      assert.equal(await limitOf(site, { path: '/static/a.png' }), 'files');
      assert.equal(await limitOf(site, { path: '/static/a.png', method: 'POST' }), 'pages');
      for (const path of ['/', '/login.css', '/static/../login', '/static/%2e%2e/login']) {
        assert.equal(await limitOf(site, { path }), 'pages', path);
      }
    });

    it('ban only the IP address that keeps sending, until it is unblocked', async () => {
      await using site = await startSite(scaledDown(text));
      const secondsToWait = async () => Number((await site.send()).header('retry-after'));

      assert.deepEqual(await statusesOf(site, 88), { 200: 30, 429: 58 });
      assert.ok((await secondsToWait()) < 400, 'the 59th denial starts no ban');
      await site.send();
      const seconds = await secondsToWait();
      assert.ok(seconds > 500 && seconds <= 660, `${seconds} s`);
      assert.equal((await site.send({ from: OTHER_VISITOR })).status, 200);

      await runInProcess(['unblock', VISITOR, '--admin', `127.0.0.1:${site.app.adminPort}`]);
      assert.equal((await site.send()).status, 200);
    });
  });
}

it('shadow mode undoes a limit and its bans', async () => {
  await using site = await startSite(scaledDown(readFinalFile(GUIDE)));
  await statusesOf(site, 100);
  assert.ok(Number((await site.send()).header('retry-after')) > 500);

  await site.edit(({ limits }) => {
    limits['pages'] = { ...limits['pages'], mode: 'shadow' };
  });
  assert.equal((await site.send()).status, 200);
});

for (const { title, text } of readStepsFrom(CRAWLERS, GUIDE)) {
  it(`after "${title}", only the named crawlers are blocked`, async () => {
    await using site = await startSite(text);
    const statusOf = async (agent: string, path = '/'): Promise<number> =>
      (await site.send({ path, headers: { 'User-Agent': `Mozilla/5.0 (${agent})` } })).status;

    assert.equal(await statusOf('compatible; GPTBot/1.2'), 403);
    assert.equal(await statusOf('compatible; Bytespider', '/static/a.png'), 403);
    assert.equal(await statusOf('compatible; Googlebot/2.1'), 200);
    assert.equal(await statusOf('Linux; Android 13; CUBOT KingKong 9'), 200);
  });
}

/** Sends 40 slow requests, each from another network. At most 8 reach the application. */
async function flood(site: Site): Promise<Promise<Reply>[]> {
  const earlier = site.paths.length;
  const replies = Array.from({ length: 40 }, (_, i) =>
    site.send({ path: '/slow', from: `10.${i}.0.1`, headers: { 'User-Agent': 'Scraper' } }),
  );
  await site.untilArrived(earlier + 40);
  assert.ok(site.paths.length <= earlier + 8, `${site.paths}`);
  return replies;
}

describe(CAPACITY, () => {
  const file = readFinalFile(GUIDE);

  it('shows the header of the check', async () => {
    await using site = await startSite(file);

    const line = `RateLimit-Policy: ${(await site.send()).header('ratelimit-policy')}\n`;
    assert.ok(readPage(GUIDE).text.includes(line), line);
  });

  it('serves a known visitor ahead of a flood, and files and downloads at once', async () => {
    await using site = await startSite(file);
    await site.send();
    const replies = await flood(site);

    for (const path of ['/static/a.png', '/downloads/a.zip']) {
      assert.equal((await site.send({ path, from: OTHER_VISITOR })).status, 200);
    }

    replies.push(site.send({ path: '/known' }));
    await site.untilArrived(44);
    // All scrapers together have one share, so one of them may be served before the known visitor.
    for (let i = 0; i < 3; i++) site.finishOne();
    await eventually('the known visitor is served', () => site.paths.includes('/known'));

    site.finishAll();
    for (const reply of await Promise.all(replies)) assert.equal(reply.status, 200);
  });
});

describe(FLOOD, () => {
  const offered = readRecipe(FLOOD, GUIDE, 'yaml partial');
  const { limits: remedies }: Settings = parse(
    offered.replace('wait: 5s', 'wait: 60s').replace('30/1m', '30/1d'),
  );
  const newVisitor = { path: '/new', headers: { 'User-Agent': 'Firefox' } };

  /** Starts the first step, and adds one of the remedies to its last route. */
  async function startWithRemedy(name: string): Promise<Site> {
    const site = await startSite(readRecipe(`1. ${SHADOW}`, GUIDE));
    await site.edit(({ limits, routes }) => {
      limits[name] = { ...remedies[name] };
      routes.at(-1)?.limits.push(name);
    });
    return site;
  }

  it('capacity serves a visitor who arrives during the flood', async () => {
    await using site = await startWithRemedy('capacity');
    const replies = await flood(site);

    assert.equal((await site.send(newVisitor)).status, 200);

    site.finishAll();
    await Promise.all(replies);
  });

  it('a change to fair: header:user-agent during the flood serves a new visitor', async () => {
    await using site = await startSite(readFinalFile(GUIDE));
    const replies = await flood(site);
    await site.edit(({ limits }) => {
      limits['capacity'] = { ...limits['capacity'], fair: 'header:user-agent' };
    });

    replies.push(site.send(newVisitor));
    await site.untilArrived(41);
    for (let i = 0; i < 3; i++) site.finishOne();
    await eventually('the visitor is served', () => site.paths.includes('/new'));

    site.finishAll();
    await Promise.all(replies);
  });

  it('tells a new visitor who looks like the flood that the site is busy', async () => {
    await using site = await startWithRemedy('capacity');
    const replies = await flood(site);
    await site.edit(({ limits }) => {
      limits['capacity'] = { ...limits['capacity'], wait: '50ms' };
    });

    const reply = await site.send({ headers: { 'User-Agent': 'Scraper', Accept: 'text/html' } });
    assert.equal(reply.status, 429);
    assert.match(reply.text(), /<h1>This site is busy<\/h1>/);

    site.finishAll();
    await Promise.all(replies);
  });

  it('per-network throttles only the network of the flood', async () => {
    await using site = await startWithRemedy('per-network');

    await Promise.all(Array.from({ length: 40 }, (_, i) => site.send({ from: `198.51.100.${i}` })));
    assert.equal(site.paths.length, 10);
    assert.equal((await site.send()).status, 200);
  });
});
