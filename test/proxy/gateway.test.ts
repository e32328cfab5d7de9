/** Tests how a gateway shuts down, and how it takes over a new configuration. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { describe, test } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { seededRandom } from '../../src/base/random.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import { Gateway } from '../../src/proxy/gateway.ts';
import { parseResponse, RawClient, rawRequest, values } from '../support/clients/raw-http.ts';
import { route, SERVER, snapshotOf, startProxyOnly } from '../support/instances/proxy.ts';
import { freePort } from '../support/machine/free-port.ts';
import { errorLogOf } from '../support/stand-ins/error-log.ts';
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

  test('a snapshot applies from the next request; unchanged servers stay connected', async (t) => {
    const connections = { a: 0, b: 0 };
    await using a = await startUpstream((_req, res) => res.end('a'));
    await using b = await startUpstream((_req, res) => res.end('b'));
    a.server.on('connection', () => connections.a++);
    b.server.on('connection', () => connections.b++);
    const { port, gateway } = await startProxyOnly(t, { servers: [a.url] });
    assert.equal((await rawRequest(t, port, GET)).body, 'a');
    gateway.apply(snapshotOf({ servers: [a.url], routes: [route({ name: 'renamed' })] }));
    assert.equal((await rawRequest(t, port, GET)).body, 'a');
    assert.equal(connections.a, 1, 'the connection was kept');
    gateway.apply(snapshotOf({ servers: [b.url] }));
    assert.equal((await rawRequest(t, port, GET)).body, 'b');
    await eventually('the connection to the removed server to close', () => a.sockets.size === 0);
  });

  test('an exchange in progress on a removed server finishes', async (t) => {
    const waiting: ServerResponse[] = [];
    await using a = await startUpstream((_req, res) => void waiting.push(res));
    await using b = await startUpstream((_req, res) => res.end('b'));
    const { port, gateway } = await startProxyOnly(t, { servers: [a.url] });
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await eventually('the request', () => waiting.length === 1);
    gateway.apply(snapshotOf({ servers: [b.url] }));
    waiting[0]?.end('from a');
    await raw.until((text) => text.endsWith('from a'));
    await eventually('the connection to close', () => a.sockets.size === 0);
  });
});

test('a port in use is reported in one line', async (t) => {
  const { port } = await startProxyOnly(t, {});
  const second = new Gateway({
    clock: systemClock,
    random: seededRandom(1),
    telemetry: silentTelemetry,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    server: SERVER,
    snapshot: snapshotOf({}),
    connectionBytes: 1_000_000,
  });
  await assert.rejects(second.listen({ host: '127.0.0.1', port }), (error: Error) => {
    assert.equal((error as Error & { code: string }).code, 'SLUICE_LISTEN');
    assert.match(
      error.message,
      new RegExp(`^cannot listen on 127\\.0\\.0\\.1:${port}: address in use`),
    );
    assert.ok(!error.message.includes('\n'));
    return true;
  });
});
