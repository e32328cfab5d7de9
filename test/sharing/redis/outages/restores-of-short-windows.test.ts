/** An instance does not know when other instances have served a client, so it restores too little. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../../src/algorithms/policy.ts';
import type { Check } from '../../../../src/sharing/strategy.ts';
import { SETTLED_MS, VirtualCluster } from '../virtual-cluster.ts';

const HOUR_MS = 3_600_000;

function sliding(limit: number, windowMs: number): Policy {
  return { algorithm: 'sliding-window', limit, windowMs };
}

async function flush(cluster: VirtualCluster): Promise<void> {
  cluster.home.data.delete();
  for (const number of cluster.all) cluster.instance(number).watermarks.checkAll();
  await cluster.pass(SETTLED_MS);
}

/**
 * Returns a client whose batch of 60 requests to the first instance has just left the window. The
 * second instance has learned of the batch a moment before, and takes it for new.
 */
async function afterExpiredBatch(cluster: VirtualCluster): Promise<Check> {
  const client = cluster.client(sliding(100, 30_000));
  await cluster.send(60, [0], client);
  await cluster.pass(29_500, 100);
  await cluster.send(1, [1], client);
  await cluster.pass(600, 100);
  return client;
}

describe('a client within a limit of 100/30s', () => {
  it('gets its next batch after Redis has lost its data', async () => {
    const cluster = await VirtualCluster.start();
    const client = await afterExpiredBatch(cluster);
    await flush(cluster);
    assert.equal(await cluster.send(95, [0], client), 95);
  });

  it('gets its next batch after a failover that loses nothing', async () => {
    const cluster = await VirtualCluster.start();
    const client = await afterExpiredBatch(cluster);
    await cluster.send(1, [2], client);
    // A missing watermark makes all instances restore the counter.
    cluster.home.data.delete('marks');
    cluster.home.takeOver();
    await cluster.pass(SETTLED_MS);
    assert.equal(await cluster.used(client), 2);
  });

  it('gets a batch that arrives before any instance has noticed the loss', async () => {
    const cluster = await VirtualCluster.start();
    const client = await afterExpiredBatch(cluster);
    cluster.home.data.delete();

    const batch = Array.from({ length: 60 }, () => cluster.instance(1).reserve([client]));
    const reservations = await cluster.finish(Promise.all(batch));
    assert.equal(reservations.filter(({ allowed }) => allowed).length, 60);
    await cluster.pass(SETTLED_MS);
    assert.equal(await cluster.used(client), 60);
  });

  it('is served at 95% of it, even if the errors of many windows have added up', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(sliding(100, 30_000));
    const unevenly = [0, 0, 1, 0, 2, 2, 2, 1, 0, 0, 0, 0, 1, 2, 1, 1, 1];
    await cluster.send(600, unevenly, client, 316);
    await flush(cluster);
    // The pause has left room for 12 requests.
    assert.equal(await cluster.send(80, unevenly, client, 270), 80);
  });
});

describe('a client that uses three instances in turn, with 9 requests of 10/30s,', () => {
  it('is served after Redis has lost its data', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(sliding(10, 30_000));
    await cluster.send(8, cluster.all, client, 3_340);
    await cluster.send(1, [2], client);
    await flush(cluster);
    assert.equal(await cluster.send(12, cluster.all, client, 3_340), 12);
  });
});

describe('after a loss of data, a restore brings back', () => {
  it('all units of a full counter', async () => {
    const cluster = await VirtualCluster.start();
    const flood = cluster.client(sliding(100, 30_000));
    for (const number of cluster.all) await cluster.send(40, [number], flood);
    await flush(cluster);
    assert.equal(await cluster.used(flood), 100);
  });

  it('all units of a client that was denied, although a few units were left', async () => {
    const cluster = await VirtualCluster.start();
    const flood = cluster.client(sliding(100, 30_000), { cost: 7 });
    await cluster.send(30, cluster.all, flood);
    await flush(cluster);
    assert.equal(await cluster.used(flood), 98);
  });

  it('all units of a small count', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(sliding(10, 30_000));
    await cluster.send(6, cluster.all, client);
    await flush(cluster);
    assert.equal(await cluster.used(client), 6);
  });

  it('all units of a client that only one instance has seen, whatever their cost', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(sliding(100, 30_000), { cost: 30 });
    await cluster.send(3, [0], client);
    await flush(cluster);
    assert.equal(await cluster.used(client), 90);
  });

  it('all units of a client that has stayed on one instance for a window', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(sliding(100, 30_000));
    await cluster.send(20, [0], client);
    await cluster.send(3, [1], client, 11_000);
    await cluster.send(1, [1], { ...client, cost: 50 });
    await flush(cluster);
    assert.equal(await cluster.used(client), 1 + 1 + 50);
  });

  it('most units of a client that uses all instances in turn', async () => {
    const cluster = await VirtualCluster.start(6);
    const client = cluster.client(sliding(100, 30_000));
    await cluster.send(90, cluster.all, client, 10);
    await flush(cluster);
    assert.equal(await cluster.used(client), 90 - 2 * 6);
  });

  it('the same units again after a second loss', async () => {
    const cluster = await VirtualCluster.start(6);
    const client = cluster.client(sliding(100, 30_000));
    await cluster.send(90, cluster.all, client, 10);
    await flush(cluster);
    const restored = await cluster.used(client);
    await flush(cluster);
    assert.equal(await cluster.used(client), restored);
  });

  it('all units of a window of an hour, even if only their sum is known', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(sliding(100, HOUR_MS));
    await cluster.send(60, [0], client);
    await cluster.send(1, [1], client);
    await flush(cluster);
    assert.equal(await cluster.used(client), 61);
  });
});
