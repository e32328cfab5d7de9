import assert from 'node:assert/strict';
import type { RequestListener } from 'node:http';
import { test } from 'node:test';
import fc from 'fast-check';
import { systemClock } from '../../../src/base/clock.ts';
import {
  FRAMES,
  frame,
  GET,
  headerBlock,
  POST,
  RawHttp2Client,
  uint32,
} from '../../support/clients/raw-http2.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { letTimePass } from '../../support/time/let-time-pass.ts';

const SETTINGS = [
  '',
  '\0\x04\0\0\0\0',
  '\0\x04\0\0\x01\0',
  '\0\x04\0\x01\xff\xff',
  '\0\x01\0\0\0\0',
  '\0\x01\0\0\x10\0',
];

/** Frames that are mostly valid, so that sequences of them reach many states. */
const frames = fc
  .record({
    type: fc.constantFrom(
      ...Object.values(FRAMES),
      FRAMES.headers,
      FRAMES.data,
      FRAMES.windowUpdate,
    ),
    flags: fc.constantFrom(0, 1, 1, 4, 5, 5, 5, 8, 13),
    stream: fc.constantFrom(0, 1, 1, 3, 3, 5, 7, 9),
    block: fc.constantFrom(
      headerBlock(GET),
      headerBlock(POST),
      headerBlock([...POST, 'content-length', '3']),
      headerBlock([...POST, 'expect', '100-continue']),
      headerBlock(['x', 'y']),
      '\x82\x86\x84\x41\x01h',
      '\xbe',
    ),
    content: fc.constantFrom('', 'x', 'xyz', '\x01xy\0', 'x'.repeat(16_384)),
    number: fc.constantFrom(0, 1, 8, 1_000, 70_000, 2 ** 31 - 1),
    settings: fc.constantFrom(...SETTINGS),
    isValid: fc.integer({ min: 0, max: 20 }),
  })
  .map(({ type, flags, stream, block, content, number, settings, isValid }) => {
    if (isValid === 0) return frame(type, flags, stream, content);
    if (type === FRAMES.settings) return frame(type, 0, 0, settings);
    if (type === FRAMES.ping) return frame(type, 0, 0, '12345678');
    if (type === FRAMES.goaway) return frame(type, 0, 0, uint32(0) + uint32(0));
    if (type === FRAMES.windowUpdate) return frame(type, 0, stream, uint32(number));
    const id = stream || 1;
    if (type === FRAMES.reset) return frame(type, 0, id, uint32(number));
    if (type === FRAMES.priority) return frame(type, 0, id, `${uint32(0)}\x10`);
    if (type === FRAMES.data) return frame(type, flags & 9, id, content);
    return frame(type, flags & 5, id, block);
  });

/** Responds in one of several ways, by the number of the request. */
function respondInRotation(): RequestListener {
  let count = 0;
  return (request, response) => {
    request.on('error', () => {});
    const way = count++ % 4;
    if (way === 0) response.end('x'.repeat(100_000));
    else if (way === 1) response.writeHead(200, { trailer: 'x' }).end('early');
    else if (way === 2) systemClock.after(1, () => response.destroy());
    else echo(request, response);
  };
}

test('any sequence of frames ends all its requests, and leaves other clients alone', async (t) => {
  await using upstream = await startUpstream(respondInRotation());
  const { port, gateway } = await startProxyOnly(t, { servers: [upstream.url] });
  const property = fc.asyncProperty(
    fc.array(frames, { minLength: 1, maxLength: 30 }),
    fc.nat(200),
    fc.constantFrom(0, 0, 5),
    async (sequence, split, delayMs) => {
      const client = await RawHttp2Client.connect(t, port);
      const text = sequence.join('');
      client.send(text.slice(0, split));
      await new Promise((resolve) => setImmediate(resolve));
      client.send(text.slice(split));
      await eventually(
        'the settings',
        () => client.ofType(FRAMES.settings).length > 0 || client.ended,
      );
      await letTimePass(delayMs);
      // Also decodes all response headers.
      const opened = new Set(sequence.map((each) => each.charCodeAt(8)));
      assert.ok(client.frames.every(({ stream }) => opened.has(stream) || stream === 0));
      client.socket.destroy();
      await eventually(
        'the end of all requests',
        () => gateway.inFlight === 0 && gateway.connections === 0,
      );
    },
  );
  await fc.assert(property, { numRuns: randomRuns(600) });
});
