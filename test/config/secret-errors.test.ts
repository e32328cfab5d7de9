/** An error about a secret names its cause and its variable, but never a part of the secret. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the notation of files
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { formatConfigError } from '../../src/config/config-errors.ts';
import { loadConfig } from '../../src/config/load-config.ts';
import type { ValueType } from '../../src/config/value-types.ts';
import { readValue } from '../../src/config/value-types.ts';
import { SMALL } from '../support/inputs/config-fixtures.ts';

const SHORT = 'hunter2';
const LONG = SHORT.repeat(4);

type Mistake = readonly [value: string, cause: RegExp];

const LINE_BREAKS: Mistake[] = [
  [`${LONG}\n`, /ends with a line break/],
  [`${LONG}\r\n`, /ends with a line break/],
];
const TOKENS: Mistake[] = [...LINE_BREAKS, ['', /is empty/], [`${LONG} x`, /spaces/]];
const HEADERS: Mistake[] = [...LINE_BREAKS, [`${LONG}é`, /visible ASCII/]];

/** One value for each error of each type that can hold a secret. */
const MISTAKES: readonly (readonly [ValueType, Mistake[]])[] = [
  ['token', TOKENS],
  ['adminToken', [...TOKENS, [SHORT, /at least 16 characters/]]],
  ['password', [...LINE_BREAKS, ['', /is empty/], [`${LONG}\tx`, /control character/]]],
  ['secret', [...LINE_BREAKS, [SHORT, /at least 16/], [`${LONG}\tx`, /control character/]]],
  ['fieldValue', HEADERS],
  ['fieldTemplate', [...HEADERS, [`a{${SHORT}}`, /unknown placeholder/]]],
  [
    'redisUrl',
    [
      [`redis://:${SHORT}@h\n`, /ends with a line break/],
      [`valkeys://:${SHORT}@h`, /must start with redis:/],
      [`redis://:${SHORT}/x@h`, /percent-encode/],
      [`redis:///${SHORT}`, /no host/],
      [`redis://:${SHORT}@h:0`, /port 0/],
      [`redis://h/${SHORT}`, /database number/],
      [`redis://h?password=${SHORT}`, /query/],
      [`redis://:${SHORT}%@h`, /percent-encoding/],
      [`redis://${SHORT}@h`, /no password/],
      [`unix://:${SHORT}@/run/redis.sock`, /Unix socket/],
    ],
  ],
];

describe('the error for a secret from a variable', () => {
  for (const [type, mistakes] of MISTAKES) {
    it(`of the type ${type} has the cause, but not the value`, () => {
      for (const [value, cause] of mistakes) {
        const reading = readValue(type, { value, shown: '"${VALUE}"', fromEnv: true }, {});
        assert.ok('error' in reading, value);
        const text = `${reading.error.message} (${reading.error.hint})`;
        assert.match(text, /^"\$\{VALUE\}" /);
        assert.match(text, cause);
        assert.doesNotMatch(text, /hunter/);
      }
    });
  }

  it('does not have the default of the variable', () => {
    const result = loadConfig(`admin: { token: \${TOKEN:-${SHORT}} }\n${SMALL}`, 'f', {});
    assert.ok('errors' in result);
    assert.deepEqual(result.errors.map(formatConfigError), [
      'f:1:17: "${TOKEN:-…}" has an invalid value: the token must have at least 16 characters ' +
        '(generate one with openssl rand -hex 32)',
    ]);
  });
});
