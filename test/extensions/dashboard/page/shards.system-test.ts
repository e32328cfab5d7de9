/** What the dashboard and the metrics say about the shards of a real Redis Cluster. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Browser } from 'playwright-core';
import { Metrics } from '../../../../src/telemetry/metrics/metrics.ts';
import { accessibilityErrors } from '../../../support/clients/axe.ts';
import { openPage, openView, startBrowser, textOf } from '../../../support/clients/browser.ts';
import { startAdminOnly } from '../../../support/instances/admin-server.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { startAsChildProcess } from '../../../support/instances/gateway-process.ts';
import { metric } from '../../../support/instances/metrics.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import type { RedisCluster } from '../../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../../support/servers/redis-cluster.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE } from '../../../support/time/patience.ts';
import { shows } from './operator.ts';

function configFor({ nodes }: RedisCluster) {
  return {
    redis: { cluster: nodes.map(({ url }) => url), keyPrefix: 'shop', timeout: PATIENCE },
    routes: [{ respond: { body: 'ok' }, limits: ['per-key'] }],
    limits: { 'per-key': { key: 'header:x-key', rate: '1000/1m' } },
  };
}

const addressOf = ({ port }: Redis): string => `127.0.0.1:${port}`;

/** Returns the values of a metric by its label `node`. */
async function byNode(adminUrl: string, name: string): Promise<Record<string, number>> {
  const text = await (await fetch(`${adminUrl}/metrics`)).text();
  const lines = text.matchAll(new RegExp(`^${name}\\{node="(.*)"\\} (.*)$`, 'gm'));
  return Object.fromEntries(Array.from(lines, ([, node, value]) => [node, Number(value)]));
}

/** Sends requests for 40 keys, which are spread over all three shards. */
async function sendToAllShards(url: string): Promise<void> {
  for (let key = 0; key < 40; key++) {
    await (await fetch(url, { headers: { 'x-key': `key-${key}` } })).text();
  }
}

/** Returns the shard that stores customers and blocks. */
async function shardOfRecords({ nodes }: RedisCluster): Promise<Redis> {
  const replies = await Promise.all(
    nodes.map((node) => node.cli('EXISTS', 'shop:{fleet}:records').catch(String)),
  );
  const owner = nodes.find((_, i) => !String(replies[i]).includes('MOVED'));
  assert(owner);
  return owner;
}

describe('the shards on the dashboard', () => {
  let browser: Browser;
  before(async () => {
    browser = await startBrowser();
  });
  after(() => browser?.close());

  it('names a shard that is down from the start, and those that fail without traffic', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const [first, second, third] = cluster.nodes;
    assert(first && second && third);
    await first.kill9();
    await using app = await startInProcess({ ...configFor(cluster), startupTimeout: 0 });
    await using opened = await openPage(browser, app.adminUrl);
    const { page } = opened;

    const cause = `${addressOf(first)}: connect ECONNREFUSED`;
    await shows(page, '#problems', new RegExp(`1 of 3 Redis shards is unreachable ${cause}`));
    await openView(page, 'Fleet');
    await shows(page, '#shards', new RegExp(`${addressOf(first)} unreachable – – connect ECONN`));
    await shows(page, '#shards', new RegExp(`${addressOf(second)} up`));
    assert.deepEqual(await accessibilityErrors(page), []);

    await second.kill9();
    await shows(page, '#problems', /2 of 3 Redis shards are unreachable/);
    await third.kill9();
    await shows(page, '#problems', /All 3 Redis shards are unreachable/);
    assert.deepEqual(opened.errors, []);
  });

  it('blames only the failed shard if the others then refuse all keys, as by default', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const [failed, second, third] = cluster.nodes;
    assert(failed && second && third);
    for (const node of cluster.nodes) {
      await node.cli('CONFIG', 'SET', 'cluster-require-full-coverage', 'yes');
    }
    await using app = await startInProcess(configFor(cluster));
    await using opened = await openPage(browser, app.adminUrl);
    const { page } = opened;
    await openView(page, 'Fleet');

    await failed.kill9();
    await eventually('both other shards refuse calls', async () => {
      await sendToAllShards(app.url);
      return (await textOf(page, '#shards')).match(/\(CLUSTERDOWN\)/g)?.length === 2;
    });

    await shows(page, '#problems', /1 of 3 Redis shards is unreachable .* refuse all keys/);
    await shows(page, '#problems', /per-key: each instance allows its share/);
    await shows(page, '#store', /Of these \S+ by substitutes, (?!0\/s)\S+ by this instance/);
    await shows(page, '#shards', new RegExp(`${addressOf(second)} waiting`));
    await shows(page, '#instances-panel', /Decision p99 is not shown while Redis or one of its/);
    assert.deepEqual(await byNode(app.adminUrl, 'sluice_store_node_up'), {
      [addressOf(failed)]: 0,
      [addressOf(second)]: 1,
      [addressOf(third)]: 1,
    });
  });

  it('shows the key prefix, and says when the shard of customers and blocks is down', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const owner = await shardOfRecords(cluster);
    const other = cluster.nodes.find((node) => node !== owner);
    assert(other);
    await using app = await startInProcess(configFor(cluster));
    await using opened = await openPage(browser, `${app.adminUrl}/#/fleet`);
    const { page } = opened;
    await shows(page, '#store', /Key prefix shop/);

    await other.kill9();
    await shows(page, '#problems', /1 of 3 Redis shards is unreachable/);
    assert.doesNotMatch(await textOf(page, '#problems'), /customers/);

    await owner.kill9();
    await shows(page, '#problems', new RegExp(`${addressOf(owner)} stores customers, blocks`));
  });

  it('says that customers get the default rate if it started without their shard', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    await (await shardOfRecords(cluster)).kill9();
    await using app = await startInProcess({ ...configFor(cluster), startupTimeout: 0 });
    await using opened = await openPage(browser, app.adminUrl);
    const { page } = opened;

    await shows(page, '#problems', /1 of 3 Redis shards is unreachable/);
    const status = await textOf(page, '#problems');
    assert.match(status, /has not loaded .* registered customers get the default rate/);
    assert.doesNotMatch(status, /affected only/);
  });

  it('names an overload after an unreachable shard, and before a slow one', async (t) => {
    const metrics = new Metrics({ version: '0.0.0' });
    t.after(() => metrics.close());
    await using admin = await startAdminOnly({
      metrics,
      store: () => ({ kind: 'cluster', keyPrefix: 'shop', instances: 3 }),
    });
    metrics.watch({
      storeNodes: () => [
        { node: 'a:1', state: 'up' },
        { node: 'b:1', state: 'unreachable', cause: 'timeout' },
      ],
      workerEventLoops: () => [{ lag: { p50: 0.1, p99: 0.4 }, overloaded: true }],
    });
    for (let i = 0; i < 10; i++) metrics.storeRoundtrip(0.15, 1, 'a:1');

    const url = `http://127.0.0.1:${admin.port}/#/fleet`;
    await using opened = await openPage(browser, url, { showsOverload: true });
    const { page } = opened;
    await shows(page, '#problems', /is unreachable .* This instance is overloaded .* is slow/);
    await shows(page, '#instance-rows', /400 ms, overloaded/);
    assert.doesNotMatch(await textOf(page, '#healthy'), /instances/);
  });

  it('warns of one slow shard, but not of a few slow calls', async (t) => {
    const metrics = new Metrics({ version: '0.0.0' });
    t.after(() => metrics.close());
    await using admin = await startAdminOnly({
      metrics,
      store: () => ({ kind: 'cluster', keyPrefix: 'shop', instances: 1 }),
    });
    const nodes = ['a:1', 'b:1', 'c:1'];
    metrics.watch({ storeNodes: () => nodes.map((node) => ({ node, state: 'up' })) });
    const answer = (node: string, calls: number, seconds: number): void => {
      for (let i = 0; i < calls; i++) metrics.storeRoundtrip(seconds, 1, node);
    };
    answer('a:1', 20, 0.019);
    answer('b:1', 10, 0.15);
    answer('c:1', 4, 0.15);

    await using opened = await openPage(browser, `http://127.0.0.1:${admin.port}`);
    await shows(opened.page, '#problems', /^! 1 of 3 Redis shards is slow b:1 The median call/);
  });
});

describe('the metrics of shards', () => {
  it('add up the calls of workers, and follow a failover', async () => {
    await using cluster = await startRedisCluster();
    const [failed, ...others] = cluster.nodes.slice(0, 3);
    assert(failed);
    await using gateway = await startAsChildProcess({
      config: { ...configFor(cluster), workers: 2 },
    });
    const { url, adminUrl } = gateway;

    await Promise.all([sendToAllShards(url), sendToAllShards(url)]);
    await eventually('the calls of all workers', async () => {
      const calls = Object.values(await byNode(adminUrl, 'sluice_store_node_calls_total'));
      const total = await metric(adminUrl, /^sluice_store_roundtrip_seconds_count/);
      const answered = calls.filter((count) => count > 0);
      return answered.length === 3 && answered.reduce((a, b) => a + b) === total;
    });
    const seconds = await byNode(adminUrl, 'sluice_store_node_call_seconds_total');
    assert.ok(Object.values(seconds).every((sum) => sum > 0));

    await failed.kill9();
    await eventually('the successor replaces the failed node', async () => {
      const up = await byNode(adminUrl, 'sluice_store_node_up');
      return !(addressOf(failed) in up) && Object.values(up).join() === '1,1,1';
    });
    const calls = await byNode(adminUrl, 'sluice_store_node_calls_total');
    assert.equal(calls[addressOf(failed)], undefined);
    assert.ok(others.every((node) => (calls[addressOf(node)] ?? 0) > 0));
  });
});
