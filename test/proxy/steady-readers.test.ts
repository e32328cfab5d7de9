/**
 * `streamIdleTimeout` bounds the pauses of a client, and not the time that it takes to read a
 * response. That also holds when the upstream has finished, and Sluice holds the rest of the body.
 */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { describe, test } from 'node:test';
import { UNLIMITED } from '../../src/limiter/deciding/request-decision.ts';
import { FAIR_BUFFER_BYTES } from '../../src/proxy/buffered-response.ts';
import { FRAMES, frame, get, RawHttp2Client, uint32 } from '../support/clients/raw-http2.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { limitSet } from '../support/stand-ins/limit-set.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { VirtualClockForSockets } from '../support/time/virtual-clock-for-sockets.ts';

const TIMEOUT_MS = 8_000;
/** One pause is within the timeout, and two are not. */
const PAUSE_MS = 6_000;
const HTTP2_WINDOW_BYTES = 65_535;
/** A Unix socket holds less than this, so a client that reads as much makes Sluice write more. */
const PORTION_BYTES = 320_000;
const HAS_SMALL_SOCKETS =
  process.platform === 'linux' &&
  Number(readFileSync('/proc/sys/net/core/wmem_default', 'utf8')) < 250_000;

/**
 * Starts a proxy whose upstream sends `bodyBytes`. Its limit has `fair`, so the proxy reads up to
 * 1 MiB ahead of the client, and releases the limit when the upstream has finished.
 */
async function start(t: TestContext, bodyBytes: number) {
  const upstream = await startUpstream((_, response) => response.end(Buffer.alloc(bodyBytes)));
  t.after(() => upstream.close());
  let isReleased = false;
  const fairHold = {
    release(): void {
      isReleased = true;
    },
  };
  const clock = new VirtualClockForSockets();
  const proxy = await startProxyOnly(t, {
    clock,
    servers: [upstream.url],
    limits: limitSet(() => ({ ...UNLIMITED, fairHold })),
    server: { streamIdleTimeoutMs: TIMEOUT_MS },
    upstream: { timeoutMs: TIMEOUT_MS, bodyTimeoutMs: TIMEOUT_MS },
  });
  return {
    ...proxy,
    upstreamFinished: () => eventually('the end of the upstream response', () => isReleased),
    /** Lets the client pause, and asserts that its request is still in flight afterwards. */
    pause(): void {
      clock.advance(PAUSE_MS);
      assert.deepEqual(
        proxy.events.map(({ error }) => error),
        [],
      );
    },
  };
}

describe('a client that reads a complete response slowly but steadily is not cut off', () => {
  test('with HTTP/2', async (t) => {
    const portionBytes = 100;
    const bodyBytes = HTTP2_WINDOW_BYTES + 5 * portionBytes;
    const { port, event, upstreamFinished, pause } = await start(t, bodyBytes);
    const client = await RawHttp2Client.connect(t, port);
    const received = (): number =>
      client.ofType(FRAMES.data, 1).reduce((sum, { payload }) => sum + payload.length, 0);
    client.send(get(1));
    await upstreamFinished();

    for (let bytes = HTTP2_WINDOW_BYTES + portionBytes; bytes <= bodyBytes; bytes += portionBytes) {
      pause();
      client.send(frame(FRAMES.windowUpdate, 0, 0, uint32(portionBytes)));
      client.send(frame(FRAMES.windowUpdate, 0, 1, uint32(portionBytes)));
      await eventually('the next portion', () => received() === bytes);
    }

    const { status, error } = await event(0);
    assert.deepEqual({ status, error }, { status: 200, error: undefined });
  });

  // The buffers of TCP grow to megabytes, so they would take the whole response.
  const skip = !HAS_SMALL_SOCKETS && 'the size of the buffer of a Unix socket does not fit';
  test('with HTTP/1.1', { skip }, async (t) => {
    const { gateway, event, upstreamFinished, pause } = await start(t, FAIR_BUFFER_BYTES);
    const path = join(temporaryFolder('reader'), 'proxy.sock');
    await gateway.listen({ host: `unix:${path}`, port: 0 });
    const socket = connect(path);
    t.after(() => socket.destroy());
    const readUpTo = (bytes: number): Promise<unknown> =>
      eventually('the next portion', () => {
        if (socket.bytesRead < bytes) socket.read();
        return socket.bytesRead >= bytes;
      });
    socket.write('GET / HTTP/1.1\r\nHost: h\r\n\r\n');
    await upstreamFinished();

    pause();
    await readUpTo(socket.bytesRead + PORTION_BYTES);
    pause();
    await readUpTo(FAIR_BUFFER_BYTES);

    const { status, error } = await event(0);
    assert.deepEqual({ status, error }, { status: 200, error: undefined });
  });
});
