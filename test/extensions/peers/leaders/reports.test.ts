/** What idle leaders send, and how soon they notice failures, in virtual time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Reports } from '../../../../src/extensions/peers/leaders/reports.ts';
import { PARTITIONS } from '../../../../src/extensions/peers/leaders/wire/messages.ts';
import { envelopeBytes } from '../../../../src/extensions/peers/wire/envelope.ts';
import type { Leader } from './leader-fleet.ts';
import { LeaderFleet } from './leader-fleet.ts';
import { LeaderBench } from './protocol-bench.ts';

/** Starts two instances, and lets them be idle for ten seconds and `phaseMs`. */
async function idlePair(phaseMs = 0): Promise<{ fleet: LeaderFleet; a: Leader; b: Leader }> {
  const fleet = new LeaderFleet(2);
  const [a, b] = fleet.instances as [Leader, Leader];
  await fleet.start(a, b);
  await fleet.run(10_000 + phaseMs);
  return { fleet, a, b };
}

function ledBy({ leadership }: Leader): number | undefined {
  return leadership?.stats().partitions;
}

/** Loses the messages of leaders that one instance sends. Membership still works. */
function mute({ network }: LeaderFleet, { address }: Leader): { end(): void } {
  network.drops = (from, subject) => from === address && subject === 'leaders';
  return {
    end: () => {
      network.drops = () => false;
    },
  };
}

describe('two idle instances', () => {
  it('exchange less than 1.2 kB per second for leaders and membership', async () => {
    const { fleet, a } = await idlePair();
    const { network } = fleet;
    const { bytes, messages, requests } = network;
    await fleet.run(60_000);

    const envelope = envelopeBytes({ address: a.address, incarnation: 0 });
    const sent = network.bytes - bytes + (network.messages - messages) * envelope;
    assert.ok(sent / 60 < 1_200, `${sent / 60} bytes per second`);
    assert.ok(network.requests - requests <= 12, `${network.requests - requests} requests`);
  });

  for (const phaseMs of [0, 130, 260, 390]) {
    it(`replace a crashed leader within 1.5 s (phase ${phaseMs} ms)`, async () => {
      const { fleet, a, b } = await idlePair(phaseMs);
      b.machine.crash();
      await fleet.network.until('a leads all', () => ledBy(a) === PARTITIONS, 1_500);
    });

    it(`replace a silent leader within 7.2 s (phase ${phaseMs} ms)`, async () => {
      const { fleet, a, b } = await idlePair(phaseMs);
      b.machine.powerOff();
      await fleet.network.until('a leads all', () => ledBy(a) === PARTITIONS, 7_200);
    });

    it(`notice a broken link after 6.5 to 7.5 s (phase ${phaseMs} ms)`, async () => {
      const { fleet, a, b } = await idlePair(phaseMs);
      mute(fleet, b);
      const ms = await fleet.network.until('a withdraws', () => ledBy(a) === 0, 7_500);
      assert.ok(ms >= 6_500, `${ms} ms`);
    });
  }
});

describe('heartbeats', () => {
  it('correct a wrong leader within half a second, although no report has changed', async () => {
    const { fleet, a, b } = await idlePair();
    const partition = fleet.leaders().findIndex(([leader]) => leader === b);
    const stranger = fleet.add();
    await fleet.start(stranger);
    await fleet.run(10_000);
    const [leader] = fleet.leaders()[partition] ?? [];
    const other = leader === b ? stranger : b;

    a.leadership?.redirected(partition, other.address);
    assert.equal(a.leadership?.leaderOf(partition), other.address);
    await fleet.run(500);
    assert.equal(a.leadership?.leaderOf(partition), leader?.address);
  });

  it('have a lost report sent again', async () => {
    const { fleet, a, b } = await idlePair();
    const muted = mute(fleet, b);
    await fleet.start(fleet.add());
    muted.end();

    // Without the new report of b, a would find no match for its heartbeats, and withdraw.
    await fleet.run(20_000);
    for (const [partition, leaders] of fleet.leaders().entries()) {
      const addresses = leaders.map(({ address }) => address);
      assert.deepEqual(addresses, [a.leadership?.leaderOf(partition)]);
    }
    assert.ok(fleet.instances.every((instance) => ledBy(instance) !== 0));
  });
});

describe('a report with a lower term than the known one', () => {
  /** Lets one peer report term 2, and then another term 1. Returns the term that remains. */
  async function termAfter(options: {
    readonly mustAnswer: boolean;
    /** How much later the counters of term 1 have begun. */
    readonly laterMs: number;
  }): Promise<number | undefined> {
    const bench = new LeaderBench(3);
    const [older, newer] = bench.instances.map(({ context }) => {
      return new Reports({
        ...context,
        candidates: { ...context.candidates, mustAnswer: options.mustAnswer },
        status: () => ({ isStarting: false, mayLead: true, unheard: [], reachesAll: true }),
        onHeard() {},
        onLearned() {},
        onTakeover() {},
        runningPermits: () => undefined,
      });
    });
    bench.at(1).partition.state = { ...bench.at(1).lead(), termNumber: 2 };
    await newer?.exchange();
    assert.equal(bench.at(2).partition.term?.number, 2);

    bench.clock.advance(options.laterMs);
    bench.at(0).lead();
    await older?.exchange();
    return bench.at(2).partition.term?.number;
  }

  it('is outdated with `leader`', async () => {
    assert.equal(await termAfter({ mustAnswer: true, laterMs: 0 }), 2);
  });

  it('applies if the partition has begun again, as after a restart of all other peers', async () => {
    assert.equal(await termAfter({ mustAnswer: true, laterMs: 1_000 }), 1);
  });

  it('applies with `random-leaders`, where it may have displaced its rival', async () => {
    assert.equal(await termAfter({ mustAnswer: false, laterMs: 0 }), 1);
  });
});
