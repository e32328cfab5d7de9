/** Fencing: a leader decides only while it knows that no other instance can have replaced it. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Confirmation } from '../../../../src/extensions/peers/leaders/confirmation.ts';
import type { Leading } from '../../../../src/extensions/peers/leaders/partition.ts';
import { LeaderBench } from './protocol-bench.ts';

/** A leader whose last confirmation is older than this must not decide. */
const CONFIRMED_MS = 400;

/** The first instance leads, the second is its backup, and the last confirmation has just ended. */
class Fleet extends LeaderBench {
  readonly leader = this.at(0);
  readonly backup = this.at(1);
  readonly #confirmation = new Confirmation(this.leader.context);
  readonly #state: Leading = this.leader.lead(this.backup);

  constructor(size: number) {
    super(size);
    for (const { context } of this.instances.slice(1)) new Confirmation(context);
    this.clock.advance(CONFIRMED_MS);
  }

  /** Cuts off the backup and as many other peers as needed, so that the leader reaches `count`. */
  reachOnly(count: number): void {
    for (const peer of this.instances.slice(1, this.instances.length - count))
      peer.link = 'cut-off';
  }

  /** Pings the peers, whose answers take `delayMs`, and returns whether the leader may decide. */
  async isConfirmedByPings(delayMs = 0): Promise<boolean> {
    this.#confirmation.renew();
    this.clock.advance(delayMs);
    await this.settle();
    return this.#confirmation.isConfirmed(this.#state);
  }
}

describe('a leader', () => {
  it('is confirmed by its backup alone', async () => {
    const fleet = new Fleet(5);
    fleet.leader.reachesEtcd = false;
    for (const peer of fleet.instances.slice(2)) peer.link = 'cut-off';

    assert.equal(await fleet.isConfirmedByPings(), true);
  });

  it('is confirmed from the time of its ping, not of the answer', async () => {
    assert.equal(await new Fleet(2).isConfirmedByPings(CONFIRMED_MS - 1), true);
    assert.equal(await new Fleet(2).isConfirmedByPings(CONFIRMED_MS), false);
  });

  it('is confirmed by a refused connection only if its backup is not registered', async () => {
    const fleet = new Fleet(2);
    fleet.backup.link = 'stopped';

    assert.equal(await fleet.isConfirmedByPings(), false);
    fleet.registered = [fleet.leader.address];
    assert.equal(await fleet.isConfirmedByPings(), true);
  });
});

describe('a leader that does not reach its backup', () => {
  for (const size of [2, 3, 4, 5, 6]) {
    it(`needs more than half of ${size} candidates, including itself`, async () => {
      for (let peers = 0; peers <= size - 2; peers++) {
        const fleet = new Fleet(size);
        fleet.reachOnly(peers);

        const isMajority = 1 + peers > size / 2;
        assert.equal(await fleet.isConfirmedByPings(), isMajority, `with ${peers} peers`);
      }
    });
  }

  it('needs etcd in addition to a majority', async () => {
    const fleet = new Fleet(5);
    fleet.reachOnly(3);
    fleet.leader.reachesEtcd = false;

    assert.equal(await fleet.isConfirmedByPings(), false);
  });

  it('counts candidates that seem dead or gone for as long as they are registered', async () => {
    const fleet = new Fleet(4);
    fleet.reachOnly(1);

    fleet.at(2).memberState = 'dead';
    assert.equal(await fleet.isConfirmedByPings(), false);
    fleet.at(2).memberState = 'gone';
    assert.equal(await fleet.isConfirmedByPings(), false);
    fleet.registered = fleet.registered.toSpliced(2, 1);
    assert.equal(await fleet.isConfirmedByPings(), true);
  });
});
