/** Counters that return to a leader fill its gaps, and never undo what it has decided since. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { sleep } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { CounterOffers } from '../../../../src/extensions/peers/leaders/counter-offers.ts';
import type { BenchInstance } from './protocol-bench.ts';
import { LeaderBench, OTHER_COUNTER, PARTITION } from './protocol-bench.ts';

/** A leader with 4 units, and a peer with 9 units of the same counter. */
class Pair extends LeaderBench {
  readonly leader = this.at(0);
  readonly peer = this.at(1);
  readonly warnings: string[] = [];
  readonly #offers = this.#offersOn(this.peer);

  constructor() {
    super(2);
    this.#offersOn(this.leader);
    this.leader.lead();
    this.leader.charge(4);
    this.peer.charge(9);
    this.peer.partition.leader = this.leader.address;
  }

  /** Offers the counters of the peer as a file. Its age is measured from the leader's start. */
  offerFile(ageMs: number): Promise<void> {
    const counters = [...this.peer.context.ledger.read(PARTITION)];
    return this.wait(this.#offers.offerFile(this.leader.partition.createdAt - ageMs, counters));
  }

  /** Returns the counters of the peer, which was a leader until now. */
  returnCounters(): Promise<void> {
    this.peer.partition.unreturnedAt ??= this.clock.now();
    return this.wait(this.#offers.returnCounters());
  }

  /** Tries to return the counters of the peer in each tick, as a running instance does. */
  returnCountersFor(durationMs: number): Promise<void> {
    this.peer.partition.unreturnedAt = this.clock.now();
    this.clock.every(100, () => void this.#offers.returnCounters());
    return this.wait(sleep(this.clock, durationMs));
  }

  /** Offers the waiting pages of the file in each tick, as a running instance does. */
  offerWaitingFor(durationMs: number): Promise<void> {
    this.clock.every(100, () => void this.#offers.offerWaiting());
    return this.wait(sleep(this.clock, durationMs));
  }

  #offersOn({ context }: BenchInstance): CounterOffers {
    const warn = (_fields: object, message: string): void => void this.warnings.push(message);
    const logger = { ...silentLogger, warn };
    return new CounterOffers({ ...context, logger, leaderOf: () => this.leader.address });
  }
}

describe('the counters of a file', () => {
  it('raise those of a leader that has begun without them, and are not added', async () => {
    const pair = new Pair();
    await pair.offerFile(1);
    await pair.offerFile(1);

    assert.equal(pair.leader.used(), 9);
  });

  it('never lower those of the leader', async () => {
    const pair = new Pair();
    pair.leader.charge(10);
    pair.leader.context.ledger.release(PARTITION);
    await pair.offerFile(1);

    assert.equal(pair.leader.used(), 14);
  });

  it('are ignored by a leader whose counters are newer', async () => {
    const pair = new Pair();
    await pair.offerFile(-1);

    assert.equal(pair.leader.used(), 4);
    assert.deepEqual(pair.warnings, []);
  });

  it('reach a slow leader one page at a time, and each page once', async () => {
    const pair = new Pair();
    pair.peer.fillPages(2);
    pair.leader.responseMs = 1_000;
    await pair.offerFile(1);

    assert.equal(pair.leader.countCounters(), pair.peer.countCounters());
    assert.deepEqual(pair.leader.requests, { received: 3, mostUnanswered: 1 });
  });

  it('wait with one warning if no instance leads, and then arrive one page at a time', async () => {
    const pair = new Pair();
    const { state } = pair.leader.partition;
    pair.peer.fillPages(2);
    pair.leader.partition.state = { name: 'following' };
    await pair.offerFile(1);
    assert.equal(pair.warnings.length, 1);
    assert.match(pair.warnings.join(), /saved counters wait/);

    pair.leader.partition.state = state;
    pair.leader.responseMs = 1_000;
    await pair.offerWaitingFor(5_000);

    assert.equal(pair.leader.countCounters(), pair.peer.countCounters());
    assert.equal(pair.leader.requests.mostUnanswered, 1);
  });
});

describe('the counters of a former leader', () => {
  it('raise those of its successor, except those that the successor has lowered', async () => {
    const pair = new Pair();
    pair.peer.charge(6, OTHER_COUNTER);
    pair.leader.refund(1);
    await pair.returnCounters();

    assert.equal(pair.leader.used(OTHER_COUNTER), 6);
    assert.equal(pair.leader.used(), 3);
    assert.equal(pair.peer.partition.unreturnedAt, undefined);
  });

  it('reach a slow successor one page at a time, however many ticks pass', async () => {
    const pair = new Pair();
    pair.peer.fillPages(2);
    pair.leader.responseMs = 1_000;
    await pair.returnCountersFor(5_000);

    assert.equal(pair.leader.countCounters(), pair.peer.countCounters());
    assert.deepEqual(pair.leader.requests, { received: 3, mostUnanswered: 1 });
  });

  it('stay unreturned if the successor does not respond', async () => {
    const pair = new Pair();
    pair.leader.link = 'cut-off';
    await pair.returnCounters();

    assert.notEqual(pair.peer.partition.unreturnedAt, undefined);
  });

  it('stay unreturned if the receiver does not lead', async () => {
    const pair = new Pair();
    pair.leader.partition.state = { name: 'following' };
    await pair.returnCounters();

    assert.notEqual(pair.peer.partition.unreturnedAt, undefined);
  });
});
