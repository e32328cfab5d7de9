/** Tests that time limits end on time, although the gateway reads the time only at its ticks. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { seededRandom } from '../../src/base/random.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import { Gateway } from '../../src/proxy/gateway.ts';
import { parseResponse, RawClient } from '../support/clients/raw-http.ts';
import { SERVER, snapshotOf } from '../support/instances/proxy.ts';
import { errorLogOf } from '../support/stand-ins/error-log.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

/** With this timeout, the gateway ticks every 500 ms. */
const TIMEOUT_MS = 4_000;

/** Starts a gateway that begins to listen a minute after it was created, and connects to it. */
async function startSlowly(t: TestContext) {
  const clock = new VirtualClock();
  clock.endOfIteration = (fn) => systemClock.endOfIteration(fn);
  const responses: ServerResponse[] = [];
  const upstream = await startUpstream((request, response) => {
    request.resume().on('end', () => responses.push(response));
  });
  t.after(() => upstream.close());
  const snapshot = (timeoutMs: number) =>
    snapshotOf({ servers: [upstream.url], upstream: { timeoutMs } });
  const gateway = new Gateway({
    clock,
    random: seededRandom(1),
    telemetry: silentTelemetry,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    server: SERVER,
    snapshot: snapshot(TIMEOUT_MS),
    connectionBytes: 100_000_000,
  });
  clock.advance(60_000);
  const { port } = await gateway.listen({ host: '127.0.0.1', port: 0 });
  t.after(() => gateway.drain(0));
  const raw = await RawClient.open(t, port);
  await eventually('the connection', () => gateway.connections === 1);

  return {
    clock,
    reload: (timeoutMs: number) => gateway.apply(snapshot(timeoutMs)),
    /** Sends a body that is too large to be collected, and waits until the server has it. */
    async upload(): Promise<void> {
      raw.send(
        `POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 150000\r\n\r\n${'x'.repeat(150_000)}`,
      );
      await eventually('the upload', () => responses.length > 0 || raw.text !== '');
    },
    /** Lets the server respond after `ms`, and returns the status that the client gets. */
    async respondAfter(ms: number): Promise<number> {
      clock.advance(ms);
      responses[0]?.end();
      return parseResponse(await raw.until((text) => text.includes('\r\n\r\n'))).status;
    },
  };
}

test('the first upload after a slow start has the whole timeout', async (t) => {
  const { upload, respondAfter } = await startSlowly(t);
  await upload();
  assert.equal(await respondAfter(TIMEOUT_MS), 200);
});

test('the first upload after a slow start times out if the server is late', async (t) => {
  const { upload, respondAfter } = await startSlowly(t);
  await upload();
  assert.equal(await respondAfter(TIMEOUT_MS + 1_000), 504);
});

test('the first connection after a slow start has the whole headersTimeout', async (t) => {
  const { clock, upload, respondAfter } = await startSlowly(t);
  clock.advance(SERVER.headersTimeoutMs);
  await upload();
  assert.equal(await respondAfter(0), 200);
});

test('an upload after a reload that shortens the ticks has the whole new timeout', async (t) => {
  const { clock, reload, upload, respondAfter } = await startSlowly(t);
  clock.advance(999);
  reload(200);
  await upload();
  assert.equal(await respondAfter(200), 200);
});

test('an upload after a reload that shortens the ticks times out by the new timeout', async (t) => {
  const { reload, upload, respondAfter } = await startSlowly(t);
  reload(200);
  await upload();
  assert.equal(await respondAfter(250), 504);
});

test('an upload before a reload that shortens the ticks keeps its whole timeout', async (t) => {
  const { clock, reload, upload, respondAfter } = await startSlowly(t);
  clock.advance(999);
  await upload();
  reload(200);
  assert.equal(await respondAfter(TIMEOUT_MS), 200);
});
