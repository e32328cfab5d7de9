/** How long calls wait for a leader, in virtual time. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { MAX_CALL_AGE_MS } from '../../../../../src/extensions/peers/leaders/wire/overdue-calls.ts';
import type { Answer } from '../../../../../src/extensions/peers/leaders/wire/peer-calls.ts';
import { PeerCalls } from '../../../../../src/extensions/peers/leaders/wire/peer-calls.ts';
import type { Leader } from '../leader-fleet.ts';
import { LeaderFleet } from '../leader-fleet.ts';
import { LeaderBench } from '../protocol-bench.ts';

const CALL = { operation: 'check', request: null };
const DONE = { result: 'done', reply: 1 } as const;

function callsOf(
  { machine: { swim, clock }, link }: Leader,
  timeoutMs: number,
  answer: Answer | Promise<Answer> = DONE,
): PeerCalls {
  assert(swim && clock && link);
  return new PeerCalls({
    membership: swim,
    link,
    clock,
    timeoutMs,
    answer: () => answer,
    verify: (address) => swim.verify(address),
  });
}

/** Calls a peer that pauses for `pauseMs`, and resolves with its answer. */
async function askPausedPeer(timeoutMs: number, pauseMs: number): Promise<unknown> {
  const fleet = new LeaderFleet(2);
  const [a, b] = fleet.instances as [Leader, Leader];
  await fleet.start(a, b);
  callsOf(b, timeoutMs);
  b.machine.pause(pauseMs);

  const answer = callsOf(a, timeoutMs).ask(b.address, CALL);
  answer.catch(() => {});
  await fleet.run(pauseMs + 10);
  return answer;
}

describe('a call to a paused peer', () => {
  it('waits for the whole timeout', async () => {
    assert.deepEqual(await askPausedPeer(5_000, 4_900), DONE);
  });

  it('gets an answer that is late, or even overdue', async () => {
    assert.deepEqual(await askPausedPeer(1, 900), DONE);
    assert.deepEqual(await askPausedPeer(2_000, 2_900), DONE);
    assert.deepEqual(await askPausedPeer(2_000, 3_100), DONE);
  });
});

describe('a call to a peer that has said goodbye', () => {
  /** Resolves when the call has waited for 100 ms. */
  async function slowCall() {
    const fleet = new LeaderFleet(2);
    const [a, b] = fleet.instances as [Leader, Leader];
    await fleet.start(a, b);
    const reply = Promise.withResolvers<Answer>();
    callsOf(b, 250, reply.promise);

    const answer = callsOf(a, 250).ask(b.address, CALL);
    b.machine.swim?.stop();
    await fleet.run(100);
    return { fleet, peer: b.machine, reply, answer };
  }

  it('waits for the answer while the peer runs', async () => {
    const { fleet, reply, answer } = await slowCall();
    reply.resolve(DONE);
    assert.deepEqual(await fleet.wait(answer), DONE);
  });

  it('fails before the timeout if the peer ends without an answer', async () => {
    const { fleet, peer, answer } = await slowCall();
    peer.crash();
    assert.partialDeepStrictEqual(await fleet.wait(answer), {
      result: 'failed',
      mayBeExecuted: true,
    });
  });
});

it('a call to a registered peer that seems gone times out, and so is not sent again', async () => {
  const bench = new LeaderBench(2);
  const { context, peerLink } = bench.at(0);
  const peer = bench.at(1);
  peer.link = 'stopped';
  const calls = new PeerCalls({
    ...context,
    link: peerLink,
    timeoutMs: 250,
    answer: () => DONE,
    async verify() {
      peer.memberState = 'gone';
    },
  });

  const answer = calls.ask(peer.address, CALL);
  bench.clock.advance(100);
  await bench.settle();
  bench.clock.advance(MAX_CALL_AGE_MS);

  await assert.rejects(bench.wait(answer), { code: 'SLUICE_STORE_TIMEOUT' });
});

it('a call stays open if its peer is declared dead after the timeout, as it may only hang', async () => {
  const bench = new LeaderBench(2);
  const { context, peerLink } = bench.at(0);
  const peer = bench.at(1);
  peer.link = 'stopped';
  const verified = Promise.withResolvers<void>();
  const calls = new PeerCalls({
    ...context,
    candidates: undefined,
    link: peerLink,
    timeoutMs: 250,
    answer: () => DONE,
    verify: () => verified.promise,
  });

  const answer = calls.ask(peer.address, CALL);
  bench.clock.advance(300);
  peer.memberState = 'gone';
  verified.resolve();
  await bench.settle();
  bench.clock.advance(2 * MAX_CALL_AGE_MS);

  await assert.rejects(bench.wait(answer), { code: 'SLUICE_STORE_TIMEOUT' });
});

describe('with etcd, a call to a leader whose backup pauses', () => {
  async function waitingCall() {
    const fleet = new LeaderFleet(2);
    const [a, b] = fleet.instances as [Leader, Leader];
    const etcd = {
      addresses: fleet.addresses,
      mayLead: true,
      mustAnswer: true,
      isWithdrawn: false,
      isRegistered: (peer: string): boolean => etcd.addresses.includes(peer),
      renew: async () => true,
    };
    fleet.candidates = etcd;
    await fleet.start(a, b);
    const partition = fleet.leaders().findIndex(([leader]) => leader === a);
    b.machine.pause(900);
    await fleet.run(410);

    const waiting = a.leadership?.claim(partition);
    assert(waiting);
    return { fleet, etcd, leads: waiting.then(() => a.leadership?.leads(partition)) };
  }

  it('waits until the leader is confirmed', async () => {
    const { fleet, leads } = await waitingCall();
    assert.equal(await fleet.wait(leads), true);
  });

  it('ends when the instance stops leading', async () => {
    const { fleet, etcd, leads } = await waitingCall();
    etcd.mayLead = false;
    assert.equal(await fleet.wait(leads), false);
  });
});
