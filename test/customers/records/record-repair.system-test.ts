/** The work on records is bounded, even if a pass over them outlasts every interval. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Timer } from '../../../src/base/clock.ts';
import { DAY_MS } from '../../../src/base/units.ts';
import type { RecordChange } from '../../../src/customers/records/record.ts';
import type { Records } from '../../../src/customers/records/records.ts';
import { CALL_MS, SlowRedisFleet } from './slow-redis-fleet.ts';

/** Reading these customers takes two seconds, and writing them takes ten. */
const CUSTOMERS = 10_000;
const READ_PAGE = 500;
const WRITE_PAGE = 100;

const DELETION: RecordChange = { kind: 'customer', client: '7', value: null };
const BLOCK: RecordChange = { kind: 'block', client: 'ip=203.0.113.7', value: {} };
const SHUT_OUT = ['b:ip=203.0.113.7', 'c:7'];

/** Starts the instances, and returns the first. The calls of their start are not counted. */
async function joinAll(fleet: SlowRedisFleet, count: number): Promise<Records> {
  const first = await fleet.join();
  while (fleet.instances.length < count) await fleet.join();
  fleet.calls.length = 0;
  return first;
}

function assertAtMost(actual: number, bound: number, what: string): void {
  assert.ok(actual <= bound, `${actual} ${what}, instead of at most ${bound}`);
}

const writtenIds = (fleet: SlowRedisFleet): string[] => fleet.calls.flatMap((c) => c.written);

describe('an instance', () => {
  it('reads each record once when it starts', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    await fleet.join();
    await fleet.runUntilQuiet();

    assert.deepEqual([fleet.read, fleet.written, fleet.mostInFlight], [CUSTOMERS, 0, 1]);
  });

  it('makes one call at a time, and few calls for many lookups', async () => {
    await using fleet = await SlowRedisFleet.start(0);
    const records = await joinAll(fleet, 1);

    const lookups = Array.from({ length: 100 }, () => records.catchUp());
    await fleet.finish(Promise.all([...lookups, records.put([BLOCK]), records.put([DELETION])]));

    assert.equal(fleet.mostInFlight, 1);
    assertAtMost(fleet.calls.length, 6, 'calls');
  });
});

describe('after Redis has lost records, the fleet', () => {
  it('repairs the newest record with one page', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    const records = await joinAll(fleet, 4);
    const rollBack = await fleet.snapshot();
    await fleet.finish(records.put([{ kind: 'customer', client: 'new', value: {} }]));
    await fleet.runFor(1_000);

    fleet.calls.length = 0;
    await rollBack();
    await fleet.runUntilQuiet();

    await fleet.assertAgreement(CUSTOMERS + 1);
    assert.deepEqual(new Set(writtenIds(fleet)), new Set(['c:new']));
    assertAtMost(fleet.read, 4 * READ_PAGE, 'records are read');
  });

  it('writes only an old record back, and leaves Redis time for checks', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    const records = await joinAll(fleet, 4);

    await fleet.lose('c:3 {}');
    await fleet.runUntil('a repair reads', () => fleet.read > 0);
    const putMs = await fleet.finish(records.put([BLOCK]));
    const repairMs = await fleet.runUntil('it writes', () => writtenIds(fleet).includes('c:3'));
    const busyMs = CALL_MS * fleet.calls.filter(({ read }) => read > 1).length;
    await fleet.runUntilQuiet();

    await fleet.assertAgreement(CUSTOMERS + 1);
    assert.deepEqual(new Set(writtenIds(fleet)), new Set(['b:ip=203.0.113.7', 'c:3']));
    assert.equal(writtenIds(fleet).filter((id) => id !== 'c:3').length, 1, 'only `put` writes it');
    assertAtMost(fleet.read, 4 * (CUSTOMERS + READ_PAGE), 'records are read');
    assertAtMost(busyMs, repairMs / 4, 'ms of Redis are used');
    assertAtMost(putMs, 4 * CALL_MS, 'ms pass until a change is stored');
    assert.equal(fleet.mostInFlight, 1);
  });

  it('fills an empty Redis about once, without pauses', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    await joinAll(fleet, 4);

    await fleet.loseAll();
    await fleet.runUntil('a repair writes', () => fleet.written > 0);
    const last = `c:${CUSTOMERS - 1}`;
    const ms = await fleet.runUntil('it ends', () => writtenIds(fleet).includes(last));
    await fleet.runUntilQuiet();

    await fleet.assertAgreement(CUSTOMERS);
    assertAtMost(fleet.written, 1.25 * CUSTOMERS, 'records are written');
    assertAtMost(ms, 1.5 * CALL_MS * (CUSTOMERS / WRITE_PAGE), 'ms pass');
  });

  it('continues a write-back after failed calls', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    await joinAll(fleet, 1);

    // Of 30 calls, the last two fail, so that the retry fails, too.
    fleet.losesReply = () => fleet.calls.length % 30 >= 28;
    await fleet.loseAll();
    await fleet.runUntilQuiet();

    await fleet.assertAgreement(CUSTOMERS);
    assertAtMost(fleet.written, 1.1 * CUSTOMERS, 'records are written');
    assertAtMost(fleet.read, READ_PAGE, 'records are read');
  });

  it('gives an instance the old records that only another instance had', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    await joinAll(fleet, 1);

    await fleet.join({ saved: [['c:saved', 1, {}]] });
    await fleet.runUntilQuiet();

    await fleet.assertAgreement(CUSTOMERS + 1);
    assert.deepEqual(writtenIds(fleet), ['c:saved']);
  });

  it('does not let an instance pause while it reads customers that it lacks', async () => {
    await using fleet = await SlowRedisFleet.start(0);
    const records = await joinAll(fleet, 4);
    await fleet.finish(records.put([BLOCK]));
    await fleet.runFor(1_000);

    // These customers arrive behind the block, which all instances have already read.
    const saved = Array.from({ length: CUSTOMERS }, (_, i) => [`c:${i}`, i + 1, {}] as const);
    await fleet.join({ saved });
    await fleet.runUntil('Redis has them', () => fleet.written > CUSTOMERS);
    const haveAll = () => fleet.instances.every(({ size }) => size > CUSTOMERS);
    const ms = await fleet.runUntil('all instances have them', haveAll);

    assertAtMost(ms, 10_000, 'ms pass');
  });
});

describe('while a job keeps changing customers', () => {
  /** Lets an instance change another customer five times a second. */
  function startJob(fleet: SlowRedisFleet, records: Records): Timer {
    let changed = 0;
    return fleet.clock.every(200, () => {
      const client = String(CUSTOMERS - ++changed);
      void records.put([{ kind: 'customer', client, value: { plan: 'pro' } }]);
    });
  }

  it('an instance that starts beside an empty Redis reads its customers once', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    const records = await joinAll(fleet, 1);
    await fleet.loseAll();
    await fleet.finish(records.put([BLOCK]));
    await fleet.runUntil('a repair writes', () => fleet.written > WRITE_PAGE);
    const job = startJob(fleet, records);

    const fresh = await fleet.join();
    await fleet.runUntil('the new instance has all customers', () => fresh.size > CUSTOMERS);
    job.cancel();
    await fleet.runUntilQuiet();

    await fleet.assertAgreement(CUSTOMERS + 1);
    assertAtMost(fleet.read, 1.1 * CUSTOMERS, 'records are read');
  });

  it('an instance writes back the customers in its data file', async () => {
    await using fleet = await SlowRedisFleet.start(0);
    const records = await joinAll(fleet, 1);
    const job = startJob(fleet, records);

    const saved = Array.from({ length: CUSTOMERS }, (_, i) => [`c:${i}`, i + 1, {}] as const);
    await fleet.join({ saved });
    await fleet.runUntil('the other instance has them', () => records.size === CUSTOMERS);
    job.cancel();
    await fleet.runUntilQuiet();

    await fleet.assertAgreement(CUSTOMERS);
  });
});

describe('deletions and blocks are written back first', () => {
  it('to an empty Redis', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    const records = await joinAll(fleet, 1);
    await fleet.finish(records.put([{ ...DELETION, client: '9000' }, BLOCK]));

    for (const loss of ['the first loss', 'a loss during the write-back']) {
      await fleet.loseAll();
      // The call that reveals the loss may carry a page.
      fleet.calls.length = 0;
      await fleet.runUntil('pages are written', () => fleet.written >= 5 * WRITE_PAGE);

      const first = writtenIds(fleet).slice(0, WRITE_PAGE + 2);
      assert.ok(first.includes('c:9000') && first.includes('b:ip=203.0.113.7'), loss);
    }
  });

  it('while another instance writes other records back', async () => {
    await using fleet = await SlowRedisFleet.start(0);
    const records = await joinAll(fleet, 1);
    const saved = Array.from({ length: 2 * CUSTOMERS }, (_, i) => [`c:${i}`, i + 1, {}] as const);
    await fleet.finish(records.put([BLOCK]));
    await fleet.join({ saved });
    await fleet.runUntil('the write-back runs', () => fleet.written > WRITE_PAGE);

    const isWritten = () =>
      fleet.calls.some(({ instance, written }) => instance === 0 && written.includes('c:7'));

    // The other instance never learns of this deletion from Redis.
    const rollBack = await fleet.snapshot();
    const put = records.put([DELETION]);
    await fleet.runUntil('Redis has it', isWritten);
    await rollBack();
    await fleet.finish(put);
    fleet.calls.length = 0;

    assertAtMost(await fleet.runUntil('it is written back', isWritten), 6_500, 'ms pass');
  });

  const PASSES = {
    'reads for an old record': (fleet: SlowRedisFleet) => fleet.lose('c:3 {}'),
    'fills an empty Redis': (fleet: SlowRedisFleet) => fleet.loseAll(),
  };
  for (const [pass, causePass] of Object.entries(PASSES)) {
    it(`if Redis loses them while a repair ${pass}`, async () => {
      await using fleet = await SlowRedisFleet.start(CUSTOMERS);
      const records = await joinAll(fleet, 2);
      await causePass(fleet);
      await fleet.runUntil('the repair runs', () => fleet.read + fleet.written >= 2 * READ_PAGE);

      const rollBack = await fleet.snapshot();
      await fleet.finish(records.put([DELETION, BLOCK]));
      await rollBack();
      fleet.calls.length = 0;
      // A later change must not hide the loss.
      await fleet.finish(records.put([{ kind: 'customer', client: 'new', value: {} }]));

      const areWritten = (): boolean => {
        assert.equal(records.read(DELETION), undefined, 'the customer stays deleted');
        return SHUT_OUT.every((id) => writtenIds(fleet).includes(id));
      };
      const ms = await fleet.runUntil('both are written back', areWritten);
      assertAtMost(ms, 6_500, 'ms pass');
      const ownWrites = fleet.calls.filter(({ instance }) => instance === 0);
      const before = ownWrites.flatMap(({ written }) => written).indexOf('c:7');
      assertAtMost(before, WRITE_PAGE + SHUT_OUT.length, 'records are written before');

      await fleet.runUntilQuiet();
      await fleet.assertAgreement(CUSTOMERS + 2);
      assert.ok(await fleet.has('c:7 null'));
    });
  }
});

describe('an obsolete record is removed without a write-back', () => {
  const SKEWS = { 'one clock': [0, 0], 'skewed clocks': [-5 * DAY_MS, 5 * DAY_MS] };

  for (const [clocks, skews] of Object.entries(SKEWS)) {
    it(`with ${clocks}`, async () => {
      await using fleet = await SlowRedisFleet.start(CUSTOMERS);
      const expiredAgo = (days: number) => ({
        expires: new Date(fleet.clock.now() - days * DAY_MS).toISOString(),
      });
      const obsolete = expiredAgo(32);
      const kept = `b:kept ${JSON.stringify(expiredAgo(28))}`;
      await fleet.add(1, `b:obsolete ${JSON.stringify(obsolete)}`);
      await fleet.add(2, kept);

      // These instances had the block before it became obsolete. The last one starts without it.
      for (const skewMs of skews)
        await fleet.join({ skewMs, saved: [['b:obsolete', 1, obsolete]] });
      await fleet.join();
      await fleet.runUntilQuiet();

      await fleet.assertAgreement(CUSTOMERS + 1);
      assert.ok(await fleet.has(kept));
      assert.deepEqual(writtenIds(fleet), ['b:obsolete']);
      assert.equal(fleet.read, 3 * (CUSTOMERS + 1) + 3, 'only the starts read');
    });
  }

  it('and does not hold back the customers of an empty Redis', async () => {
    await using fleet = await SlowRedisFleet.start(0);
    const value = { expires: new Date(fleet.clock.now() - 32 * DAY_MS).toISOString() };
    const blocks = Array.from({ length: 2_000 }, (_, i) => [`b:${i}`, 1, value] as const);

    await fleet.join({ saved: [...blocks, ['c:saved', 1, {}]] });
    await fleet.runUntilQuiet();

    await fleet.assertAgreement(1);
    assertAtMost(fleet.written, 1 + WRITE_PAGE, 'records are written or removed');
  });
});
