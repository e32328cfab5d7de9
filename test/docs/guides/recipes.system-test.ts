/** Runs each recipe on an instance, and checks what it promises. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Client } from '@modelcontextprotocol/sdk/client/index.js';
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js';
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js';
import { StreamableHTTPServerTransport } from '@modelcontextprotocol/sdk/server/streamableHttp.js';
import type { Transport } from '@modelcontextprotocol/sdk/shared/transport.js';
import OpenAI, { RateLimitError } from 'openai';
import type { Reply, RequestOptions } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { configOf } from '../../support/docs/guide.ts';
import { ROOT, readPage, readRecipe, readSections } from '../../support/docs/markdown.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startTokenServer } from '../../support/stand-ins/token-server.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

const PAGE = readPage('docs/guides/recipes.md');
const FIRST_FILE = PAGE.blocks[0]?.text ?? assert.fail('the page starts with a file');
const APPLICATION_URL = 'http://127.0.0.1:3000';

const untested = new Set(readSections(PAGE.path).map(({ title }) => title));
after(() => assert.deepEqual([...untested], [], 'every recipe has a test'));

let application: Upstream;
before(async () => {
  application = await startUpstream((_, response) => void response.end());
});
after(() => application.close());

/** Starts the first file of the page with the settings of a recipe, behind a load balancer. */
function start(title: string, replacements: Record<string, string> = {}): Promise<RunningApp> {
  untested.delete(title);
  return startInProcess({
    trustedProxies: ['127.0.0.1/32'],
    ...configOf(FIRST_FILE, { [APPLICATION_URL]: application.url, ...replacements }),
    ...configOf(readRecipe(title, PAGE.path, 'yaml partial'), replacements),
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

/** Sends a request that must pass, and returns the limits that have counted it. */
async function policyOf(app: RunningApp, options?: ClientRequest): Promise<string | undefined> {
  const reply = await send(app, options);
  assert.equal(reply.status, 200);
  return reply.header('ratelimit-policy');
}

const PER_CLIENT = '"per-client";q=100;w=60';

describe('the recipe for reads and writes', () => {
  it('lets a client read after it has used up its writes', async () => {
    await using app = await start('Limit reads and writes separately');

    assert.deepEqual(await statusesOf(app, 31, { method: 'POST' }), { 200: 30, 429: 1 });
    assert.equal((await send(app, { method: 'PURGE' })).status, 429);
    assert.equal(await policyOf(app), '"reads";q=300;w=60');
  });
});

describe('the recipe for health checks', () => {
  it('counts everything but the health check', async () => {
    await using app = await start('Exempt a health check');

    assert.equal(await policyOf(app, { path: '/health' }), undefined);
    assert.equal(await policyOf(app, { path: '/health/../search' }), PER_CLIENT);
    assert.equal(await policyOf(app, { path: '/health', method: 'POST' }), PER_CLIENT);
  });
});

describe('the recipe for blocked and exempt clients', () => {
  const TITLE = 'Block and exempt clients';

  it('blocks and exempts the clients in the file, and no others', async () => {
    await using app = await start(TITLE);

    assert.equal((await send(app, { from: '203.0.113.9' })).status, 403);
    assert.equal((await send(app, { headers: { 'X-Api-Key': 'sk-stolen' } })).status, 403);
    assert.equal((await send(app, { headers: { Authorization: 'Bearer sk-stolen' } })).status, 403);
    assert.equal(await policyOf(app, { headers: { 'X-Api-Key': 'sk-honest' } }), PER_CLIENT);
    assert.deepEqual(await statusesOf(app, 101, { from: '198.51.100.7' }), { 200: 101 });
  });

  it('exempts a client through the admin API', async () => {
    await using app = await start(TITLE);
    const [, body, path] = /-d '(.+)' http:\/\/[\d.:]+(\S+)/.exec(PAGE.text) ?? [];
    assert.ok(body && path);
    const headers = { 'Content-Type': 'application/json' };

    await request({ port: app.adminPort, method: 'PUT', path, headers, body });
    assert.equal(await policyOf(app, { from: '192.0.2.20' }), undefined);

    await request({ port: app.adminPort, method: 'DELETE', path });
    assert.equal(await policyOf(app, { from: '192.0.2.20' }), PER_CLIENT);
  });
});

describe('the recipe with downloaded lists', () => {
  const TITLE = 'Download the addresses of Cloudflare and search engines';
  const FILES = { 'file: ': `file: ${join(ROOT, 'test/docs/addresses')}/` };

  it('lets no client of a local proxy claim an IP address', async () => {
    await using app = await start(TITLE, FILES);
    const headers = { 'CF-Connecting-IP': '66.249.66.1' };
    assert.equal(await policyOf(app, { from: '66.249.66.1', headers }), PER_CLIENT);
  });

  it('limits visitors behind Cloudflare, but not search engines', async () => {
    await using app = await start(TITLE, { '{ file: cloudflare.txt }': '127.0.0.1', ...FILES });
    const policyBehindCloudflare = (client: string) =>
      policyOf(app, { from: '66.249.66.1', headers: { 'CF-Connecting-IP': client } });

    assert.equal(await policyBehindCloudflare('66.249.66.1'), undefined);
    assert.equal(await policyBehindCloudflare('157.55.39.1'), undefined);
    assert.equal(await policyBehindCloudflare('192.0.2.1'), PER_CLIENT);
  });
});

describe('the recipes for partners', () => {
  it('raise the limit of a network', async () => {
    await using app = await start('Raise the limit of a partner');

    assert.equal(await policyOf(app, { from: '203.0.113.9' }), '"per-client";q=5000;w=60');
    assert.equal(await policyOf(app), PER_CLIENT);
  });

  it('raise the limit for a secret, and for no other API key', async () => {
    const secret = '9f2c4e7a1b8d3f6052e9c7a4b1d8f3e6a0c5b2d7e4f19a83';
    await using app = await start('Give a partner its own API key', {
      [`\${PARTNER_KEY}`]: secret,
    });
    const policyOfKey = (key: string) => policyOf(app, { headers: { 'X-Api-Key': key } });

    assert.equal(await policyOfKey(secret), '"partner";q=5000;w=60');
    assert.equal(await policyOfKey('invented'), PER_CLIENT);
    assert.equal(await policyOf(app), PER_CLIENT);
  });
});

/** Opens a session between the client and the server of the official SDK, which has two tools. */
async function openMcpSession() {
  const stack = new AsyncDisposableStack();
  const calls: string[] = [];
  const server = new McpServer({ name: 'tools', version: '1.0.0' });
  for (const tool of ['search', 'time']) {
    server.registerTool(tool, {}, () => {
      calls.push(tool);
      return { content: [] };
    });
  }

  // The transports of the SDK do not fit its own interface under `exactOptionalPropertyTypes`.
  const serverSide = new StreamableHTTPServerTransport({ sessionIdGenerator: randomUUID });
  await server.connect(serverSide as Transport);
  const upstream = stack.use(
    await startUpstream((message, response) => serverSide.handleRequest(message, response)),
  );
  const app = stack.use(
    await start('Limit the tools of an MCP server', { [APPLICATION_URL]: upstream.url }),
  );
  const client = new Client({ name: 'agent', version: '1.0.0' });
  const clientSide = new StreamableHTTPClientTransport(new URL('/mcp', app.url));
  await client.connect(clientSide as Transport);
  stack.defer(() => server.close());
  stack.defer(() => client.close());

  const headers = {
    Accept: 'application/json, text/event-stream',
    'Content-Type': 'application/json',
    'Mcp-Session-Id': clientSide.sessionId ?? '',
  };
  return {
    client,
    calls,
    post: async (body: string): Promise<number> =>
      (await request({ port: app.port, method: 'POST', path: '/mcp', headers, body })).status,
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

describe('the recipe for MCP', () => {
  it('limits the expensive tool, and keeps the session working', async () => {
    await using session = await openMcpSession();
    const { client, calls } = session;

    for (let i = 0; i < 5; i++) await client.callTool({ name: 'search' });
    await assert.rejects(client.callTool({ name: 'search' }), { code: 429 });
    for (let i = 0; i < 55; i++) await client.callTool({ name: 'time' });
    await assert.rejects(client.callTool({ name: 'time' }), { code: 429 });

    assert.equal(calls.length, 60);
    assert.equal((await client.listTools()).tools.length, 2);
  });

  const call = (id: number, more = ''): string =>
    `{"jsonrpc":"2.0","id":${id},${more}"method":"tools/call","params":{"name":"search"}}`;

  it('rejects batches', async () => {
    await using session = await openMcpSession();

    assert.equal(await session.post(call(100)), 200);
    assert.equal(await session.post(`[${call(101)},${call(102)}]`), 400);
    assert.deepEqual(session.calls, ['search']);
  });

  it('allows and counts calls with `&method=` in an argument', async () => {
    await using session = await openMcpSession();
    const search = { name: 'search', arguments: { url: '/?a&method=b&' } };

    for (let i = 0; i < 5; i++) await session.client.callTool(search);

    await assert.rejects(session.client.callTool(search), { code: 429 });
    assert.equal(session.calls.length, 5);
  });

  it('counts a call that also names another method', async () => {
    await using session = await openMcpSession();
    const post = (id: number): Promise<number> => session.post(call(id, '"method":"ping",'));

    for (let id = 100; id < 105; id++) assert.equal(await post(id), 200);
    assert.equal(await post(105), 429);
  });
});

describe('the recipe for LLM tokens', () => {
  /** Starts the recipe, which is a whole file, with a quota of 500 tokens. */
  function startWith(server: { readonly url: string }): Promise<RunningApp> {
    const title = 'Limit LLM tokens';
    untested.delete(title);
    return startInProcess(
      configOf(readRecipe(title, PAGE.path), {
        'http://127.0.0.1:8000': server.url,
        '100000/1m, 2000000/1d': '500/1m',
      }),
    );
  }

  it('counts the tokens of each API key', async () => {
    await using server = await startTokenServer({ length: () => 60 });
    await using app = await startWith(server);
    const chat = async (apiKey: string): Promise<string> => {
      const client = new OpenAI({ baseURL: `${app.url}/v1`, apiKey, maxRetries: 0 });
      const stream = await client.chat.completions.create({
        model: 'test',
        messages: [{ role: 'user', content: 'Hi' }],
        stream: true,
      });
      let text = '';
      // The client has not requested `usage`, so it does not expect an event without choices.
      for await (const { choices } of stream) {
        text += choices[0]?.delta.content ?? assert.fail('an event without text');
      }
      return text;
    };

    assert.equal(await chat('sk-1'), ' token'.repeat(60));
    // Each call uses 80 tokens, so the seventh call of this key gets the last 20.
    await assert.rejects(async () => {
      for (let i = 0; i < 7; i++) await chat('sk-1');
    }, RateLimitError);
    assert.equal(await chat('sk-2'), ' token'.repeat(60));
  });

  it('forwards only the API key that it counts by', async () => {
    await using server = await startUpstream(({ headers }, response) => {
      response.end(JSON.stringify([headers.authorization, headers['x-api-key']]));
    });
    await using app = await startWith(server);
    const headers = { Authorization: 'Bearer made-up', 'X-Api-Key': 'sk-1' };

    const reply = await request({ port: app.port, path: '/v1/models', headers });

    assert.deepEqual(reply.json(), ['Bearer made-up', null]);
  });
});
