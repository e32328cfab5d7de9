/**
 * Shards of a cluster that fail, move or reject commands. The other shards keep counting, and exact
 * counting resumes automatically.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashSlot } from '../../../../src/redis/connections/hash-slot.ts';
import type {
  CheckLoad,
  CheckResult,
  TestGateway,
} from '../../../support/instances/redis-strategies.ts';
import {
  assertDocumentedOutcomes,
  COUNTERS,
  checkOf,
  compareCounts,
  counter,
  forever,
  redisKey,
  sendCheck,
  startCheckLoad,
  startRedisStrategy,
  startStrategyFleet,
  stored,
  summary,
  tally,
  untilDecided,
} from '../../../support/instances/redis-strategies.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import type { RedisCluster } from '../../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../../support/servers/redis-cluster.ts';
import { startDelayProxy } from '../../../support/stand-ins/delay-proxy.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../../support/time/patience.ts';
import { VirtualClockForSockets } from '../../../support/time/virtual-clock-for-sockets.ts';

/** Only a frozen shard needs a timeout. The others reply, or refuse the connection. */
const NO_TIMEOUTS = { timeoutMs: PATIENCE_MS };
/** Without replicas, no node is marked as failed while a test has one frozen. */
const PATIENT = { replicas: 0 };
/** Low enough for many keys to reach it. */
const POLICY = forever(10);
const DECIDED = ['allowed', 'denied'];

async function homes(cluster: RedisCluster): Promise<Map<string, Redis>> {
  const entries = COUNTERS.map(
    async (name) => [name, await cluster.primaryOf(redisKey(name))] as const,
  );
  return new Map(await Promise.all(entries));
}

/** Waits until `count` more checks of the load have ended. */
async function moreChecks({ seen }: CheckLoad, count: number): Promise<void> {
  const total = seen.length + count;
  await eventually(`${count} more checks have ended`, () => seen.length >= total);
}

/**
 * Decisions match the counters in Redis, except for checks without a reply, and no limit is
 * exceeded.
 */
async function assertCounts(
  gateway: TestGateway,
  seen: Parameters<typeof compareCounts>[0],
  policy = POLICY,
): Promise<void> {
  const held = await stored(
    gateway,
    seen.map((each) => each.counter),
    policy,
  );
  const { lost, extra } = compareCounts(seen, held);
  assert.equal(lost, 0);
  const unanswered = seen.filter(({ outcome }) => /TIMEOUT|CONNECTION/.test(outcome)).length;
  assert.ok(
    extra <= unanswered,
    `${extra} charged without a decision, ${unanswered} checks without a reply`,
  );
  for (const [name, allowed] of tally(seen, 'allowed'))
    assert.ok(allowed <= policy.limit, `${name}: ${allowed}`);
}

// The load of all running tests shares one event loop.
describe('shards of a cluster', { concurrency: 4 }, () => {
  it('a frozen shard: only its circuit breaker opens, and only its keys fail checks', async () => {
    await using cluster = await startRedisCluster(PATIENT);
    const clock = new VirtualClockForSockets(Date.now());
    const timeoutMs = 1_000;
    await using fleet = await startStrategyFleet(2, cluster.addresses, { clock, timeoutMs });
    const { gateways } = fleet;
    await untilDecided(gateways);
    const [gateway] = gateways;
    const [frozen] = cluster.nodes;
    assert.ok(gateway && frozen);
    const home = await homes(cluster);
    const onFrozen: CheckResult[] = [];
    const onOthers: CheckResult[] = [];
    const checkAll = (names: readonly string[], seen: CheckResult[]) =>
      Promise.all(
        names.flatMap((name) => gateways.map((each) => sendCheck(each, name, POLICY, seen))),
      );
    const frozenNames = COUNTERS.filter((name) => home.get(name) === frozen);
    const otherNames = COUNTERS.filter((name) => home.get(name) !== frozen);

    // Time passes only after the other shards have replied, however busy the machine is.
    const checkWhileFrozen = async (): Promise<void> => {
      const unanswered = checkAll(frozenNames, onFrozen);
      await checkAll(otherNames, onOthers);
      clock.advance(timeoutMs);
      await unanswered;
    };
    frozen.freeze();
    await eventually('its circuit breaker opens', async () => {
      await checkWhileFrozen();
      return onFrozen.some(({ outcome }) => outcome === 'SLUICE_STORE_CIRCUIT_OPEN');
    });
    const decided = onOthers.length;
    while (onOthers.length <= decided + 100) await checkWhileFrozen();

    frozen.thaw();
    await eventually('its keys are decided again', async () => {
      const round: CheckResult[] = [];
      await Promise.all([checkAll(frozenNames, round), checkAll(otherNames, onOthers)]);
      onFrozen.push(...round);
      clock.advance(timeoutMs / 10);
      return round.every(({ outcome }) => DECIDED.includes(outcome));
    });
    assert.deepEqual(
      onOthers.filter(({ outcome }) => outcome.startsWith('SLUICE')),
      [],
    );
    await assertCounts(gateway, [...onFrozen, ...onOthers]);
  });

  it('slots move to an empty node under load: charges count once, no breaker opens', async (t) => {
    await using cluster = await startRedisCluster({ ...PATIENT, empty: 1 });
    await using fleet = await startStrategyFleet(3, cluster.addresses, NO_TIMEOUTS);
    const { gateways } = fleet;
    await untilDecided(gateways);
    const [gateway] = gateways;
    const to = cluster.nodes.at(-1);
    assert.ok(gateway && to);
    // Several counters of one slot, so that some have moved and some have not.
    const slot = hashSlot(redisKey('k0'));
    const mates: string[] = [];
    for (let i = 0; mates.length < 4; i++)
      if (hashSlot(redisKey(`mate${i}`)) === slot) mates.push(`mate${i}`);
    const names = [...mates, ...COUNTERS];
    const logsBefore = gateways.map(({ logs }) => logs.length);
    const load = startCheckLoad({
      gateways,
      policy: POLICY,
      counter: (n) => names[(n * 7) % names.length] ?? '',
      perSecond: 600,
    });
    await moreChecks(load, 240);
    const from = performance.now();
    const slots = [slot, ...COUNTERS.slice(1, 6).map((name) => hashSlot(redisKey(name)))];
    await cluster.reshard(slots, to, () => moreChecks(load, 60));
    await moreChecks(load, 180);
    await load.stop();
    t.diagnostic(summary(load.seen, from, POLICY.limit));
    assert.ok(Number(await to.cli('DBSIZE')) >= 5);
    const failed = load.seen.filter(({ outcome }) => outcome.startsWith('SLUICE'));
    assert.ok(
      failed.length <= load.seen.length / 20,
      `${failed.length} of ${load.seen.length} failed`,
    );
    // The new node keeps only six slots, which is worth a warning after some seconds.
    const isUnexpected = (line: string): boolean => !line.includes('node has so few slots');
    gateways.forEach(({ logs }, i) => {
      assert.deepEqual(logs.slice(logsBefore[i]).filter(isUnexpected), []);
    });
    await assertCounts(gateway, load.seen);
  });

  it('a lost shard under full coverage (CLUSTERDOWN): onFailure applies meanwhile', async (t) => {
    const args = ['--cluster-require-full-coverage', 'yes'];
    await using cluster = await startRedisCluster({ replicas: 0, nodeTimeoutMs: 1_500, args });
    await using fleet = await startStrategyFleet(2, cluster.addresses, NO_TIMEOUTS);
    const { gateways } = fleet;
    await untilDecided(gateways);
    const [gateway] = gateways;
    const [lost] = cluster.nodes;
    assert.ok(gateway && lost);
    const load = startCheckLoad({ gateways, policy: POLICY, counter, perSecond: 400 });
    const from = performance.now();
    await lost.kill9();
    await eventually('the others reject commands, too', () =>
      gateways.every(({ logs }) => logs.some((line) => line.includes('CLUSTERDOWN'))),
    );
    await lost.restart();
    const healedAt = performance.now();
    await untilDecided(gateways);
    await load.stop();
    t.diagnostic(summary(load.seen, from, POLICY.limit, healedAt));
    assertDocumentedOutcomes(load.seen);
    for (const [name, allowed] of tally(load.seen, 'allowed'))
      assert.ok(allowed <= POLICY.limit, name);
  });

  it('scripts flushed on all nodes repeatedly: each check is decided, counted once', async (t) => {
    await using cluster = await startRedisCluster(PATIENT);
    await using fleet = await startStrategyFleet(3, cluster.addresses, NO_TIMEOUTS);
    const { gateways } = fleet;
    await untilDecided(gateways);
    const [gateway] = gateways;
    assert.ok(gateway);
    const load = startCheckLoad({ gateways, policy: POLICY, counter, perSecond: 600 });
    for (let i = 0; i < 5; i++) {
      await cluster.onPrimaries('SCRIPT', 'FLUSH');
      await moreChecks(load, 120);
    }
    await load.stop();
    t.diagnostic(summary(load.seen, 0, POLICY.limit));
    assert.deepEqual(
      [...new Set(load.seen.map(({ outcome }) => outcome))].filter(
        (outcome) => !DECIDED.includes(outcome),
      ),
      [],
    );
    const held = await stored(
      gateway,
      load.seen.map((each) => each.counter),
      POLICY,
    );
    assert.deepEqual(compareCounts(load.seen, held), { lost: 0, extra: 0 });
  });

  it('a full shard (noeviction): onFailure applies to its keys; others stay exact', async (t) => {
    await using cluster = await startRedisCluster(PATIENT);
    await using fleet = await startStrategyFleet(2, cluster.addresses, NO_TIMEOUTS);
    const { gateways } = fleet;
    await untilDecided(gateways);
    const [gateway] = gateways;
    const [full] = cluster.nodes;
    assert.ok(gateway && full);
    const home = await homes(cluster);
    await full.cli('CONFIG', 'SET', 'maxmemory', '1');
    const load = startCheckLoad({ gateways, policy: POLICY, counter, perSecond: 400 });
    await eventually('the failure is detected', () =>
      gateway.logs.some((line) => line.includes('OOM')),
    );
    await moreChecks(load, 200);
    // The shard decides again before the command returns, so a time cannot tell the checks apart.
    const whileFull = [...load.seen];
    await full.cli('CONFIG', 'SET', 'maxmemory', '0');
    const healedAt = performance.now();
    await untilDecided(gateways);
    await load.stop();
    t.diagnostic(summary(load.seen, 0, POLICY.limit, healedAt));
    const fine = load.seen.filter((each) => home.get(each.counter) !== full);
    assert.deepEqual(
      [...new Set(fine.map(({ outcome }) => outcome))].filter(
        (outcome) => !DECIDED.includes(outcome),
      ),
      [],
    );
    const undecided = whileFull.filter((each) => home.get(each.counter) === full);
    assert.ok(undecided.every(({ outcome }) => outcome.startsWith('SLUICE_STORE_')));
    await assertCounts(gateway, load.seen);
  });

  it('a shard that loads its data (LOADING): onFailure applies until it is ready', async (t) => {
    const args = ['--save', '3600 1', '--key-load-delay', '1000'];
    await using cluster = await startRedisCluster({ ...PATIENT, args });
    await using gateway = await startRedisStrategy(cluster.addresses, NO_TIMEOUTS);
    await untilDecided([gateway]);
    const [loads] = cluster.nodes;
    assert.ok(loads);
    const before = startCheckLoad({ gateways: [gateway], policy: POLICY, counter, perSecond: 400 });
    await moreChecks(before, 200);
    await before.stop();
    await loads.cli('SAVE');
    await loads.kill9();
    const load = startCheckLoad({ gateways: [gateway], policy: POLICY, counter, perSecond: 400 });
    await moreChecks(load, 80);
    await loads.restart();
    const healedAt = performance.now();
    await untilDecided([gateway]);
    await load.stop();
    t.diagnostic(summary(load.seen, 0, POLICY.limit, healedAt));
    assertDocumentedOutcomes(load.seen);
    await assertCounts(gateway, [...before.seen, ...load.seen]);
  });

  it('with 20 ms of latency: three instances count exactly, without failures', async () => {
    await using cluster = await startRedisCluster(PATIENT);
    const proxies = await Promise.all(cluster.nodes.map(({ port }) => startDelayProxy(port, 10)));
    try {
      for (const [i, node] of cluster.nodes.entries()) {
        await node.cli('CONFIG', 'SET', 'cluster-announce-port', String(proxies[i]?.port));
      }
      const heard = async ({ cli }: Redis): Promise<boolean> => {
        const slots = await cli('CLUSTER', 'SLOTS');
        return proxies.every(({ port }) => slots.includes(String(port)));
      };
      for (const node of cluster.nodes) {
        await eventually('the new addresses have spread', () => heard(node), { every: 50 });
      }
      const far = proxies.map(({ port }) => ({ host: '127.0.0.1', port }));
      await using fleet = await startStrategyFleet(3, far, NO_TIMEOUTS);
      await untilDecided(fleet.gateways);
      const names = COUNTERS.slice(0, 10);
      const policy = forever(20);
      const group = (name: string) => [checkOf(name, policy), checkOf(`${name}:all`, forever(15))];
      const counters = Array.from(
        { length: 30 * names.length },
        (_, n) => names[n % names.length] ?? '',
      );
      const decisions = await Promise.all(
        counters.map((name, n) => fleet.gateways[n % 3]?.strategy.reserve(group(name))),
      );
      for (const name of names) {
        const allowed = counters.filter((each, n) => each === name && decisions[n]?.allowed).length;
        assert.ok(allowed <= 15, `${allowed}`);
        assert.ok(allowed >= 1);
      }
      // With one counter per request there are no refunds, so no request is denied unnecessarily.
      const alone = counters.map((name) => checkOf(`${name}:alone`, policy));
      const each = await Promise.all(
        alone.map((one, n) => fleet.gateways[n % 3]?.strategy.reserve([one])),
      );
      for (const name of names) {
        assert.equal(
          counters.filter((other, n) => other === name && each[n]?.allowed).length,
          20,
          name,
        );
      }
    } finally {
      await Promise.all(proxies.map((proxy) => proxy[Symbol.asyncDispose]()));
    }
  });
});
