/**
 * Tests failures that loopback cannot show, on hosts that are network namespaces: several IP
 * addresses per host, firewalls, and a host that vanishes without closing its connections.
 *
 * @ownNetwork It adds a bridge.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { metric } from '../support/instances/metrics.ts';
import type { Network, NetworkHost } from '../support/machine/network.ts';
import { configureHost, noNetwork, startNetwork } from '../support/machine/network.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startEtcd } from '../support/servers/etcd.ts';
import { startReadyServer } from '../support/servers/ready-server.ts';
import { requireServer } from '../support/servers/servers.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE_MS } from '../support/time/patience.ts';

const LIMIT = 5;
const PARTITIONS = 64;
/** This range is reserved for tests (RFC 2544), and is not private. */
const NOT_PRIVATE = '198.18';
/** A check that times out may still be charged, so the timeout must outlast a busy machine. */
const TIMEOUT = '5s';
const PEERS = { secret: 'a secret of these tests', timeout: TIMEOUT };
const POLLING = { every: 200 };

/** Starts an instance with one limit on a host. All that it starts ends with `stack`. */
async function startInstance(
  stack: AsyncDisposableStack,
  { gatewayIp }: Network,
  { ip, netns }: NetworkHost,
  sharing: string,
  settings: object,
): Promise<Gateway> {
  const upstream = stack.use(await startUpstream(undefined, gatewayIp));
  const config = {
    listen: `${ip}:0`,
    admin: { listen: `${ip}:0`, token: 'admin-token-of-the-test' },
    log: { level: 'info', access: 'off' },
    upstreams: { app: { servers: [`http://${gatewayIp}:${upstream.port}`] } },
    routes: [{ upstream: 'app', limits: ['quota'] }],
    limits: { quota: { key: 'header:x-key', rate: `${LIMIT}/1d`, sharing, onFailure: 'deny' } },
    ...settings,
  };
  const gateway = stack.use(await startAsChildProcess({ config, netns }));
  stack.defer(() => gateway.kill9());
  return gateway;
}

/** Starts etcd, and on each host an instance that has to find its own IP address. */
async function startLeaders(stack: AsyncDisposableStack, network: Network): Promise<Gateway[]> {
  const etcd = stack.use(await startEtcd({ host: network.gatewayIp }));
  const settings = {
    etcd: { endpoints: [etcd.endpoint], keyPrefix: 'shop' },
    peers: { ...PEERS, discovery: { registry: 'etcd' } },
  };
  return Promise.all(
    network.hosts.map((host) => startInstance(stack, network, host, 'leader', settings)),
  );
}

/** Starts a redis-server on port 6379 of a host, with these lines as its configuration. */
function startRedisOn(host: NetworkHost, lines: readonly string[], ...flags: readonly string[]) {
  const dir = temporaryFolder('redis');
  const file = join(dir, 'redis.conf');
  writeFileSync(file, ['port 6379', 'protected-mode no', ...lines, ''].join('\n'));
  return startReadyServer({
    name: `Redis on ${host.ip}`,
    program: requireServer('ip'),
    args: ['netns', 'exec', host.netns, requireServer('redis-server'), file, ...flags],
    dir,
    ready: async () => callRedis(host, 'PING') === 'PONG',
  });
}

/** Sends the commands on one connection, and returns the lines of their replies. */
function callRedis({ ip }: NetworkHost, ...commands: readonly string[]): string {
  const options = { input: commands.join('\n'), timeout: PATIENCE_MS };
  return spawnSync(requireServer('redis-cli'), ['-h', ip], options).stdout.toString().trim();
}

async function statusOf({ url }: Gateway, key: string): Promise<number> {
  const response = await fetch(url, { headers: { 'x-key': key } });
  await response.arrayBuffer();
  return response.status;
}

/** Sends requests to all instances until each responds with 429. Returns how many were allowed. */
async function useQuota(fleet: readonly Gateway[], key: string): Promise<number> {
  let allowed = 0;
  await eventually(`all instances throttle "${key}"`, async () => {
    const statuses = await Promise.all(fleet.map((gateway) => statusOf(gateway, key)));
    allowed += statuses.filter((status) => status === 200).length;
    return statuses.every((status) => status === 429);
  });
  return allowed;
}

function partitionsOf(fleet: readonly Gateway[]): Promise<number[]> {
  return Promise.all(fleet.map(({ adminUrl }) => metric(adminUrl, /^sluice_leader_partitions\{/)));
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}

async function leadTogether(fleet: readonly Gateway[]): Promise<void> {
  const check = async (): Promise<boolean> => {
    const led = await partitionsOf(fleet);
    assert.ok(sum(led) === PARTITIONS && !led.includes(0), `they lead ${led.join(', ')}`);
    return true;
  };
  await eventually('the instances divide the partitions', check, POLLING);
}

/** Returns the warning that an instance reaches none of its peers, if it has logged one. */
function isolationWarningOf(gateway: Gateway): string | undefined {
  return /^.*"warn".*peers: this instance cannot reach any.*$/m.exec(gateway.stdout())?.[0];
}

describe('instances on separate hosts', { skip: noNetwork, concurrency: false }, () => {
  it('form one fleet if only docker0 has a private IP address', async () => {
    using network = startNetwork(2, NOT_PRIVATE);
    await using stack = new AsyncDisposableStack();
    for (const host of network.hosts) {
      configureHost(host, 'link add docker0 up type veth peer name container');
      configureHost(host, 'link set container up');
      configureHost(host, 'addr add 172.17.0.1/16 dev docker0');
    }
    const fleet = await startLeaders(stack, network);

    await leadTogether(fleet);
    assert.equal(await useQuota(fleet, 'client'), LIMIT);
    for (const gateway of fleet) assert.match(gateway.stdout(), /"warn".*instance is public/);
  });

  it('warn with the cause if they reach no listed peer, and stay ready', async () => {
    using network = startNetwork(3);
    await using stack = new AsyncDisposableStack();
    const [first, second, third] = network.hosts;
    assert.ok(first && second && third);
    configureHost(first, 'addr add fd00:9::1/64 dev eth0 nodad');
    configureHost(third, 'addr add fd00:9::3/64 dev eth0 nodad');
    network.reject();
    const startWithPeers = (host: NetworkHost, ips: readonly string[]): Promise<Gateway> => {
      const peers = { ...PEERS, discovery: { hosts: ips.map((ip) => `${ip}:7946`) } };
      return startInstance(stack, network, host, 'mesh', { peers });
    };
    // The fleet of one starts first, so that a false warning would precede the true warnings.
    const single = await startWithPeers(first, [first.ip]);
    const [rejected, ipv6] = await Promise.all([
      startWithPeers(second, [first.ip, second.ip]),
      startWithPeers(third, ['[fd00:9::1]', '[fd00:9::3]']),
    ]);

    assert.match(await eventually('a warning', () => isolationWarningOf(rejected)), /refused/i);
    assert.match(await eventually('a warning', () => isolationWarningOf(ipv6)), /peers\.listen/);
    assert.equal(isolationWarningOf(single), undefined);
    for (const { adminUrl } of [single, rejected, ipv6]) {
      assert.equal((await fetch(`${adminUrl}/readyz`)).status, 200);
    }
  });

  it('keep one leader per partition behind firewalls that reject', async () => {
    using network = startNetwork(3);
    await using stack = new AsyncDisposableStack();
    const fleet = await startLeaders(stack, network);
    await leadTogether(fleet);

    network.reject();
    // A second leader is an event that must not occur, so clients look for it for a fixed time.
    // That time covers the detection of the failure, and the expiry of a registration.
    const end = performance.now() + 25_000;
    const clients: Promise<number[]>[] = [];
    const addClient = (): boolean => {
      const key = `client-${clients.length}`;
      const requests = fleet.flatMap((gateway) =>
        Array.from({ length: LIMIT }, () => statusOf(gateway, key)),
      );
      clients.push(Promise.all(requests));
      return performance.now() > end;
    };
    await eventually('all clients have started', addClient, { every: 500 });
    const statuses = await Promise.all(clients);
    const allowed = statuses.map((client) => client.filter((status) => status === 200).length);
    assert.ok(Math.max(...allowed) <= LIMIT, `the clients got ${allowed.join(', ')}`);
    assert.ok(statuses.flat().includes(503), 'the firewalls had no effect');

    network.heal();
    await leadTogether(fleet);
    assert.equal(await useQuota(fleet, 'after'), LIMIT);
  });

  it('keep their counts when the host of the Redis primary vanishes', async () => {
    using network = startNetwork(5);
    await using stack = new AsyncDisposableStack();
    const [primary, replica, sentinel, ...hosts] = network.hosts;
    assert.ok(primary && replica && sentinel);
    const replicate = (): Promise<boolean> =>
      eventually('the replica is in sync', () => {
        return callRedis(primary, 'SET written yes', 'WAIT 1 1000') === 'OK\n1';
      });
    stack.use(await startRedisOn(primary, ['repl-diskless-sync-delay 0']));
    stack.use(await startRedisOn(replica, [`replicaof ${primary.ip} 6379`]));
    await replicate();
    const monitor = [
      `sentinel monitor main ${primary.ip} 6379 1`,
      'sentinel down-after-milliseconds main 5000',
      'sentinel failover-timeout main 10000',
    ];
    stack.use(await startRedisOn(sentinel, monitor, '--sentinel'));
    // By default, a sentinel that stalls for 2 s suspends failovers for 30 s.
    callRedis(sentinel, 'SENTINEL DEBUG TILT-TRIGGER 20000');
    await eventually('the sentinel knows the replica', () =>
      callRedis(sentinel, 'SENTINEL REPLICAS main').includes('master-link-status\nok'),
    );
    const redis = { sentinel: { name: 'main', nodes: [`${sentinel.ip}:6379`] }, timeout: TIMEOUT };
    const fleet = await Promise.all(
      hosts.map((host) => startInstance(stack, network, host, 'redis', { redis })),
    );
    assert.equal(await useQuota(fleet, 'before'), LIMIT);
    for (const gateway of fleet) assert.equal(await statusOf(gateway, 'client'), 200);
    await replicate();

    configureHost(primary, 'link set eth0 down');

    // With `onFailure: deny`, only the new primary can throttle a new client.
    assert.ok((await useQuota(fleet, 'during')) <= LIMIT);
    assert.match(callRedis(replica, 'ROLE'), /^master/);
    assert.equal(await useQuota(fleet, 'client'), LIMIT - fleet.length);
  });
});
