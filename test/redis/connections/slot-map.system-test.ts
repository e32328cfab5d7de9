/**
 * How a connection finds the node of a slot, on real clusters. Its clock stands still unless a test
 * advances it, so no timer refreshes the slot map or reconnects in the meantime.
 */
import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { readFileSync, rmSync } from 'node:fs';
import type { Socket } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import {
  mayHaveBeenExecuted,
  RedirectedError,
  wasNotExecuted,
} from '../../../src/base/vocabulary/store-errors.ts';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { MAX_RECONNECT_MS } from '../../../src/redis/recovery-timing.ts';
import type { Certificates } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { HAS_IPV6 } from '../../support/peers/networks.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { REDIS_SERVER } from '../../support/servers/redis.ts';
import type { RedisClusterOptions } from '../../support/servers/redis-cluster.ts';
import { startClusterNode, startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { startRelay } from '../../support/stand-ins/relay.ts';
import { startTlsFront } from '../../support/stand-ins/tls-front.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import {
  addressOfNode,
  COUNT,
  connectTo,
  idOf,
  KEY,
  nameOf,
  REFRESH_MS,
  SLOT,
} from './cluster-client.ts';

const withoutEndpoints = REDIS_SERVER === 'redis-6.2' && 'needs Redis 7';

/** Starts two primaries without replicas. The first has the slot of {@link KEY}. */
async function startPair(options: RedisClusterOptions = {}) {
  const cluster = await startRedisCluster({ primaries: 2, replicas: 0, ...options });
  const [first, second] = cluster.nodes;
  assert.ok(first && second);
  return { ...cluster, first, second };
}

async function beginMigration(from: Redis, to: Redis): Promise<void> {
  await to.cli('CLUSTER', 'SETSLOT', `${SLOT}`, 'IMPORTING', await idOf(from));
  await from.cli('CLUSTER', 'SETSLOT', `${SLOT}`, 'MIGRATING', await idOf(to));
}

/** Returns the IDs of the sockets that the connection has to a node. */
async function socketsAt(node: Redis): Promise<string[]> {
  return (await node.cli('CLIENT', 'LIST')).match(/^id=\d+(?=.* name=slot-map )/gm) ?? [];
}

describe('a cluster without a reachable node', () => {
  it('reports the failure of each node, and not that of the last node tried', async () => {
    await using cluster = await startPair();
    using client = await connectTo(addressOfNode(cluster.first));
    await Promise.all(cluster.nodes.map((node) => node.kill9()));
    await client.refreshUntil('a refresh fails', () => /ECONNREFUSED/.test(client.warnings.join()));

    for (const node of cluster.nodes) {
      const name = nameOf(node);
      assert.equal(client.connection.nodes().get(name)?.text, `connect ECONNREFUSED ${name}`);
    }
  });
});

describe('a slot map with a gap', () => {
  it('is logged, and is read again without any call until it is complete', async () => {
    await using node = await startClusterNode();
    await node.cli('CLUSTER', 'DELSLOTS', `${SLOT}`);
    using client = await connectTo(addressOfNode(node));
    assert.equal(client.connection.nodeOf(SLOT), undefined);
    assert.equal((await client.count('other')).count, 1);

    await node.cli('CLUSTER', 'ADDSLOTS', `${SLOT}`);
    await client.refreshUntil('it has a node', () => client.connection.nodeOf(SLOT) !== undefined);
    assert.equal((await client.count()).count, 1);
    assert.match(client.warnings.join(), /hash slot not served/);
  });

  it('keeps the last known primary, as a node reports none during a failover', async () => {
    await using cluster = await startPair();
    const { first, second } = cluster;
    using client = await connectTo(addressOfNode(first));
    await client.count();

    // The redirection of another slot causes a refresh, which also shows the move of a third slot.
    const unused = SLOT + 1;
    await cluster.reshard([hashSlot('f'), unused], second);
    // The owner comes first, so that it does not announce the slot again.
    for (const node of cluster.nodes) await node.cli('CLUSTER', 'DELSLOTS', `${SLOT}`);
    await client.count('f');
    await eventually('it has refreshed', () => client.connection.nodeOf(unused) === nameOf(second));

    assert.equal(client.connection.nodeOf(SLOT), nameOf(first));
    await assert.rejects(client.count(), wasNotExecuted);
    await first.cli('CLUSTER', 'ADDSLOTS', `${SLOT}`);
    assert.deepEqual(await client.count(), { count: 2, route: [nameOf(first)] });
  });
});

describe('a redirected call', () => {
  it('adds the target of MOVED to the nodes at once', async () => {
    await using cluster = await startPair({ primaries: 1, empty: 1 });
    const { first, second } = cluster;
    using client = await connectTo(addressOfNode(first));
    await cluster.reshard([SLOT], second);

    // No slot map can be read, so only the redirection names the second node.
    await Promise.all(
      cluster.nodes.map((node) => node.cli('ACL', 'SETUSER', 'default', '-cluster')),
    );
    await client.count();
    assert.deepEqual([...client.connection.nodes().keys()], [nameOf(first), nameOf(second)]);
  });

  it('follows MOVED and then ASK, and runs once', async () => {
    await using cluster = await startPair({ primaries: 3 });
    const { first, second } = cluster;
    const third = cluster.nodes[2];
    assert.ok(third);
    using client = await connectTo(addressOfNode(first));
    await cluster.reshard([SLOT], second);
    await third.cli('CLUSTER', 'SETSLOT', `${SLOT}`, 'NODE', await idOf(second));
    await beginMigration(second, third);

    const route = [first, second, third].map((node) => nameOf(node));
    assert.deepEqual(await client.count(), { count: 1, route });
  });

  it('follows ASK to a node without slots, and keeps its socket while it is used', async () => {
    await using cluster = await startPair({ primaries: 1, empty: 1 });
    const { first, second } = cluster;
    using client = await connectTo(addressOfNode(first));
    await beginMigration(first, second);

    const route = [nameOf(first), nameOf(second)];
    assert.deepEqual(await client.count(), { count: 1, route });
    assert.equal(client.connection.nodeOf(SLOT), nameOf(first));
    const sockets = await socketsAt(second);

    // The first node replies to the refresh before it redirects the call.
    client.clock.advance(REFRESH_MS);
    await second.cli('SCRIPT', 'FLUSH');
    assert.deepEqual(await client.count(), { count: 2, route });
    assert.deepEqual(await socketsAt(second), sockets);
  });

  it('counts as not executed if its target rejects it or is down', async () => {
    await using cluster = await startPair();
    const { first, second } = cluster;
    using client = await connectTo(addressOfNode(first));
    await beginMigration(first, second);
    const isRepeatable = (error: unknown) =>
      error instanceof RedirectedError && wasNotExecuted(error);

    // After DELSLOTS, the next message from the first node would assign the slot again.
    await second.cli('CLUSTER', 'FORGET', await idOf(first));
    await assert.rejects(client.count(), /CLUSTERDOWN/);
    await assert.rejects(client.count(), isRepeatable);

    await second.kill9();
    // A call that is sent before the end of the socket is noticed may have been executed.
    await eventually('it is not sent', () => client.count().then(() => false, isRepeatable));
  });

  it('is not sent again if the reply of its target is lost', async () => {
    await using cluster = await startPair({ primaries: 1, empty: 1 });
    const { first, second } = cluster;
    using client = await connectTo(addressOfNode(first));
    await beginMigration(first, second);
    await client.count();

    await second.cli('CLIENT', 'PAUSE', `${PATIENCE_MS}`, 'WRITE');
    const route: string[] = [];
    const call = client.connection.run(COUNT, [KEY], [], (node) => route.push(node));
    const rejected = assert.rejects(call, mayHaveBeenExecuted);
    await eventually('it is redirected', () => route.length === 2);
    await second.cli('CLIENT', 'KILL', 'TYPE', 'normal');
    await rejected;
    assert.equal(route.length, 2);
  });
});

describe('a node that redirects to itself', () => {
  /** The second node announces the port of a proxy that still leads to the first node. */
  async function startBehindProxy() {
    const cluster = await startPair();
    const { first, second } = cluster;
    await cluster.reshard([SLOT], second);
    const proxy = await startRelay(first.port);
    await second.cli('CONFIG', 'SET', 'cluster-announce-port', `${proxy.port}`);
    await eventually('the port is known', async () =>
      (await first.cli('CLUSTER', 'NODES')).includes(`:${proxy.port}@`),
    );
    const stop = async () => {
      await proxy[Symbol.asyncDispose]();
      await cluster.stop();
    };
    return { first, second, proxy, [Symbol.asyncDispose]: stop };
  }

  it('gets one new socket, on which all redirected calls run once, in order', async () => {
    await using setup = await startBehindProxy();
    const { first, second, proxy } = setup;
    using client = await connectTo(addressOfNode(first));
    const reconnects: string[] = [];
    client.connection.onReconnect((node) => reconnects.push(node));
    await client.count('f');
    await eventually('the proxy is connected', async () => (await socketsAt(first)).length === 2);

    proxy.switchTo(second.port);
    const results = await Promise.all([client.count(), client.count(), client.count()]);
    assert.deepEqual(
      results.map(({ count }) => count),
      [1, 2, 3],
    );
    assert.equal((await socketsAt(second)).length, 1);
    assert.deepEqual(reconnects, [nameOf(proxy)]);
  });

  it('fails its calls if a new socket does not help, and keeps its socket', async () => {
    await using setup = await startBehindProxy();
    using client = await connectTo(addressOfNode(setup.first));
    let reconnects = 0;
    client.connection.onReconnect(() => reconnects++);

    for (let i = 0; i < 5; i++) {
      await assert.rejects(client.count(), /redirects to itself/);
    }
    await assert.rejects(client.count(), wasNotExecuted);
    assert.equal(reconnects, 0);
  });
});

it('a dead cluster gets five attempts per pause, and the nodes are tried in rotation', async () => {
  await using cluster = await startPair({ primaries: 7 });
  const last = cluster.nodes.at(-1);
  assert.ok(last);
  using client = await connectTo(addressOfNode(cluster.first));
  await eventually('all nodes are connected', async () =>
    (await Promise.all(cluster.nodes.map(socketsAt))).every((sockets) => sockets.length === 1),
  );
  await Promise.all(cluster.nodes.map((node) => node.kill9()));

  let attempts = 0;
  let open = 0;
  const onSocket = (message: unknown): void => {
    attempts++;
    open++;
    (message as { socket: Socket }).socket.once('close', () => open--);
  };
  /** Lets the longest pause pass, and returns the number of attempts that follow it. */
  const attemptsAfterPause = async (): Promise<number> => {
    attempts = 0;
    client.clock.advance(MAX_RECONNECT_MS);
    await nextIteration();
    await eventually('the attempts have failed', () => open === 0);
    return attempts;
  };
  subscribe('net.client.socket', onSocket);
  try {
    await eventually('it has noticed', async () => {
      await attemptsAfterPause();
      return client.warnings.length > 0;
    });
    await attemptsAfterPause();
    assert.equal(await attemptsAfterPause(), 5);
  } finally {
    unsubscribe('net.client.socket', onSocket);
  }

  const reconnected: string[] = [];
  client.connection.onReconnect((node) => reconnected.push(node));
  await last.restart();
  await client.refreshUntil('it has reconnected', () => reconnected.includes(nameOf(last)));
});

describe('the hosts that a cluster announces', () => {
  /** Asserts that both the slot map and a redirection lead to `host`. */
  async function assertUses(host: string, seedHost: string, args: readonly string[]) {
    await using cluster = await startPair({ args });
    const { first, second } = cluster;
    using client = await connectTo(addressOfNode(first, seedHost));
    assert.deepEqual(await client.count(), { count: 1, route: [nameOf(first, host)] });

    await cluster.reshard([SLOT], second);
    const route = [nameOf(first, host), nameOf(second, host)];
    assert.deepEqual(await client.count(), { count: 2, route });
  }
  const ENDPOINT = '--cluster-preferred-endpoint-type';

  it('can be names', { skip: withoutEndpoints }, () => {
    const args = [ENDPOINT, 'hostname', '--cluster-announce-hostname', 'localhost'];
    return assertUses('localhost', '127.0.0.1', args);
  });

  it('can be IPv6 addresses', { skip: !HAS_IPV6 && 'needs IPv6' }, () =>
    assertUses('::1', '::1', ['--bind', '127.0.0.1', '::1', '--cluster-announce-ip', '::1']),
  );

  it('can be empty, which means the host that was asked', { skip: withoutEndpoints }, () =>
    assertUses('localhost', 'localhost', [ENDPOINT, 'unknown-endpoint']),
  );
});

describe('a primary without an address', () => {
  const HOSTNAME = 'cluster-announce-hostname';
  const args = ['--cluster-preferred-endpoint-type', 'hostname', `--${HOSTNAME}`, 'localhost'];
  /** The second of two primaries has the slot of this key. */
  const OTHER_KEY = 'a';

  async function removeHostname(node: Redis, witness: Redis): Promise<void> {
    await node.cli('CONFIG', 'SET', HOSTNAME, '');
    await eventually('it has no host', async () =>
      (await witness.cli('CLUSTER', 'SLOTS')).includes('?'),
    );
  }

  it('is named by its ID, and costs only its own slots', { skip: withoutEndpoints }, async () => {
    await using cluster = await startPair({ args });
    const { first, second } = cluster;
    await removeHostname(first, second);
    using client = await connectTo(addressOfNode(second));

    assert.equal((await client.count(OTHER_KEY)).count, 1);
    await assert.rejects(client.count(), /set cluster-announce-hostname/);
    const failure = client.connection.nodes().get(await idOf(first));
    assert.match(failure?.text ?? '', /set cluster-announce-hostname/);

    await first.cli('CONFIG', 'SET', HOSTNAME, 'localhost');
    await client.refreshUntil('it has an address', () => client.serves(KEY));
  });

  it('goes on serving if it has only lost its host name', { skip: withoutEndpoints }, async () => {
    await using cluster = await startPair({ args });
    const { first, second } = cluster;
    using client = await connectTo(addressOfNode(second));
    await cluster.reshard([SLOT + 1], second);
    await removeHostname(first, second);

    await client.refreshUntil('it has refreshed', async () => {
      await Promise.all(Array.from({ length: 60 }, () => client.count()));
      return client.connection.nodeOf(SLOT + 1) === nameOf(second, 'localhost');
    });
    assert.deepEqual((await client.count()).route, [nameOf(first, 'localhost')]);
  });

  it('keeps its name, but gets no calls, if a new node has taken its address', async () => {
    await using cluster = await startPair({ nodeTimeoutMs: 2_000, primaries: 3 });
    const { first, second } = cluster;
    using client = await connectTo(addressOfNode(second));
    const names = [...client.connection.nodes().keys()];

    await first.kill9();
    rmSync(`${first.dir}/nodes.conf`);
    await first.restart();
    await client.refreshUntil('it reports the cause', async () => {
      await client.serves(KEY);
      return /no address/.test(client.connection.nodes().get(nameOf(first))?.text ?? '');
    });

    assert.deepEqual([...client.connection.nodes().keys()], names);
    await assert.rejects(client.count(), /no address/);
    await client.refreshUntil('the others serve', () => client.serves(OTHER_KEY));
  });
});

describe('the certificate of a node that is announced by its IP address', () => {
  let certificates: Certificates;
  before(async () => {
    // Otherwise, `assert.rejects` would catch the error that skips a test without Redis.
    requireServer('redis-server');
    certificates = await createCertificates();
  });
  after(() => certificates.remove());

  /** Connects by a name, which is all that the certificate has, as with many hosted clusters. */
  async function countWith(options: { servername?: string }) {
    await using node = await startClusterNode();
    const certificate = await certificates.issue('by-name', 'DNS:localhost');
    await using front = await startTlsFront({ target: node.port, certificate });
    await node.cli('CONFIG', 'SET', 'cluster-announce-port', `${front.port}`);
    await eventually('the port is announced', async () =>
      (await node.cli('CLUSTER', 'SLOTS')).split('\n').includes(`${front.port}`),
    );

    const ca = readFileSync(certificates.ca, 'utf8');
    using client = await connectTo(addressOfNode(front, 'localhost'), { ca, ...options });
    assert.equal(client.connection.nodeOf(SLOT), nameOf(front));
    return (await client.count()).count;
  }

  it('must have that address', () => assert.rejects(countWith({}), /set redis\.tls\.servername/));

  it('must have the name in tls.servername, if that is set', async () => {
    assert.equal(await countWith({ servername: 'localhost' }), 1);
  });
});
