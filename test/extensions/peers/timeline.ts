/**
 * The accuracy of replicated sharing at full size: 1,000 in 10 s over four instances with 500
 * requests per second each, during crashes, pauses and network partitions. Each strategy takes
 * three minutes, so each has its own file.
 */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type {
  AllowedInWindow,
  PeerFleet,
  PeerInstance,
  PeerSharingName,
  RequestLoad,
} from '../../support/instances/peer-fleet.ts';
import {
  allowedPerWindow,
  mostExcess,
  peersOf,
  startPeerFleet,
  startRequestLoad,
} from '../../support/instances/peer-fleet.ts';
import { noNetwork, startNetwork } from '../../support/machine/network.ts';
import { startEtcd } from '../../support/servers/etcd.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const WINDOW_MS = 10_000;
const LIMIT = 1_000;
const INSTANCES = 4;
const PER_INSTANCE = 500;
const INTERVAL_MS = 100;
/** Allowance for a machine that is busy with all of these processes. */
const DELAY_MS = 100;

/** Windows counted from the first whole one, and the requests that they allowed. */
class Timeline {
  readonly #first = Math.ceil(Date.now() / WINDOW_MS);
  readonly #load: RequestLoad;
  readonly #most: number;
  readonly #settled: number[] = [];

  /** @param most the most that a window may allow */
  constructor(load: RequestLoad, most: number) {
    this.#load = load;
    this.#most = most;
  }

  /**
   * Waits until this time after window `index` begins, and until a request that was sent since then
   * has its response. Only then does {@link counts} include the previous window.
   */
  async reach(index: number, afterMs = 0): Promise<void> {
    const at = (this.#first + index) * WINDOW_MS + afterMs;
    while (Date.now() < at) await sleep(at - Date.now());

    const isAnswered = (): boolean => (this.#load.seen.at(-1)?.sentAt ?? 0) >= at;
    await eventually('responses of this window', isAnswered);
  }

  get counts(): readonly AllowedInWindow[] {
    return allowedPerWindow(this.#load.seen, WINDOW_MS).filter(
      ({ start }) => start >= this.#first * WINDOW_MS,
    );
  }

  toString(): string {
    return this.counts
      .map(({ least, most }) => (least === most ? least : `${least} to ${most}`))
      .join(', ');
  }

  /** A window in which all instances have current counters. See {@link assertMean}. */
  assertSettled(index: number, why: string): void {
    this.assertAtMost(index, this.#most, why);
    const { least, most } = this.counts[index] ?? { least: Number.NaN, most: Number.NaN };
    assert.ok(most >= 0.95 * LIMIT, `${why}: window ${index} of ${this}`);
    this.#settled.push((least + most) / 2);
  }

  assertAtMost(index: number, most: number, why: string): void {
    const { least } = this.counts[index] ?? { least: Number.NaN };
    assert.ok(least <= most, `${why}: window ${index} of ${this}, at most ${most}`);
  }

  /**
   * Checks the average, because a busy machine that stalls for tens of milliseconds delays
   * messages, which affects single windows.
   */
  assertMean(): void {
    const mean = this.#settled.reduce((sum, count) => sum + count, 0) / this.#settled.length;
    assert.ok(
      Math.abs(mean - LIMIT) <= 0.05 * LIMIT,
      `normal windows allow ${this.#settled.join(', ')}`,
    );
  }
}

/** The leader, if the strategy has one; otherwise the last instance. */
async function mostImportant(fleet: PeerFleet): Promise<PeerInstance> {
  const [instance] = fleet.instances;
  assert.ok(instance);
  const leader = (await peersOf(instance)).leaders.find(
    ({ address }) => address !== undefined,
  )?.address;
  const found =
    fleet.instances.find(({ peerAddress }) => peerAddress === leader) ?? fleet.instances.at(-1);
  assert.ok(found);
  return found;
}

const bound = (sharing: PeerSharingName, intervalMs = INTERVAL_MS): number =>
  LIMIT +
  mostExcess({
    sharing,
    instances: INSTANCES,
    limit: LIMIT,
    offered: INSTANCES * PER_INSTANCE,
    intervalMs,
    delayMs: DELAY_MS,
  });

/** What an instance allows by `onFailure: local` while it gets no reply from the leader. */
const SHARE = LIMIT / INSTANCES;
/** The leader allows the limit, and each of the other instances its share. */
const LIMIT_AND_SHARES = LIMIT + (INSTANCES - 1) * SHARE;

/**
 * The most that a window may allow while the network fails, according to
 * docs/concepts/guarantees.md.
 */
interface FailureBounds {
  readonly packetLoss: number;
  /** The network is split into two halves, and the instances have noticed it. */
  readonly networkPartition: number;
}

function failureBounds(sharing: PeerSharingName): FailureBounds {
  if (sharing === 'mesh' || sharing === 'gossip') {
    return { packetLoss: bound(sharing, 2 * INTERVAL_MS), networkPartition: bound(sharing) };
  }

  // TCP repeats a lost packet after 200 ms or more, which can exceed `peers.timeout`.
  const packetLoss = LIMIT_AND_SHARES;
  if (sharing === 'random-leaders') return { packetLoss, networkPartition: 2 * LIMIT };
  return { packetLoss, networkPartition: LIMIT + (INSTANCES / 2) * SHARE };
}

const LIMIT_CONFIG = {
  rate: `${LIMIT}/${WINDOW_MS}ms`,
  algorithm: 'fixed-window',
  onFailure: 'local',
};

/** A test of one strategy. */
export function holdsThroughFailures(sharing: PeerSharingName): void {
  it(`${sharing}: keeps the limit through a crash, restart, packet loss, pause and partition`, {
    skip: noNetwork,
  }, async (t) => {
    using network = startNetwork(INSTANCES);
    await using upstream = await startUpstream(undefined, network.gatewayIp);
    await using etcd =
      sharing === 'leader' ? await startEtcd({ host: network.gatewayIp }) : undefined;
    await using fleet = await startPeerFleet({
      sharing,
      limit: LIMIT_CONFIG,
      upstream: upstream.url,
      network,
      ...(etcd === undefined
        ? {}
        : { more: { etcd: { endpoints: [etcd.endpoint], keyPrefix: 'shop' } } }),
    });
    await fleet.together();
    const load = startRequestLoad(fleet.instances, PER_INSTANCE);
    const time = new Timeline(load, bound(sharing));
    const bounds = failureBounds(sharing);
    const isReplicated = sharing === 'mesh' || sharing === 'gossip';
    try {
      await time.reach(3);
      for (const index of [0, 1, 2]) time.assertAtMost(index, bound(sharing), 'undisturbed');
      for (const index of [1, 2]) time.assertSettled(index, 'undisturbed');

      const victim = await mostImportant(fleet);
      await time.reach(3, 1_000);
      await victim.gateway.kill9();
      await time.reach(5);
      time.assertAtMost(3, 2 * LIMIT, 'killed');
      time.assertSettled(4, 'three instances');
      await victim.restart();
      await time.reach(7);
      time.assertAtMost(5, bound(sharing), 'restarted');
      time.assertSettled(6, 'restarted');

      network.lose(0.05);
      await time.reach(9);
      for (const index of [7, 8]) time.assertAtMost(index, bounds.packetLoss, 'loss of 5 %');
      if (isReplicated) time.assertSettled(8, 'loss of 5 %');
      network.heal();

      const sleeper = await mostImportant(fleet);
      await time.reach(9, 1_000);
      sleeper.gateway.signal('SIGSTOP');
      await time.reach(9, 6_000);
      sleeper.gateway.signal('SIGCONT');
      await time.reach(12);
      time.assertAtMost(9, 2 * LIMIT, 'asleep for 5 s');
      time.assertSettled(11, 'awake again');

      await time.reach(12, 500);
      network.partition([0, 1], [2, 3]);
      await time.reach(14);
      time.assertAtMost(12, 2 * LIMIT, 'partition begins');
      time.assertAtMost(13, bounds.networkPartition, 'partition');
      if (isReplicated) time.assertSettled(13, 'each side takes its share');
      network.heal();
      await time.reach(16);
      time.assertAtMost(14, bounds.networkPartition, 'partition ends');
      time.assertSettled(15, 'together again');
      time.assertMean();
      assert.equal((await peersOf(victim)).visibleShare, 1);
    } finally {
      await load.stop();
      t.diagnostic(`allowed in each window: ${time}; not sent: ${load.skipped.join(', ')}`);
    }
  });
}

/** A test of `leader`. */
export function holdsWithoutEtcd(): void {
  it('leader: stays within the limit while etcd is frozen for 30 s', async (t) => {
    await using upstream = await startUpstream();
    await using etcd = await startEtcd();
    await using fleet = await startPeerFleet({
      sharing: 'leader',
      limit: LIMIT_CONFIG,
      upstream: upstream.url,
      more: { etcd: { endpoints: [etcd.endpoint], keyPrefix: 'shop' } },
    });
    await fleet.together();
    const load = startRequestLoad(fleet.instances, PER_INSTANCE);
    const time = new Timeline(load, bound('leader'));
    try {
      await time.reach(2);
      time.assertSettled(1, 'undisturbed');
      etcd.freeze();
      await time.reach(5);
      etcd.thaw();
      time.assertAtMost(2, bound('leader'), 'etcd freezes');
      for (const index of [3, 4])
        time.assertSettled(index, 'without a leader, each instance allows its share');
      await time.reach(8);
      time.assertAtMost(5, LIMIT_AND_SHARES, 'etcd is back, but not for all instances at once');
      time.assertSettled(7, 'a leader again');
      time.assertMean();
    } finally {
      await load.stop();
      t.diagnostic(`allowed in each window: ${time}`);
    }
  });
}
