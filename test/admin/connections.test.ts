/** The limits on connections to the admin listener. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect } from 'node:net';
import { test } from 'node:test';
import { startAdmin } from './harness.ts';

test('health probes succeed while one client opens too many connections', async () => {
  const warnings: unknown[] = [];
  const logger = {
    debug() {},
    info() {},
    error() {},
    warn: (fields: object) => void warnings.push(fields),
  };
  await using admin = await startAdmin({ logger });
  const sockets: Socket[] = [];
  try {
    for (let batch = 0; batch < 5; batch++) {
      const opened = Array.from({ length: 256 }, () => {
        const socket = connect(admin.port, '127.0.0.1');
        socket.on('error', () => {});
        sockets.push(socket);
        return once(socket, 'connect');
      });
      await Promise.all(opened);
    }
    assert.equal((await admin.call({ path: '/healthz' })).status, 200);
    assert.equal((await admin.call({ path: '/readyz' })).status, 200);
    assert.deepEqual(warnings[0], {
      listener: 'admin',
      limit: 1024,
      client: '127.0.0.1',
      hint: undefined,
    });
  } finally {
    for (const socket of sockets) socket.destroy();
  }
});
