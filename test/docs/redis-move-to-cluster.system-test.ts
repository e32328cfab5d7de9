/** Runs the commands of the guide that back up a single Redis and move it to a cluster. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { it } from 'node:test';
import { promisify } from 'node:util';
import { readPage } from '../support/docs/markdown.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import type { Redis } from '../support/servers/redis.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startRedisCluster } from '../support/servers/redis-cluster.ts';
import { requireServer } from '../support/servers/servers.ts';
import { MID_MONTH } from '../support/time/endless-window.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE_MS } from '../support/time/patience.ts';

const GUIDE = 'docs/guides/back-up-and-move-redis.md';

const OLD_PASSWORD = 'old-secret';
const NEW_PASSWORD = 'new-secret';
const WITH_AOF = ['--appendonly', 'yes'];
/** Redis otherwise waits for 5 seconds before it sends a snapshot. */
const QUICK_SNAPSHOT = ['--repl-diskless-sync-delay', '0'];

/** The API keys of the customers. Their counters are on different nodes of a cluster. */
const API_KEYS = ['abc', 'def', 'ghi', 'jkl', 'mno', 'pqr'];

/** What a command of the guide runs against. */
interface Surroundings {
  readonly directory: string;
  readonly source?: Redis;
  readonly clusterNode?: Redis | undefined;
  readonly gateway?: Gateway;
}

/** Runs the block of the guide that contains `word`. Rejects if its command fails. */
async function runBlock(word: string, surroundings: Surroundings): Promise<void> {
  const { directory, source, clusterNode, gateway } = surroundings;
  const block = readPage(GUIDE).blocks.find(({ text }) => text.includes(word));
  assert.ok(block, `the guide has no command with "${word}"`);

  const script = block.text
    .replaceAll('redis-cli', requireServer('redis-cli'))
    .replaceAll('curl', requireServer('curl'))
    .replaceAll('jq', requireServer('jq'))
    .replaceAll('-h 10.0.0.9 -p 6379', `-h 127.0.0.1 -p ${source?.port}`)
    .replaceAll('10.0.0.9:6379', `127.0.0.1:${source?.port}`)
    .replaceAll('10.0.0.1:6379', `127.0.0.1:${clusterNode?.port}`)
    .replaceAll('http://127.0.0.1:9088', `${gateway?.adminUrl}`);
  assert.doesNotMatch(script, /10\.0\.0\./, 'the test must replace every address of the guide');

  const env = { PATH: process.env['PATH'], OLD_PASSWORD, NEW_PASSWORD };
  await promisify(execFile)('sh', ['-ec', script], { cwd: directory, env, timeout: PATIENCE_MS });
}

/** Starts an instance that grants each customer two requests per month. */
async function startInstance(redis: object): Promise<Gateway> {
  const monthly = { key: 'customer:team', whenMissing: 'deny', rate: '2/1mo', calendar: MID_MONTH };
  const config = {
    listen: '127.0.0.1:0',
    admin: { listen: '127.0.0.1:0' },
    workers: 1,
    redis: { ...redis, timeout: '10s' },
    customers: 'header:x-api-key',
    routes: [{ respond: { body: 'ok' }, requireCustomer: true, limits: ['monthly'] }],
    limits: { monthly },
  };
  const gateway = await startAsChildProcess({ config });
  await eventually('the instance is ready', async () => {
    return (await fetch(`${gateway.adminUrl}/readyz`)).ok;
  });
  return gateway;
}

/** Sends one request for each customer, and asserts that all get this status. */
async function assertAllGet(status: number, gateway: Gateway): Promise<void> {
  for (const key of API_KEYS) {
    const response = await fetch(gateway.url, { headers: { 'x-api-key': key } });
    assert.equal(response.status, status, await response.text());
  }
}

/** Waits until the usage list shows one unit for each customer. */
async function awaitOneUnitEach(gateway: Gateway): Promise<void> {
  await eventually('the list has the usage of all customers', async () => {
    const list = await (await fetch(`${gateway.adminUrl}/v1/limits/monthly/usage`)).text();
    return list.match(/"units":1,/g)?.length === API_KEYS.length;
  });
}

/** Lets each customer use half of its quota, saves the export and a snapshot, and stops Sluice. */
async function useAndBackUp(source: Redis, directory: string): Promise<void> {
  await source.cli('CONFIG', 'SET', 'requirepass', OLD_PASSWORD);
  await using gateway = await startInstance({ url: source.url, password: OLD_PASSWORD });
  const customers = Object.fromEntries(API_KEYS.map((key, i) => [key, { team: `team-${i}` }]));
  await fetch(`${gateway.adminUrl}/v1/customers`, {
    method: 'PUT',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ customers }),
  });
  await assertAllGet(200, gateway);
  await awaitOneUnitEach(gateway);

  await runBlock('--rdb', { directory, source });
  await runBlock('> before.json', { directory, gateway });
}

/** Asserts that a new instance finds what {@link useAndBackUp} has left, and reports no loss. */
async function assertNothingIsLost(redis: object, directory: string): Promise<void> {
  await using gateway = await startInstance(redis);
  await runBlock('diff', { directory, gateway });

  await assertAllGet(200, gateway);
  await assertAllGet(429, gateway);
  await eventually('the comparison notices the new usage', () =>
    assert
      .rejects(runBlock('diff', { directory, gateway }), { stdout: /"units":2,/ })
      .then(() => true),
  );
  await gateway.stop();
  assert.doesNotMatch(gateway.stdout() + gateway.stderr(), /marked as incomplete/);
}

it('restores customers, quotas and usage from a snapshot', async () => {
  const temporary = temporaryFolder('snapshot');
  await using source = await startRedis({ args: [...WITH_AOF, ...QUICK_SNAPSHOT] });
  await useAndBackUp(source, temporary);

  const steps = /Copy `dump.rdb` into .*, and start it with `(.+?)`.* Then run `(.+?)`/;
  const [, flags, command] = steps.exec(readPage(GUIDE).text) ?? [];
  assert.ok(flags && command, 'the guide does not say how to restore a snapshot');
  const args = ['--dir', temporary, ...WITH_AOF, ...flags.split(' ')];
  await using restored = await startRedis({ args });
  await restored.cli(...command.split(' '));
  await eventually('Redis has written its AOF', async () => {
    return !/aof_rewrite_(in_progress|scheduled):1/.test(await restored.cli('INFO', 'persistence'));
  });
  await restored.cli('CONFIG', 'SET', 'requirepass', OLD_PASSWORD);

  // Sluice may rightly mark the usage of a snapshot as incomplete, so the exports can differ.
  await using gateway = await startInstance({ url: restored.url, password: OLD_PASSWORD });
  await awaitOneUnitEach(gateway);
  await assertAllGet(200, gateway);
  await assertAllGet(429, gateway);
});

it('copies customers, quotas and usage to a cluster, and leaves them in the source', async () => {
  const temporary = temporaryFolder('move');
  await using source = await startRedis({ args: [...WITH_AOF, ...QUICK_SNAPSHOT] });
  await using cluster = await startRedisCluster({ replicas: 0, args: WITH_AOF });
  await source.cli('SET', 'other:key', 'value', 'EX', '86400');
  await source.cli('-n', '1', 'SET', 'other:database', 'value');
  for (const node of cluster.nodes) await node.cli('CONFIG', 'SET', 'requirepass', NEW_PASSWORD);
  await useAndBackUp(source, temporary);

  const [clusterNode] = cluster.nodes;
  assert.ok(clusterNode);
  await runBlock('--cluster import', { directory: temporary, source, clusterNode });

  const ttlOf = (key: string) => clusterNode.cli('-c', '-a', NEW_PASSWORD, 'TTL', key);
  assert.ok(Number(await ttlOf('other:key')) > 0, 'another prefix is copied with its TTL');
  assert.equal(await ttlOf('other:database'), '-2', 'another database is not copied');
  const urls = cluster.nodes.map(({ url }) => url);
  await assertNothingIsLost({ cluster: urls, password: NEW_PASSWORD }, temporary);
  await assertNothingIsLost({ url: source.url, password: OLD_PASSWORD }, temporary);
});
