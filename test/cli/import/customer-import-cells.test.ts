/** The cells of an imported row, and the damage that spreadsheets do to them. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseCsvFile } from '../../../src/cli/import/csv-file.ts';
import type { Cells } from '../../../src/cli/import/customer-import-cells.ts';
import { customerOf, teamOf } from '../../../src/cli/import/customer-import-cells.ts';
import { CUSTOMER_FORMAT, CustomerSheet } from '../../../src/cli/import/customer-import-sheet.ts';

describe('the cells of an imported row', () => {
  it('clears the field of an empty cell, but not that of a team', () => {
    const cells = { key: 'k', id: '', plan: '', team: 'acme', teamPlan: '', teamFirstDay: '17' };
    assert.deepEqual(customerOf(cells), { key: 'k', plan: null, team: 'acme' });
    assert.deepEqual(teamOf(cells), { name: 'acme', firstDay: 17 });
    assert.equal(teamOf({ team: 'acme', teamPlan: '' }), undefined);
    assert.throws(() => teamOf({ teamPlan: 'pro' }), /names none/);
  });

  it('reads dates and days that have only one meaning', () => {
    const dates = ['2030-01-31', '2030/1/31', '31.01.2030', '1/31/2030', '2030-01-31 00:00:00'];
    for (const expires of dates) {
      assert.deepEqual(customerOf({ expires }), { expires: '2030-01-31T00:00:00Z' }, expires);
    }
    for (const expires of ['2030-01-31 18:00+01', '2030-01-31t18:00:00+0100']) {
      assert.deepEqual(customerOf({ expires }), { expires: '2030-01-31T18:00:00+01:00' });
    }
    for (const firstDay of ['17', '17.0', '17,00', '1.70E+01']) {
      assert.deepEqual(customerOf({ firstDay }), { firstDay: 17 }, firstDay);
    }
  });

  const damaged: readonly [Cells, RegExp][] = [
    [{ key: '1.23E+15' }, /scientific notation/],
    [{ sha256: '1,23457E+63' }, /scientific notation/],
    [{ team: '4E+15' }, /scientific notation/],
    [{ team: '1.23457E+17' }, /scientific notation/],
    [{ key: '#NAME?' }, /formula/],
    [{ key: '="00123"' }, /formula/],
    [{ key: 'NULL' }, /missing value/],
    [{ key: 'Total' }, /is a total/],
    [{ key: 'a\u200bb' }, /invisible/],
    [{ label: 'x'.repeat(501) }, /more than 500 characters/],
    [{ firstDay: '32' }, /not a day of the month/],
    [{ firstDay: '1.5' }, /not a day of the month/],
    [{ firstDay: '1,000' }, /not a day of the month/],
    [{ expires: '01/02/2030' }, /01\/02\/2030, which is ambiguous/],
    [{ expires: '31/01/30' }, /unknown format/],
    [{ expires: '47514' }, /plain number/],
    [{ expires: '2030-02-30' }, /no such day/],
    [{ expires: '2030-01-31 18:00' }, /no time zone/],
    [{ expires: '2030-01-31T25:00:00Z' }, /no such time/],
  ];
  for (const [cells, expected] of damaged) {
    it(`names the cause for ${JSON.stringify(cells).slice(0, 40)}`, () => {
      assert.throws(() => customerOf(cells), expected);
    });
  }

  it('warns of keys that were numbers, and of teams that look alike', () => {
    const teams = [
      'café',
      'café',
      'CAFÉ',
      'CAFÉ',
      'cafe\u0301',
      'café.',
      'ｃafé',
      'cafe',
      '1.1',
      '11',
    ];
    const file = `key,team\n${teams.map((team, i) => `${i < 9 ? 'k' : ''}${i},${team}\n`).join('')}`;
    const { warnings } = new CustomerSheet(parseCsvFile(Buffer.from(file), CUSTOMER_FORMAT));
    const [digits = '', ...alike] = warnings;
    assert.match(digits, /^1 row: the key has only digits .*; see row 11$/);
    assert.deepEqual(
      alike.map((line) => /looks like the team café,.* see row (\d+)$/.exec(line)?.[1]),
      ['4', '6', '7', '8'],
    );
  });

  it('accepts keys that only resemble damage', () => {
    for (const key of ['12e45', '1E15', '#abc1', 'total-7f3a', 'null_8aF', '-Zx9', 'YWJjZA==']) {
      assert.deepEqual(customerOf({ key }), { key });
    }
  });
});
