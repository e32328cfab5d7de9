/** Runs the commands of the guide that back up a Redis, restore it, and move it to a cluster. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readPage } from '../support/docs/markdown.ts';
import { readAclRule } from '../support/docs/redis-acl-rule.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import { runInProcess } from '../support/instances/command.ts';
import { runSluice, startAsChildProcess } from '../support/instances/gateway-process.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startRedisCluster } from '../support/servers/redis-cluster.ts';
import { Client } from '../support/stored-samples/content.ts';
import { MID_MONTH } from '../support/time/endless-window.ts';
import { eventually } from '../support/time/eventually.ts';

const GUIDE = 'docs/guides/back-up-and-move-redis.md';
const WITH_AOF = ['--appendonly', 'yes'];

/** The API keys of the customers. Their counters are on different nodes of a cluster. */
const API_KEYS = ['abc', 'def', 'ghi', 'jkl', 'mno', 'pqr'];
/** Customers without requests. A list has 1,000 customers on a page. */
const IDLE_KEYS = Array.from({ length: 1_200 }, (_, i) => `idle-${i}`);

type Instance = AsyncDisposable & Pick<RunningApp, 'port' | 'adminPort' | 'adminUrl'>;

interface UsageList {
  readonly usage: readonly { readonly key: string; readonly units: number }[];
  readonly incompleteSince?: string | null;
}

/** Runs the command of the guide that starts with these words, and returns its output. */
async function run(start: string, gateway: Instance, directory: string): Promise<string> {
  const block = readPage(GUIDE).blocks.find(({ text }) => text.startsWith(start));
  assert.ok(block, `the guide has no command "${start}"`);

  const [, ...args] = block.text.trim().split(' ');
  const result = await runSluice([...args, '--admin', gateway.adminUrl], { cwd: directory });
  assert.deepEqual([result.code, result.stderr], [0, '']);
  return result.stdout;
}

/** Starts an instance that grants each team two requests per month. */
async function startInstance(redis: object, workers = 1): Promise<Instance> {
  const monthly = { key: 'customer:team', whenMissing: 'deny', rate: '2/1mo', calendar: MID_MONTH };
  const config = {
    workers,
    redis: { ...redis, timeout: '10s' },
    customers: 'header:x-api-key',
    routes: [{ respond: { body: 'ok' }, requireCustomer: true, limits: ['monthly'] }],
    limits: { monthly },
  };
  const gateway = await (workers === 1 ? startInProcess(config) : startAsChildProcess({ config }));
  await eventually('the instance is ready', async () => {
    return (await fetch(`${gateway.adminUrl}/readyz`)).ok;
  });
  return gateway;
}

async function readUsage(gateway: Instance): Promise<UsageList> {
  const list = await new Client(gateway).admin<UsageList>('GET', '/v1/limits/monthly/usage');
  return { ...list, usage: list.usage.toSorted((a, b) => a.key.localeCompare(b.key)) };
}

async function listCustomers({ adminUrl }: Instance): Promise<string> {
  return (await runInProcess(['customer', 'list', '--admin', adminUrl])).stdout;
}

/** Lets each team use half of its quota, saves a backup, and destroys Redis and the instance. */
async function useAndBackUp(directory: string): Promise<UsageList & { customers: string }> {
  await using source = await startRedis({ args: WITH_AOF });
  await using gateway = await startInstance({ url: source.url });
  const sluice = new Client(gateway);
  const customers = Object.fromEntries(
    [...API_KEYS, ...IDLE_KEYS, 'leaked'].map((key, i) => [key, { team: `team-${i}` }]),
  );
  await sluice.admin('PUT', '/v1/customers', { customers });
  await sluice.admin('PUT', '/v1/blocked/header:x-api-key=leaked', {});
  for (const key of API_KEYS) await sluice.spend('/', key, 1);

  const output = await run('sluice backup', gateway, directory);
  assert.match(
    output,
    /^saved 1,208 records, 6 usage counts, 6 breakdowns, 6 last uses and 6 quotas to sluice\.backup$/m,
  );
  return { ...(await readUsage(gateway)), customers: await listCustomers(gateway) };
}

/** Asserts that an instance enforces what {@link useAndBackUp} has left. */
async function assertEnforces(gateway: Instance): Promise<void> {
  const sluice = new Client(gateway);
  await eventually('the instance has all records', async () => {
    return (await listCustomers(gateway)).split('\n').length > IDLE_KEYS.length + API_KEYS.length;
  });
  assert.equal(await sluice.send('/', 'leaked'), 403);
  for (const key of API_KEYS) await sluice.assertLeft('/', key, 1);
}

describe('the guide', { concurrency: true }, () => {
  it('brings everything back after Redis and all instances are destroyed', async () => {
    const directory = temporaryFolder('restore');
    const before = await useAndBackUp(directory);

    await using redis = await startRedis({ args: WITH_AOF });
    await redis.cli(...readAclRule('single').split(' '));
    const user = { username: 'sluice', password: 's3cret', keyPrefix: 'team-orders' };
    await using restoring = await startInstance({ url: redis.url, ...user });
    await using other = await startInstance({ url: redis.url, ...user }, 2);
    const output = await run('sluice restore sluice', restoring, directory);

    assert.match(output, /^the usage from .* is marked as incomplete$/m);
    assert.match(output, /^repeat the changes made since /m);
    const { usage, incompleteSince } = await readUsage(restoring);
    assert.deepEqual(
      usage.map(({ key, units }) => [key, units]),
      before.usage.map(({ key }) => [key, 1]),
    );
    assert.ok(incompleteSince);
    assert.equal(await listCustomers(restoring), before.customers);
    await assertEnforces(other);
  });

  it('moves customers, quotas and usage to a cluster, without a mark', async () => {
    const directory = temporaryFolder('move');
    const { customers, ...usage } = await useAndBackUp(directory);

    await using cluster = await startRedisCluster({ replicas: 0, args: WITH_AOF });
    await using gateway = await startInstance({ cluster: cluster.nodes.map(({ url }) => url) });
    const output = await run('sluice restore --traffic-stopped', gateway, directory);

    assert.doesNotMatch(output, /incomplete|not restored/);
    assert.deepEqual(await readUsage(gateway), usage);
    assert.equal(await listCustomers(gateway), customers);
    await assertEnforces(gateway);
  });
});
