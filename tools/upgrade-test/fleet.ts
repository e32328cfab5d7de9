/** Instances behind a load balancer, which are replaced as the guide and the changelog say. */
import assert from 'node:assert/strict';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { request } from '../../test/support/clients/http.ts';
import type { Gateway } from '../../test/support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../test/support/instances/gateway-process.ts';
import { freePort } from '../../test/support/machine/free-port.ts';
import type { Redis } from '../../test/support/servers/redis.ts';
import { startRedis } from '../../test/support/servers/redis.ts';
import { startRedisCluster } from '../../test/support/servers/redis-cluster.ts';
import { eventually } from '../../test/support/time/eventually.ts';
import { PATIENCE, PATIENCE_MS } from '../../test/support/time/patience.ts';

export type Sharing = 'redis' | 'cluster' | 'peers';
/** The command that runs one version of Sluice. */
export type Program = readonly string[];

/** With three instances, each version is once in the minority. */
export const FLEET_SIZE = 3;
const PARTITIONS = 64;

/** The permissions that the guides have always given. An upgrade must not need additional ones. */
const REDIS_PERMISSIONS =
  'resetkeys ~sluice:* resetchannels -@all +hello +client|setname +info +evalsha +eval +time ' +
  '+get +mget +set +setrange +del +pexpire +pttl +zadd +zcard +zrange +zrem +zremrangebyscore ' +
  '+zscan +zscore';
const CLUSTER_PERMISSIONS = `${REDIS_PERMISSIONS} +cluster|slots +asking +readonly +readwrite`;
const REDIS_USER = { username: 'sluice', password: 's3cret' };

interface PeerList {
  readonly peers: readonly { readonly state: string }[];
  readonly leaders: readonly { readonly partitions: number }[];
}

export class Fleet implements AsyncDisposable {
  readonly sharing: Sharing;
  /** The running instances. During a replacement, the list has the stopped instance. */
  readonly instances: Gateway[] = [];
  /** The number of responses with status 200 for each API key. */
  readonly allowed = new Map<string, number>();
  /** All processes that have run, for their logs. */
  readonly #started: Gateway[] = [];
  readonly #configs: object[] = [];
  /** The settings that all instances have in common. */
  #settings: object = {};
  /** The addresses that discovery lists. The last one is free for an additional instance. */
  readonly #peerAddresses: string[] = [];
  readonly #resources = new AsyncDisposableStack();
  /** The instances to which the load balancer sends requests, with their requests in progress. */
  readonly #inRotation = new Map<Gateway, Set<Promise<unknown>>>();
  #position = 0;

  constructor(sharing: Sharing) {
    this.sharing = sharing;
  }

  /**
   * Starts all instances with `program`.
   *
   * @param settings the limits and routes
   * @param hasData whether peers have data directories
   */
  async start(program: Program, settings: object, hasData = true): Promise<void> {
    this.#settings = settings;
    const shared = this.sharing === 'peers' ? await this.#asPeers() : await this.#withRedis();
    for (const each of shared) this.#configs.push(await this.#configWith(each));
    if (this.sharing === 'peers' && hasData) this.useDataDirectories();

    for (const index of this.#configs.keys()) await this.#startInstance(index, program);
    await this.#waitUntilFormed();
  }

  /** Drains one instance, stops it gracefully, and starts `program` with the same settings. */
  async replace(index: number, program: Program): Promise<void> {
    const instance = this.instances[index];
    assert.ok(instance);
    const inProgress = this.#inRotation.get(instance) ?? [];
    this.#inRotation.delete(instance);
    await Promise.allSettled(inProgress);

    assert.equal(await instance.stop(), 0, instance.stderr());
    await this.#startInstance(index, program);
    await this.#waitUntilFormed();
  }

  /** Stops all instances gracefully and at the same time, and then starts `program` on all. */
  async restartAll(program: Program): Promise<void> {
    this.#inRotation.clear();
    const stop = async (instance: Gateway): Promise<void> =>
      assert.equal(await instance.stop(), 0, instance.stderr());
    await Promise.all(this.instances.map(stop));

    await Promise.all(this.#configs.map((_, index) => this.#startInstance(index, program)));
    await this.#waitUntilFormed();
  }

  /** Gives each peer a data directory, from its next start on. */
  useDataDirectories(): void {
    const folder = this.#resources.use(mkdtempDisposableSync(join(tmpdir(), 'sluice-data-')));
    for (const [index, config] of this.#configs.entries()) {
      this.#configs[index] = { ...config, data: join(folder.path, String(index)) };
    }
  }

  /**
   * Starts an additional peer without data, as the surge of a rollout does. It gets no requests,
   * and the caller stops it.
   */
  async startSurge(program: Program): Promise<Gateway> {
    const address = this.#peerAddresses.at(-1);
    assert.ok(address);
    const config = await this.#configWith({ ...this.#peerAt(address), startupTimeout: 0 });
    return startAsChildProcess({ program, config });
  }

  /**
   * Sends a request to `instance`, or else to the next one in round-robin order. Returns the
   * status.
   */
  async send(apiKey: string, instance = this.#next()): Promise<number> {
    const response = request({ port: instance.port, headers: { 'x-api-key': apiKey } });
    const inProgress = this.#inRotation.get(instance);
    inProgress?.add(response);
    const { status } = await response.finally(() => inProgress?.delete(response));
    if (status === 200) this.allowed.set(apiKey, (this.allowed.get(apiKey) ?? 0) + 1);
    return status;
  }

  /** Returns the lines that any process has logged as errors. */
  loggedErrors(): readonly string[] {
    const lines = this.#started.flatMap((instance) => instance.stdout().split('\n'));
    return lines.filter((line) => line.includes('"level":"error"'));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  #next(): Gateway {
    const instance = [...this.#inRotation.keys()][this.#position++ % this.#inRotation.size];
    assert.ok(instance);
    return instance;
  }

  async #withRedis(): Promise<readonly object[]> {
    const address = this.sharing === 'cluster' ? await this.#newCluster() : await this.#newServer();
    const redis = { ...address, ...REDIS_USER, timeout: PATIENCE };
    return Array.from({ length: FLEET_SIZE }, () => ({ redis }));
  }

  async #newServer(): Promise<object> {
    const server = this.#resources.use(await startRedis());
    await addUser(server, REDIS_PERMISSIONS);
    return { url: server.url };
  }

  /** The primaries have replicas, because Sluice may wait for them. */
  async #newCluster(): Promise<object> {
    // A busy machine must not cause a failover.
    const { nodes } = this.#resources.use(await startRedisCluster({ nodeTimeoutMs: PATIENCE_MS }));
    for (const node of nodes) await addUser(node, CLUSTER_PERMISSIONS);
    return { cluster: nodes.map(({ url }) => url) };
  }

  async #asPeers(): Promise<readonly object[]> {
    const addresses = this.#peerAddresses;
    while (addresses.length <= FLEET_SIZE) addresses.push(`127.0.0.1:${await freePort()}`);
    return addresses.slice(0, FLEET_SIZE).map((address) => this.#peerAt(address));
  }

  #peerAt(address: string): object {
    return {
      peers: {
        listen: address,
        advertise: address,
        secret: 's'.repeat(32),
        timeout: '5s',
        discovery: { hosts: this.#peerAddresses },
      },
    };
  }

  async #configWith(sharingSettings: object): Promise<object> {
    return {
      listen: `127.0.0.1:${await freePort()}`,
      admin: { listen: `127.0.0.1:${await freePort()}` },
      log: { access: 'off' },
      ...sharingSettings,
      ...this.#settings,
    };
  }

  async #startInstance(index: number, program: Program): Promise<void> {
    const config = this.#configs[index];
    assert.ok(config);
    const instance = this.#resources.use(await startAsChildProcess({ program, config }));
    this.#started.push(instance);
    this.instances[index] = instance;

    await eventually('the instance is ready', async () => {
      const { status } = await request({ port: instance.adminPort, path: '/readyz' });
      return status === 200;
    });
    this.#inRotation.set(instance, new Set());
  }

  async #waitUntilFormed(): Promise<void> {
    if (this.sharing !== 'peers') return;

    await eventually('the peers form one fleet, with a leader for each partition', async () => {
      for (const instance of this.instances) {
        const { peers, leaders } = await callAdmin<PeerList>(instance, 'GET', '/v1/peers');
        const alive = peers.filter(({ state }) => state === 'alive');
        const partitions = leaders.reduce((sum, leader) => sum + leader.partitions, 0);
        assert.equal(alive.length, FLEET_SIZE - 1);
        assert.equal(leaders.length, FLEET_SIZE);
        assert.equal(partitions, PARTITIONS);
      }
      return true;
    });
  }
}

async function addUser(server: Redis, permissions: string): Promise<void> {
  const { username, password } = REDIS_USER;
  await server.cli('ACL', 'SETUSER', username, 'on', `>${password}`, ...permissions.split(' '));
}

/** Calls the admin API of an instance, and returns its JSON. Rejects unless the call succeeds. */
export async function callAdmin<Result>(
  instance: Gateway,
  method: string,
  path: string,
  body?: object,
): Promise<Result> {
  const content = body && {
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  };
  const reply = await request({ port: instance.adminPort, method, path, ...content });
  assert.ok(reply.status < 300, `${method} ${path}: ${reply.status} ${reply.body}`);
  return reply.json() as Result;
}
