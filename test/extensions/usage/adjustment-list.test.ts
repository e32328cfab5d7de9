/** The list of adjustments, in the admin API and the command, on a simulated Redis. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { StoreError } from '../../../src/base/errors.ts';
import { clientId } from '../../../src/customers/client-id.ts';
import { teamId } from '../../../src/customers/records/team-id.ts';
import type { AdjustmentList } from '../../../src/extensions/usage/adjustment-list-route.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startShop } from './usage-shop.ts';

async function start(settings: object = {}) {
  const shop = await startShop(settings);
  const key = clientId({ source: { kind: 'header', name: 'x-api-key' }, value: 'abc' });
  await shop.records.put([
    { kind: 'customer', client: key, value: { label: 'server', team: 'acme' } },
    { kind: 'team', client: teamId('acme'), value: { name: 'acme', label: 'ACME Corp' } },
    { kind: 'team', client: teamId('globex'), value: { name: 'globex', firstDay: 17 } },
  ]);
  const run = (args: string, limit = 'quota') => {
    const words = `usage adjustments --limit ${limit} --admin ${new URL(shop.url).host} ${args}`;
    return runInProcess(words.trim().split(' '), { env: { SLUICE_ADMIN_TOKEN: '' } });
  };
  return {
    ...shop,
    run,
    async adjust(changes: readonly object[], limit = 'quota'): Promise<void> {
      const adjustments = changes.map((each) => ({ client: 'acme', reason: 'outage', ...each }));
      const reply = await shop.post('adjustments', { adjustments }, limit);
      assert.equal(reply.status, 200, reply.text());
    },
    async rows(args: string, limit?: string) {
      const { stdout, stderr, code } = await run(`${args} --json`.trim(), limit);
      assert.equal(code, 0, stderr);
      return (JSON.parse(stdout) as AdjustmentList).adjustments;
    },
  };
}

describe('sluice usage adjustments', () => {
  it('shows the oldest adjustment first, and says that a key stands for its team', async () => {
    await using shop = await start();
    assert.equal((await shop.run('')).stdout, 'no adjustments in this period\n');
    shop.goTo('2026-12-02T10:00:00.250Z');
    await shop.adjust([{ id: 'z', units: 100, reason: 'old gateway' }]);
    shop.goTo('2026-12-03T11:00:00Z');
    await shop.adjust([
      { id: 'ticket-1', units: -25 },
      { id: 'other', units: 1, client: 'globex' },
    ]);

    const { stdout, stderr, code } = await shop.run('server');
    assert.deepEqual(stdout.split('\n'), [
      'KEY   LABEL      ID        UNITS  AT                    REASON',
      'acme  ACME Corp  z         100    2026-12-02T10:00:00Z  old gateway',
      'acme  ACME Corp  ticket-1  -25    2026-12-03T11:00:00Z  outage',
      '',
    ]);
    assert.match(stderr, /the whole team acme/);
    assert.equal(code, 0);
  });

  it('adds up to adjustedUnits of each row, in each period and over several pages', async () => {
    await using shop = await start();
    for (const [month, date] of ['2026-12-10T12:00Z', '2027-01-20T12:00Z'].entries()) {
      shop.goTo(date);
      for (const client of ['acme', 'globex']) {
        const row = (_: unknown, i: number) => ({ client, id: `${month}-${i}`, units: i + month });
        await shop.adjust(Array.from({ length: 300 }, row));
      }
    }

    for (const period of ['current', 'last', '2026-12-10']) {
      const { usage } = await shop.list(`period=${period}`);
      const rows = await shop.rows(`--period ${period}`);
      const sums = Array.from(
        Map.groupBy(rows, ({ key, to }) => `${key} ${to}`),
        ([row, parts]) => `${row} ${parts.reduce((sum, { units }) => sum + units, 0)}`,
      );
      const expected = usage.map(({ key, to, adjustedUnits }) => `${key} ${to} ${adjustedUnits}`);
      assert.ok(expected.length > 0);
      assert.deepEqual(sums.sort(), expected.sort(), period);
    }
  });

  it('keeps limits and currencies apart, also after a rename', async () => {
    await using shop = await start();
    await shop.adjust([{ id: 'tokens', units: 5 }]);
    shop.change({ rate: '$50/1mo', cost: 'llm-price' });
    await shop.adjust([{ id: 'dollars', units: '$1.50' }]);
    shop.change({}, 'monthly');
    await shop.adjust([{ id: 'renamed', units: 7 }], 'monthly');

    const idsOf = async (args: string, limit?: string) =>
      (await shop.rows(args, limit)).map(({ id }) => id);
    assert.deepEqual(await idsOf('', 'monthly'), ['renamed']);
    assert.deepEqual(await idsOf('--currency none'), ['tokens']);
    assert.match((await shop.run('--currency USD')).stdout, /dollars +\$1\.50 /);
    assert.match((await shop.run('')).stderr, /usage in dollars and in other units/);
  });

  it('keeps text as text, and a credit as a number, in CSV and in a terminal', async () => {
    await using shop = await start({ rate: '$50/1mo', cost: 'llm-price' });
    await shop.use([{ units: 2_000_000 }]);
    await shop.adjust([{ id: '=1+1', units: '-$1.50', reason: '@a "b"\n\u001b[2J' }]);

    assert.deepEqual((await shop.run('--csv')).stdout.split('\r\n'), [
      'key,label,id,units,at,reason,to,amount,currency',
      `"acme","ACME Corp","'=1+1","-1500000","2026-12-01T00:00:00.000Z","'@a ""b""\n\ufffd[2J",` +
        '"2027-01-01T00:00:00.000Z","-1.500000","USD"',
      '',
    ]);
    const { stdout } = await shop.run('');
    assert.equal(stdout.split('\n').length, 3);
    assert.ok(!stdout.includes('\u001b'));
    assert.equal((await shop.rows(''))[0]?.amount, '-1.500000');
  });

  it('prints nothing if Redis fails after the periods were read, or the input is wrong', async () => {
    await using shop = await start();
    await shop.adjust([{ id: 'a', units: 5 }]);
    for (const [args, code, text] of [
      ['nobody', 1, /no customer or team/],
      ['--period 2026-02-30', 1, /not a valid date/],
      ['--period may', 2, /--period: use current/],
      ['--csv --json', 2, /cannot be used with/],
    ] as const) {
      const result = await shop.run(args);
      assert.deepEqual([result.code, result.stdout], [code, ''], args);
      assert.match(result.stderr, text);
    }

    let reads = 0;
    shop.hooks.beforeCall = (script) => {
      if (script === 'usage_read' && ++reads > 1) throw new StoreError('SLUICE_STORE_REPLY', 'no');
    };
    const failed = await shop.run('--csv');
    assert.deepEqual([failed.code, failed.stdout], [1, '']);
    assert.match(failed.stderr, /the store has refused the request/);
  });
});
