/** The usage list has what is stored, whatever the settings of its limit are today. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { CalendarUnit } from '../../../src/base/calendar.ts';
import { periodAt } from '../../../src/base/calendar.ts';
import { DAY_MS } from '../../../src/base/units.ts';
import type { UsageRow } from '../../../src/extensions/usage/usage-schema.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { startShop, unitsOf } from './usage-shop.ts';

const BY_TEAM = 'customer:team';
const BY_API_KEY = 'header:x-api-key';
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

/** Bills each row once, and recognizes it by its key and its end. */
class Invoices {
  readonly #unitsByRow = new Map<string, number>();

  add(rows: readonly UsageRow[]): void {
    for (const { key, to, units } of rows) {
      if (!this.#unitsByRow.has(`${key} ${to}`)) this.#unitsByRow.set(`${key} ${to}`, units);
    }
  }

  get units(): number {
    return sum([...this.#unitsByRow.values()]);
  }
}

function sum(units: readonly number[]): number {
  return units.reduce((a, b) => a + b, 0);
}

interface Change {
  readonly key: string;
  readonly before: string;
  readonly after: string;
  readonly changeAt: string;
  /** The customer's own first day before and after the change. */
  readonly ownDays?: readonly [number | undefined, number];
}

/** Uses a limit daily, and exports `last` daily, five minutes after midnight in its time zone. */
async function exportDaily({ key, before, after, changeAt, ownDays }: Change) {
  let calendar = calendarOf(before);
  let ownDay = ownDays?.[0];
  await using shop = await startShop({ key, ...calendar.settings });
  const value = ownDays === undefined ? {} : { firstDay: ownDays[1] };
  await shop.records.put([{ kind: 'customer', client: 'ip=::1', value }]);

  let used = 0;
  const exports = [];
  for (let now = Date.parse('2026-12-30T12:00Z'); now < Date.parse('2027-03-02'); now += DAY_MS) {
    shop.goTo(now);
    if (now === Date.parse(changeAt)) {
      await shop.use([{ units: 1_000 }], ownDay);
      used += 1_000;
      calendar = calendarOf(after);
      ownDay = ownDays?.[1];
      shop.change({ key, ...calendar.settings });
    }
    if (now < Date.parse('2027-01-26')) {
      await shop.use([{ units: 1 }], ownDay);
      used += 1;
    }

    const { timeZone } = calendar.settings.calendar;
    const midnight = periodAt(now, 'd', { timeZone, firstDay: 1 }).end;
    shop.goTo(midnight + 300_000);
    const { usage } = await shop.list('period=last');
    const isPeriodEnd = calendar.endOf(now) === midnight;
    const day = Number(new Date(midnight).toLocaleString('en', { timeZone, day: 'numeric' }));
    exports.push({ usage, isPeriodEnd, day });
  }
  return { used, exports };
}

describe('exports of `last` bill each unit once', () => {
  const anyDay: Omit<Change, 'changeAt'>[] = [
    { key: BY_TEAM, before: 'mo UTC', after: 'mo Europe/Berlin' },
    { key: BY_API_KEY, before: 'mo Europe/Berlin', after: 'mo America/Los_Angeles' },
    { key: BY_TEAM, before: 'mo America/Los_Angeles', after: 'mo Pacific/Auckland' },
    { key: BY_API_KEY, before: 'mo', after: 'd' },
    { key: BY_TEAM, before: 'd', after: 'mo' },
    { key: BY_TEAM, before: 'd America/New_York', after: 'd Asia/Tokyo' },
    { key: BY_TEAM, before: 'd Asia/Tokyo', after: 'd America/New_York' },
    { key: BY_API_KEY, before: 'mo', after: 'mo Europe/Berlin', ownDays: [2, 2] },
  ];
  /** For these changes, it matters whether they come before the 15th, or at the end of a week. */
  const twoDays: typeof anyDay = [
    { key: BY_TEAM, before: 'mo UTC 1', after: 'mo UTC 15' },
    { key: BY_API_KEY, before: 'mo UTC 15', after: 'mo UTC 1' },
    { key: BY_API_KEY, before: 'w', after: 'mo Asia/Tokyo' },
    { key: BY_TEAM, before: 'mo', after: 'w' },
    { key: BY_API_KEY, before: 'mo', after: 'mo', ownDays: [undefined, 15] },
    { key: BY_API_KEY, before: 'mo', after: 'mo', ownDays: [15, 1] },
  ];
  for (const [changeAt, changes] of [
    ['2027-01-10T12:00Z', twoDays],
    ['2027-01-20T12:00Z', [...twoDays, ...anyDay]],
  ] as const) {
    for (const change of changes) {
      it(`after ${JSON.stringify(change)} at ${changeAt}`, async () => {
        const { used, exports } = await exportDaily({ ...change, changeAt });
        const atPeriodEnds = exports.filter(({ isPeriodEnd }) => isPeriodEnd);
        for (const calls of [exports, atPeriodEnds]) {
          const invoices = new Invoices();
          for (const { usage } of calls) invoices.add(usage);
          assert.equal(invoices.units, used, `${calls.length} calls that skip known rows`);
        }

        const isMonthly = change.before.startsWith('mo') && change.after.startsWith('mo');
        const onDay = (day: number) => exports.filter((each) => each.day === day);
        for (const calls of isMonthly ? [1, 15, 25].map(onDay) : [atPeriodEnds]) {
          assert.equal(sum(calls.flatMap(unitsOf)), used, `adding rows from day ${calls[0]?.day}`);
        }
      });
    }
  }

  it('if the limit had no traffic between an export and a new length', async () => {
    await using shop = await startShop(calendarOf('d').settings);
    const invoices = new Invoices();
    shop.goTo('2027-01-09T10:00Z');
    await shop.use([{ units: 1_000 }]);
    shop.goTo('2027-01-10T00:05Z');
    invoices.add((await shop.list('period=last')).usage);

    shop.change(calendarOf('mo').settings);
    await shop.use([{ units: 1 }]);
    shop.goTo('2027-02-01T00:05Z');
    invoices.add((await shop.list('period=last')).usage);
    assert.equal(invoices.units, 1_001);
  });

  it('if a distant time zone makes the old months begin on the day of a customer', async () => {
    const key = BY_API_KEY;
    await using shop = await startShop({ key, ...calendarOf('mo America/New_York').settings });
    await shop.records.put([{ kind: 'customer', client: 'ip=::1', value: { firstDay: 2 } }]);
    shop.goTo('2026-12-10');
    await shop.use([{ units: 1_000 }]);
    shop.goTo('2027-01-10');
    await shop.use([{ units: 100 }]);
    shop.change({ key, ...calendarOf('mo Asia/Tokyo').settings });
    await shop.use([{ units: 1 }]);

    shop.goTo('2027-01-31T15:05Z');
    assert.deepEqual(unitsOf(await shop.list('period=last')), [101]);
  });

  it('if the former time zone is a whole day from another one', async () => {
    await using shop = await startShop(calendarOf('mo Pacific/Pago_Pago').settings);
    for (const time of ['2026-12-10', '2027-01-10']) {
      shop.goTo(time);
      await shop.use([{ units: 100 }]);
    }
    shop.change(calendarOf('mo UTC').settings);
    await shop.use([{ units: 1 }]);

    shop.goTo('2027-02-01T12:00Z');
    assert.deepEqual(unitsOf(await shop.list('period=last')), [101]);
  });

  it('if a former limit began its months on another day', async () => {
    await using shop = await startShop(calendarOf('mo UTC 2').settings);
    shop.goTo('2027-01-10');
    await shop.use([{ units: 100 }]);
    shop.change(calendarOf('mo UTC 2').settings, 'renamed');

    shop.goTo('2027-03-01T00:05Z');
    assert.deepEqual(unitsOf(await shop.list('period=last')), [100]);
  });

  it('if two months of a customer end with February, also by model', async () => {
    await using shop = await startShop({ key: BY_API_KEY });
    shop.goTo('2027-02-10');
    for (const firstDay of [15, 30, 31]) {
      await shop.use([{ units: firstDay, model: 'large' }], firstDay);
    }

    shop.goTo('2027-02-28T00:05Z');
    for (const query of ['period=last', 'period=last&by=model']) {
      assert.deepEqual(unitsOf(await shop.list(query)), [15, 30 + 31]);
    }
  });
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
    assert.deepEqual(unitsOf(await shop.list()), [100, 5]);

    shop.goTo('2027-02-02T12:00Z');
    const days = ['2026-12-15', '2027-01-10', '2027-01-11', '2027-01-31'];
    const lists = await Promise.all(days.map((day) => shop.list(`period=${day}`)));
    assert.deepEqual(lists.map(unitsOf), [[50], [5], [], [100]]);
  });

  it('never adds tokens to dollars, and never leaves either out unnoticed', async () => {
    await using shop = await startShop();
    await shop.use([{ units: 50 }]);
    shop.goTo('2027-01-10T12:00Z');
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
    assert.match(`${header} ${row}`, /,formerLimits,adjustedUnits .*,"quota","0"$/);
    await shop.use([{ units: 5 }]);
    assert.match(String((await shop.csv('', 'renamed'))[1]), /^"acme",.*,"quota","0"$/);
    assert.match(String(problemOf(await shop.call('', 'other')).hint), /with usage: quota/);
    assert.partialDeepStrictEqual((await shop.list()).usage, [{ label: 'acme', units: 100 }]);

    // The clocks are put forward in March.
    const lists = [];
    for (const time of ['2027-02-28T22:55Z', '2027-02-28T23:05Z']) {
      shop.goTo(time);
      lists.push(unitsOf(await shop.list('period=last')));
    }
    assert.deepEqual(lists, [[], [100]]);
    shop.goTo('2027-03-31T22:05Z');
    assert.equal((await shop.call('period=last')).status, 404);
    for (const day of ['2027-02-01', '2027-02-28']) {
      assert.deepEqual(unitsOf(await shop.list(`period=${day}`)), [100], day);
    }
    shop.goTo('2027-04-05');
    assert.equal((await shop.list('', 'renamed')).formerLimits, undefined);
  });

  it('is marked under both names in the period of a rename, and in no other', async () => {
    await using shop = await startShop();
    await shop.use([{ units: 50 }]);
    shop.goTo('2027-01-10');
    await shop.use([{ units: 100 }]);
    shop.change({}, 'renamed');
    assert.equal((await shop.list()).incompleteSince, undefined);
    await shop.use([{ units: 5 }]);
    shop.goTo('2027-02-10');
    await shop.use([{ units: 1 }]);

    const gap = { incompleteUntil: '2027-02-01T00:00:00.000Z' };
    for (const limit of ['quota', 'renamed']) {
      const list = await shop.list('period=last', limit);
      assert.partialDeepStrictEqual(list, { usage: [gap], ...gap });
    }
    assert.equal((await shop.list('period=2026-12-15')).incompleteSince, undefined);
    assert.equal((await shop.list('', 'renamed')).incompleteSince, undefined);
  });

  it('is marked under the new name for a period before the rename', async () => {
    await using shop = await startShop();
    await shop.use([{}]);
    shop.goTo('2027-01-10');
    shop.change({}, 'renamed');
    const [, row] = await shop.csv('period=last', 'renamed');
    assert.match(String(row), /^"","","0",.*"2027-01-01T00:00:00.000Z","quota","0"$/);
  });

  it('is not marked if another limit was removed', async () => {
    await using shop = await startShop();
    await shop.use([{}]);
    shop.goTo('2027-01-10');
    for (const name of ['removed', 'quota']) {
      shop.change({}, name);
      await shop.use([{}]);
    }
    for (const limit of ['removed', 'quota']) {
      assert.equal((await shop.list('', limit)).incompleteSince, undefined);
    }
  });

  it('is not marked in its first month if a daily limit was removed', async () => {
    await using shop = await startShop();
    shop.goTo('2026-12-20');
    await shop.use([{}]);
    shop.change(calendarOf('d').settings, 'daily');
    await shop.use([{}]);
    shop.change({});
    assert.equal((await shop.list()).incompleteSince, undefined);
  });

  it('is not marked long after a rename because customers have their own first days', async () => {
    await using shop = await startShop({ key: BY_API_KEY });
    shop.goTo('2027-01-10');
    await shop.use([{}], 9);
    shop.change({ key: BY_API_KEY }, 'renamed');
    for (const time of ['2027-01-11', '2027-02-11', '2027-03-11']) {
      shop.goTo(time);
      for (const firstDay of [1, 2, 9]) await shop.use([{}], firstDay);
    }

    shop.goTo('2027-04-01T00:05Z');
    assert.equal((await shop.list('period=last', 'renamed')).incompleteSince, undefined);
  });

  it('refuses a script that still asks for a former name in later periods', async () => {
    await using shop = await startShop();
    await shop.use([{}]);
    shop.change({}, 'renamed');
    shop.goTo('2027-02-01T00:05Z');
    const { status, hint } = problemOf(await shop.call('period=last'));
    assert.equal(status, 404);
    assert.match(String(hint), /period=2026-12-16/);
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
      incompleteUntil: '2027-01-01T00:00:00.000Z',
    };
    assert.partialDeepStrictEqual(await shop.list(), { usage: [gap], ...gap });
  });
});
