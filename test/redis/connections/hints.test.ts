/** A hint only names settings that are valid together with `url`, `cluster` or `sentinel`. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { createServer } from 'node:net';
import { it } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { RedisClusterConnection } from '../../../src/redis/connections/redis-cluster-connection.ts';
import { RedisConnection } from '../../../src/redis/connections/redis-connection.ts';
import type { RedisMode } from '../../../src/redis/redis-errors.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { NO_CREDENTIALS } from '../../support/servers/redis.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { VirtualClockForSockets } from '../../support/time/virtual-clock-for-sockets.ts';
import { COUNT, KEY } from './cluster-client.ts';

/** Returns the error of a call, if the configured server responds to a request with `respond`. */
async function errorOf(mode: RedisMode, respond: (socket: Socket) => void, tls?: object) {
  const server = createServer((socket) => {
    socket.once('data', () => respond(socket)).on('error', () => {});
  });
  const node = { host: '127.0.0.1', port: await freePort() };
  await once(server.listen(node.port, node.host), 'listening');

  const options = {
    access: { ...NO_CREDENTIALS, tls },
    timeoutMs: PATIENCE_MS,
    clientName: 'test',
    clock: new VirtualClockForSockets(),
    logger: silentLogger,
  };
  const sentinel = { name: 'main', nodes: [node], ...NO_CREDENTIALS };
  const address = mode === 'sentinel' ? { sentinel } : { ...node, database: 0 };
  const connection =
    mode === 'cluster'
      ? new RedisClusterConnection({ ...options, nodes: [node] })
      : new RedisConnection({ ...options, address });
  try {
    await connection.start();
    return await connection.run(COUNT, [KEY], []).then(String, String);
  } finally {
    connection.close();
    server.close();
  }
}

const close = (socket: Socket): void => void socket.end();
const speakHttp = (socket: Socket): void => void socket.write('HTTP/1.1 400 Bad Request\r\n\r\n');

for (const [mode, enableTls, disableTls] of [
  ['url', /use rediss:\/\//, /use redis:\/\/ instead of rediss:\/\/, and remove redis\.tls/],
  ['cluster', /use rediss:\/\//, /use redis:\/\/ instead of rediss:\/\/, and remove redis\.tls/],
  ['sentinel', /needs TLS, set redis\.tls;/, /does not use TLS: remove redis\.tls/],
] as const) {
  it(`says how to enable TLS with redis.${mode}`, async () => {
    assert.match(await errorOf(mode, close), enableTls);
  });

  it(`says how to disable TLS with redis.${mode}`, async () => {
    assert.match(await errorOf(mode, speakHttp, {}), disableTls);
  });

  it(`names redis.${mode} if its server is not Redis`, async () => {
    assert.match(await errorOf(mode, speakHttp), new RegExp(`check redis\\.${mode}$`));
  });
}
