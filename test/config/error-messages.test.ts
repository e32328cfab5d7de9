/** Compares the errors and warnings of each fixture with the expectations in its first lines. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { formatConfigError, formatWarning } from '../../src/config/config-errors.ts';
import { loadFromFile } from '../../src/runtime/config-source.ts';
import {
  FIXTURE_ENV,
  invalidFixtures,
  warningFixtures,
} from '../support/inputs/config-fixtures.ts';

const fixtures = invalidFixtures();
const warnings = warningFixtures();
/**
 * These need files that do not belong into the repository. load-config.test.ts, tls.test.ts,
 * size-limits.test.ts and geoip.system-test.ts test them.
 */
const WITHOUT_FIXTURE = [
  'unreadable',
  'too-large',
  'too-many-errors',
  'listener-tls',
  'expired-certificate',
  'unused-certificate',
  'no-domains',
  'geoip-lacks-part',
];
const EXPECT = /^# expect: (.*)$/gm;
/** The codes in the source: in an object, or behind the position in a call. */
const CODE =
  /\bcode: '([\w-]+)'|\b(?:invalid|reporter|warner|report|add)\((?:[^()']|'[\w/]*'|\(\w*\))*'([a-z]+-[a-z-]+)'/g;

for (const { name, file, text } of fixtures) {
  test(`test/config/invalid/${name}.yaml is reported as expected in its first lines`, () => {
    const expected = [...text.matchAll(EXPECT)].map(([, error = '']) =>
      /^\d/.test(error) ? `${file}:${error}` : `${file}: ${error}`,
    );
    assert.ok(expected.length > 0, 'a fixture starts with # expect: line:column: message (hint)');
    const result = loadFromFile(file, FIXTURE_ENV);
    assert.ok('errors' in result, 'loaded without an error');
    assert.deepEqual(result.errors.map(formatConfigError), expected);
    assert.deepEqual(
      [...new Set(result.errors.map((error) => error.code))],
      [name.replace(/--.*/, '')],
    );
  });
}

for (const { name, file, text } of warnings) {
  test(`test/config/warnings/${name}.yaml loads with the warnings of its first lines`, () => {
    const expected = [...text.matchAll(EXPECT)].map((match) => `${file}:${match[1]}`);
    const result = loadFromFile(file, FIXTURE_ENV);
    assert.ok('config' in result, 'has an error');
    assert.deepEqual(result.warnings.map(formatWarning), expected);
    assert.deepEqual(
      [...new Set(result.warnings.map((warning) => warning.code))],
      [name.replace(/--.*/, '')],
    );
  });
}

test('every kind of error has a fixture', () => {
  const shown = new Set([...fixtures, ...warnings].map(({ name }) => name.replace(/--.*/, '')));
  const sources = readdirSync('src/config', { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts'))
    .map((file) => readFileSync(`src/config/${file}`, 'utf8'));
  const codes = new Set(
    Array.from(sources.join('').matchAll(CODE), ([, code, other]) => code ?? other ?? ''),
  );
  assert.ok(codes.size > 100);
  const missing = [...codes].filter((code) => !shown.has(code) && !WITHOUT_FIXTURE.includes(code));
  assert.deepEqual(missing, []);
});

test('the folder has only fixtures', () => {
  assert.equal(readdirSync('test/config/invalid').length, fixtures.length);
});

test('no error shows values of the environment', () => {
  for (const { file } of fixtures) {
    const result = loadFromFile(file, FIXTURE_ENV);
    const text = 'errors' in result ? result.errors.map(formatConfigError).join('\n') : '';
    for (const value of [FIXTURE_ENV.SLUICE_TEST_WORD, FIXTURE_ENV.SLUICE_ADMIN_TOKEN])
      assert.ok(!text.includes(value));
    const harmless = /config\/invalid\/\S+|peers\.secret|secret: \$\{SLUICE_PEER_SECRET\}/g;
    assert.ok(!/secret|two words/.test(text.replace(harmless, '')), text);
  }
});
