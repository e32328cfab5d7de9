/** A restarted node of a cluster accepts connections about two seconds before it serves slots. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Check } from '../../../src/sharing/strategy.ts';
import {
  checkOf,
  forever,
  redisKey,
  startStrategyFleet,
  untilDecided,
} from '../../support/instances/redis-strategies.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { eventually } from '../../support/time/eventually.ts';

const QUOTA = 10;

test('a quota stays used up if the instances reconnect before the node serves', async () => {
  await using cluster = await startRedisCluster({ replicas: 0 });
  await using fleet = await startStrategyFleet(2, cluster.addresses, { timeoutMs: 10_000 });
  const [knowing, other] = fleet.gateways;
  assert(knowing && other);
  await untilDecided(fleet.gateways);
  const check: Check = { ...checkOf('customer', forever(QUOTA)), onFailure: 'local' };
  const node = await cluster.primaryOf(redisKey(check.counter));
  await eventually('the first recovery of the new cluster has ended', async () => {
    const { failure } = await knowing.strategy.reserve([{ ...check, cost: 0 }]);
    return failure === undefined;
  });
  assert((await knowing.strategy.reserve([{ ...check, cost: QUOTA }])).allowed);

  // Without requests during the outage, the circuit breakers stay closed.
  await node.kill9();
  await node.restart();
  await cluster.ready();

  // A check that costs nothing is only allowed if a unit is left.
  for (const { strategy } of [other, knowing]) {
    const { allowed } = await eventually('Redis decides again', async () => {
      const reservation = await strategy.reserve([{ ...check, cost: 0 }]);
      return reservation.failure === undefined && reservation;
    });
    assert.equal(allowed, false);
  }
});
