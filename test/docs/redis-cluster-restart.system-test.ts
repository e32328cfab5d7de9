/** Builds the Redis Cluster of the guide, restarts a replica, and lets that replica take over. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { execFile } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { promisify } from 'node:util';
import { parse } from 'yaml';
import { readRecipe } from '../support/docs/markdown.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { end, spawnOwned } from '../support/machine/child.ts';
import { freePort } from '../support/machine/free-port.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { redisCli } from '../support/servers/redis-cli.ts';
import { requireServer } from '../support/servers/servers.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE_MS } from '../support/time/patience.ts';

const GUIDE = 'docs/guides/make-redis-highly-available.md';
const ADMIN_PASSWORD = 'NEW_PASSWORD';

/** A server that runs with the `redis.conf` of the guide. */
class GuideNode {
  readonly port: number;
  readonly #directory = temporaryFolder('redis-guide');
  #server: ChildProcess | undefined;

  constructor(port: number) {
    this.port = port;
    const settings = [
      readRecipe('Cluster', GUIDE, 'text'),
      'bind 127.0.0.1',
      `port ${port}`,
      'repl-diskless-sync-delay 0',
      // A busy machine must not cause a failover.
      `cluster-node-timeout ${PATIENCE_MS}`,
    ];
    writeFileSync(join(this.#directory, 'redis.conf'), settings.join('\n'));
  }

  async start(): Promise<void> {
    this.#server = spawnOwned(requireServer('redis-server'), ['redis.conf'], {
      cwd: this.#directory,
      stdio: ['ignore', 'ignore', 'inherit'],
    });
    await eventually('Redis responds', () => this.cli('PING'));
  }

  cli(...args: readonly string[]): Promise<string> {
    return redisCli(this.port, ['--no-auth-warning', '-a', ADMIN_PASSWORD, ...args]);
  }

  async kill(): Promise<void> {
    if (this.#server !== undefined) await end(this.#server, 'SIGKILL');
  }

  async remove(): Promise<void> {
    await this.kill();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

/** Runs the guide's command for six machines, and confirms its question. */
async function joinNodes(nodes: readonly GuideNode[]): Promise<void> {
  const script = readRecipe('Without Kubernetes', GUIDE, 'sh')
    .replace('redis-cli', `echo yes | "${requireServer('redis-cli')}"`)
    .replaceAll(/10\.0\.0\.(\d):6379/g, (_, host) => `127.0.0.1:${nodes[host - 1]?.port}`);
  assert.doesNotMatch(script, /10\.0\.0\./, 'the test must replace every address of the guide');

  const env = { NEW_PASSWORD: ADMIN_PASSWORD };
  await promisify(execFile)('sh', ['-ec', script], { env, timeout: PATIENCE_MS });
}

it('lets a new instance count on a replica that has restarted and taken over', async (t) => {
  const nodes: GuideNode[] = [];
  while (nodes.length < 6) {
    const node = new GuideNode(await freePort());
    t.after(() => node.remove());
    await node.start();
    nodes.push(node);
  }
  await joinNodes(nodes);

  const replica = nodes.at(-1);
  assert.ok(replica);
  await replica.kill();
  await replica.start();
  await eventually('the replica is in sync', async () =>
    (await replica.cli('INFO', 'replication')).includes('master_link_status:up'),
  );
  await replica.cli('CLUSTER', 'FAILOVER', 'TAKEOVER');
  const asPrimary = new RegExp(`:${replica.port}@\\S+ (myself,)?master .* connected \\d`);
  for (const node of nodes) {
    await eventually('the node knows the new primary', async () =>
      asPrimary.test(await node.cli('CLUSTER', 'NODES')),
    );
  }

  await using upstream = await startUpstream();
  const config = parse(readRecipe('Connect Sluice', GUIDE));
  config.redis.cluster = nodes.map(({ port }) => `redis://127.0.0.1:${port}`);
  config.redis.timeout = '10s';
  config.upstreams.shop.servers = [upstream.url];
  await using gateway = await startAsChildProcess({
    config: { ...config, listen: '127.0.0.1:0', admin: { listen: '127.0.0.1:0' }, workers: 1 },
    env: { REDIS_PASSWORD: 's3cret' },
  });

  let clients = 0;
  await eventually('the new primary has a counter', async () => {
    const response = await fetch(gateway.url, { headers: { 'x-api-key': `key-${clients++}` } });
    await response.text();
    return (await replica.cli('KEYS', 'shop:c:per-key:*')) !== '';
  });
  for (const node of nodes) assert.equal(await node.cli('ACL', 'LOG'), '');
});
