/** Runs the short guides about routes, clients and rules, and checks what they promise. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { parse } from 'yaml';
import type { RunningApp } from '../support/app.ts';
import { startApp } from '../support/app.ts';
import type { Reply, RequestOptions, Upstream } from '../support/http.ts';
import { request, startUpstream } from '../support/http.ts';
import { readRecipe } from './markdown.ts';

const CLIENT_ADDRESS = 'docs/guides/find-the-client-address.md';

let application: Upstream;
before(async () => {
  application = await startUpstream(({ url }, response) => {
    response.statusCode = url === '/login' ? 401 : 200;
    response.end();
  });
});
after(() => application.close());

/** Starts a recipe behind a load balancer. One without routes gets a route with all its limits. */
function start(recipe: string): Promise<RunningApp> {
  const config = parse(recipe) as { limits: object };
  return startApp({
    trustedProxies: ['127.0.0.1/32'],
    routes: [{ upstream: 'app', limits: Object.keys(config.limits) }],
    ...config,
    upstreams: { app: { servers: [application.url] } },
  });
}

interface ClientRequest extends Pick<RequestOptions, 'method' | 'path'> {
  readonly from?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

function send({ port }: RunningApp, options: ClientRequest = {}): Promise<Reply> {
  const { from = '192.0.2.1', headers, ...line } = options;
  return request({ port, ...line, headers: { 'X-Forwarded-For': from, ...headers } });
}

/** Sends a request several times, and counts the responses by status. */
async function statusesOf(app: RunningApp, times: number, options?: ClientRequest) {
  const counts: Record<number, number> = {};
  for (let i = 0; i < times; i++) {
    const { status } = await send(app, options);
    counts[status] = (counts[status] ?? 0) + 1;
  }
  return counts;
}

describe('the rule in the README', () => {
  it('bans the address of a bot that keeps sending, and no other', async () => {
    const recipe = readRecipe('A drop-in proxy', 'README.md')
      .replace(/^(?:listen|redis): .*\n/gm, '')
      .replace('upstream: shop', 'upstream: app');
    await using app = await start(recipe);
    const bot = { headers: { 'User-Agent': 'GPTBot' } };

    assert.deepEqual(await statusesOf(app, 610, bot), { 200: 10, 429: 600 });
    assert.ok(Number((await send(app, bot)).header('retry-after')) > 500);
    assert.equal((await send(app)).status, 429);

    const phone = { 'User-Agent': 'Mozilla/5.0 (Linux; Android 13; CUBOT KingKong 9)' };
    assert.deepEqual(await statusesOf(app, 20, { from: '192.0.2.2', headers: phone }), { 200: 20 });
  });
});

describe('the guide to the client address', () => {
  it('counts each client, whatever addresses it forges', async () => {
    const recipe = readRecipe('Trust your load balancer', CLIENT_ADDRESS)
      .replace(/^listen: .*\n/, '')
      .replace('10.0.0.0/8', '127.0.0.1/32');
    await using app = await start(recipe);

    assert.deepEqual(await statusesOf(app, 101), { 200: 100, 429: 1 });
    assert.equal((await send(app, { from: '198.51.100.1, 192.0.2.1' })).status, 429);
    assert.equal((await send(app, { from: '192.0.2.2' })).status, 200);
  });
});
