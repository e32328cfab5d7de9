/** An error about a secret names its cause and its variable, but never a part of the secret. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the notation of files
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import type { ValueType } from '../../../src/config/values/value-types.ts';
import { readValue } from '../../../src/config/values/value-types.ts';
import { SMALL } from '../../support/inputs/config-fixtures.ts';

const SHORT = 'hunter2';
const LONG = SHORT.repeat(4);

type Mistake = readonly [value: string, cause: RegExp];

const TOKENS: Mistake[] = [
  ['', /is empty/],
  [`${LONG} x`, /spaces/],
];
const HEADERS: Mistake[] = [[`${LONG}é`, /visible ASCII/]];

/** One value for each error of each type that can hold a secret. */
const MISTAKES: readonly (readonly [ValueType, Mistake[]])[] = [
  ['token', TOKENS],
  ['adminToken', [...TOKENS, [SHORT, /at least 16 characters/]]],
  [
    'password',
    [
      ['', /is empty/],
      [`${LONG}\tx`, /control character/],
    ],
  ],
  [
    'secret',
    [
      [SHORT, /at least 16/],
      [`${LONG}\tx`, /control character/],
    ],
  ],
  ['fieldValue', HEADERS],
  ['fieldTemplate', [...HEADERS, [`a{${SHORT}}`, /unknown placeholder/]]],
  [
    'redisUrl',
    [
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

/** Returns the errors of a file that starts with `line`. */
function errorsOf(line: string): string[] {
  const result = loadConfig(`${line}\n${SMALL}`, 'f', { HOST: 'a:0' });
  assert.ok('errors' in result, line);
  return result.errors.map(formatConfigError);
}

/** `secret-typos.system-test.ts` tries all typos in all settings. */
describe('the error for a typo beside a literal secret', () => {
  for (const [line, start] of [
    [`block: [header:x-api-key:${SHORT}]`, 'f:1:9: this value does not identify a client'],
    [`exempt: [query:key:${SHORT}==]`, 'f:1:10: this value does not identify a client'],
    [
      `redis: { url: redis://a, password:${SHORT} }`,
      'f:1:26: unknown key (write a colon and a space after "password")',
    ],
    [`redis: { url: redis://a, password: a,${SHORT} }`, 'f:1:38: unknown key (valid keys here:'],
    [`redis: { url: redis://a, password "${SHORT}: a" }`, 'f:1:26: unknown key (write a colon'],
    [`admin: { tokens: { ci=${LONG} } }`, 'f:1:20: this is not a name with a value'],
    [`admin: { tokens: { ${LONG} } }`, 'f:1:20: this is not a name with a value'],
    [`admin: { token: "\${TOKEN:${LONG}}" }`, 'f:1:17: this value has an invalid reference'],
    [`redis: { url: redis://a, password: "a\${${SHORT}!}" }`, 'f:1:36: this value has an'],
    [
      `limits: { a: { rate: 1/1m, overrides: [{ key: a, sk_${LONG}: 5/1m }] } }`,
      'f:1:50: unknown key (valid keys here:',
    ],
    [
      `redis: { url: rediss://a, tls: { cert: a, key: LS0tLS1CRUdJTiBQ${LONG} } }`,
      'f:1:48: this is the content of a PEM file',
    ],
    [`tracing: { endpoint: "a/b?key=${SHORT}" }`, 'f:1:22: "a/b?***" is not the URL'],
    [
      `jwt: { jwks: "htps://a?key=${SHORT}", issuer: a, audience: a }`,
      'f:1:14: this value is not a URL',
    ],
    [`redis: { url: "redis://:${SHORT}@\${HOST}" }`, 'f:1:15: "…${HOST}" has an invalid value'],
    [
      `etcd: { endpoints: ["http://bob:a/${SHORT}@a"], keyPrefix: a }`,
      'f:1:21: "http://***@a" is not',
    ],
    [
      `tls: { certificates: [{ cert: a, key: "-----BEGIN PRIVATE KEY-----${LONG}" }] }`,
      'f:1:39: this is the content of a PEM file',
    ],
  ] as const) {
    it(`has the position, but not the secret: ${line}`, () => {
      const errors = errorsOf(line).join('\n');
      assert.ok(errors.startsWith(start), errors);
      assert.doesNotMatch(errors, /hunter/);
    });
  }

  it('does not quote an API key of only 12 characters in place of a setting', () => {
    const override = `{ key: a, live_${SHORT}: 5/1m }`;
    const errors = errorsOf(`limits: { a: { rate: 1/1m, overrides: [${override}] } }`).join('\n');
    assert.match(errors, /^f:1:50: unknown key/);
    assert.doesNotMatch(errors, /hunter/);
  });
});

describe('the error for a typo in an ordinary setting', () => {
  for (const [line, quoted] of [
    [`redis: { url: redis://a, pasword: ${SHORT} }`, '"pasword" (did you mean "password"?)'],
    ['ipv6prefix: 56', 'unknown key "ipv6prefix"'],
    ['log: { level:debug }', 'unknown key "level:debug"'],
    ['block: [192.0.2.256]', '"192.0.2.256" is not an address block'],
    ['block: [2001:db8::1/32]', '"2001:db8::1/32" has host bits set'],
    ['ipv6Prefix: ${PREFIX:56}', '${PREFIX:56} is not a valid reference'],
  ] as const) {
    it(`quotes the mistake: ${line}`, () => {
      const errors = errorsOf(line).join('\n');
      assert.ok(errors.includes(quoted), errors);
    });
  }
});
