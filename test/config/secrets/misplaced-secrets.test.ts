/** No error quotes a secret that is in the wrong setting, or in a line with a wrong indentation. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import { loadConfig, validateConfig } from '../../../src/config/load-config.ts';
import { fileSettings } from '../../../src/config/schema/file.ts';
import type { Setting } from '../../../src/config/schema/setting.ts';
import { SMALL } from '../../support/inputs/config-fixtures.ts';

/** Each secret contains the marker, in long secrets at both ends. */
const MARKER = /zq7/i;
const SECRETS = [
  'zq7d081884c7d659a2feaa0c55ad0zq7',
  'zq7/Q2xVb9LmZ4tRw8+aB3dEzq7==',
  `eyJzq7.${'eyJzdWIiOiIxMjM0'.repeat(6)}.zq7`,
  'redis://bob:zq7@a:6379',
  'header:x-api-key=zq7',
  'Bearer zq7',
];

/** Turns a value into the settings that have it at one place. */
type Place = (value: unknown) => unknown;

/** Yields each setting of the schema, and how to put a value there. */
function* placesIn(setting: Setting, place: Place): Generator<readonly [Setting, Place]> {
  yield [setting, place];
  if (setting.kind === 'list') yield* placesIn(setting.entry, (value) => place([value]));
  if (setting.kind === 'map') {
    const name = setting.keys === undefined ? 'a' : 'path';
    yield* placesIn(setting.entry, (value) => place({ [name]: value }));
  }
  if (setting.kind !== 'section') return;
  for (const [key, inner] of Object.entries(setting.settings)) {
    yield* placesIn(inner, (value) => place({ [key]: value }));
  }
}

function errorsOf(text: string): string {
  const result = loadConfig(text, 'f', {});
  assert.ok('errors' in result, text);
  return result.errors.map(formatConfigError).join('\n');
}

describe('a secret in the wrong place', () => {
  it('is not quoted as the value of any setting, or as a key in any map', () => {
    for (const [setting, place] of placesIn(fileSettings, (value) => value)) {
      for (const secret of SECRETS) {
        const settings = place(setting.kind === 'value' ? secret : { [secret]: 'a' }) as object;
        const result = validateConfig(settings, 'f');
        const found = 'errors' in result ? result.errors : result.warnings;
        assert.doesNotMatch(found.map(formatConfigError).join('\n'), MARKER);
      }
    }
  });

  it('is not quoted by the checks that look up a name or read a file', () => {
    for (const secret of SECRETS) {
      for (const text of [
        SMALL.replace('upstream: api', `upstream: "${secret}"`),
        SMALL.replace('[per-client]', `[per-client, "${secret}"]`),
        `${SMALL}redis: { url: redis://a, passwordFile: "${secret}" }`,
        `${SMALL}geoip: ["${secret}"]`,
        `${SMALL}tls: { certificates: [{ cert: "${secret}", key: "${secret}" }] }`,
        `${SMALL}admin: { "${secret}": a, "${secret}": b }`,
      ]) {
        assert.doesNotMatch(errorsOf(text), MARKER);
      }
    }
  });

  it('is not in the path of an error if it is the name of a token', () => {
    const result = loadConfig(`${SMALL}admin: { tokens: { ${SECRETS[0]}: ci } }`, 'f', {});
    assert.ok('errors' in result);
    assert.doesNotMatch(JSON.stringify(result.errors), MARKER);
  });
});

describe('a secret that YAML joins to the line above it', () => {
  for (const [lines, shown] of [
    ['redis:\n  url: redis://a\n  username: bob\n   password:zq7', '"bob password:***"'],
    ['admin:\n  listen: 127.0.0.1:9088\n    token zq7', '"127.0.0.1:9088 token ***"'],
    ['trustedProxies:\n  - 10.0.0.1\n    - zq7', '"10.0.0.1 - ***"'],
  ] as const) {
    it(`is shown as ${shown}`, () => {
      const errors = errorsOf(SMALL + lines);
      assert.ok(errors.includes(shown), errors);
      assert.doesNotMatch(errors, MARKER);
    });
  }
});

describe('an ordinary mistake', () => {
  for (const value of [
    'orders-eu-west1-tier2-canary',
    'maxRequestsPerConnection',
    'valkey:6379',
    '/var/lib/pods/9f86d081-884c-7d65-9a2f-eaa0c55ad015/a',
  ]) {
    it(`is still quoted: ${value}`, () => {
      assert.ok(errorsOf(`${SMALL}trustedProxies: ["${value}"]`).includes(`"${value}"`));
    });
  }
});
