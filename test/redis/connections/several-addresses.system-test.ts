/**
 * Real stores behind a name with two IP addresses, whose first address leads to a useless server.
 * The clock stands still unless a test advances it, so a store is found without a later retry.
 */
import assert from 'node:assert/strict';
import dns from 'node:dns/promises';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { EtcdClient } from '../../../src/extensions/peers/etcd/etcd-client.ts';
import { RedisClusterConnection } from '../../../src/redis/connections/redis-cluster-connection.ts';
import { RedisConnection } from '../../../src/redis/connections/redis-connection.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { withoutSecondLoopback } from '../../support/machine/machine.ts';
import { startEtcd } from '../../support/servers/etcd.ts';
import { NO_CREDENTIALS, startRedis } from '../../support/servers/redis.ts';
import { startClusterNode } from '../../support/servers/redis-cluster.ts';
import { startSentinel } from '../../support/servers/redis-sentinel.ts';
import { startRelay } from '../../support/stand-ins/relay.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { VirtualClockForSockets } from '../../support/time/virtual-clock-for-sockets.ts';
import { COUNT, KEY } from './cluster-client.ts';

/** The test certificate is valid for this name. */
const NAME = 'redis.test';
const FIRST = '127.0.0.2';
/** The servers of the tests listen on this address. */
const SECOND = '127.0.0.1';
const SLOT_MAP_TIMEOUT_MS = 500;
const ETCD_TIMEOUT_MS = 750;

/** Lets each name resolve to both addresses, and returns the options of a connection. */
function setUp(t: TestContext, first = { address: FIRST, family: 4 }) {
  const lookup = t.mock.method(dns, 'lookup', async () => [first, { address: SECOND, family: 4 }]);
  const clock = new VirtualClockForSockets();
  const warn = t.mock.fn();
  const options = {
    access: NO_CREDENTIALS,
    timeoutMs: PATIENCE_MS,
    clientName: 'test',
    clock,
    logger: { ...silentLogger, warn, error: warn },
  };
  return { options, clock, lookup, warn };
}

/** Listens on the first address, and never replies. `asked` resolves at the first request. */
async function hangAt(t: TestContext, port: number): Promise<{ asked: Promise<void> }> {
  const { promise: asked, resolve } = Promise.withResolvers<void>();
  const server = createServer((socket) => socket.on('data', () => resolve()).on('error', () => {}));
  t.after(() => void server.close());
  await once(server.listen(port, FIRST), 'listening');
  return { asked };
}

function closedAfter<T extends { close(): void }>(t: TestContext, client: T): T {
  t.after(() => client.close());
  return client;
}

describe('a name in redis.cluster', { skip: withoutSecondLoopback }, () => {
  it('leads to the cluster if its first node is empty', async (t) => {
    const { options, warn } = setUp(t);
    await using node = await startClusterNode();
    await using empty = await startRedis({ args: ['--cluster-enabled', 'yes'] });
    await using _ = await startRelay(empty.port, FIRST, node.port);

    const nodes = [{ host: NAME, port: node.port }];
    const connection = closedAfter(t, new RedisClusterConnection({ ...options, nodes }));
    await connection.start();
    assert.equal(await connection.run(COUNT, [KEY], []), 1);
    assert.equal(warn.mock.callCount(), 0);
  });

  it('leads to the cluster if its first node hangs', async (t) => {
    const { options, clock } = setUp(t);
    await using node = await startClusterNode();
    const { asked } = await hangAt(t, node.port);

    const nodes = [{ host: NAME, port: node.port }];
    const connection = closedAfter(t, new RedisClusterConnection({ ...options, nodes }));
    const started = connection.start();
    await asked;
    clock.advance(SLOT_MAP_TIMEOUT_MS);
    await started;
    assert.equal(await connection.run(COUNT, [KEY], []), 1);
  });

  it('needs one lookup and no warning if only IPv4 works, as with localhost', async (t) => {
    const { options, lookup, warn } = setUp(t, { address: '::1', family: 6 });
    await using node = await startClusterNode();

    const nodes = [{ host: NAME, port: node.port }];
    const connection = closedAfter(t, new RedisClusterConnection({ ...options, nodes }));
    await connection.start();
    assert.equal(await connection.run(COUNT, [KEY], []), 1);
    assert.equal(lookup.mock.callCount(), 1);
    assert.equal(warn.mock.callCount(), 0);
  });

  it('is what TLS verifies at the second address', async (t) => {
    const { options } = setUp(t);
    const { ca, cert, key, remove } = await createCertificates();
    t.after(remove);
    const port = await freePort();
    const files = ['--tls-ca-cert-file', ca, '--tls-cert-file', cert, '--tls-key-file', key];
    const tlsArgs = ['--tls-port', `${port}`, '--tls-auth-clients', 'no', ...files];
    // This server is not a cluster, which a client only learns after a successful handshake.
    await using _node = await startRedis({ args: tlsArgs });
    await using _deadEnd = await startRelay(await freePort(), FIRST, port);

    const access = { ...NO_CREDENTIALS, tls: { ca: readFileSync(ca) } };
    for (const [host, expected] of [
      [NAME, /not a Redis Cluster/],
      ['other.test', /certificate is for another host name/],
    ] as const) {
      const nodes = [{ host, port }];
      const connection = closedAfter(t, new RedisClusterConnection({ ...options, access, nodes }));
      await connection.start();
      await assert.rejects(connection.run(COUNT, [KEY], []), expected);
    }
  });
});

describe('a name in redis.sentinel.nodes', { skip: withoutSecondLoopback }, () => {
  it('leads to a sentinel that knows the primary, and to its announcements', async (t) => {
    const { options } = setUp(t);
    await using primary = await startRedis();
    const sentinel = await startSentinel(primary, PATIENCE_MS);
    t.after(() => sentinel.stop());
    const empty = await startSentinel(primary, PATIENCE_MS);
    t.after(() => empty.stop());
    await empty.cli('SENTINEL', 'REMOVE', empty.primaryName);
    await using _ = await startRelay(empty.port, FIRST, sentinel.port);

    const nodes = [{ host: NAME, port: sentinel.port }];
    const address = { sentinel: { name: sentinel.primaryName, nodes, ...NO_CREDENTIALS } };
    const connection = closedAfter(t, new RedisConnection({ ...options, address }));
    await connection.start();
    assert.equal(await connection.run(COUNT, [KEY], []), 1);

    // The subscription reconnects after a pause.
    await eventually('it has subscribed', async () => {
      options.clock.advance(10);
      return /sub=1/.test(await sentinel.cli('CLIENT', 'LIST'));
    });
  });
});

describe('a name in redis.url', { skip: withoutSecondLoopback }, () => {
  it('always leads to its first server, because another server has other counters', async (t) => {
    const { options, clock } = setUp(t);
    await using second = await startRedis();
    await using first = await startRedis();
    await first.cli('CONFIG', 'SET', 'requirepass', 'secret');
    await using _ = await startRelay(first.port, FIRST, second.port);

    const onFailure = t.mock.fn();
    const address = { host: NAME, port: second.port, database: 0 };
    const connection = closedAfter(t, new RedisConnection({ ...options, address, onFailure }));
    await connection.start();
    await eventually('three attempts have failed', async () => {
      clock.advance(50);
      return onFailure.mock.callCount() >= 3;
    });
    await assert.rejects(connection.run(COUNT, [KEY], []), /NOAUTH/);
  });
});

describe('a name in etcd.endpoints', { skip: withoutSecondLoopback }, () => {
  it('leads to etcd if its first member hangs', async (t) => {
    const { clock } = setUp(t);
    await using etcd = await startEtcd();
    const { asked } = await hangAt(t, etcd.port);

    const access = {
      ...NO_CREDENTIALS,
      endpoints: [`http://${NAME}:${etcd.port}`],
      tls: undefined,
    };
    const client = closedAfter(t, new EtcdClient({ access, clock }));
    const timeOut = asked.then(() => clock.advance(ETCD_TIMEOUT_MS));
    const [keys] = await Promise.all([client.read('sluice/'), timeOut]);
    assert.equal(keys.size, 0);
  });
});
