/** How the units of an outage reach Redis: with their own times, and the fullest counters first. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../../src/algorithms/policy.ts';
import { DAY_MS } from '../../../../src/base/units.ts';
import { RECOVERY_MS } from '../../../../src/redis/recovery-timing.ts';
import type { Check } from '../../../../src/sharing/strategy.ts';
import { SETTLED_MS, VirtualCluster } from '../virtual-cluster.ts';

function sliding(limit: number, windowMs: number): Policy {
  return { algorithm: 'sliding-window', limit, windowMs };
}

/** Without any shard, shares decide. */
function crashAll({ shards }: VirtualCluster): void {
  for (const shard of shards) shard.crash();
}

/**
 * An instance that has no units to deliver starts no recovery until it learns of a loss. With slow
 * replies, it asks the new primary for the counts of its fallbacks before that.
 */
function takeOverWithSlowReplies({ home }: VirtualCluster): void {
  home.replyMs = 20;
  home.takeOver();
}

describe('the units of an outage', () => {
  it('leave a flood no second quota in a short window', async () => {
    const cluster = await VirtualCluster.start();
    const flood = cluster.client(sliding(90, 60_000));
    crashAll(cluster);
    assert.equal(await cluster.send(120, cluster.all, flood), 90);

    await cluster.recover();
    assert.equal(await cluster.send(120, cluster.all, flood), 0);
  });

  it('of all instances together count no more than 3% of the limit too long', async () => {
    const cluster = await VirtualCluster.start(6);
    const client = cluster.client(sliding(360, 35_000));
    // All requests fall into one bucket of a second.
    await cluster.pass(1_000 - (cluster.clock.now() % 1_000));
    const start = cluster.clock.now();
    crashAll(cluster);
    await cluster.send(60, cluster.all, client, 15);
    await cluster.recover();

    await cluster.pass(start + 35_000 + 30 * 15 - cluster.clock.now(), 1_000);
    const used = await cluster.used(client);
    assert.ok(used >= 29 && used <= 30 + 0.03 * 360, `${used} instead of 30`);
  });

  it('from before a reset are left out, and later ones count', async () => {
    const cluster = await VirtualCluster.start(2);
    const client = cluster.client(sliding(20, 60_000));
    const allowAlone = async (count: number): Promise<void> => {
      crashAll(cluster);
      await cluster.send(count, [0], client, 5);
      for (const shard of cluster.shards) shard.resume();
    };
    await allowAlone(4);
    await cluster.finish(cluster.instance(1).reset(client));
    await allowAlone(2);

    await cluster.recover();
    assert.equal(await cluster.used(client), 2);
  });

  it('of other instances keep their times when Redis later restarts empty', async () => {
    const cluster = await VirtualCluster.start();
    const job = cluster.client(sliding(100, 20_000));
    const start = cluster.clock.now();
    crashAll(cluster);
    await cluster.send(87, cluster.all, job);
    await cluster.pass(2_000);
    await cluster.send(3, cluster.all, job);
    await cluster.recover();

    // Whichever instance restores first, it has seen the whole count.
    await cluster.send(3, cluster.all, job);
    cluster.home.data.delete();
    for (const number of cluster.all) cluster.instance(number).watermarks.checkAll();
    await cluster.pass(SETTLED_MS);
    assert.equal(await cluster.used(job), 93);

    await cluster.pass(start + 20_500 - cluster.clock.now(), 100);
    assert.equal(await cluster.used(job), 6);
  });
});

describe('no unit of an outage is lost when Redis returns empty', () => {
  const policies: readonly Policy[] = [
    sliding(100, DAY_MS),
    { algorithm: 'fixed-window', limit: 100, windowMs: DAY_MS },
    { algorithm: 'token-bucket', limit: 100, burst: 100, windowMs: DAY_MS },
  ];
  for (const policy of policies) {
    it(`and instances remember different counts of a ${policy.algorithm}`, async () => {
      const cluster = await VirtualCluster.start(2);
      // A restore of 40 would absorb units that were added to the count of 30. Each instance has
      // the lower count of one client, so it does not matter which instance returns first.
      const clients = [cluster.client(policy), cluster.client(policy)];
      for (const [instance, client] of clients.entries()) {
        await cluster.send(30, [instance], client);
        await cluster.send(10, [1 - instance], client);
      }

      crashAll(cluster);
      for (const [instance, client] of clients.entries()) {
        assert.equal(await cluster.send(5, [instance], client), 5);
        assert.equal(await cluster.send(7, [1 - instance], client), 7);
      }
      for (const shard of cluster.shards) shard.data.delete();
      await cluster.recover();

      for (const client of clients) assert.equal(await cluster.used(client), 40 + 5 + 7);
    });
  }
});

describe('a restore after an outage', () => {
  it('does not revive units that its instance has dated too late', async () => {
    const cluster = await VirtualCluster.start(2);
    const client = cluster.client(sliding(100, 10_000));
    await cluster.send(50, [1], client);
    await cluster.pass(6_000, 100);
    await cluster.send(1, [0], client);

    // The 50 units expire in Redis, but the first instance takes them for 6 seconds younger.
    await cluster.pass(4_500, 100);
    cluster.home.data.delete('marks');
    cluster.instance(0).watermarks.checkAll();
    await cluster.pass(RECOVERY_MS + 500);
    assert.equal(cluster.reported.restored, 1);
    assert.equal(await cluster.used(client), 1);
  });

  it('does not revive units that expire while checks time out', async () => {
    const cluster = await VirtualCluster.start();
    const client = cluster.client(sliding(100, 60_000));
    const start = cluster.clock.now();
    await cluster.send(50, [2], client);
    await cluster.pass(start + 59_900 - cluster.clock.now(), 100);
    await cluster.send(2, [0, 1], client);

    // Two instances have just learned of the 50 units, which expire before their next checks.
    cluster.home.hang();
    await cluster.pass(200);
    assert.equal(await cluster.send(2, [0, 1], client), 2);
    await cluster.noticeFailure();
    assert.equal(await cluster.send(2, [0, 1], client), 2);

    cluster.home.takeOver();
    await cluster.pass(SETTLED_MS);
    assert.equal(cluster.reported.restored, 2);
    // The two checks that have timed out may be missing.
    const used = await cluster.used(client);
    assert.ok(used >= 4 && used <= 6, `${used} units for 6 requests`);
  });

  it('does not revive expired units if the new primary is first asked for its count', async () => {
    const cluster = await VirtualCluster.start(2);
    const client = cluster.client(sliding(100, 60_000));
    const start = cluster.clock.now();
    await cluster.send(50, [1], client);
    await cluster.pass(start + 59_900 - cluster.clock.now(), 100);
    await cluster.send(1, [0], client);
    cluster.home.hang();
    await cluster.send(1, [0], client);
    await cluster.noticeFailure();

    // A missing watermark proves a loss, although the counter is intact.
    cluster.home.data.delete('marks');
    takeOverWithSlowReplies(cluster);
    await cluster.pass(SETTLED_MS);
    // The restore errs toward too few units, so it leaves out the check that has timed out.
    assert.equal(await cluster.used(client), 1);
  });

  /** Loses a burst of 45 requests in a failover, just before the burst of a minute ago expires. */
  async function loseBurst(cluster: VirtualCluster, client: Check): Promise<void> {
    const start = cluster.clock.now();
    await cluster.send(45, [0], client);
    await cluster.pass(30_000, 100);
    await cluster.send(1, [0], client);
    await cluster.pass(start + 59_800 - cluster.clock.now(), 100);

    const lostFrom = cluster.clock.now();
    await cluster.send(45, [0], client);
    cluster.home.data.undoSince(lostFrom);
    cluster.home.hang();
    await cluster.pass(300);
  }

  it('brings back lost units, although as many expire while a check times out', async () => {
    const cluster = await VirtualCluster.start(1);
    const client = cluster.client(sliding(100, 60_000));
    await loseBurst(cluster, client);
    await cluster.send(1, [0], client);
    await cluster.noticeFailure();
    await cluster.send(1, [0], client);

    cluster.home.takeOver();
    await cluster.pass(SETTLED_MS);
    assert.equal(await cluster.used(client), 1 + 45 + 2);
  });

  it('brings back lost units, although the new primary is first asked for its count', async () => {
    const cluster = await VirtualCluster.start(1);
    const client = cluster.client(sliding(100, 60_000));
    await loseBurst(cluster, client);
    await cluster.send(1, [0], client);
    await cluster.noticeFailure();

    takeOverWithSlowReplies(cluster);
    await cluster.pass(SETTLED_MS);
    assert.equal(await cluster.used(client), 1 + 45 + 1);
  });

  it('begins before the first check reaches the new primary', async () => {
    const cluster = await VirtualCluster.start();
    const flood = cluster.client(sliding(90, 60_000));
    cluster.home.crash();
    await cluster.send(120, cluster.all, flood);

    cluster.home.takeOver();
    const decision = await cluster.decide(0, flood);
    assert.deepEqual([decision.allowed, decision.by], [false, 'local']);
  });
});

describe('if Redis hangs, and returns empty, a check that has timed out', () => {
  /** This window has buckets of one second. */
  const RATE = sliding(100, 35_000);

  /** Gets a reply shortly before the end of a bucket, and then lets Redis hang for `ms`. */
  async function hangAfterReply(cluster: VirtualCluster, client: Check, ms: number): Promise<void> {
    await cluster.pass(1_900 - (cluster.clock.now() % 1_000));
    await cluster.send(1, [0], client);
    cluster.home.hang();
    await cluster.pass(ms, 100);
  }

  async function returnEmpty(cluster: VirtualCluster): Promise<void> {
    cluster.home.data.delete();
    cluster.home.takeOver();
    await cluster.pass(SETTLED_MS);
  }

  it('is restored without the refunded part of its reservation', async () => {
    const cluster = await VirtualCluster.start(1);
    const client = cluster.client(RATE);
    await hangAfterReply(cluster, client, 200);
    const reservation = { ...client, cost: 40 };
    cluster.instance(0).settle(reservation, await cluster.decide(0, reservation), 5);

    await returnEmpty(cluster);
    assert.equal(await cluster.used(client), 1 + 5);
  });

  it('is restored without a refund that has followed its late reply', async () => {
    const cluster = await VirtualCluster.start(1);
    const client = cluster.client(RATE);
    await hangAfterReply(cluster, client, 200);
    const reservation = { ...client, cost: 40 };
    const decision = await cluster.decide(0, reservation);
    cluster.home.resume();
    await cluster.pass(2, 1);
    cluster.instance(0).settle(reservation, decision, 5);
    await cluster.pass(100);

    await returnEmpty(cluster);
    assert.equal(await cluster.used(client), 1 + 5);
  });

  it('is restored only once if Redis has denied it too late', async () => {
    const cluster = await VirtualCluster.start(2);
    const client = cluster.client(RATE);
    await hangAfterReply(cluster, client, 0);
    // Redis will execute this check first. No instance remembers its units.
    void cluster.instance(1).reserve([{ ...client, cost: 70, onFailure: 'allow' }]);
    await cluster.pass(200);
    assert.equal(await cluster.send(1, [0], { ...client, cost: 40 }), 1);
    cluster.home.resume();
    await cluster.pass(2, 1);

    await returnEmpty(cluster);
    assert.equal(await cluster.used(client), 1 + 40);
  });

  it('expires at its own time if the last reply is more than five seconds old', async () => {
    const cluster = await VirtualCluster.start(1);
    const client = cluster.client(RATE);
    await hangAfterReply(cluster, client, 5_001);
    const sentAt = cluster.clock.now();
    await cluster.send(1, [0], client);

    await returnEmpty(cluster);
    await cluster.pass(sentAt + 34_000 - cluster.clock.now(), 100);
    assert.equal(await cluster.used(client), 1);
  });
});

describe('with more counters than a recovery can deliver,', () => {
  const RATE = sliding(90, 600_000);
  /** With slow replies, a transfer of these counters takes much longer than a recovery. */
  const LIGHT_COUNTERS = 4_000;

  /** Ends an outage in which the first instance has allowed one request of many clients. */
  async function afterOutage(during: (cluster: VirtualCluster) => Promise<Check>) {
    const cluster = await VirtualCluster.start();
    crashAll(cluster);
    await cluster.noticeFailure();
    const light = Array.from({ length: LIGHT_COUNTERS }, () => cluster.client(RATE));
    await cluster.finish(Promise.all(light.map((each) => cluster.instance(0).reserve([each]))));
    const client = await during(cluster);

    cluster.home.replyMs = 80;
    cluster.home.takeOver();
    for (const shard of cluster.others) shard.resume();
    return { cluster, client, light };
  }

  /** Returns a function that adds a client with this many requests to an outage. */
  function withRequests(count: number, policy = RATE) {
    return async (cluster: VirtualCluster): Promise<Check> => {
      const client = cluster.client(policy);
      await cluster.send(count, [0], client);
      return client;
    };
  }

  function deliveredIn({ home }: VirtualCluster): readonly string[] {
    return home.calls.filter(({ script }) => script === 'restore').flatMap(({ keys }) => keys);
  }

  function positionOf(cluster: VirtualCluster, { counter }: Check): number {
    const tag = `{${counter.split(':')[2]}}`;
    return deliveredIn(cluster).findIndex((key) => key.endsWith(tag));
  }

  it('the fullest goes first, and few counters go at the same time', async () => {
    const { cluster, client } = await afterOutage(withRequests(30));
    while (deliveredIn(cluster).length === 0) await cluster.pass(10);

    assert.equal(positionOf(cluster, client), 0);
    assert.ok(deliveredIn(cluster).length <= 128);
  });

  it('even fewer counters go at the same time if they have long logs', async () => {
    const { cluster } = await afterOutage(async (cluster) => {
      const busy = Array.from({ length: 64 }, () => cluster.client(RATE));
      for (let request = 0; request < 30; request++) {
        await cluster.finish(Promise.all(busy.map((each) => cluster.instance(0).reserve([each]))));
        await cluster.pass(1);
      }
      return cluster.client(RATE);
    });
    while (deliveredIn(cluster).length === 0) await cluster.pass(10);

    assert.ok(deliveredIn(cluster).length <= 32, `${deliveredIn(cluster).length} counters`);
  });

  it('the recovery ends with its timer, and the rest follows', async () => {
    const { cluster, light } = await afterOutage(withRequests(1));
    while (deliveredIn(cluster).length === 0) await cluster.pass(10);
    await cluster.pass(RECOVERY_MS);

    assert.equal((await cluster.decide(0, cluster.client(RATE))).by, undefined);
    assert.ok(deliveredIn(cluster).length < LIGHT_COUNTERS);

    cluster.home.replyMs = 1;
    await cluster.pass(SETTLED_MS);
    const views = await cluster.finish(
      Promise.all(light.map((each) => cluster.instance(1).peek(each))),
    );
    assert.ok(views.every(({ remaining }) => remaining === 90 - 1));
  });

  it('the delivery of a counter precedes its next check', async () => {
    const { cluster, client } = await afterOutage(withRequests(2));
    while (deliveredIn(cluster).length === 0) await cluster.pass(10);
    await cluster.pass(RECOVERY_MS);
    assert.equal(positionOf(cluster, client), -1);

    const { by, remaining } = await cluster.decide(0, client);
    assert.deepEqual([by, remaining], [undefined, 90 - 3]);
  });

  it('a counter that fills up during the recovery is delivered at its end', async () => {
    const { cluster, client } = await afterOutage(withRequests(10));
    while (positionOf(cluster, client) === -1) await cluster.pass(10);
    assert.equal(await cluster.send(20, [0], client), 20);

    await cluster.pass(RECOVERY_MS + 200);
    assert.equal(await cluster.used(client), 30);
  });

  it('an instance that stops delivers its quotas first', async () => {
    const { cluster, client } = await afterOutage(withRequests(1, sliding(9_000, DAY_MS)));
    await cluster.finish(cluster.instance(0).close());
    assert.equal(await cluster.used(client), 1);
  });
});
