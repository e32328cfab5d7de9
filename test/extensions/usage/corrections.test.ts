/** Adjustments and acknowledgments in the usage list, on a simulated Redis whose months pass. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { clientId } from '../../../src/customers/client-id.ts';
import { teamId } from '../../../src/customers/records/team-id.ts';
import type { AdjustmentsResult } from '../../../src/extensions/usage/adjustment-schema.ts';
import type { Reply } from '../../support/clients/http.ts';
import { startShop, unitsOf } from './usage-shop.ts';

type Shop = Awaited<ReturnType<typeof startShop>>;

const BY_KEY = { key: 'header:x-api-key' };
const idOf = (key: string): string =>
  clientId({ source: { kind: 'header', name: 'x-api-key' }, value: key });
const rowKeyOf = (key: string): string => idOf(key).replace('credential=', '');

function register(shop: Shop, key: string, value: object): Promise<void> {
  return shop.records.put([{ kind: 'customer', client: idOf(key), value }]);
}

async function startWithAcme(settings: object = {}): Promise<Shop> {
  const shop = await startShop(settings);
  await register(shop, 'abc', { label: 'ACME server', team: 'acme' });
  return shop;
}

function adjust(shop: Shop, ...changes: readonly object[]): Promise<Reply> {
  const defaults = { client: 'acme', units: 5, id: 'a-1', reason: 'migration' };
  return shop.post('adjustments', {
    adjustments: changes.map((each) => ({ ...defaults, ...each })),
  });
}

async function assertStatus(reply: Promise<Reply>, status: number, text = /./): Promise<void> {
  const received = await reply;
  assert.equal(received.status, status, received.text());
  assert.match(received.text(), text);
}

describe('an adjustment', () => {
  it('counts once under each name of its client, also in the next month', async () => {
    await using shop = await startWithAcme();
    const team = { name: 'acme', label: 'ACME Corp' };
    await shop.records.put([{ kind: 'team', client: teamId('acme'), value: team }]);
    await shop.use([{}]);

    const names = ['acme', 'customer:team=acme', 'acme corp', 'ACME server', 'abc', idOf('abc')];
    for (const client of names) await assertStatus(adjust(shop, { client }), 200);
    const [row] = (await shop.list()).usage;
    assert.deepEqual([row?.key, row?.units, row?.adjustedUnits], ['acme', 12, 5]);

    shop.goTo('2027-01-02T12:00Z');
    await assertStatus(adjust(shop, {}), 200, /"to":"2027-01-01.*"isNew":false/);
    await assertStatus(adjust(shop, { period: 'last' }), 200, /"isNew":false/);
    for (const other of [{ units: 6 }, { reason: 'other' }, { period: 'current' }]) {
      await assertStatus(adjust(shop, other), 409, /already used for 5 units/);
    }
    assert.deepEqual(unitsOf(await shop.list()), []);
    assert.deepEqual(unitsOf(await shop.list('period=last')), [12]);
  });

  it('gives a row to a client and a period without traffic, and marks nothing', async () => {
    await using shop = await startWithAcme();
    await assertStatus(adjust(shop, {}, { id: 'old', units: 9, period: '2026-10-15' }), 200);
    assert.deepEqual(unitsOf(await shop.list('period=2026-10-01')), [9]);

    await shop.use([{ key: 'globex' }]);
    const list = await shop.list();
    assert.deepEqual(unitsOf(list), [7, 5]);
    assert.equal(list.incompleteSince, undefined);
    assert.deepEqual(unitsOf(await shop.list('key=acme')), [5]);
    assert.match((await shop.csv('key=acme')).join(' '), /,adjustedUnits "acme",.*,"5" $/);
  });

  it('stores nothing of a request that has a refusal, and no negative total', async () => {
    await using shop = await startWithAcme();
    await shop.use([{}]);
    const refused: [object, number, RegExp][] = [
      [{ units: -13 }, 409, /exceeds the 12 units/],
      [{ id: 'a-1', units: 6 }, 409, /already used/],
      [{ client: 'sk-secret' }, 404, /^(?!.*sk-secret).*no customer or team/],
      [{ client: 'customer:team=acne' }, 404, /no record, and no usage/],
      [{ period: '2027-01-01' }, 400, /has not begun/],
      [{ period: '2026-02-30' }, 400, /not a valid date/],
      [{ period: '2026-07-31' }, 404, /no longer kept/],
      [{ units: '$5' }, 400, /does not count money/],
      [{ units: '1,000' }, 400, /without separators/],
    ];
    for (const [change, status, text] of refused) {
      await assertStatus(adjust(shop, {}, { id: 'a-2', ...change }), status, text);
    }
    assert.deepEqual(unitsOf(await shop.list()), [7]);

    await assertStatus(adjust(shop, {}, { id: 'a-2', units: -12 }), 200, /"total":0/);
    assert.deepEqual(unitsOf(await shop.list()), [0]);
  });

  it('is refused if another credit has come first', async () => {
    await using shop = await startWithAcme();
    await shop.use([{}]);
    const replies = await Promise.all(['x', 'y'].map((id) => adjust(shop, { id, units: -4 })));
    assert.deepEqual(replies.map(({ status }) => status).sort(), [200, 409]);
    assert.deepEqual(unitsOf(await shop.list()), [3]);
  });

  it('reaches the last month of a customer that has another day now, or was removed', async () => {
    await using shop = await startShop(BY_KEY);
    shop.goTo('2026-12-20T12:00Z');
    await shop.use([{ key: rowKeyOf('abc') }, { key: rowKeyOf('gone') }], 17);
    shop.goTo('2027-01-25T12:00Z');
    await register(shop, 'abc', { label: 'ACME', firstDay: 22 });

    const credit = { units: -2, period: 'last' };
    const credits = ['ACME', idOf('gone')].map((client) => ({ client, ...credit }));
    await assertStatus(adjust(shop, ...credits), 200);
    assert.deepEqual(unitsOf(await shop.list('period=last')), [5, 5]);
  });

  it("follows a team's billing day through its short month", async () => {
    await using shop = await startWithAcme();
    const earlierDays = [{ changedAt: Date.parse('2026-12-06') }];
    const value = { name: 'acme', firstDay: 17, earlierDays };
    await shop.records.put([{ kind: 'team', client: teamId('acme'), value }]);
    shop.goTo('2027-01-10T12:00Z');

    const reply = await adjust(shop, {}, { id: 'a-2', period: 'last' });
    const { adjustments } = reply.json() as AdjustmentsResult;
    const days = adjustments.map(({ from, to }) => `${from.slice(0, 10)} ${to.slice(0, 10)}`);
    assert.deepEqual(days, ['2027-01-01 2027-01-17', '2026-12-01 2027-01-01']);
    assert.deepEqual(unitsOf(await shop.list()), [5]);
    assert.deepEqual(unitsOf(await shop.list('period=last')), [5]);
  });

  it('reaches the row that the list of `last` has, after a new day in an unused month', async () => {
    await using shop = await startWithAcme();
    await shop.use([{}]);
    shop.goTo('2027-01-10T12:00Z');
    const earlierDays = [{ changedAt: Date.parse('2027-01-10'), wasUnused: true as const }];
    const value = { name: 'acme', firstDay: 6, earlierDays };
    await shop.records.put([{ kind: 'team', client: teamId('acme'), value }]);

    await assertStatus(adjust(shop, { units: -2, period: 'last' }), 200, /"to":"2027-01-01/);
    assert.deepEqual(unitsOf(await shop.list('period=last')), [5]);

    // A date names its own month, and of two rows, `last` is the later one.
    await assertStatus(adjust(shop, { id: 'a-2', period: '2027-01-03' }), 200, /"to":"2027-01-06/);
    await assertStatus(adjust(shop, { id: 'a-3', period: 'last' }), 200, /"to":"2027-01-06/);
  });

  it('needs an ID instead of the label of a rotated key, if the limit counts by key', async () => {
    await using shop = await startWithAcme(BY_KEY);
    await register(shop, 'new', { label: 'ACME server', team: 'acme' });
    const rotation = { endsAt: '2026-12-01T00:00:00Z', successor: idOf('new') };
    await shop.records.put([
      { kind: 'rotation', client: idOf('abc'), value: rotation },
      { kind: 'customer', client: idOf('abc'), value: null },
    ]);
    await assertStatus(adjust(shop, { client: 'ACME server' }), 409, /means 2 keys/);
    await assertStatus(adjust(shop, { client: 'acme' }), 404, /counts by header:x-api-key/);
    await assertStatus(adjust(shop, { client: idOf('new') }), 200);

    shop.change({});
    await assertStatus(adjust(shop, { client: 'ACME server' }), 200, /"key":"acme"/);
  });

  it('is in dollars for a budget, and in the row without a model', async () => {
    await using shop = await startWithAcme({ rate: '$50/1mo', cost: 'llm-price' });
    await shop.use([{ model: 'gpt', units: 2_000_000 }]);
    await assertStatus(adjust(shop, { units: '-$0.50' }), 200, /"currency":"USD"/);

    assert.equal((await shop.list()).usage[0]?.amount, '1.500000');
    const { usage } = await shop.list('by=model');
    assert.deepEqual(
      usage.map(({ model, amount, adjustedUnits }) => [model, amount, adjustedUnits]),
      [
        ['gpt', '2.000000', 0],
        ['', '-0.500000', -500_000],
      ],
    );
  });

  it('marks a row whose credit has outlived its units', async () => {
    await using shop = await startWithAcme();
    const period = `quota:${Date.parse('2026-12-01') / 1_000}-${Date.parse('2027-01-01') / 1_000}`;
    await shop.usage.ledger.restore([
      { period, key: 'acme', id: 'x', units: -3, reason: 'r', at: 1 },
    ]);

    const { usage, incompleteSince } = await shop.list();
    assert.deepEqual([usage[0]?.units, usage[0]?.adjustedUnits], [0, -3]);
    assert.ok(usage[0]?.incompleteSince !== undefined && incompleteSince !== undefined);
  });

  it('marks its earlier period if Redis loses it', async () => {
    await using shop = await startWithAcme();
    shop.goTo('2026-12-10T12:00Z');
    await assertStatus(adjust(shop, { period: 'last' }), 200);
    shop.emptyRedis();
    assert.equal((await shop.list('period=last')).incompleteSince, '2026-11-01T00:00:00.000Z');
  });

  it('is deleted with the usage of its period', async () => {
    await using shop = await startWithAcme();
    await assertStatus(adjust(shop, {}), 200);
    shop.goTo('2027-04-10T12:00Z');
    await shop.tidy();
    await assertStatus(adjust(shop, {}), 200, /"isNew":false/);

    shop.goTo('2027-04-12T12:00Z');
    await shop.tidy();
    const period = `quota:${Date.parse('2026-12-01') / 1_000}-${Date.parse('2027-01-01') / 1_000}`;
    assert.equal((await shop.usage.tables.keysWithUsage(period, ['acme'])).size, 0);
    await assertStatus(adjust(shop, {}), 200, /"isNew":true/);
  });
});

describe('an acknowledgment', () => {
  const isMarked = async (shop: Shop, query = '', limit = 'quota'): Promise<boolean> =>
    (await shop.list(query, limit)).incompleteSince !== undefined;

  it('ends the marks of one period, but not those of a later loss', async () => {
    await using shop = await startWithAcme();
    shop.goTo('2027-01-10T12:00Z');
    shop.emptyRedis();
    assert.deepEqual([await isMarked(shop, 'period=last'), await isMarked(shop)], [true, true]);
    const warns = () => shop.usage.knownCompleteness.gapOfLimits(['quota'], 0) !== undefined;

    await assertStatus(shop.post('acknowledgments', { period: 'last' }), 200, /incompleteSince/);
    assert.deepEqual([await isMarked(shop, 'period=last'), await isMarked(shop)], [false, true]);
    assert.ok(warns());
    await assertStatus(shop.post('acknowledgments', {}), 200);
    assert.deepEqual([await isMarked(shop), warns()], [false, false]);
    assert.ok(shop.usage.knownCompleteness.gapOfLimits(['quota', 'other'], 0));

    shop.goTo('2027-01-11T12:00Z');
    shop.emptyRedis();
    assert.equal(await isMarked(shop), true);
  });

  it('is needed only for the clients whose own month includes the loss', async () => {
    await using shop = await startShop();
    for (const [name, firstDay] of Object.entries({ early: 2, late: 8 })) {
      await shop.records.put([{ kind: 'team', client: teamId(name), value: { name, firstDay } }]);
    }
    shop.goTo('2027-01-20T12:00Z');
    await shop.use([{ key: 'early' }], 2);
    shop.goTo('2027-02-07T12:00Z');
    await shop.markLoss();
    shop.goTo('2027-02-09T12:00Z');

    assert.equal(await isMarked(shop, 'period=last'), true);
    assert.equal(await isMarked(shop, 'period=last&key=early'), false);
    assert.equal((await shop.csv('period=last&key=early')).length, 3, 'no row without a key');
    assert.equal(await isMarked(shop, 'period=last&key=late'), true, 'its row may be lost');

    for (const period of ['last', 'current']) await shop.post('acknowledgments', { period });
    shop.goTo('2027-03-03T12:00Z');
    assert.equal(await isMarked(shop, 'period=last'), false);
  });

  it('ends the mark of an eviction, and each later eviction marks again', async () => {
    await using shop = await startWithAcme();
    // The first of these evictions is found by a reading, and the others by the next write.
    for (const isWrittenAgain of [false, true, true]) {
      await shop.use([{}]);
      assert.equal(await isMarked(shop), false);
      shop.data.delete(':usage:quota:');
      if (isWrittenAgain) await shop.use([{}]);
      assert.equal(await isMarked(shop), true);

      await assertStatus(shop.post('acknowledgments', {}), 200);
      assert.equal(await isMarked(shop), false);
    }
  });

  it('ends the mark of a renamed limit, for one name at a time', async () => {
    await using shop = await startWithAcme();
    await shop.use([{}]);
    shop.change({}, 'monthly');
    await shop.use([{}]);
    await assertStatus(shop.post('acknowledgments', {}, 'monthly'), 200, /incompleteSince/);
    assert.deepEqual([await isMarked(shop, '', 'monthly'), await isMarked(shop)], [false, true]);
    assert.deepEqual((await shop.list('', 'monthly')).formerLimits, ['quota']);
  });
});
