/** Tests how a body that a limit reads is kept in memory while it arrives, and how it is joined. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { runAtOnce } from '../../../src/base/steps.ts';
import { ownCopy } from '../../../src/http/read-buffer.ts';
import { RequestBody } from '../../../src/proxy/forwarding/request-body.ts';

/** Passes chunks of these sizes to a body that is being collected, and ends it. */
function receive(sizes: readonly number[]) {
  const request = { received: 0, complete: false, trailers: [], consume() {} };
  const body = new RequestBody(request as never, {} as never, undefined, {} as never);
  const joins: Generator<void, void, void>[] = [];
  const contents: Buffer[] = [];
  const reader = {
    bodyMoved() {},
    bodyStreams: () => assert.fail('the body is too large'),
    bodyBuffered: (content: Buffer) => contents.push(content),
    runInSteps: (steps: Generator<void, void, void>) => joins.push(steps),
  };
  const collect = () => body.collect(reader, Number.POSITIVE_INFINITY);
  collect();

  const chunks = sizes.map((size) => ownCopy(randomBytes(size)));
  const sent = Buffer.concat(chunks);
  for (const chunk of chunks) {
    request.received += chunk.length;
    body.bodyData(chunk);
  }
  request.complete = true;
  body.bodyEnd();
  const finishJoin = () => {
    for (const steps of joins.slice(-1)) runAtOnce(steps);
    return contents[0];
  };
  return { body, chunks, sent, joins, finishJoin, collect };
}

test('copies large chunks only once, and then frees them', () => {
  const { chunks, sent, finishJoin } = receive(Array(300).fill(16_384));

  assert.ok(finishJoin()?.equals(sent));
  assert.equal(chunks.filter(({ length }) => length > 0).length, 0);
});

test('keeps the whole body for the next reader if a join is abandoned', () => {
  const { sent, joins, finishJoin, collect } = receive(Array(40).fill(65_536));
  for (let step = 0; step < 39; step++) assert.equal(joins[0]?.next().done, false);

  collect();
  assert.ok(finishJoin()?.equals(sent));
});

test('needs little more memory than the bytes, however a client mixes the sizes of chunks', () => {
  for (const singleBytes of [1, 2, 127, 128, 129, 300]) {
    const group = [...Array(singleBytes).fill(1), 16_384];
    const { body, sent, finishJoin } = receive(Array(70).fill(group).flat());
    assert.ok(body.buffered < 1.1 * sent.length, `${body.buffered} bytes with ${singleBytes}`);

    assert.ok(finishJoin()?.equals(sent));
  }
});

test('does not keep the buffer of a single small chunk between large chunks', () => {
  const { chunks, sent, finishJoin } = receive(Array(70).fill([100, 16_384]).flat());
  for (const chunk of chunks) if (chunk.length === 100) chunk.fill(0);
  assert.ok(finishJoin()?.equals(sent));
});
