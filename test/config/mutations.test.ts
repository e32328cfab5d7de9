/** Changes valid files, and checks that each result loads or has errors with positions. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the notation of files
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { formatConfigError } from '../../src/config/config-errors.ts';
import { loadConfig } from '../../src/config/load-config.ts';
import { anyCharacter } from '../support/inputs/any-character.ts';
import {
  FIXTURE_ENV,
  invalidFixtures,
  SMALL,
  validExamples,
} from '../support/inputs/config-fixtures.ts';
import { chosenSeed, randomRuns } from '../support/inputs/random-runs.ts';

const sources = [...validExamples(), ...invalidFixtures()]
  .map(({ text }) => text)
  .filter((text) => text.length < 5_000);

/** Fragments that are special in YAML, in references, or in values such as rates. */
const PIECES = [
  '',
  ' ',
  '  ',
  '\t',
  '\n',
  '\r\n',
  '---\n',
  '...',
  ':',
  ': ',
  '- ',
  '? ',
  ',',
  '{',
  '}',
  '[',
  ']',
  '"',
  "'",
  '#',
  ' #',
  '&a ',
  '*a',
  '<<: ',
  '<<: *a',
  '!',
  '!!int ',
  '|\n',
  '>\n',
  '%',
  '@',
  '`',
  '~',
  'null',
  'true',
  '0',
  '-1',
  '1e999',
  '.nan',
  '0x10',
  '9007199254740993',
  '${',
  '${PORT}',
  '${NO}',
  '$${',
  '}',
  '*',
  '/',
  '|',
  '\u0000',
  '\u2028',
  '\uFEFF',
  '\uE000',
  '\uD800',
  '😀',
  'x'.repeat(2000),
  '['.repeat(300),
];

const mutation = fc.record({
  at: fc.double({ min: 0, max: 1, noNaN: true }),
  cut: fc.nat({ max: 40 }),
  put: fc.oneof(fc.constantFrom(...PIECES), fc.string({ maxLength: 8 })),
});

function mutate(
  text: string,
  mutations: readonly { at: number; cut: number; put: string }[],
): string {
  let out = text;
  for (const { at, cut, put } of mutations) {
    const index = Math.floor(at * out.length);
    out = out.slice(0, index) + put + out.slice(index + cut);
  }
  return out;
}

function check(text: string): void {
  const result = loadConfig(text, 'f.yaml', FIXTURE_ENV);
  if ('config' in result) return;
  assert.ok(result.errors.length > 0);
  const lines = text.split('\n');
  let before = 0;
  for (const error of result.errors) {
    const message = formatConfigError(error);
    assert.ok(error.line >= 1 && error.line <= lines.length, message);
    assert.ok(
      error.column >= 1 && error.column <= (lines[error.line - 1] ?? '').length + 1,
      message,
    );
    const place = error.line * 1e6 + error.column;
    assert.ok(place >= before, 'in the order of the file');
    before = place;
    assert.ok(!/[\n\r]/.test(message), `one line: ${JSON.stringify(message)}`);
    assert.ok(
      !/undefined|\[object|NaN\b/.test(message.replaceAll(/"(?:[^"\\]|\\.)*"/g, '')),
      message,
    );
  }
  assert.equal(
    new Set(result.errors.map(formatConfigError)).size,
    result.errors.length,
    'no duplicate errors',
  );
}

test('any changed file loads, or has errors with a position in the file', () => {
  fc.assert(
    fc.property(
      fc.constantFrom(...sources),
      fc.array(mutation, { minLength: 1, maxLength: 4 }),
      (text, mutations) => {
        check(mutate(text, mutations));
      },
    ),
    { numRuns: randomRuns(1_500) },
  );
});

test('reordered lines never cause an exception', () => {
  fc.assert(
    fc.property(
      fc.constantFrom(...sources),
      fc.array(fc.nat(), { maxLength: 12 }),
      (text, moves) => {
        const lines = text.split('\n');
        for (const move of moves) {
          const [line = ''] = lines.splice(move % lines.length, 1);
          lines.splice((move * 31) % (lines.length + 1), 0, line);
        }
        check(lines.join('\n'));
      },
    ),
    { numRuns: randomRuns(500) },
  );
});

test('any text results in a configuration or in errors', () => {
  fc.assert(
    fc.property(fc.string({ unit: anyCharacter, maxLength: 200 }), (text) => check(text)),
    { numRuns: randomRuns(500) },
  );
});

test('a value of any type in any place results in a configuration or in errors', () => {
  const values = [
    '1',
    '-1',
    '1.5',
    'true',
    '~',
    'text',
    '""',
    '[]',
    '{}',
    '[[1]]',
    '{ a: 1 }',
    '1m',
    '*x',
    '&x 1',
    '2024-01-01',
    '${PORT}',
  ];
  const texts = validExamples().flatMap(({ text }) =>
    Array.from(text.matchAll(/: [^\n#]+$/gm), ([match]) =>
      values.map((value) => text.replace(match, () => `: ${value}`)),
    ),
  );
  const all = texts.flat();
  const step = Math.max(1, Math.floor(all.length / randomRuns(all.length)));
  for (let i = Math.abs(chosenSeed) % step; i < all.length; i += step) check(all[i] ?? '');
  check(SMALL);
});
