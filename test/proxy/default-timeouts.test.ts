/** The default time limits, in virtual time. */
import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { defaultsOf } from '../../src/config/reading/config-reader.ts';
import { serverSettings } from '../../src/config/schema/server.ts';
import { upstreamSettings } from '../../src/config/schema/upstreams.ts';
import { parseResponse, RawClient } from '../support/clients/raw-http.ts';
import type { ProxyOptions, RunningProxy } from '../support/instances/proxy.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { respondWith, startRawUpstream } from '../support/stand-ins/raw-upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { repeatUntil } from '../support/time/repeat-until.ts';

const OK = 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok';
const GET = 'GET / HTTP/1.1\r\nHost: h\r\n\r\n';
const UPLOAD = 'POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n';
const MINUTE = 60_000;

/**
 * A gateway with the default settings. Time passes in steps, and data that has arrived is read in
 * between.
 */
async function start(
  t: TestContext,
  servers: string[],
  options: ProxyOptions = {},
): Promise<RunningProxy & { pass(ms: number): void }> {
  const clock = new VirtualClock();
  clock.endOfIteration = (fn) => systemClock.endOfIteration(fn);
  const server = { ...defaultsOf(serverSettings.settings), maxConnectionsPerClient: 100 };
  const upstream = { ...defaultsOf(upstreamSettings.settings), servers };
  const gateway = await startProxyOnly(t, { server, upstream, clock, ...options });
  return { ...gateway, pass: (ms) => clock.advance(ms) };
}

/** Uploads `bytes` per minute for `minutes`, or until the connection is closed. */
async function upload(
  raw: RawClient,
  pass: (ms: number) => void,
  minutes: number,
  bytes: number,
  read: () => number,
) {
  for (let i = 1; i <= minutes; i++) {
    const before = read();
    raw.send(`${bytes.toString(16)}\r\n${'x'.repeat(bytes)}\r\n`);
    await repeatUntil(
      'the data',
      () => read() >= before + bytes || raw.ended,
      () => pass(50),
    );
    if (raw.ended) return i;
    for (let second = 0; second < 60; second++) pass(1_000);
    await new Promise((resume) => setImmediate(resume));
  }
  return minutes;
}

describe('with the default time limits', () => {
  test("an hour's upload, a response after 9 minutes and a 4-minute pause work", async (t) => {
    let received = 0;
    let respond: ((text: string) => void) | undefined;
    await using upstream = await startRawUpstream((socket) =>
      socket.on('data', (chunk) => {
        received += chunk.length;
        if (chunk.toString('latin1').endsWith('0\r\n\r\n'))
          respond = (text) => void socket.write(text);
      }),
    );
    const { port, pass } = await start(t, [upstream.url]);
    const raw = await RawClient.open(t, port);
    raw.send(UPLOAD);
    assert.equal(await upload(raw, pass, 60, 350_000, () => received), 60);
    raw.send('0\r\n\r\n');
    await eventually('the end of the request', () => respond !== undefined);
    pass(9 * MINUTE);
    respond?.(OK.slice(0, -1));
    await raw.until((text) => text.endsWith('o'));
    pass(4 * MINUTE);
    respond?.(OK.slice(-1));
    assert.equal(parseResponse(await raw.until((text) => text.endsWith('ok'))).status, 200);
  });

  for (const [when, early] of [
    ['before', ''],
    ['after', 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n'],
  ] as const) {
    test(`an upload of 1 KB/s ends after 6 minutes, ${when} the response begins`, async (t) => {
      let received = 0;
      await using upstream = await startRawUpstream((socket) => {
        socket.once('data', () => socket.write(early));
        socket.on('data', (chunk) => {
          received += chunk.length;
        });
      });
      const { port, pass, event } = await start(t, [upstream.url]);
      const raw = await RawClient.open(t, port);
      raw.send(UPLOAD);
      assert.ok((await upload(raw, pass, 60, 60_000, () => received)) <= 8);
      assert.equal((await event(0)).error, 'request_timeout');
      await eventually('the end of the upstream connection', () => upstream.sockets.size === 0);
    });
  }

  test('a server that stops reading an upload is given up after 2 minutes', async (t) => {
    let isPaused = false;
    await using upstream = await startRawUpstream((socket) =>
      socket.once('data', () => {
        socket.pause();
        isPaused = true;
      }),
    );
    const { port, pass, event, events } = await start(t, [upstream.url]);
    const raw = await RawClient.open(t, port);
    raw.send(`POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 100000000\r\n\r\n`);
    raw.socket.write(Buffer.alloc(20_000_000));
    await eventually('the request', () => isPaused);
    let passed = 0;
    await repeatUntil(
      'the end of the request',
      () => events.length > 0,
      () => {
        pass(5_000);
        passed += 5_000;
      },
    );
    assert.ok(passed >= 120_000);
    const { status, upstreamError } = await event(0);
    assert.deepEqual(
      [status, upstreamError?.cause],
      [504, 'the server did not read any of the request body for 2m'],
    );
  });

  test('a hanging server gets a probe every 10 seconds, also if clients give up', async (t) => {
    let hung = 0;
    let isHung = true;
    await using hanging = await startRawUpstream((socket) =>
      socket.on('data', () => {
        hung++;
        if (!isHung) socket.write(OK);
      }),
    );
    await using working = await startRawUpstream(respondWith(OK));
    const { port, pass, events } = await start(t, [hanging.url, working.url]);
    /**
     * One request per second, whose client waits 5 s.
     * @returns how many the hanging server got
     */
    const load = async (seconds: number): Promise<number> => {
      const before = hung;
      for (let i = 0; i < seconds; i++) {
        const seen = hung;
        const raw = await RawClient.open(t, port);
        raw.send(GET);
        await eventually('the request', () => hung > seen || raw.text.endsWith('ok'));
        if (isHung && hung > seen) {
          const count = events.length;
          raw.socket.destroy();
          await eventually('the end of the request', () => events.length > count);
        }
        pass(1_000);
      }
      return hung - before;
    };
    assert.ok((await load(30)) >= 14);
    assert.ok((await load(40)) <= 5);
    const { status, upstreamError } = events.find((event) => event.status !== 200) ?? {};
    assert.deepEqual([status, upstreamError?.server], [499, hanging.url]);
    isHung = false;
    await load(10);
    assert.equal(await load(20), 10);
  });

  test('a request that loses its connection after 30 seconds is not repeated', async (t) => {
    let requests = 0;
    const sockets = new Set<{ destroy(): void }>();
    const serve = (socket: Socket): void => {
      socket.once('data', () => {
        requests++;
        sockets.add(socket);
      });
    };
    await using a = await startRawUpstream(serve);
    await using b = await startRawUpstream(serve);
    const { port, pass, event } = await start(t, [a.url, b.url]);
    const raw = await RawClient.open(t, port);
    raw.send(GET);
    await eventually('the request', () => requests === 1);
    pass(31_000);
    for (const socket of sockets) socket.destroy();
    assert.equal((await event(0)).status, 502);
    assert.equal(requests, 1);
  });
});
