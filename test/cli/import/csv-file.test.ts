/** The reader of spreadsheets, with the files that people, Excel and Google Sheets produce. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { csvLine, textAfterRoundTrip } from '../../../src/admin/csv.ts';
import { parseCsvFile } from '../../../src/cli/import/csv-file.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';

const FORMAT = {
  columns: ['key', 'id', 'label', 'firstDay', 'expires'],
  literalColumns: ['key'],
  maxRows: 3,
} as const;

function read(content: string | Buffer) {
  return parseCsvFile(Buffer.from(content), FORMAT);
}

describe('the reader of spreadsheets', () => {
  const variants = {
    commas: 'key,label,firstDay\nk1,"Müller, Köln",5\nk2,,7\n',
    'semicolons and a byte order mark': '\ufeffkey;label;firstDay\r\nk1;Müller, Köln;5\r\nk2;;7',
    tabs: 'key\tlabel\tfirstDay\rk1\tMüller, Köln\t5\rk2\t\t7\r',
    'another order and case': '"First Day";"KEY";"Label"\n5;k1;Müller, Köln\n7;k2;\n',
    'empty rows and columns': ',,,,\n,key,label,first_day,\n\n,k1,"Müller, Köln",5,\n,,,,\n,k2,,7,',
    'padded cells': 'key , label, firstDay\n k1\u00a0, "Müller, Köln" , 5\nk2, ,7\n',
    'a title': 'Customers, by key;;\n\nkey;label;firstDay\nk1;Müller, Köln;5\nk2;;7\n',
    remarks: 'key;Remarks;label;firstDay\nk1;paid;Müller, Köln;5\nk2;;;7\n',
  };
  for (const [name, content] of Object.entries(variants)) {
    it(`reads the same cells from a file with ${name}`, () => {
      const { rows, errors } = read(content);
      assert.deepEqual(errors, []);
      assert.deepEqual(
        rows.map(({ cells }) => cells),
        [
          { key: 'k1', label: 'Müller, Köln', firstDay: '5' },
          { key: 'k2', label: '', firstDay: '7' },
        ],
      );
    });
  }

  it('numbers rows as a spreadsheet does, and says what it skips', () => {
    const { rows, warnings } = read('Title\n\nkey,label,customer_id\na,"x\ny",1\n\n,,\nb,z,2\n');
    assert.deepEqual(
      rows.map(({ number }) => number),
      [4, 7],
    );
    assert.deepEqual(warnings, ['row 1 is skipped as a title, because it is above the header']);
  });

  it('lists the unknown columns that have values, without a name that may be a key', () => {
    const header = 'key,lable,empty,sk_4eC39Hq,xKfQpLmZtRwB,sk_qwhdnzkepfmxbtla,isActive';
    const { unknownColumns } = read(`${header}\na,x,,x,x,x,\nb,, ,,,,x\n`);
    assert.deepEqual(
      unknownColumns.map(({ description }) => description),
      ['column 2 ("lable")', 'column 4', 'column 5', 'column 6', 'column 7 ("isActive")'],
    );
  });

  it('does not read an ignored column, even if its name is known', () => {
    const format = { ...FORMAT, ignoredColumns: ['ID', 'paid until'] };
    const file = parseCsvFile(Buffer.from('id,key,Paid_Until\n7,k1,May\n'), format);
    assert.deepEqual([file.rows[0]?.cells, file.unknownColumns], [{ key: 'k1' }, []]);
  });

  it('never ignores a value in a column without a name, because it may have moved', () => {
    const format = { ...FORMAT, ignoredColumns: [''] };
    const { rows, errors } = parseCsvFile(Buffer.from('key,,label\nk1,revoked,ACME\n'), format);
    assert.deepEqual(rows, []);
    assert.match(errors[0]?.message ?? '', /^cell 2 has a value, .* \(name its column/);
  });

  it('reports the rows that do not fit the header', () => {
    const { rows, errors } = read('key,label\nsecret1\nsecret2,ACME, Inc.\nkey,label\n');
    assert.deepEqual(rows, []);
    const text = errors.map(({ number, message }) => `${number}: ${message}`).join('\n');
    assert.match(
      text,
      /^2: it has only 1 of .*\n3: cell 3 has a value.*\n4: it repeats the header/,
    );
  });

  it('does not take the header of an appended file for a customer', () => {
    const { rows, errors } = read('key,label\nKey,Label\nlabel,key\nsecret,label\n');
    assert.deepEqual(
      errors.map(({ number }) => number),
      [2, 3],
    );
    assert.equal(rows.length, 1);
  });

  const refusals: readonly [string, string | Buffer, RegExp][] = [
    ['Latin-1', Buffer.from('key,label\nsecret,Müller\n', 'latin1'), /not text in .* UTF-8/],
    ['UTF-16', Buffer.from('\ufeffkey\nsecret\n', 'utf16le'), /not text in .* UTF-8/],
    ['no content', '\r\n', /the file is empty/],
    ['no header', 'secret,ACME\n', /no header/],
    ['data above the header', 'secret,ACME\nkey,label\n', /row 1 is above the header/],
    ['a key above its only column', 'secret\nkey\nb\n', /row 1 is above the header/],
    ['a repeated column', 'key,label,Label\n', /column label twice/],
    ['an unclosed quotation mark', 'key,label\n\na,b\n"secret,x\nc,d\n', /^row 4 has .* unclosed/],
    ['a stray quotation mark', 'key,label\nsecret"x,y\n', /^row 2 has a misplaced/],
    ['too many rows', 'key\na\nb\nc\nsecret\n', /more than 3 rows/],
  ];
  for (const [name, content, expected] of refusals) {
    it(`refuses a file with ${name}, without repeating a key`, () => {
      assert.throws(
        () => read(content),
        ({ message }: Error) => expected.test(message) && !message.includes('secret'),
      );
    });
  }

  it('undoes the guard against formulas, except in a key', () => {
    assert.deepEqual(read("key,label\n'-k,'=1+1\n").rows[0]?.cells, { key: "'-k", label: '=1+1' });

    const unit = fc.constantFrom(...'\'";,=+-@＝ \t\r\n\x1b\u200ca');
    const readsBack = fc.property(fc.string({ unit, maxLength: 8 }), (label) => {
      const line = csvLine(['k', label]);
      assert.ok(!line.includes('\x1b'));
      assert.equal(read(`key,label\n${line}`).rows[0]?.cells.label, textAfterRoundTrip(label));
    });
    fc.assert(readsBack, { numRuns: randomRuns(2_000) });
  });
});
