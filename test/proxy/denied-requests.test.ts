/** How a 429 reaches the client: with pipelining, HEAD, 100 Continue and during an upload. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { formatRequest, HttpConnection, request } from '../support/clients/http.ts';
import { startInProcess } from '../support/instances/app.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { config, QUOTA } from './one-limit.ts';

describe('limits over HTTP', { concurrency: 3 }, () => {
  it('decide pipelined requests one by one, and respond in order', async () => {
    await using upstream = await startUpstream((message, response) => {
      // Later requests get faster responses.
      systemClock.after(20 - Number(message.url?.slice(1)), () => response.end(message.url));
    });
    await using gateway = await startInProcess(config(upstream, '10/1h'));
    await using connection = await HttpConnection.open(gateway.port);
    const paths = Array.from({ length: 15 }, (_, i) => `/${i}`);
    connection.write(
      Buffer.concat(paths.map((path) => formatRequest({ port: gateway.port, path }))),
    );
    for (const [i, path] of paths.entries()) {
      const reply = await connection.readReply();
      assert.equal(reply.status, i < 10 ? 200 : 429);
      if (i < 10) assert.equal(reply.text(), path);
      assert.equal(reply.header('ratelimit')?.startsWith(`"l";a=${Math.max(0, 9 - i)};`), true);
    }
    assert.equal(connection.ended, false);
    assert.equal(upstream.requests, 10);
  });

  it('deny with 429 problem+json and Retry-After; HEAD gets the same without a body', async () => {
    await using upstream = await startUpstream();
    await using gateway = await startInProcess(config(upstream, '1/1h'));
    assert.equal((await request({ port: gateway.port, method: 'HEAD' })).status, 200);
    const denied = await request({ port: gateway.port });
    const head = await request({ port: gateway.port, method: 'HEAD' });
    for (const reply of [denied, head]) {
      assert.equal(reply.status, 429);
      assert.equal(reply.header('content-type'), 'application/problem+json');
      assert.match(reply.header('retry-after') ?? '', /^[1-9]\d*$/);
      assert.equal(reply.header('ratelimit-policy'), '"l";q=1;w=3600');
    }
    const body = denied.json() as { type: string; 'violated-policies': string[] };
    assert.deepEqual([body.type, body['violated-policies']], [QUOTA, ['l']]);
    assert.equal(head.body.length, 0);
    assert.equal(head.header('content-length'), String(denied.body.length));
  });

  it('do not send 100 Continue for a denied request', async () => {
    await using upstream = await startUpstream(async (message, response) => {
      for await (const _ of message);
      response.end('got it');
    });
    await using gateway = await startInProcess(config(upstream, '1/1h'));
    const head = formatRequest({
      port: gateway.port,
      method: 'PUT',
      headers: { Expect: '100-continue', 'Content-Length': '5' },
    });
    await using connection = await HttpConnection.open(gateway.port);
    connection.write(head);
    assert.equal((await connection.readHead()).status, 100);
    connection.write('hello');
    const accepted = await connection.readReply();
    assert.deepEqual([accepted.status, accepted.text()], [200, 'got it']);

    connection.write(head);
    const denied = await connection.readReply();
    assert.deepEqual([denied.status, denied.interim.length], [429, 0]);
    assert.equal(upstream.requests, 1);
  });

  it('deny a large upload while it is being sent; the client can read the response', async () => {
    await using upstream = await startUpstream(async (message, response) => {
      let size = 0;
      for await (const piece of message) size += (piece as Buffer).length;
      response.end(String(size));
    });
    await using gateway = await startInProcess(config(upstream, '1/1h'));
    const body = Buffer.alloc(8 * 1024 * 1024, 'x');
    const sent = await request({ port: gateway.port, method: 'POST', body });
    assert.deepEqual([sent.status, sent.text()], [200, String(body.length)]);
    const denied = await request({ port: gateway.port, method: 'POST', body });
    assert.deepEqual([denied.status, denied.complete], [429, true]);
    assert.equal((denied.json() as { type: string }).type, QUOTA);
    assert.equal(upstream.requests, 1);
  });
});
