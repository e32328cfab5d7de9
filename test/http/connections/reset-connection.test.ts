import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect } from 'node:net';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { resetConnection } from '../../../src/http/connections/reset-connection.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

/** Returns both ends of a TCP connection. The far end reads nothing until it is resumed. */
async function openConnection(t: TestContext): Promise<{ near: Socket; far: Socket }> {
  const upstream = await startRawUpstream(() => {});
  t.after(() => upstream.close());
  const near = connect(upstream.port, '127.0.0.1');
  t.after(() => near.destroy());
  await once(near, 'connect');
  await eventually('the connection is accepted', () => upstream.sockets.size === 1);
  const [far] = upstream.sockets;
  assert.ok(far);
  return { near, far };
}

test('closes a socket that is sending its FIN, which Node.js cannot reset', async (t) => {
  const { near } = await openConnection(t);

  near.end();
  resetConnection(near);
  await once(near, 'close');
});

test('resets a socket that has ended, but has not sent all of its data', async (t) => {
  const { near, far } = await openConnection(t);
  const block = Buffer.alloc(2 ** 20);
  while (near.writableLength === 0) near.write(block);

  near.end();
  resetConnection(near);
  await once(near, 'close');

  // After a normal close, this write would succeed, because the kernel would still be sending.
  const error = await new Promise((resolve) => far.write('x', resolve));
  assert.ok(error instanceof Error);
});

test('accepts a socket that is already closed', async (t) => {
  const { near } = await openConnection(t);

  near.destroy();
  resetConnection(near);
  await once(near, 'close');
});
