/** The usage list has what is stored, whatever the settings of its limit are today. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { CalendarUnit } from '../../../src/base/calendar.ts';
import { periodAt } from '../../../src/base/calendar.ts';
import { DAY_MS } from '../../../src/base/units.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { startShop, unitsOf } from './usage-shop.ts';

const DOLLARS = {
  rate: '$50/1mo',
  cost: { 'llm-price': { defaultPrice: { input: 2, output: 9 } } },
};

/** A calendar, as a test writes it: `mo Europe/Berlin 15`. */
function calendarOf(text: string) {
  const [unit, timeZone = 'UTC', firstDay = '1'] = text.split(' ');
  const calendar = { timeZone, firstDay: Number(firstDay) };
  const settings = { rate: `100/1${unit}`, calendar: unit === 'mo' ? calendar : { timeZone } };
  return { settings, endOf: (at: number) => periodAt(at, unit as CalendarUnit, calendar).end };
}

describe('an export of `last` five minutes after each period', () => {
  for (const [before, after] of [
    ['mo UTC', 'mo Europe/Berlin'],
    ['mo Europe/Berlin', 'mo America/Los_Angeles'],
    ['mo America/Los_Angeles', 'mo Pacific/Auckland'],
    ['mo UTC 1', 'mo UTC 15'],
    ['mo UTC 15', 'mo UTC 1'],
    ['mo', 'd'],
    ['d', 'mo'],
    ['w', 'mo Asia/Tokyo'],
    ['mo', 'w'],
  ] as const) {
    for (const changeAt of ['2027-01-10T12:00Z', '2027-01-20T12:00Z']) {
      it(`bills each unit once if "${before}" becomes "${after}" at ${changeAt}`, async () => {
        let calendar = calendarOf(before);
        await using shop = await startShop(calendar.settings);
        let now = Date.parse('2026-12-30T12:00Z');
        let used = 0;
        let billed = 0;
        for (; now < Date.parse('2027-03-05'); now += DAY_MS) {
          shop.goTo(now);
          if (now === Date.parse(changeAt)) {
            await shop.use([{ units: 1_000 }]);
            used += 1_000;
            calendar = calendarOf(after);
            shop.change(calendar.settings);
          }
          if (now < Date.parse('2027-01-26')) {
            await shop.use([{ units: 1 }]);
            used += 1;
          }

          const end = calendar.endOf(now);
          if (end > now + DAY_MS) continue;
          shop.goTo(end + 300_000);
          const [units = 0, ...otherRows] = unitsOf(await shop.list('period=last'));
          assert.deepEqual(otherRows, []);
          billed += units;
        }
        assert.equal(billed, used);
      });
    }
  }
});

describe('the usage list after a change', () => {
  it('adds up the time zones in one row, also by model', async () => {
    await using shop = await startShop();
    shop.goTo('2027-01-10');
    const estimated = { model: 'large', estimatedUnits: 3, estimatedRequests: 1 };
    await shop.use([{ units: 100, ...estimated }, { key: 'early' }]);
    shop.change({ calendar: { timeZone: 'Europe/Berlin' } });
    await shop.use([{ units: 5, ...estimated }, { key: 'late' }]);

    for (const query of ['', 'by=model', 'period=2027-01-01']) {
      const { usage } = await shop.list(query);
      assert.deepEqual(usage.map(({ key }) => key).sort(), ['acme', 'early', 'late']);
      assert.partialDeepStrictEqual(
        usage.find(({ key }) => key === 'acme'),
        {
          units: 105,
          estimatedUnits: 6,
          estimatedRequests: 2,
          from: '2026-12-31T23:00:00.000Z',
          to: '2027-02-01T00:00:00.000Z',
        },
      );
    }
    assert.deepEqual(unitsOf(await shop.list('period=2027-02-01')), []);
  });

  it('keeps the own first day of a customer in a new time zone', async () => {
    const key = 'header:x-api-key';
    await using shop = await startShop({ key });
    await shop.records.put([{ kind: 'customer', client: 'ip=::1', value: { firstDay: 15 } }]);
    shop.goTo('2027-01-20');
    await shop.use([{ units: 100 }], 15);
    shop.change({ key, calendar: { timeZone: 'Europe/Berlin' } });
    await shop.use([{ units: 5 }], 15);

    const lists = [];
    for (const time of ['2027-02-14T22:55Z', '2027-02-14T23:05Z', '2027-03-14T23:05Z']) {
      shop.goTo(time);
      lists.push(unitsOf(await shop.list('period=last')));
    }
    assert.deepEqual(lists, [[], [105], []]);
  });

  it('has a former month in the running day, and in only one finished day', async () => {
    await using shop = await startShop();
    await shop.use([{ units: 50 }]);
    shop.goTo('2027-01-10');
    await shop.use([{ units: 100 }]);
    shop.change({ rate: '100/1d', calendar: { timeZone: 'UTC' } });
    await shop.use([{ units: 5 }]);
    assert.deepEqual(unitsOf(await shop.list()), [105]);

    shop.goTo('2027-02-02');
    const days = ['2026-12-15', '2027-01-10', '2027-01-11', '2027-01-31'];
    const lists = await Promise.all(days.map((day) => shop.list(`period=${day}`)));
    assert.deepEqual(lists.map(unitsOf), [[50], [5], [], [100]]);
  });

  it('never adds tokens to dollars, and never leaves either out unnoticed', async () => {
    await using shop = await startShop();
    await shop.use([{ units: 50 }]);
    shop.goTo('2027-01-10');
    await shop.use([{ units: 100 }]);
    shop.change(DOLLARS);
    await shop.use([{ units: 1_250_000 }]);

    const { status, hint } = problemOf(await shop.call());
    assert.equal(status, 409);
    assert.match(String(hint), /currency=USD and with currency=none/);
    const found = [];
    for (const query of ['currency=USD', 'currency=none', 'period=last']) {
      const { usage } = await shop.list(query);
      found.push(...usage.map(({ units, amount }) => [units, amount]));
    }
    assert.deepEqual(found, [
      [1_250_000, '1.250000'],
      [100, undefined],
      [50, undefined],
    ]);
  });

  it('names a former limit, and has its usage under that name', async () => {
    await using shop = await startShop({ calendar: { timeZone: 'Europe/Berlin' } });
    await shop.records.put([{ kind: 'customer', client: 'ip=::1', value: { team: 'acme' } }]);
    shop.goTo('2027-02-10');
    await shop.use([{ units: 100 }]);
    shop.change({}, 'renamed');

    assert.deepEqual((await shop.list('', 'renamed')).formerLimits, ['quota']);
    const [header, row] = await shop.csv('', 'renamed');
    assert.match(`${header} ${row}`, /,formerLimits .*,"quota"$/);
    assert.match(String(problemOf(await shop.call('', 'other')).hint), /with usage: quota/);
    assert.partialDeepStrictEqual((await shop.list()).usage, [{ label: 'acme', units: 100 }]);

    // The clocks are put forward in March.
    const lists = [];
    for (const time of ['2027-02-28T22:55Z', '2027-02-28T23:05Z', '2027-03-31T22:05Z']) {
      shop.goTo(time);
      lists.push(unitsOf(await shop.list('period=last')));
    }
    assert.deepEqual(lists, [[], [100], []]);
    for (const day of ['2027-02-01', '2027-02-28']) {
      assert.deepEqual(unitsOf(await shop.list(`period=${day}`)), [100], day);
    }
    shop.goTo('2027-04-05');
    assert.equal((await shop.list('', 'renamed')).formerLimits, undefined);
  });

  it('has the usage of a limit that no longer follows a calendar', async () => {
    await using shop = await startShop();
    await shop.use([{}]);
    shop.change({ rate: '100/1m' });
    assert.deepEqual(unitsOf(await shop.list()), [7]);
  });

  it('is marked if the usage of the former time zone is lost', async () => {
    await using shop = await startShop();
    shop.goTo('2026-12-01T00:00:01Z');
    await shop.use([{}]);
    shop.data.delete(':usage:');
    shop.change({ calendar: { timeZone: 'Europe/Berlin' } });
    await shop.use([{}]);

    const gap = {
      incompleteSince: '2026-12-01T00:00:00.000Z',
      incompleteUntil: '2026-12-01T00:00:01.000Z',
    };
    assert.partialDeepStrictEqual(await shop.list(), { usage: [gap], ...gap });
  });
});
