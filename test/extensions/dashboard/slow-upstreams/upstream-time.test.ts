/** Which time of an upstream counts for a client, through a real proxy whose time stands still. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { request as send } from 'node:http';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { hashText } from '../../../../src/request/keys/key-hash.ts';
import { request } from '../../../support/clients/http.ts';
import { logLines, startInProcess } from '../../../support/instances/app.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { systemClockWith } from '../../../support/time/system-clock-with.ts';

const GLOBEX = hashText('globex');
const EVENTS = { 'content-type': 'text/event-stream' };

/** Starts a proxy whose upstream responds, and whose time passes, only when the test says so. */
async function start(t: TestContext, limit: object = {}, log: object = {}) {
  let now = 1_000;
  const clock = systemClockWith({ monotonic: () => now });
  const backend = await startUpstream(() => {});
  t.after(() => backend.close());
  const app = await startInProcess(
    {
      log,
      upstreams: { app: { servers: [backend.url] } },
      routes: [{ upstream: 'app', limits: ['all', 'tenant'] }],
      limits: {
        all: { key: 'global', rate: '1000/1m' },
        tenant: { key: 'header:x-tenant', rate: '100000/1m', ...limit },
      },
    },
    clock,
  );
  t.after(() => app[Symbol.asyncDispose]());

  /** Sends a request, and returns as soon as the upstream has it. */
  async function call(tenant: string, path = '/', body = '', more: OutgoingHttpHeaders = {}) {
    const headers = { 'x-tenant': tenant, 'content-type': 'application/json', ...more };
    const method = body === '' ? 'GET' : 'POST';
    const arrived = once(backend.server, 'request');
    const client = send({ port: app.port, host: '127.0.0.1', path, method, headers, agent: false });
    client.on('error', () => {}).end(body);
    const response = Promise.withResolvers<IncomingMessage>();
    client.once('response', response.resolve).once('upgrade', response.resolve);

    const [, upstream] = (await arrived) as [IncomingMessage, ServerResponse];
    return { client, upstream, response: response.promise };
  }

  async function ranking(): Promise<readonly (readonly [key: string, ms: number])[]> {
    const reply = await request({ port: app.adminPort, path: '/v1/top?limit=tenant' });
    const { upstreamMs = [] } = reply.json() as { upstreamMs?: { key: string; count: number }[] };
    return upstreamMs.map(({ key, count }) => [key, count]);
  }

  const logged = () => logLines(app).filter(({ msg }) => msg === 'request');
  return {
    call,
    ranking,
    logged,
    pass: (ms: number): void => {
      now += ms;
    },
    ended: (count: number) => eventually('the end', () => logged().length === count),
  };
}

describe('the time of an upstream', () => {
  it('counts while requests are running, and only once', async (t) => {
    const { call, pass, ranking, ended, logged } = await start(t);
    const light = await call('light');
    pass(5);
    light.upstream.end();
    await ended(1);

    const reports = [await call('globex'), await call('globex')];
    pass(3_000);
    await eventually('running time', async () => (await ranking())[0]?.[1] === 6_000);

    pass(1_000);
    for (const { upstream } of reports) upstream.end();
    await ended(3);
    assert.deepEqual(await ranking(), [
      [GLOBEX, 8_000],
      [hashText('light'), 5],
    ]);
    assert.equal(logged().at(-1)?.['clientKey'], GLOBEX);
  });

  it('counts until the client leaves', async (t) => {
    const { call, pass, ranking, ended, logged } = await start(t, {}, { keys: 'none' });
    const { client } = await call('globex');
    pass(300);
    client.destroy();
    await ended(1);
    assert.deepEqual(await ranking(), [[GLOBEX, 300]]);
    assert.equal(logged()[0]?.['clientKey'], undefined);
  });

  const llm = { cost: 'llm-tokens' };
  const streams = [
    ['an event stream until its header', {}, '/events', '', 100],
    ['an event stream after a POST until its header', {}, '/graphql', '{}', 100],
    ['a metered LLM call until its end', llm, '/generate-text', '{}', 2_100],
    ['an unmetered LLM call until its end', {}, '/v1/chat/completions', '{}', 2_100],
  ] as const;
  for (const [what, limit, path, body, ms] of streams) {
    it(`counts ${what}`, async (t) => {
      const { call, pass, ranking, ended } = await start(t, limit);
      const { upstream, response } = await call('globex', path, body);
      pass(100);
      upstream.writeHead(200, EVENTS).write('data: {}\n\n');
      (await response).resume();
      pass(2_000);
      upstream.end();
      await ended(1);
      assert.deepEqual(await ranking(), [[GLOBEX, ms]]);
    });
  }

  it('counts an LLM call until its end after its client has left', async (t) => {
    const { call, pass, ranking, ended } = await start(t, llm);
    const { client, upstream, response } = await call('globex', '/v1/chat/completions', '{}');
    upstream.writeHead(200, EVENTS).write('data: {}\n\n');
    (await response).on('error', () => {});
    pass(100);
    client.destroy();
    await eventually('the disconnect', async () => (await ranking()).length === 1);

    pass(2_000);
    upstream.end();
    await ended(1);
    assert.deepEqual(await ranking(), [[GLOBEX, 2_100]]);
  });

  it('counts a WebSocket until its header', async (t) => {
    const { call, pass, ranking, ended } = await start(t);
    const upgrade = { connection: 'upgrade', upgrade: 'websocket' };
    const { upstream, response } = await call('globex', '/', '', upgrade);
    pass(100);
    upstream.writeHead(101, upgrade).flushHeaders();
    const { socket } = await response;
    pass(2_000);
    socket.destroy();
    upstream.destroy();
    await ended(1);
    assert.deepEqual(await ranking(), [[GLOBEX, 100]]);
  });
});
