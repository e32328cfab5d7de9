/** Usage by day, plan and customer, and the thresholds of quotas, with the shipped scripts. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { StoreError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { KeyUsage } from '../../../src/base/vocabulary/usage.ts';
import { RedisUsage } from '../../../src/extensions/usage/redis-usage.ts';
import { NO_USAGE } from '../../../src/extensions/usage/usage-counts.ts';
import { UsageSums } from '../../../src/extensions/usage/usage-sums.ts';
import { RedisData } from '../../support/simulator/redis-data.ts';
import { readUsage, usageOptions } from '../../support/stand-ins/stored-usage.ts';
import { runnerOf } from '../../support/stand-ins/watermarked-redis.ts';
import { startShop } from './usage-shop.ts';

const TERMS = { limit: 'quota', day: '2026-12-01', plan: 'pro', quota: 100 };

function used(customer: string, units: number, terms: object = {}, more: object = {}): KeyUsage {
  const counts = { ...NO_USAGE, units, ...more };
  return { key: 'acme', model: '', customer, terms: { ...TERMS, ...terms }, ...counts };
}

describe('a breakdown', () => {
  it('adds up to the total, with the rest and the adjustments in a last row', async () => {
    await using shop = await startShop();
    await shop.use([
      used('a', 5, { day: '2026-12-02' }),
      used('b', 20, { day: '2026-12-02', plan: 'two words' }),
      used('a', 70, {}, { estimatedUnits: 9, estimatedRequests: 2 }),
      { units: 10 },
    ]);
    const adjustments = [{ client: 'customer:team=acme', units: -25, id: 't-1', reason: 'outage' }];
    assert.equal((await shop.post('adjustments', { adjustments })).status, 200);

    const rowsBy = async (by: 'day' | 'plan' | 'customer') =>
      (await shop.list(`by=${by}`)).usage.map((row) => [row[by], row.units, row.estimatedUnits]);
    const other = ['(other)', -15, 0];
    assert.deepEqual(await rowsBy('day'), [['2026-12-01', 70, 9], ['2026-12-02', 25, 0], other]);
    assert.deepEqual(await rowsBy('plan'), [['pro', 75, 9], ['two words', 20, 0], other]);
    assert.deepEqual(await rowsBy('customer'), [['a', 75, 9], ['b', 20, 0], other]);
    assert.equal((await shop.list()).usage[0]?.units, 80);

    const [heading, ...lines] = await shop.csv('by=customer&key=acme');
    assert.match(String(heading), /,customer,customerLabel,incompleteUntil,adjustedUnits$/);
    assert.match(String(lines[2]), /,"\(other\)","","","-25"$/);
  });

  it('has a credit in dollars as a number in the CSV, so that a spreadsheet adds it', async () => {
    await using shop = await startShop({ rate: '$50/1mo', cost: 'llm-price' });
    await shop.use([used('a', 2_000_000)]);
    const adjustments = [{ client: 'customer:team=acme', units: '-$1.50', id: 't', reason: 'r' }];
    assert.equal((await shop.post('adjustments', { adjustments })).status, 200);
    assert.match(String((await shop.csv('by=day'))[2]), /,"-1\.500000",/);
  });

  it('takes a bounded number of customers, and still has all days', async () => {
    await using shop = await startShop();
    const large = Array.from({ length: 1_100 }, (_, i) => used(`c${i}`, 1));
    await shop.use([...large, { ...used('a', 3), key: 'small' }]);

    const { usage } = await shop.list('by=customer');
    assert.equal(usage.length, 1_001);
    assert.deepEqual(usage.find(({ customer }) => customer === '(other)')?.units, 101);
    assert.deepEqual((await shop.list('by=day&key=acme')).usage[0]?.units, 1_100);
  });

  it('is refused with its reason for a daily limit', async () => {
    await using shop = await startShop({ rate: '100/1d', calendar: { timeZone: 'UTC' } });
    const reply = await shop.call('by=day');
    assert.equal(reply.status, 409);
    assert.match(reply.text(), /only monthly limits get one/);
  });

  it('gives way to totals and models while Redis is away', () => {
    const sums = new UsageSums();
    for (let i = 0; i < 60_000; i++) assert.ok(sums.add(used(`c${i}`, 1, {}, { model: 'm' })));
    assert.equal(sums.size, 50_001);

    const entries = [];
    while (sums.size > 0) entries.push(...sums.takePage());
    const { units, model, customer } = entries.at(-1) ?? {};
    assert.deepEqual([units, model, customer], [10_000, 'm', undefined]);
  });
});

describe('a threshold of a quota', () => {
  const PERIOD = 'quota:1699000000-1701600000';

  function fleet() {
    const clock = new VirtualClock(1_700_000_000_000);
    const data = new RedisData(() => clock.now());
    const state = { losesReply: false, lines: [] as string[], processes: 0 };
    const runner = runnerOf(async (script, keys, args) => {
      const reply = data.run(script, keys, args);
      if (script.name !== 'usage_add' || !state.losesReply) return reply;
      state.losesReply = false;
      throw new StoreError('SLUICE_STORE_TIMEOUT', 'no reply');
    });
    const info = ({ percent, units, quota }: Record<string, unknown>, message: string) => {
      assert.equal(message, 'usage: quota threshold reached');
      state.lines.push(`${percent}%: ${units} of ${quota}`);
    };
    /** Counts in a new process, and returns the lines that it has logged. */
    const count = async (...entries: KeyUsage[]) => {
      const options = usageOptions({ clock, runner }, `p${state.processes++}`);
      const logger = Object.assign(Object.create(silentLogger), { info });
      const usage = new RedisUsage({ ...options, logger });
      for (const entry of entries) usage.add(PERIOD, entry);
      await usage.stop();
      return state.lines.splice(0);
    };
    const read = () => readUsage(new RedisUsage(usageOptions({ clock, runner })), PERIOD, 'day');
    return { state, count, read };
  }

  it('is logged by one process, and again for another quota', async () => {
    const { count } = fleet();
    assert.deepEqual(await count(used('a', 79)), []);
    assert.deepEqual(await count(used('a', 1), used('b', 1)), ['80%: 80 of 100']);
    assert.deepEqual(await count(used('a', 1)), []);
    const estimate = { estimatedUnits: 18, estimatedRequests: 1 };
    assert.deepEqual(await count(used('a', 0, {}, estimate)), ['100%: 100 of 100']);
    assert.deepEqual(await count(used('a', 1, { quota: 200 })), []);
    assert.deepEqual(await count(used('a', 99, { quota: 200 })), [
      '80%: 200 of 200',
      '100%: 200 of 200',
    ]);
    assert.deepEqual(await count(used('a', 1, { quota: undefined })), []);
  });

  it('is logged once, and its units count once, if the reply is lost', async () => {
    const { state, count, read } = fleet();
    state.losesReply = true;
    assert.deepEqual(await count(used('a', 85)), ['80%: 85 of 100']);
    assert.equal(state.losesReply, false);
    assert.deepEqual(
      (await read()).map(({ model: day, units }) => [day, units]),
      [[TERMS.day, 85]],
    );
  });
});
