/** Instances that share limits through leaders. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { partitionOf } from '../../../../src/extensions/peers/leaders/ledger.ts';
import { check, strategyConformance } from '../../../support/conformance/strategy.ts';
import { eventually } from '../../../support/time/eventually.ts';
import type { LeaderInstance } from './instances.ts';
import { areSettled, counterOn, startLeader, startLeaders, TEN_A_DAY, use } from './instances.ts';

strategyConformance(
  'random-leaders with three instances',
  async () => {
    const all = await startLeaders(3);
    const [first, second] = all;
    assert.ok(first && second);
    return {
      strategy: first.sharing.strategy,
      other: second.sharing.strategy,
      settlesLater: true,
      close: async () => void (await Promise.all(all.map((each) => each.crash()))),
    };
  },
  { twoInstances: true },
);

describe('limits that leaders decide on', () => {
  it('are exact over all instances, also while instances join and leave', async (t) => {
    const all = await startLeaders(3);
    t.after(() => Promise.all(all.map((each) => each.crash())));
    const counters = Array.from({ length: 30 }, (_, i) => `limit:s:user${i}`);
    const allowed = new Map<string, number>();
    const useAll = async (): Promise<void> => {
      for (const instance of [...all]) {
        const replies = await Promise.all(counters.map((counter) => use(instance, counter)));
        for (const [i, reply] of replies.entries()) {
          const counter = counters[i] ?? '';
          assert.equal(reply.failure, undefined);
          if (reply.allowed) allowed.set(counter, (allowed.get(counter) ?? 0) + 1);
        }
      }
    };
    await useAll();
    all.push(await startLeader(all));
    await useAll();
    await eventually('the new instance leads', () => areSettled(all));
    await all.shift()?.stop();
    for (let i = 0; i < 3; i++) await useAll();
    assert.deepEqual(
      [...allowed.values()],
      counters.map(() => 10),
    );
  });

  it('keep their counters when an instance crashes', async (t) => {
    // A call that is on its way to the crashed instance waits for this timeout.
    const all = await startLeaders(3, { timeoutMs: 5_000 });
    const [a, b, c] = all as [LeaderInstance, LeaderInstance, LeaderInstance];
    t.after(() => Promise.all([a.crash(), c.crash()]));
    const counters = Array.from({ length: 20 }, (_, i) => counterOn(b, `crash${i}-`));
    for (let i = 0; i < 6; i++)
      await Promise.all(counters.map((counter) => use(a, counter, 'deny')));
    const saved = (instance: LeaderInstance, counter: string): string | undefined => {
      const all = [...instance.sharing.ledger.read(partitionOf(counter))];
      return JSON.stringify(all.find(([name]) => name === counter));
    };
    const isCopied = (counter: string): boolean =>
      [a, c].some((instance) => saved(instance, counter) === saved(b, counter));
    await eventually('all counters are copied', () => counters.every(isCopied));
    await b.crash();
    for (const counter of counters) {
      const reply = await eventually('a leader decides', async () => {
        const { failure, decisions } = await use(a, counter, 'deny');
        return failure === undefined && decisions[0];
      });
      assert.equal(reply.remaining, 3);
    }
  });

  it('reject a reset whose counters are not texts', async (t) => {
    const reasons: string[] = [];
    const peerMessageRejected = (reason: string): void => void reasons.push(reason);
    const all = await startLeaders(2, { telemetry: { ...silentTelemetry, peerMessageRejected } });
    t.after(() => Promise.all(all.map((each) => each.crash())));
    const [a, b] = all as [LeaderInstance, LeaderInstance];

    a.send(b.address, '["reset",[{"toString":1}]]');
    await eventually('the message is rejected', () => reasons.includes('malformed'));
  });

  it('count a charge as uncertain if its leader loses the answer', async (t) => {
    const reasons: string[] = [];
    const uncertainCharges = (reason: string): void => void reasons.push(reason);
    const all = await startLeaders(2, {
      timeoutMs: 500,
      telemetry: { ...silentTelemetry, uncertainCharges },
    });
    t.after(() => Promise.all(all.map((each) => each.crash())));
    const [a, b] = all as [LeaderInstance, LeaderInstance];

    const counter = counterOn(b, 'uncertain');
    b.loseAnswers(true);
    await a.sharing.strategy.reserve([check(TEN_A_DAY, { counter, cost: 2 })]);
    b.loseAnswers(false);
    await eventually('the charge is counted', () => reasons.includes('no_reply'));
  });

  it('do not report failures of Redis', async (t) => {
    const events: string[] = [];
    const note = (name: string) => () => void events.push(name);
    const telemetry = { ...silentTelemetry, circuit: note('circuit'), storeError: note('error') };
    const a = await startLeader([], {
      telemetry: { ...telemetry, storeRoundtrip: note('roundtrip') },
    });
    t.after(() => a.crash());
    await use(a, 'limit:s:key');
    assert.deepEqual(events, []);
  });
});
