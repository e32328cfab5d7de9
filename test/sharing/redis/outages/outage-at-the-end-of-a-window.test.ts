/** The requests of an outage count in the fixed or calendar window in which they were allowed. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../../src/algorithms/policy.ts';
import type { Check } from '../../../../src/sharing/strategy.ts';
import { SETTLED_MS, VirtualCluster } from '../virtual-cluster.ts';

const WINDOW_MS = 20_000;
const RATE = { limit: 100, windowMs: WINDOW_MS };

/** Each function returns the policy of the window that ends at a time. */
const POLICIES: Record<string, (end: number) => Policy> = {
  'a fixed window': () => ({ ...RATE, algorithm: 'fixed-window' }),
  'a calendar window': (end) => ({ ...RATE, algorithm: 'calendar-window', end }),
};

function crashAll({ shards }: VirtualCluster): void {
  for (const shard of shards) shard.crash();
}

for (const [name, policyUntil] of Object.entries(POLICIES)) {
  describe(`in ${name}`, () => {
    /** Returns the checks of one client in this window and in the next window. */
    async function start() {
      const cluster = await VirtualCluster.start(2);
      const end = (Math.floor(cluster.clock.now() / WINDOW_MS) + 1) * WINDOW_MS;
      const client = cluster.client(policyUntil(end));
      const later: Check = { ...client, policy: policyUntil(end + WINDOW_MS) };
      const passEnd = () => cluster.pass(end + 10 - cluster.clock.now());
      crashAll(cluster);
      await cluster.noticeFailure();
      return { cluster, client, later, passEnd };
    }

    /** Lets Redis return, and keeps the deliveries on their way until the function is called. */
    function holdDeliveries({ home, shards }: VirtualCluster): () => void {
      const arrival = Promise.withResolvers<void>();
      home.restoresWaitFor = arrival.promise;
      for (const shard of shards) shard.resume();
      return arrival.resolve;
    }

    it('a delivery within the window counts', async () => {
      const { cluster, client } = await start();
      assert.equal(await cluster.send(30, [0], client), 30);
      await cluster.recover();
      assert.equal(await cluster.used(client), 30);
    });

    it('a delivery that arrives after the end does not count in the next window', async () => {
      const { cluster, client, later, passEnd } = await start();
      assert.equal(await cluster.send(30, [0], client), 30);
      const deliver = holdDeliveries(cluster);
      await passEnd();
      assert.equal(await cluster.send(1, [1], later), 1);
      deliver();

      await cluster.pass(SETTLED_MS);
      assert.equal(await cluster.used(later), 1);
    });

    it('the refund of such a delivery takes no units of the next window', async () => {
      const { cluster, client, later, passEnd } = await start();
      const reservation = { ...client, cost: 30 };
      const decision = await cluster.decide(0, reservation);
      const deliver = holdDeliveries(cluster);
      await passEnd();
      assert.equal(await cluster.send(10, [1], later), 10);
      deliver();
      await cluster.pass(SETTLED_MS);

      cluster.instance(0).settle(reservation, decision, 25);
      await cluster.pass(SETTLED_MS);
      assert.equal(await cluster.used(later), 10);
    });

    it('an additional charge whose window has ended counts in the current window', async () => {
      const { cluster, client, later, passEnd } = await start();
      const decision = await cluster.decide(0, client);
      await passEnd();
      assert.equal(await cluster.send(1, [0], later), 1);
      await cluster.recover();
      assert.equal(await cluster.used(later), 1);

      crashAll(cluster);
      await cluster.noticeFailure();
      cluster.instance(0).settle(client, decision, 41);

      await cluster.recover();
      assert.equal(await cluster.used(later), 1 + 40);
    });
  });
}
