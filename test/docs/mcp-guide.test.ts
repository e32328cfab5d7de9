/** Runs the guide to MCP between the client and the server of the official SDK. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { describe, it } from 'node:test';
import { Client } from '@modelcontextprotocol/sdk/client/index.js';
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js';
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js';
import { StreamableHTTPServerTransport } from '@modelcontextprotocol/sdk/server/streamableHttp.js';
import type { Transport } from '@modelcontextprotocol/sdk/shared/transport.js';
import { parse } from 'yaml';
import { startApp } from '../support/app.ts';
import { request, startUpstream } from '../support/http.ts';
import { readRecipe } from './markdown.ts';

const RECIPE = readRecipe('Limit tool calls', 'docs/guides/limit-mcp-tools.md');

/** Opens a session with a server that has two tools, through the configuration of the guide. */
async function openSession() {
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
    await startApp(parse(RECIPE.replace('http://127.0.0.1:3000', upstream.url))),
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

describe('the guide to MCP', () => {
  it('limits the expensive tool, and keeps the session working', async () => {
    await using session = await openSession();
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

  it('rejects batches and ambiguous bodies', async () => {
    await using session = await openSession();

    assert.equal(await session.post(call(100)), 200);
    assert.equal(await session.post(`[${call(101)},${call(102)}]`), 400);
    assert.equal(await session.post(call(103, '"url":"/?a&method=b&",')), 400);
    assert.deepEqual(session.calls, ['search']);
  });

  it('counts a call that also names another method', async () => {
    await using session = await openSession();
    const post = (id: number): Promise<number> => session.post(call(id, '"method":"ping",'));

    for (let id = 100; id < 105; id++) assert.equal(await post(id), 200);
    assert.equal(await post(105), 429);
  });
});
