/** A new instance does not count as loaded while others write the records back to Redis. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Records } from '../../../src/customers/records/records.ts';
import { CALL_MS, SlowRedisFleet } from './slow-redis-fleet.ts';

/** Writing these customers back takes seven seconds, which is longer than one notice lasts. */
const CUSTOMERS = 7_000;
const SAVED = Array.from({ length: CUSTOMERS }, (_, i) => [`c:${i}`, i + 1, {}] as const);

function untilLoaded(fleet: SlowRedisFleet, records: Records): Promise<number> {
  return fleet.runUntil('the instance counts as loaded', () => !records.awaitsFirstSync);
}

function untilLossIsSeen(fleet: SlowRedisFleet, old: Records): Promise<number> {
  return fleet.finish(old.catchUp());
}

describe('an instance that starts beside an emptied Redis has all customers when it is loaded', () => {
  it('if the repair has not begun', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    const old = await fleet.join();
    await fleet.loseAll();
    await untilLossIsSeen(fleet, old);
    assert.equal(fleet.written, 0);

    assert.equal((await fleet.join()).size, CUSTOMERS);
  });

  it('if the customers return behind changes that never end', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    const old = await fleet.join();
    await fleet.loseAll();
    const change = () => old.put([{ kind: 'customer', client: '0', value: { plan: 'pro' } }]);
    await fleet.finish(change());
    const job = fleet.clock.every(400, () => void change());

    assert.equal((await fleet.join()).size, CUSTOMERS);
    job.cancel();
    await fleet.runUntilQuiet();
  });

  it('if it reaches Redis first after an outage', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    await fleet.join();
    fleet.isLate = () => true;
    await fleet.loseAll();
    const fresh = fleet.launch();
    await fleet.runFor(3_000);

    const oldReturnsAt = fleet.clock.monotonic() + 3_000;
    fleet.isLate = ({ instance }) => instance === 0 && fleet.clock.monotonic() < oldReturnsAt;
    await untilLoaded(fleet, fresh);
    assert.equal(fresh.size, CUSTOMERS);
  });

  it('if only the data file of another new instance has them', async () => {
    await using fleet = await SlowRedisFleet.start(0);
    await fleet.join({ saved: SAVED });
    await fleet.runFor(1_000);

    assert.equal((await fleet.join()).size, CUSTOMERS);
  });

  it('if a backup is being restored', async () => {
    await using fleet = await SlowRedisFleet.start(0);
    const fresh = await fleet.join();
    const restoring = await fleet.join();
    const restored = restoring.restore(SAVED);
    await fleet.runUntil('the first customers arrive', () => fresh.size > 0);

    await fleet.runUntil('the instance has them all', () => {
      assert.ok(fresh.awaitsFirstSync || fresh.size === CUSTOMERS);
      return !fresh.awaitsFirstSync;
    });
    await fleet.finish(restored);
  });

  it('if it has first taken Redis for a first install', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    await fleet.join();
    fleet.isLate = ({ instance }) => instance === 0;
    await fleet.loseAll();
    const fresh = await fleet.join();
    assert.equal(fresh.size, 0);

    fleet.isLate = () => false;
    await fleet.runUntil('it waits again', () => fresh.awaitsFirstSync);
    await untilLoaded(fleet, fresh);
    assert.equal(fresh.size, CUSTOMERS);
  });
});

describe('a new instance does not wait', () => {
  it('in a first install, also beside another new instance', async () => {
    await using fleet = await SlowRedisFleet.start(0);
    for (const _ of ['first', 'second']) {
      assert.ok((await untilLoaded(fleet, fleet.launch())) < 2 * CALL_MS);
    }
  });

  it('after an outage in which Redis has kept its records', async () => {
    await using fleet = await SlowRedisFleet.start(10);
    fleet.isLate = () => true;
    const fresh = fleet.launch();
    await fleet.runFor(3_000);

    fleet.isLate = () => false;
    assert.ok((await untilLoaded(fleet, fresh)) < 1_000);
  });

  it('after a repair has ended', async () => {
    await using fleet = await SlowRedisFleet.start(10);
    await fleet.join();
    await fleet.loseAll();
    await fleet.runUntil('the repair writes', () => fleet.written > 0);
    await fleet.runFor(6_000);

    assert.ok((await untilLoaded(fleet, fleet.launch())) < 2 * CALL_MS);
  });

  it('for a slow instance after another one has written everything back', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    const [fast, slow] = [await fleet.join(), await fleet.join()];
    fleet.isLate = ({ instance }) => instance === 1;
    await fleet.finish(fast.put([{ kind: 'block', client: 'missed', value: {} }]));
    await fleet.loseAll();
    await fleet.finish(fast.put([{ kind: 'block', client: 'newer', value: {} }]));

    // Its repair gets nowhere, so its digest keeps differing.
    fleet.isLate = ({ instance, written }) => instance === 1 && written.length > 0;
    await untilLossIsSeen(fleet, slow);
    assert.equal((await fleet.join()).size, CUSTOMERS + 2);
  });

  it('indefinitely if the repairing instance dies', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    await fleet.join();
    await fleet.loseAll();
    await fleet.runUntil('the repair writes', () => fleet.written > 1_000);
    const fresh = fleet.launch();
    await fleet.runFor(1_000);

    fleet.isLate = ({ instance }) => instance === 0;
    assert.ok((await untilLoaded(fleet, fresh)) < 7_000);
    assert.ok(fresh.size < CUSTOMERS);
  });

  it('indefinitely if Redis is too small for the records of any instance', async () => {
    await using fleet = await SlowRedisFleet.start(CUSTOMERS);
    await fleet.join();
    await fleet.loseAll();
    await fleet.runUntil('the repair writes', () => fleet.written > 1_000);
    await fleet.fill();

    const fresh = fleet.launch({ saved: [['c:saved', 1, {}]] });
    assert.ok((await untilLoaded(fleet, fresh)) < 40_000);
  });
});

it('an instance that has its records stays loaded during a repair', async () => {
  await using fleet = await SlowRedisFleet.start(1_000);
  const instances = [await fleet.join(), await fleet.join()];
  await fleet.loseAll();

  await fleet.runUntil('the repair ends', () => {
    assert.ok(instances.every(({ awaitsFirstSync }) => !awaitsFirstSync));
    return fleet.written >= 1_000;
  });
});
