/** Tests the reader that finds single fields in JSON that arrives in pieces. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { MAX_CONDITION_REPEATS } from '../../../src/request/body/field-values.ts';
import { JsonFields } from '../../../src/request/body/json-fields.ts';
import { JsonPaths, jsonPathsOf } from '../../../src/request/body/json-paths.ts';
import { JsonTokens } from '../../../src/request/body/json-tokens.ts';
import { folded } from '../../../src/request/folded.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';

function read(text: string, paths: readonly string[], size = 1_000_000): JsonFields {
  const fields = new JsonFields(new JsonPaths(paths));
  const bytes = Buffer.from(text);
  for (let i = 0; i < bytes.length; i += size) fields.write(bytes.subarray(i, i + size));
  return fields;
}

test('finds fields at their path only', () => {
  const text =
    '{"choices":[{"usage":1,"text":"\\"usage\\":2"}],"usage":{"total_tokens":3,"x":{"usage":4}}}';
  for (const size of [1, 2, 3, 7, 1_000]) {
    const fields = read(text, ['usage.total_tokens', 'usage', 'total_tokens'], size);
    assert.equal(fields.state, 'complete');
    assert.equal(fields.field('usage.total_tokens').value, 3);
    assert.equal(fields.field('total_tokens').value, undefined);
    assert.equal(fields.field('usage').names, 1);
  }
});

test('reads strings, numbers and booleans', () => {
  const text = '{"a": "\\u00e9\\ud83d\\ude00\\n", "b": -1.5e3 , "c":true,"d":null,"e":12}';
  for (const size of [1, 5, 1_000]) {
    const fields = read(text, ['a', 'b', 'c', 'd', 'e', 'f'], size);
    assert.deepEqual(
      ['a', 'b', 'c', 'd', 'e', 'f'].map((path) => fields.field(path).value),
      ['é😀\n', -1500, true, null, 12, undefined],
    );
  }
});

test('counts names and values, in every spelling', () => {
  const spellings = [
    'user_name',
    'UserName',
    'user\\u004eame',
    'uſername',
    'user-name',
    'username\\u0000x',
    'ＵＳＥＲname',
  ];
  for (const name of spellings) {
    const fields = read(`{"user_name":"a","${name}":"b"}`, ['user_name']);
    assert.equal(fields.field('user_name').names, 2, name);
  }
  const prompts = read('{"prompt":["a","b"],"ids":[[1,2],[3]],"none":[],"object":{"$ne":1}}', [
    'prompt',
    'ids',
    'none',
    'object',
  ]);
  const countsOf = (path: string): readonly unknown[] => {
    const { names, values, arrays, value } = prompts.field(path);
    return [names, values, arrays, value];
  };
  assert.deepEqual(countsOf('prompt'), [1, 2, 1, 'a']);
  assert.deepEqual(countsOf('ids'), [1, 3, 3, 1]);
  assert.deepEqual(countsOf('none'), [1, 0, 1, undefined]);
  assert.deepEqual(countsOf('object'), [1, 1, 0, undefined]);
});

test('does not keep long values', () => {
  const fields = read(
    `{"a":"${'x'.repeat(1_022)}","b":"${'x'.repeat(1_023)}","c":1}`,
    ['a', 'b', 'c'],
    100,
  );
  assert.equal(String(fields.field('a').value).length, 1_022);
  assert.deepEqual(
    [fields.field('b').value, fields.field('b').values, fields.field('c').value],
    [undefined, 1, 1],
  );
});

test('reports texts that are invalid or incomplete', () => {
  const invalid = [
    '[1]',
    '1',
    '"a"',
    '{"a":1}{',
    '{"a":1}x',
    "{'a':1}",
    '{a:1}',
    '{"a" 1}',
    '{"a":1]',
    '{]',
    '{"a":/**/1}',
  ];
  invalid.push(
    '{"a":1 "b":2}',
    '{"a":[1,2}}',
    '{"a":"\\x"}',
    '{"a":NaN}',
    '{"a":01}',
    '{"a":"\n"}',
    '\ufeff{}',
  );
  invalid.push(`{"b":${'['.repeat(2_000)}`);
  for (const text of invalid) assert.equal(read(text, ['a']).state, 'invalid', text.slice(0, 20));
  for (const text of ['', ' ', '{', '{"a', '{"a":', '{"a":1', '{"a":"\\']) {
    assert.doesNotMatch(read(text, ['a']).state, /complete|invalid/, text);
  }
});

test('agrees with JSON.parse on every valid text, in pieces of any size', () => {
  fc.assert(
    fc.property(
      fc.dictionary(fc.string(), fc.jsonValue()),
      fc.jsonValue(),
      fc.integer({ min: 1, max: 20 }),
      (object, value, size) => {
        const text = JSON.stringify(
          { ...object, wanted: undefined, 'x.y': 1, outer: { wanted: value } },
          null,
          size % 3,
        );
        const fields = read(text, ['outer.wanted'], size);
        assert.equal(fields.state, 'complete');
        const { names, values, arrays } = fields.field('outer.wanted');
        assert.equal(names, 1);
        if (typeof value !== 'object' || value === null) {
          assert.deepEqual(
            [values, arrays, fields.field('outer.wanted').value],
            [1, 0, Object.is(value, -0) ? 0 : value],
          );
        }
      },
    ),
    { numRuns: randomRuns(1_000) },
  );
});

test('accepts every JSON object', () => {
  fc.assert(
    fc.property(
      fc.string({ unit: fc.constantFrom('{', '}', '[', ']', '"', ':', ',', 'a', '1', '\\', ' ') }),
      (text) => {
        let value: unknown;
        try {
          value = JSON.parse(text);
        } catch {}
        const isObject = typeof value === 'object' && value !== null && !Array.isArray(value);
        if (isObject) assert.equal(read(text, ['a']).state, 'complete', text);
      },
    ),
    { numRuns: randomRuns(1_000) },
  );
});

test('reads several objects with other text between them', () => {
  const text =
    'event: a\ndata: {"a":{"b":1}}\n\n: comment\n\ndata:{"a":{}}{"a":{"b":2}}\n\ndata: [DONE]\n\n';
  for (const size of [1, 5, 1_000]) {
    const values: unknown[] = [];
    const fields = new JsonFields(new JsonPaths(['a.b']), () =>
      values.push(fields.field('a.b').value),
    );
    for (let i = 0; i < text.length; i += size) fields.write(Buffer.from(text.slice(i, i + size)));
    assert.deepEqual(values, [1, undefined, 2]);
    assert.equal(fields.state, 'start');
  }
});

test('normalizes a text in pieces, because sorting a run of marks takes quadratic time', (t) => {
  const normalize = t.mock.method(String.prototype, 'normalize');
  assert.equal(folded(`É${'\u0345'.repeat(3_800)}${'\u0334'.repeat(3_800)}`), 'e');
  assert.ok(normalize.mock.calls.every((call) => String(call.this).length <= 64));
});

test('stops parsing the values of a field that repeats one value very often', (t) => {
  const collect = (value: string, count: number) => {
    const fields = new JsonFields(new JsonPaths(['role']));
    const values = fields.collect('role');
    fields.write(Buffer.from(`{"role":[${Array(count).fill(value).join()}]}`));
    assert.equal(fields.state, 'complete');
    return values.all();
  };
  assert.deepEqual(collect('"user"', MAX_CONDITION_REPEATS), ['user'], 'a very long conversation');

  const parse = t.mock.method(JSON, 'parse');
  assert.equal(collect('1', 3 * MAX_CONDITION_REPEATS), undefined);
  assert.deepEqual(collect('null', 3 * MAX_CONDITION_REPEATS), []);
  assert.ok(parse.mock.callCount() < 2 * MAX_CONDITION_REPEATS);
});

test('passes on the values at a watched path, and no value that is too long', () => {
  const long = JSON.stringify({ b: Array(40_000).fill(1) });
  const text = `{"x":{"a":1},"a":[ {"b": [{}, "}"], "a": 2}, null, [], "c", ${long}, 3],"y":4}`;
  for (const size of [1, 7, 100_000]) {
    const fields = new JsonFields(new JsonPaths([], ['a']));
    const values: (string | undefined)[] = [];
    fields.watch((_path, json) => values.push(json));
    const bytes = Buffer.from(text);
    for (let i = 0; i < bytes.length; i += size) fields.write(bytes.subarray(i, i + size));
    assert.deepEqual(values, ['{"b":[{},"}"],"a":2}', 'null', '"c"', undefined, '3']);
  }
});

test('does not join two numbers if a chunk ends with the space between them', () => {
  assert.equal(read('{"a":1 2}', ['a'], '{"a":1 '.length).state, 'invalid');
});

test('visits few tokens of an array of numbers that no field needs', (t) => {
  const next = t.mock.method(JsonTokens.prototype, 'next');
  const vector = Array.from({ length: 1_000 }, (_, index) => (index - 500) / 7e5);
  for (const indent of [0, 2]) {
    const fields = read(JSON.stringify({ data: [{ vector }], a: 1 }, null, indent), ['a'], 4_096);
    assert.deepEqual([fields.state, fields.field('a').value], ['complete', 1]);
  }
  assert.ok(next.mock.callCount() < 150, `${next.mock.callCount()} tokens`);
});

test('finds a mistake at any position in an array that it skips', () => {
  for (const mistake of ['1 2', '1,,2', '1, ,2', '1/2', '1}']) {
    for (let length = 1; length <= 16; length++) {
      const text = `{"list":[0,${'1'.repeat(length)}${mistake},3.25,4.25,5],"a":7}`;
      assert.equal(read(text, ['a']).state, 'invalid', text);
    }
  }
});

test('checks an array that it skips like an array that it reads, in pieces of any size', () => {
  const element = fc.constantFrom('1,', '-0.0625,', ' NaN,', '\n  2e-7,');
  const other = fc.constantFrom(',', ' ', '1 ', ':', '/', 'é', '"],"', '[', ']', '{', '}', '{},');
  const part = fc.oneof({ arbitrary: element, weight: 8 }, { arbitrary: other, weight: 1 });
  fc.assert(
    fc.property(
      fc.array(part, { maxLength: 30 }),
      fc.integer({ min: 1, max: 99 }),
      (parts, size) => {
        const text = `{"list":[0,${parts.join('')}0],"a":7}`;
        const resultOf = (fields: JsonFields): unknown => [fields.state, fields.spanOf('a')];
        assert.deepEqual(resultOf(read(text, ['a'], size)), resultOf(read(text, ['a', 'list'])));
      },
    ),
    { numRuns: randomRuns(1_000) },
  );
});

test('lists the long strings, wherever they are and however they are divided', () => {
  const strings = ['\\\\'.repeat(1_000), '\\"'.repeat(1_001), 'é'.repeat(751)];
  const text = `{"é":[1,2,"${strings.join('","')}"],"a":"${'x'.repeat(1_500)}"}`;
  const bytes = Buffer.from(text);
  for (const size of [1, 7, 1_100, 100_000]) {
    const fields = new JsonFields(new JsonPaths(['a']));
    const spans = fields.listStrings(1_500);
    for (let i = 0; i < bytes.length; i += size) fields.write(bytes.subarray(i, i + size));
    const listed = spans.map(({ start, end }) => bytes.toString('utf8', start, end));
    assert.deepEqual(listed, strings);
  }
});

test('keeps names apart whose hashes collide, and the same name in different objects', () => {
  // `Aa` and `BB` have the same hash.
  const text = '{"Aa":1,"BB":2,"x":{"Aa":3,"BB":4},"y":{"Aa":5,"BB":6}}';
  for (const paths of [
    ['Aa', 'x.BB', 'y.Aa'],
    ['BB', 'x.Aa', 'y.BB'],
  ]) {
    const fields = read(text, paths);
    assert.deepEqual(
      paths.map((path) => [fields.field(path).names, fields.field(path).value]),
      paths.map((path) => [1, path.split('.').reduce((it, name) => it[name], JSON.parse(text))]),
    );
  }
});

test('lists only the fields that the current event has, in the order of the paths', () => {
  const paths = ['b', 'unwanted', 'a.x', 'c'];
  const listed: unknown[] = [];
  const fields = new JsonFields(new JsonPaths(['a.x', 'b', 'c']), () => {
    listed.push(fields.fieldsAt(paths).map(({ value }) => value));
  });
  fields.write(Buffer.from('data: {"a":{"x":1},"b":2}\n\ndata: {"c":null}\n\ndata: {}\n\n'));
  assert.deepEqual(listed, [[2, 1], [null], []]);
});

test('creates no string for a name that repeats, and parses no value that is not read', (t) => {
  const fields = new JsonFields(new JsonPaths(['delta.text']), () => {});
  const event = (): void => fields.write(Buffer.from('{"id":"a","delta":{"text":"one\\ntwo"}}'));
  event();

  const text = t.mock.getter(JsonTokens.prototype, 'text');
  const parse = t.mock.method(JSON, 'parse');
  event();
  assert.deepEqual([text.mock.callCount(), parse.mock.callCount()], [1, 0]);
});

test('requests with equal paths share one tree, even if each has its own array', () => {
  assert.equal(jsonPathsOf(['model', 'user.id']), jsonPathsOf(['model', 'user.id']));
  assert.notEqual(jsonPathsOf(['a', 'b']), jsonPathsOf(['a,b']));
});

test('turns little of long lists into strings, and finds what lies between them', (t) => {
  const vector = Array.from({ length: 1_536 }, (_, index) => (index - 500) / 7e5);
  const data = Array.from({ length: 20 }, (_, index) => ({ vector, index }));
  const text = JSON.stringify({ data, a: 1 }, null, 2);
  const converted = t.mock.method(Buffer.prototype, 'toString');
  const fields = read(text, ['data.index', 'a'], 65_536);
  let bytes = 0;
  for (const { result } of converted.mock.calls) bytes += String(result).length;

  assert.ok(bytes < text.length / 5, `${bytes} of ${text.length} bytes`);
  assert.deepEqual([fields.state, fields.field('data.index').values], ['complete', 20]);
  const { start, end } = fields.spanOf('a') ?? {};
  assert.equal(text.slice(start, end), '"a": 1');
});
