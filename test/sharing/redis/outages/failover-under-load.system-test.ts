/**
 * Limits hold while a primary is killed or frozen under load, and Redis decides every check again
 * afterwards.
 *
 * Redis starts with a long timeout for its own nodes, so that a busy machine causes no failover. A
 * test shortens that timeout once the instances have noticed the failure.
 */

import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { describe, it } from 'node:test';
import { seededRandom } from '../../../../src/base/random.ts';
import type { CheckLoad, TestGateway } from '../../../support/instances/redis-strategies.ts';
import {
  assertDocumentedOutcomes,
  checkOf,
  compareCounts,
  forever,
  redisKey,
  reserveIn,
  sentinelAddress,
  startCheckLoad,
  startStrategyFleet,
  stored,
  sum,
  summary,
  tally,
} from '../../../support/instances/redis-strategies.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import { startRedisCluster } from '../../../support/servers/redis-cluster.ts';
import { startRedisSentinel } from '../../../support/servers/redis-sentinel.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../../support/time/patience.ts';
import { StoppableClock } from '../../../support/time/stoppable-clock.ts';

const GATEWAYS = 4;
const KEYS = 40;
const LIMIT = 60;
const TIMEOUT_MS = 250;

/** Selects counters at random, with a Zipf distribution (exponent 1) over `KEYS` counters. */
function zipf(prefix: string, seed: number): (n: number) => string {
  const random = seededRandom(seed);
  const weights = Array.from({ length: KEYS }, (_, i) => 1 / (i + 1));
  const total = sum(weights);
  return () => {
    let left = random.next() * total;
    const rank = weights.findIndex((weight) => {
      left -= weight;
      return left < 0;
    });
    return `${prefix}${Math.max(0, rank)}`;
  };
}

/** Waits until all instances together enforce the limits of 12 unused keys exactly. */
async function untilExact(gateways: readonly TestGateway[], attempt: () => string): Promise<void> {
  await eventually(
    'limits are exact',
    async () => {
      const name = attempt();
      const counters = Array.from({ length: 12 }, (_, i) =>
        checkOf(`${name}:${i}`, forever(GATEWAYS - 1)),
      );
      const decisions = await Promise.all(
        counters.map((one) => Promise.all(gateways.map((g) => reserveIn(g, one)))),
      );
      return decisions.every(
        (each) => each.filter(({ allowed }) => allowed).length === GATEWAYS - 1,
      );
    },
    { every: 50 },
  );
}

interface Outcome {
  readonly killedAt: number;
  readonly load: CheckLoad;
  readonly held: ReadonlyMap<string, number>;
}

/** Sends load before, during and after a failure. */
async function runLoadDuringFailure(
  gateways: readonly TestGateway[],
  fail: () => Promise<unknown>,
  allowFailover: () => Promise<unknown>,
): Promise<Outcome> {
  const policy = forever(LIMIT);
  const load = startCheckLoad({ gateways, policy, counter: zipf('during', 2), perSecond: 600 });
  await eventually('500 checks have ended', () => load.seen.length > 500);
  const killedAt = performance.now();
  await fail();
  await eventually('a circuit breaker opens', () =>
    load.seen.some(({ at, outcome }) => at > killedAt && outcome === 'SLUICE_STORE_CIRCUIT_OPEN'),
  );
  await allowFailover();
  let attempts = 0;
  await untilExact(gateways, () => `probe${attempts++}`);
  const endedBefore = load.seen.length;
  await eventually('200 more checks have ended', () => load.seen.length > endedBefore + 200);
  await load.stop();
  const [gateway] = gateways;
  assert.ok(gateway);
  return {
    killedAt,
    load,
    held: await stored(
      gateway,
      load.seen.map(({ counter }) => counter),
      policy,
    ),
  };
}

function assertLimitsHold(t: TestContext, { killedAt, load: { seen }, held }: Outcome): void {
  t.diagnostic(`${summary(seen, killedAt, LIMIT)}; ${JSON.stringify(compareCounts(seen, held))}`);
  assertDocumentedOutcomes(seen);
  const { extra } = compareCounts(seen, held);
  const unanswered = seen.filter(({ outcome }) => /TIMEOUT|CONNECTION/.test(outcome)).length;
  assert.ok(
    extra <= unanswered,
    `${extra} charged without a decision, ${unanswered} checks without a reply`,
  );
  for (const [counter, count] of held) assert.ok(count <= LIMIT, `${counter}: ${count}`);
  assert.ok(sum(tally(seen, 'allowed').values()) > 0);
}

async function assertExact(gateways: readonly TestGateway[], clock: StoppableClock): Promise<void> {
  // A new cluster on a busy machine may briefly report itself as down.
  let attempts = 0;
  await untilExact(gateways, () => `start${attempts++}`);
  const policy = forever(LIMIT);
  const counter = zipf('before', 1);
  const counters = Array.from({ length: 1_600 }, (_, n) => counter(n));
  const decisions = await clock.whileStopped(() =>
    Promise.all(
      counters.map((name, n) => gateways[n % GATEWAYS]?.strategy.reserve([checkOf(name, policy)])),
    ),
  );
  const offered = new Map<string, number>();
  const allowedBy = new Map<string, number>();
  counters.forEach((name, n) => {
    offered.set(name, (offered.get(name) ?? 0) + 1);
    if (decisions[n]?.allowed === true) allowedBy.set(name, (allowedBy.get(name) ?? 0) + 1);
  });
  assert.ok(
    [...offered.values()].some((n) => n > 2 * LIMIT) &&
      [...offered.values()].some((n) => n < LIMIT),
  );
  for (const [name, n] of offered) assert.equal(allowedBy.get(name), Math.min(n, LIMIT), name);
}

/** Waits until each instance that has logged the outage of `node` has also logged its end. */
async function untilLogged(
  gateways: readonly TestGateway[],
  node: string,
  end: string,
): Promise<void> {
  await eventually('the logs say that the outage is over', () => {
    const lastLines = gateways.flatMap(({ logs }) => {
      const lines = logs.filter((line) => line.includes(`"node":"${node}"`));
      return lines.findLast((line) => /circuit breaker|taken over/.test(line)) ?? [];
    });
    const isOpen = lastLines.some((line) => line.includes('circuit breaker open'));
    assert.ok(lastLines.includes(end) && !isOpen, lastLines.join('\n'));
    return true;
  });
}

const FAILURES: readonly (readonly [name: string, fail: (redis: Redis) => Promise<unknown>])[] = [
  ['is killed', (redis) => redis.kill9()],
  ['hangs', async (redis) => redis.freeze()],
];

describe('a primary under the load of four instances', { concurrency: true }, () => {
  for (const [name, fail] of FAILURES) {
    it(`of a cluster ${name}: limits hold meanwhile, and exact counting resumes`, async (t) => {
      await using cluster = await startRedisCluster({ nodeTimeoutMs: PATIENCE_MS });
      const clock = new StoppableClock();
      await using fleet = await clock.whileStopped(() =>
        startStrategyFleet(GATEWAYS, cluster.addresses, { clock, timeoutMs: TIMEOUT_MS }),
      );
      const { gateways } = fleet;
      await assertExact(gateways, clock);
      const primary = await cluster.primaryOf(redisKey('during0'));
      const allowFailover = async (): Promise<void> => {
        for (const node of cluster.nodes) {
          if (node !== primary) await node.cli('CONFIG', 'SET', 'cluster-node-timeout', '1500');
        }
      };
      const outcome = await runLoadDuringFailure(gateways, () => fail(primary), allowFailover);
      assertLimitsHold(t, outcome);
      const { port } = await cluster.primaryOf(redisKey('during0'));
      assert.notEqual(port, primary.port);

      const node = `127.0.0.1:${primary.port}`;
      const fields = JSON.stringify({ node, successor: `127.0.0.1:${port}` });
      await untilLogged(gateways, node, `redis: another node has taken over ${fields}`);
    });

    it(`behind sentinels ${name}: limits hold meanwhile; exact counting resumes`, async (t) => {
      await using sentinel = await startRedisSentinel({ downAfterMs: PATIENCE_MS });
      const clock = new StoppableClock();
      await using fleet = await clock.whileStopped(() =>
        startStrategyFleet(GATEWAYS, sentinelAddress(sentinel), { clock, timeoutMs: TIMEOUT_MS }),
      );
      const { gateways } = fleet;
      await assertExact(gateways, clock);
      const primary = await sentinel.primary();
      const allowFailover = async (): Promise<void> => {
        for (const each of sentinel.sentinels) {
          await each.cli('SENTINEL', 'SET', sentinel.name, 'down-after-milliseconds', '500');
        }
      };
      const outcome = await runLoadDuringFailure(gateways, () => fail(primary), allowFailover);
      assertLimitsHold(t, outcome);
      assert.notEqual((await sentinel.primary()).port, primary.port);

      const node = sentinel.name;
      await untilLogged(gateways, node, `redis: circuit breaker closed {"node":"${node}"}`);
    });
  }
});
