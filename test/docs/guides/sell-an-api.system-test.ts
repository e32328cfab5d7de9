/** Runs each step of the guide "Sell an API", and checks what it promises. */
import assert from 'node:assert/strict';
import type { RequestListener } from 'node:http';
import { json } from 'node:stream/consumers';
import { describe, it } from 'node:test';
import { runInNewContext } from 'node:vm';
import OpenAI from 'openai';
import { systemClock } from '../../../src/base/clock.ts';
import type { Reply } from '../../support/clients/http.ts';
import { formatRequest, HttpConnection, request } from '../../support/clients/http.ts';
import {
  configOf,
  GUIDES,
  inMidMonth,
  readFinalFile,
  readSteps,
  readStepsFrom,
  redisAt,
} from '../../support/docs/guide.ts';
import { readPage, readRecipe, readSections } from '../../support/docs/markdown.ts';
import { startShell } from '../../support/docs/shell.ts';
import { LLM_FORMATS, totalOf } from '../../support/inputs/llm-formats.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

const GUIDE = GUIDES.selling;
const FREE = { label: 'ACME Corp', team: 'acme' };
const PRO = { ...FREE, plan: 'pro' };

interface UsageRow {
  readonly key: string;
  readonly units: number;
  readonly estimatedRequests: number;
}

/** An instance with its Redis, and one server for both upstreams. */
interface Shop extends AsyncDisposable {
  readonly app: RunningApp;
  /** The settings of the instance, with which a test can start another one. */
  readonly config: object;
  readonly server: Awaited<ReturnType<typeof startUpstream>>;
}

/** Responds with the status that a path such as `/500` names, or else with 200. */
const respondWithStatus: RequestListener = ({ url = '' }, response) => {
  response.statusCode = Number(url.slice(1)) || 200;
  response.end();
};

async function startShop(file: string, handler = respondWithStatus): Promise<Shop> {
  await using stack = new AsyncDisposableStack();
  const redis = stack.use(await startRedis());
  const server = stack.use(await startUpstream(handler));
  const config = configOf(inMidMonth(file), {
    ...redisAt(redis.url),
    'http://127.0.0.1:3000': server.url,
    'http://127.0.0.1:8000': server.url,
  });
  const app = stack.use(await startInProcess(config));
  const owned = stack.move();
  return { app, config, server, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

async function register({ adminPort }: RunningApp, key: string, record: object): Promise<void> {
  const reply = await request({
    port: adminPort,
    method: 'PUT',
    path: `/v1/customers/${key}`,
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify(record),
  });
  assert.equal(reply.status, 200, reply.text());
}

function call({ port }: RunningApp, key: string, path = '/'): Promise<Reply> {
  return request({ port, path, headers: { 'X-Api-Key': key } });
}

/** Sends one request for each key, in order. */
async function statusesOf(app: RunningApp, ...keys: readonly string[]): Promise<number[]> {
  const statuses: number[] = [];
  for (const key of keys) statuses.push((await call(app, key)).status);
  return statuses;
}

async function usageOf(app: RunningApp, limit: string, query = ''): Promise<readonly UsageRow[]> {
  const reply = await request({ port: app.adminPort, path: `/v1/limits/${limit}/usage${query}` });
  return (reply.json() as { usage: UsageRow[] }).usage;
}

/** Asserts that the guide shows this output, apart from its dates and times. */
function assertShown(output: string): void {
  const normalized = (text: string): string =>
    text.replaceAll('\r', '').replaceAll(/\d{4}-\d\d-\d\d(T[\d:.]+Z)?/g, 'DATE');
  assert.notEqual(output.trim(), '');
  assert.ok(normalized(readPage(GUIDE).text).includes(`\n${normalized(output).trim()}\n`), output);
}

/** Types the commands of the guide into one terminal, and compares their output with the page. */
function startReader(app: RunningApp) {
  requireServer('jq');
  const shell = startShell();
  // This day differs from the limit's, and no month ends during a test.
  const day = String(MID_MONTH.firstDay + 1);
  return {
    async type(title: string): Promise<void> {
      const { blocks = [] } = readSections(GUIDE).find((each) => each.title === title) ?? {};
      const lines = blocks.flatMap(({ text }) => text.replaceAll('\\\n', '').split('\n'));
      const commands = lines.flatMap((line) => /^\$ (.*)/.exec(line)?.[1] ?? []);
      assert.ok(commands.length > 0, title);

      for (const command of commands) {
        const typed = command
          .replace(':9088/', `:${app.adminPort}/`)
          .replace(':8080/', `:${app.port}/`)
          .replace('--first-day 17', `--first-day ${day}`)
          .replace(/\bsluice [^>]+/, `$& --admin 127.0.0.1:${app.adminPort} `);
        const limit = /^sluice usage .*--limit (\w+)/.exec(command)?.[1];
        if (limit !== undefined) {
          await eventually(
            'the usage is listed',
            async () => (await usageOf(app, limit)).length > 0,
          );
        }

        const output = await shell.run(`{ ${typed}; } 2>&1`);
        if (command.includes('/dev/null')) assert.equal(output.trim(), '');
        else assertShown(output.replace(`-> ${day}`, '-> 17').replace(`day ${day}`, 'day 17'));
      }
    },
    [Symbol.dispose]: () => shell[Symbol.dispose](),
  };
}

for (const { title, text } of readSteps(GUIDE)) {
  describe(`API keys, after the step "${title}"`, () => {
    it('pass only while they are registered', async () => {
      await using shop = await startShop(text);
      const { app } = shop;
      const statusWith = async (headers: Record<string, string>): Promise<number> =>
        (await request({ port: app.port, headers })).status;

      await register(app, 'abc', FREE);
      assert.deepEqual(await statusesOf(app, 'abc', 'xyz'), [200, 401]);
      assert.equal(await statusWith({ Authorization: 'Bearer abc' }), 401);
      assert.equal(await statusWith({ Authorization: 'Bearer abc', 'X-Api-Key': 'xyz' }), 401);
      assert.match(
        (await call(app, 'abc')).header('ratelimit-policy') ?? '',
        /^"per-key";q=60;w=3600, "per-address";q=300;w=60/,
      );

      const block = { port: app.adminPort, path: '/v1/blocked/header:x-api-key=abc' };
      const headers = { 'Content-Type': 'application/json' };
      await request({ ...block, method: 'PUT', headers, body: '{"reason":"revoked"}' });
      assert.deepEqual(await statusesOf(app, 'abc'), [403]);

      await request({ port: app.adminPort, method: 'DELETE', path: '/v1/customers/abc' });
      await request({ ...block, method: 'DELETE' });
      assert.deepEqual(await statusesOf(app, 'abc'), [401]);
    });

    it('do not reach the application unchecked beside a valid one', async () => {
      await using shop = await startShop(text, ({ headers }, response) => {
        response.end(JSON.stringify(headers));
      });
      await register(shop.app, 'abc', FREE);
      const headers = { 'X-Api-Key': 'abc', Authorization: 'Bearer revoked', X_Api_Key: 'revoked' };
      const reply = await request({ port: shop.app.port, headers });
      assert.equal(reply.status, 200);
      assert.doesNotMatch(reply.text(), /revoked/);
    });

    it('are also needed for a CORS preflight, which anybody can forge', async () => {
      await using shop = await startShop(text);
      const headers = { Origin: 'https://example.com', 'Access-Control-Request-Method': 'GET' };
      const reply = await request({ port: shop.app.port, method: 'OPTIONS', headers });
      assert.equal(reply.status, 401, reply.text());
    });
  });
}

for (const { title, text } of readSteps(GUIDE)) {
  it(`an upgrade raises all limits and keeps the count, after the step "${title}"`, async () => {
    const file = text
      .replace('rate: 60/1h', 'rate: 1/1h')
      .replace('rate: 300/1m', 'rate: 2/1h')
      .replace('rate: 5000/1h', 'rate: 3/1h')
      .replace('rate: 1000/1m ', 'rate: 3/1h ');
    await using shop = await startShop(file);

    await register(shop.app, 'abc', FREE);
    assert.deepEqual(await statusesOf(shop.app, 'abc', 'abc'), [200, 429]);
    await register(shop.app, 'abc', PRO);
    assert.deepEqual(await statusesOf(shop.app, 'abc', 'abc', 'abc'), [200, 200, 429]);
  });
}

for (const { title, text } of readStepsFrom('Set a monthly quota', GUIDE)) {
  describe(`the monthly quota, after the step "${title}"`, () => {
    it('is shared by the keys of a team, and denies keys without a team', async () => {
      await using shop = await startShop(text.replace('rate: 1000/1mo', 'rate: 2/1mo'));
      const { app } = shop;
      await register(app, 'abc', FREE);
      await register(app, 'def', FREE);
      await register(app, 'other', { team: 'other' });
      await register(app, 'teamless', { plan: 'pro' });

      assert.deepEqual(await statusesOf(app, 'abc', 'def', 'abc', 'def'), [200, 200, 429, 429]);
      assert.deepEqual(await statusesOf(app, 'other', 'teamless'), [200, 429]);
      assert.equal((await call(app, 'abc', '/usage')).status, 200);
      assert.equal((await call(app, 'xyz', '/usage')).status, 401);
    });

    it('bills client errors and clients that leave, but no server errors', async () => {
      let respondLate = (): unknown => assert.fail('the API has no request');
      await using shop = await startShop(text, (message, response) => {
        if (message.url === '/hang') respondLate = () => response.end();
        else respondWithStatus(message, response);
      });
      const { app, server } = shop;
      await register(app, 'abc', PRO);
      {
        await using connection = await HttpConnection.open(app.port);
        const headers = { 'X-Api-Key': 'abc' };
        connection.write(formatRequest({ port: app.port, path: '/hang', headers }));
        await eventually('the API has the request', () => server.requests === 1);
      }
      respondLate();
      for (const status of [200, 302, 404, 500, 503]) {
        assert.equal((await call(app, 'abc', `/${status}`)).status, status);
      }
      await server[Symbol.asyncDispose]();
      assert.equal((await call(app, 'abc')).status, 502);

      // An instance sends all of its usage before it stops.
      await app.stop();
      await using restarted = await startInProcess(shop.config);
      const rows = await usageOf(restarted, 'monthly');
      assert.deepEqual(
        rows.map(({ key, units }) => [key, units]),
        [['acme', 4]],
      );
    });
  });
}

describe('the usage of a team', () => {
  it('appears as in the guide, and moves to the last period when its month ends', async () => {
    // Step 3 shows the response of /usage before the limit on tokens exists.
    const file = readFinalFile(GUIDE).replace('usage: [monthly, tokens]', 'usage: [monthly]');
    await using shop = await startShop(file, ({ headers }, response) => {
      const tokens = { input: 20, cached: 0, output: 1 };
      response.setHeader('content-type', 'application/json');
      response.setHeader('x-seen-team', String(headers['x-customer-team']));
      response.end(JSON.stringify(LLM_FORMATS.chat.response('Hello', tokens)));
    });
    const { app } = shop;
    using reader = startReader(app);
    for (const { title } of readSections(GUIDE)) if (/^\d\. /.test(title)) await reader.type(title);
    await reader.type('Explain a bill');

    const quota = await call(app, 'ghi', '/usage');
    assert.match(quota.text(), /"remaining":879999,/);
    assert.equal((await call(app, 'jkl')).header('x-seen-team'), 'globex');
    await reader.type('End a subscription');
    assert.deepEqual(await statusesOf(app, 'ghi', 'jkl'), [403, 403]);

    const { limits } = quota.json() as { limits: [{ resetsAt: string }] };
    assert.equal(new Date(limits[0].resetsAt).getUTCDate(), MID_MONTH.firstDay + 1);
    const offsetMs = Date.parse(limits[0].resetsAt) - systemClock.now();
    const clock = systemClockWith({
      now: () => systemClock.now() + offsetMs,
    });
    await app.stop();
    await using nextMonth = await startInProcess(shop.config, clock);
    assert.deepEqual(await usageOf(nextMonth, 'monthly'), []);
    assert.equal((await usageOf(nextMonth, 'monthly', '?period=last'))[0]?.units, 120_002);
  });
});

it('a team that reaches 80% of its quota causes one email', async () => {
  requireServer('jq');
  await using shop = await startShop(readFinalFile(GUIDE).replace('rate: 1000/1mo', 'rate: 5/1mo'));
  const { app } = shop;
  await register(app, 'abc', { team: 'Müller AG' });
  await statusesOf(app, 'abc', 'abc', 'abc', 'abc');
  await eventually('the line is logged', () => app.stdout().includes('quota threshold'));

  const section = readSections(GUIDE).find(({ title }) => title.startsWith('Send an email'));
  const recipe = String(section?.blocks[0]?.text);
  using shell = startShell();
  await shell.run(`mail() { cat; }; cat > all.log <<'END'\n${app.stdout()}\nEND`);
  const emails = await shell.run(recipe.replace(/^tail [^|]+/, 'cat all.log '));
  assert.equal(emails.trim(), 'Müller AG has used 80% of the quota monthly');
});

it('the monthly quota resets on the day of its calendar, also when clocks change', async () => {
  let offsetMs = 0;
  const clock = systemClockWith({
    now: () => systemClock.now() + offsetMs,
  });
  await using server = await startUpstream(respondWithStatus);
  const config = configOf(readFinalFile(GUIDE), {
    // Redis has a clock of its own.
    'redis: { url: "redis://127.0.0.1:6380", keyPrefix: shop, timeout: 500ms }': '',
    'http://127.0.0.1:3000': server.url,
    'rate: 1000/1mo': 'rate: 2/1mo',
    'timeZone: UTC, firstDay: 1': 'timeZone: Europe/Berlin, firstDay: 15',
  });
  await using app = await startInProcess(config, clock);
  await register(app, 'abc', FREE);

  const statuses: number[] = [];
  for (const reset of ['2026-10-14T22:00:00Z', '2026-11-14T23:00:00Z', '2026-12-14T23:00:00Z']) {
    offsetMs = Date.parse(reset) - 60_000 - systemClock.now();
    statuses.push(...(await statusesOf(app, 'abc', 'abc', 'abc')));
    offsetMs += 60_000;
    statuses.push(...(await statusesOf(app, 'abc')));
  }
  assert.deepEqual(statuses, [200, 200, 429, 200, 200, 429, 429, 200, 200, 429, 429, 200]);
});

describe('LLM tokens', () => {
  const file = readFinalFile(GUIDE);
  const clientCode = readRecipe('5. Sell LLM tokens', GUIDE, 'js');
  /** Creates a client of OpenAI's SDK with the guide's line of code. */
  const clientOf = ({ url }: RunningApp, apiKey: string): OpenAI.Chat.Completions => {
    const client: OpenAI = runInNewContext(clientCode, { OpenAI, baseURL: `${url}/v1`, apiKey });
    return client.withOptions({ maxRetries: 0 }).chat.completions;
  };
  const question = { model: 'test', messages: [{ role: 'user' as const, content: 'Hi' }] };

  it('are sold to an unchanged SDK only if the file checks Authorization instead', async () => {
    const respondWithHeaders: RequestListener = ({ headers }, response) => {
      const tokens = { input: 5, cached: 0, output: 1 };
      response.setHeader('content-type', 'application/json');
      response.end(JSON.stringify(LLM_FORMATS.chat.response(JSON.stringify(headers), tokens)));
    };
    const ask = ({ url }: RunningApp): Promise<unknown> =>
      new OpenAI({ baseURL: `${url}/v1`, apiKey: 'sk-acme' }).chat.completions.create(question);

    await using shop = await startShop(file);
    await register(shop.app, 'sk-acme', FREE);
    await assert.rejects(ask(shop.app), OpenAI.AuthenticationError);

    const changedFile = file
      .replaceAll('header:x-api-key', 'header:authorization')
      .replace('remove: [Authorization]', 'remove: [X-Api-Key]');
    await using changed = await startShop(changedFile, respondWithHeaders);
    await register(changed.app, 'sk-acme', FREE);
    assert.doesNotMatch(JSON.stringify(await ask(changed.app)), /sk-acme/);
    assert.deepEqual(await statusesOf(changed.app, 'sk-acme'), [401]);

    const headers = { Authorization: 'Bearer sk-acme', 'X-Api-Key': 'revoked' };
    const reply = await request({ port: changed.app.port, headers });
    assert.equal(reply.status, 200);
    assert.doesNotMatch(reply.text(), /revoked/);
  });

  it('of parallel calls are at most twice the free quota', async () => {
    let used = 0;
    let output = 1;
    await using shop = await startShop(file, (_, response) => {
      const tokens = { input: 5, cached: 0, output };
      used += totalOf(tokens);
      response.setHeader('content-type', 'application/json');
      response.end(JSON.stringify(LLM_FORMATS.chat.response('Hello', tokens)));
    });
    await register(shop.app, 'abc', FREE);
    const ask = (): Promise<unknown> => clientOf(shop.app, 'abc').create(question);

    // Short answers lower the guess.
    for (let i = 0; i < 8; i++) await ask();
    output = 16_000;
    await Promise.allSettled(Array.from({ length: 40 }, ask));
    assert.ok(used >= 50_000 && used <= 100_000, `${used} tokens`);
  });

  it('are billed as the server reports them, also if the client leaves', async () => {
    const tokens = { input: 20, cached: 100, output: 30_000 };
    const clientHasLeft = Promise.withResolvers<void>();
    const credentials = new Set<unknown>();
    await using shop = await startShop(file, async (message, response) => {
      credentials.add(message.headers.authorization ?? message.headers['x-api-key']);
      const format = LLM_FORMATS.chat;
      const { model, stream } = (await json(message)) as { model: string; stream?: boolean };
      if (stream !== true) {
        response.setHeader('content-type', 'application/json');
        response.end(JSON.stringify(format.response('Hello', tokens)));
        return;
      }

      response.setHeader('content-type', 'text/event-stream');
      response.write(format.stream?.start(['Hello'], tokens));
      await clientHasLeft.promise;
      response.end(format.stream?.finish(model === 'without-usage' ? undefined : tokens));
    });
    const { app } = shop;
    await register(app, 'abc', PRO);
    await register(app, 'trial', { team: 'trial' });
    const ask = (key: string): Promise<unknown> => clientOf(app, key).create(question);
    const stream = (model: string): Promise<AsyncIterable<unknown>> =>
      clientOf(app, 'abc').create({ ...question, model, stream: true });

    await assert.rejects(ask('xyz'), OpenAI.AuthenticationError);
    assert.equal(shop.server.requests, 0);

    await request({
      port: app.port,
      method: 'POST',
      path: '/v1/chat/completions',
      headers: {
        Authorization: 'Bearer xyz',
        'X-Api-Key': 'abc',
        'Content-Type': 'application/json',
      },
      body: JSON.stringify(question),
    });
    for await (const _ of await stream('test')) break;
    await ask('trial');
    await ask('trial');
    clientHasLeft.resolve();
    for await (const chunk of await stream('without-usage')) assert.ok(chunk);

    await eventually('the invoices have the reported tokens', async () => {
      const rows = await usageOf(app, 'tokens');
      assert.deepEqual(rows.map((row) => [row.key, row.units, row.estimatedRequests]).sort(), [
        ['acme', 2 * totalOf(tokens), 1],
        ['trial', 2 * totalOf(tokens), 0],
      ]);
      return true;
    });
    await assert.rejects(ask('trial'), OpenAI.RateLimitError);
    assert.deepEqual([...credentials], [undefined]);
    assert.deepEqual(await usageOf(app, 'monthly'), []);
  });
});
