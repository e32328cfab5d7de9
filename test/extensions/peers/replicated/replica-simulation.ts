/**
 * Simulates instances that broadcast only on demand, so that each test determines which counts they
 * have received.
 */
import { seededRandom } from '../../../../src/base/random.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import { Delta } from '../../../../src/extensions/peers/replicated/delta.ts';
import { Replica } from '../../../../src/extensions/peers/replicated/replica.ts';
import { ReplicaDecisions } from '../../../../src/extensions/peers/replicated/replica-decisions.ts';
import type { Check } from '../../../../src/sharing/strategy.ts';

export const HORIZON = 200;
/** How often all instances broadcast in {@link Simulation.run}. */
export const BROADCAST_INTERVAL = 100;
/** The start of a minute, and of a round of `isSelected`. */
export const MINUTE = 1_700_000_040_000;

export class ReplicaInstance {
  readonly replica: Replica;
  readonly counts: ReplicaDecisions;
  allowed = 0;
  denied = 0;

  constructor(clock: VirtualClock, rank: number, instances: number) {
    this.replica = new Replica({
      self: { address: `h${rank}:1`, incarnation: 1 },
      maxCounters: 1_000,
      relays: false,
      onEvict: () => {},
      onMerge: () => {},
    });
    this.counts = new ReplicaDecisions({
      clock,
      replica: this.replica,
      intervalMs: BROADCAST_INTERVAL,
      visible: () => this.visible,
      rank: () => ({ rank, instances }),
    });
    this.counts.propagation = { horizonMs: HORIZON, unseenMs: HORIZON };
  }

  visible = { addresses: new Set<string>() };

  check(check: Check): boolean {
    const { allowed } = this.counts.reserve([check], 1);
    if (allowed) this.allowed += check.cost;
    else this.denied += check.cost;
    return allowed;
  }
}

export class Simulation {
  readonly clock = new VirtualClock(MINUTE);
  readonly instances: readonly ReplicaInstance[];

  constructor(instances: number) {
    this.instances = Array.from(
      { length: instances },
      (_, i) => new ReplicaInstance(this.clock, i, instances),
    );
  }

  get allowed(): number {
    return this.instances.reduce((sum, instance) => sum + instance.allowed, 0);
  }

  /** All instances broadcast to all others, without delay. */
  broadcast(): void {
    const now = this.clock.now();
    for (const from of this.instances) {
      const delta = new Delta(from.replica, now, this.clock.monotonic());
      for (const bucket of from.replica.changes.recent(2)) delta.addOwn(bucket);
      from.replica.changes.nextRound();
      for (const to of this.instances)
        if (to !== from) to.replica.merge(delta.message(), now, this.clock.monotonic());
    }
  }

  /**
   * Sends a check to all instances at once, every `everyMs`, so that their demand is exactly equal.
   * All broadcast every {@link BROADCAST_INTERVAL}.
   */
  runInLockstep(check: Check, ms: number, everyMs: number): void {
    for (let t = 0; t < ms; t++) {
      if (t % everyMs === 0) for (const instance of this.instances) instance.check(check);
      this.clock.advance(1);
      if (t % BROADCAST_INTERVAL === BROADCAST_INTERVAL - 1) this.broadcast();
    }
  }

  /**
   * Sends `perSecond` checks a second to each instance, at random times. All broadcast every
   * {@link BROADCAST_INTERVAL}.
   */
  run(check: Check, ms: number, perSecond: (instance: number) => number): void {
    const random = seededRandom(1);
    for (let t = 0; t < ms; t++) {
      this.instances.forEach((instance, i) => {
        const expected = perSecond(i) / 1_000;
        for (let n = Math.floor(expected + random.next()); n > 0; n--) instance.check(check);
      });
      this.clock.advance(1);
      if (t % BROADCAST_INTERVAL === BROADCAST_INTERVAL - 1) this.broadcast();
    }
  }
}
