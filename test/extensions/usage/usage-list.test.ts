/** The usage list of a limit whose settings stay the same, on a simulated Redis. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { adminRules } from '../../../src/admin/access.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { hashLong } from '../../../src/request/keys/key-hash.ts';
import { escapeValue } from '../../../src/request/keys/key-text.ts';
import { problemOf } from '../../support/instances/admin-server.ts';
import { limit } from '../../support/instances/limiter.ts';
import { startShop, unitsOf } from './usage-shop.ts';

const MONTHLY = [{ count: 10, windowMs: 31 * 86_400_000, calendar: 'mo' } as const];
const IN_BERLIN = { key: 'header:x-api-key', calendar: { timeZone: 'Europe/Berlin' } };
const MANY_ROWS = Array.from({ length: 3_000 }, (_, i) => ({ key: `key-${i}` }));

describe('GET /v1/limits/{limit}/usage', () => {
  it('has the period of each customer, also if several end with February', async () => {
    await using shop = await startShop(IN_BERLIN);
    await shop.records.put([{ kind: 'customer', client: 'ip=::1', value: { firstDay: 2 } }]);
    for (const time of ['2027-02-15', '2027-02-27', '2027-03-15', '2027-03-29T12:00Z']) {
      shop.goTo(time);
      for (let day = 1; day <= 31; day++) await shop.use([{ key: `day-${day}` }], day);
    }

    const periods = async (query: string): Promise<readonly string[]> => {
      const { usage } = await shop.list(query);
      const date = new Intl.DateTimeFormat('sv', { timeZone: 'Europe/Berlin' });
      return usage.map(
        ({ from, to }) => `${date.format(new Date(from))} ${date.format(new Date(to))}`,
      );
    };
    const current = await periods('');
    const last = await periods('period=last');
    assert.deepEqual([current.length, last.length], [31, 31]);
    assert.ok(
      current.includes('2027-02-28 2027-03-30') && current.includes('2027-02-28 2027-03-31'),
    );
    assert.ok(last.includes('2027-02-28 2027-03-28') && last.includes('2027-01-30 2027-02-28'));
    assert.equal(new Set([...current, ...last]).size, 62);
  });

  it('reads each kept period by a date in the time zone of the limit', async () => {
    await using shop = await startShop(IN_BERLIN);
    shop.goTo('2027-01-15');
    await shop.use([{}]);
    shop.goTo('2027-03-29');

    const { usage } = await shop.list('period=2027-01-01');
    assert.equal(usage[0]?.from, '2026-12-31T23:00:00.000Z');
    assert.equal(problemOf(await shop.call('period=2027-02-30')).status, 400);
    assert.equal(problemOf(await shop.call('period=2026-01-01')).status, 404);
  });

  it('begins a first month when counting began, and does not mark it', async () => {
    await using shop = await startShop({ calendar: { firstDay: 15 } });
    await shop.use([{}]);

    const { usage, incompleteSince } = await shop.list();
    assert.deepEqual([usage[0]?.from, incompleteSince], ['2026-12-01T00:00:00.000Z', undefined]);
  });

  it('waits for the last units of a period that has just ended', async () => {
    await using shop = await startShop();
    const waits: number[] = [];
    shop.hooks.after = (ms, fn) => {
      // The admin server has shorter timers of its own.
      if (ms < 1_000) return systemClock.after(ms, fn);
      waits.push(ms);
      shop.goTo('2026-12-31T23:59:59.900Z');
      const sendLastUnits = async (): Promise<void> => {
        await shop.use([{}]);
        shop.goTo('2027-01-01T00:00:06Z');
      };
      return systemClock.after(0, () => void sendLastUnits().then(fn));
    };

    shop.goTo('2027-01-01T00:00:00.500Z');
    assert.deepEqual([unitsOf(await shop.list()), waits], [[], []]);
    assert.deepEqual([unitsOf(await shop.list('period=last')), waits], [[7], [5_500]]);
    assert.deepEqual([unitsOf(await shop.list('period=last')), waits], [[7], [5_500]]);
  });

  it('shows a loss that has left no row, but not in the month after it', async () => {
    await using shop = await startShop();
    shop.goTo('2026-12-20');
    await shop.use([{}]);
    assert.equal((await shop.list()).incompleteSince, undefined);
    shop.emptyRedis();

    const [, row] = await shop.csv();
    assert.match(String(row), /^"","","0",".+",".+","2026-12-.+","0","0","","","2026-12-20T.+"$/);
    shop.goTo('2027-01-05');
    assert.deepEqual(await shop.list(), { usage: [] });
  });

  it('writes a long list over many iterations of the event loop, with each row once', async (t) => {
    await using shop = await startShop();
    await shop.use(MANY_ROWS);
    const keys = MANY_ROWS.map(({ key }) => key);
    const yields = t.mock.method(systemClock, 'endOfIteration');

    const { usage } = await shop.list();
    assert.deepEqual(
      usage.map(({ key }) => key),
      keys,
    );
    assert.ok(yields.mock.callCount() >= 20);

    const cells = (await shop.csv()).map((line) => line.split(',')[0]);
    assert.deepEqual(cells, ['key', ...keys.map((key) => `"${key}"`), '']);
    assert.ok(yields.mock.callCount() >= 40);
  });

  it('aborts a download whose token a reload has removed', async () => {
    const token = 'the-token-that-has-leaked';
    const listen = { host: '127.0.0.1', port: 0 };
    let isRemoved = false;
    const access = () =>
      adminRules({ listen, token: isRemoved ? undefined : token, tokens: new Map() }, ['admin']);
    await using shop = await startShop({}, { token, access });
    await shop.use(Array.from({ length: 20_000 }, (_, i) => ({ key: `key-${i + 10_000}` })));

    const response = await fetch(shop.url, { headers: { authorization: `Bearer ${token}` } });
    isRemoved = true;

    assert.equal(response.status, 200);
    await assert.rejects(response.text(), /terminated/);
  });

  it('has estimates and models in columns of their own, and no formula in the CSV', async () => {
    const texts = ['=1+1', '+1', '-1', '@SUM(1)', '\t=1', ' =1', '＝1'];
    const rows = [...texts, 'a;=1', 'gpt-4'].map((model, i) => ({
      key: `=${i}`,
      model,
      estimatedUnits: 5,
      estimatedRequests: 2,
    }));
    await using shop = await startShop({ key: 'header:x-user' });
    await shop.use(rows);

    const [header, ...lines] = await shop.csv('by=model');
    assert.match(
      String(header),
      /Since,estimatedUnits,estimatedRequests,model,incompleteUntil,adjustedUnits$/,
    );
    for (const [i, cell] of [...texts.map((text) => `'${text}`), "a;'=1", 'gpt-4'].entries()) {
      assert.ok(lines[i]?.startsWith(`"'=${i}","","7",`), lines[i]);
      assert.ok(lines[i]?.endsWith(`,"5","2","${cell}","","0"`), lines[i]);
    }

    assert.partialDeepStrictEqual((await shop.list('by=model')).usage[0], rows[0]);
    assert.equal(problemOf(await shop.call('by=models')).status, 400);
  });

  it('has the plain name of a team as its label, unless the key names a customer', async () => {
    const team = { kind: 'customer', name: 'team' } as const;
    const user = { kind: 'jwt', name: 'sub' } as const;
    const longName = 'Общество с ограниченной ответственностью';
    const value = { team: longName, label: 'Ada' };

    for (const [key, labelsByKey] of [
      [
        [[team, { kind: 'ip' }]],
        {
          'ACME%20Corp': 'ACME Corp',
          [hashLong(escapeValue(longName))]: longName,
          [hashLong('a team without members'.repeat(3))]: '',
          '%uD800': '%uD800',
          'ip=192.0.2.7': '',
        },
      ],
      [[[user, team]], { 'customer:team=M%C3%BCller': 'Müller', '43': '' }],
      [[[user], [team]], { '42,a%2Cb': 'Ada', '43,a%2Cb': 'a,b' }],
    ] as const) {
      const limits = new Map([['quota', limit({ name: 'quota', rates: MONTHLY, key })]]);
      await using shop = await startShop({}, { config: () => ({ limits }) as never });
      await shop.records.put([{ kind: 'customer', client: 'jwt:sub=42', value }]);
      await shop.use(Object.keys(labelsByKey).map((each) => ({ key: each })));

      const { usage } = await shop.list();
      assert.deepEqual(Object.fromEntries(usage.map((row) => [row.key, row.label])), labelsByKey);
    }
  });

  it('explains which limits have it', async () => {
    await using shop = await startShop({ rate: '10/1m' });
    assert.equal(problemOf(await shop.call('', 'quotb')).hint, 'GET /v1/limits lists them');
    const { status, hint } = problemOf(await shop.call());
    assert.deepEqual(
      [status, hint],
      [409, 'the limit needs Redis and a rate that follows the calendar, such as 1000/1mo'],
    );
  });
});
