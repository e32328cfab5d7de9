/** A gateway that shuts down finishes its requests, and closes its connections. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { describe, test } from 'node:test';
import { parseResponse, RawClient, values } from '../support/clients/raw-http.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { freePort } from '../support/machine/free-port.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';

const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';

describe('lifecycle', { concurrency: true }, () => {
  test('draining ends requests with Connection: close, and refuses new connections', async (t) => {
    const waiting: ServerResponse[] = [];
    await using upstream = await startUpstream((_req, res) => void waiting.push(res));
    const port = await freePort();
    const { gateway } = await startProxyOnly(t, { port, servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await eventually('the request', () => waiting.length === 1);
    assert.equal(gateway.inFlight, 1);
    const drained = gateway.drain(5_000);
    await assert.rejects(RawClient.open(t, port), { code: 'ECONNREFUSED' });
    waiting[0]?.end('bye');
    const response = parseResponse(await raw.closed());
    assert.equal(response.body, 'bye');
    assert.deepEqual(values(response.fields, 'connection'), ['close']);
    assert.equal(await drained, true);
    assert.equal(gateway.inFlight, 0);
  });

  test('an idle connection accepts another request early in the shutdown', async (t) => {
    await using upstream = await startUpstream((_req, res) => res.end('ok'));
    const port = await freePort();
    const { gateway } = await startProxyOnly(t, { port, servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await raw.until((text) => text.endsWith('ok'));
    const drained = gateway.drain(8_000);
    await assert.rejects(RawClient.open(t, port), { code: 'ECONNREFUSED' });
    assert.equal(raw.ended, false);
    raw.text = '';
    raw.send(GET);
    const response = parseResponse(await raw.closed());
    assert.equal(response.body, 'ok');
    assert.deepEqual(values(response.fields, 'connection'), ['close']);
    assert.equal(await drained, true);
  });

  test('a shutdown does not reset an upload that was answered early', async (t) => {
    const { clock, skip } = manualMonotonicClock();
    const { port, gateway } = await startProxyOnly(t, { clock, routes: [] });
    const [idle, uploader] = [await RawClient.open(t, port), await RawClient.open(t, port)];
    uploader.send('POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 4000000\r\n\r\n');
    await uploader.closed();
    const drained = gateway.drain(25_000);
    skip(2_000);
    await idle.closed();

    // Many clients read the response only after the whole upload.
    uploader.socket.end(Buffer.alloc(4_000_000));
    await eventually('the end of the upload', () => uploader.socket.destroyed);
    assert.equal(uploader.failed, false);
    assert.equal(await drained, true);
  });

  test('idle connections are closed after a short grace period', async (t) => {
    await using upstream = await startUpstream((_req, res) => res.end('ok'));
    const { port, gateway } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await raw.until((text) => text.endsWith('ok'));
    assert.equal(await gateway.drain(400), true);
    await raw.closed();
  });

  test('requests that do not finish in time are aborted', async (t) => {
    await using upstream = await startUpstream(() => {});
    const { port, gateway, event } = await startProxyOnly(t, { servers: [upstream.url] });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await eventually('the request', () => gateway.inFlight === 1);
    assert.equal(await gateway.drain(100), false);
    await raw.closed();
    assert.equal((await event(0)).error, 'drained');
  });

  test('draining an idle server ends immediately', async (t) => {
    const { gateway } = await startProxyOnly(t, {});
    assert.equal(await gateway.drain(60_000), true);
  });
});
