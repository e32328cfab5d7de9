/** Finds real connections in the table of the kernel. Dead hosts need root: see their own test. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { isUnanswered, readTcpStates, tcpIdOf } from '../../../src/base/network/tcp-table.ts';
import { runAtOnce } from '../../../src/base/steps.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const skip = process.platform === 'linux' ? false : 'needs Linux';

test('each connection is found, also in a table of several pages', { skip }, async (t) => {
  await using server = await startRawUpstream(() => {});
  const sockets = Array.from({ length: 60 }, () => connect(server.port, '127.0.0.1'));
  for (const socket of sockets) t.after(() => socket.on('error', () => {}).destroy());
  await Promise.all(sockets.map((socket) => once(socket, 'connect')));
  const ids = sockets.flatMap((socket) => tcpIdOf(socket) ?? []);

  // The kernel can skip a line while other programs close their sockets.
  await eventually('all connections', () => runAtOnce(readTcpStates(ids)).size === 60);
});

test('a server that does not read leaves bytes unacknowledged', { skip }, async (t) => {
  await using server = await startRawUpstream((socket) => socket.pause());
  const socket = connect(server.port, '127.0.0.1').on('error', () => {});
  t.after(() => socket.destroy());
  await once(socket, 'connect');
  const id = tcpIdOf(socket);
  assert.ok(id);
  const stateOf = () => runAtOnce(readTcpStates([id])).get(id.connection);
  assert.equal((await eventually('the state', stateOf)).unacknowledgedBytes, 0);

  socket.write(Buffer.alloc(30_000_000));
  await eventually('a full window without retransmissions', () => {
    const state = stateOf();
    return state !== undefined && state.unacknowledgedBytes > 0 && state.retransmissions === 0;
  });
});

for (const [host, retransmissions, retransmissionTimeoutMs, expected] of [
  ['a dead host nearby', 5, 6_400, true],
  ['a dead host far away', 3, 7_200, true],
  ['a host behind a break of three seconds', 4, 3_200, false],
  // Linux showed this 10 s after a break of 0.3 s, while the server did not read an upload.
  ['a living host that has taken back its window', 2, 6_650, false],
] as const) {
  test(`the retransmissions to ${host} count as ${expected ? 'un' : ''}answered`, () => {
    const state = { retransmissions, retransmissionTimeoutMs };
    assert.equal(isUnanswered({ ...state, unacknowledgedBytes: 1, unansweredProbes: 0 }), expected);
  });
}

test('a system without the table has no states', () => {
  const id = { file: '/missing/tcp', remote: '0100007F:0050', connection: '0400 0100007F:0050' };
  assert.equal(runAtOnce(readTcpStates([id])).size, 0);
});
