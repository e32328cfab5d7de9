import assert from 'node:assert/strict';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, test } from 'node:test';
import { loadConfig } from '../../../../src/config/load-config.ts';
import { DOMAINS_EXTENSION } from '../../../../src/extensions/envoy/config/domains-extension.ts';
import type { DomainConfig } from '../../../../src/extensions/envoy/config/limit-tree.ts';
import { LimitTree } from '../../../../src/extensions/envoy/config/limit-tree.ts';
import { readDomainFiles } from '../../../../src/extensions/envoy/config/rate-limit-domains.ts';
import { temporaryFolder } from '../../../support/machine/temporary-folder.ts';

function read(
  files: Readonly<Record<string, string | Buffer>>,
  merge = false,
): readonly DomainConfig[] {
  const folder = temporaryFolder('domains');
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
  }
  return readDomainFiles(folder, merge);
}

/** One descriptor with these keys. */
function withKeys(keys: string): Readonly<Record<string, string>> {
  return { 'shop.yaml': `domain: shop\ndescriptors: [{ key: client, ${keys} }]\n` };
}

/** Configuration files of Sluice itself would replace it. */
const VARIABLE = `\${HOME}`;

const PLAIN = {
  ...{ value: '', limit: undefined, descriptors: [] },
  ...{
    shadow: false,
    quota: false,
    detailedMetric: false,
    valueToMetric: false,
    shareThreshold: false,
  },
};

describe('a configuration directory', () => {
  test('has a domain in each file, with nested descriptors', () => {
    const text = `
domain: shop
descriptors:
  - key: client
    value: vip-*
    shadow_mode: true
    quota_mode: yes
    detailed_metric: on
    value_to_metric: True
    share_threshold: true
    rate_limit: { unit: Hour, requests_per_unit: 1_000, unit_multiplier: 2,
      name: vip, replaces: [{ name: all }] }
    descriptors:
      - key: method
        rate_limit: { unlimited: true }
`;
    const limit = {
      units: 1_000,
      unit: 3,
      multiplier: 2,
      isUnlimited: false,
      name: 'vip',
      replaces: ['all'],
    };
    const unlimited = {
      units: 0,
      unit: 0,
      multiplier: 1,
      isUnlimited: true,
      name: '',
      replaces: [],
    };
    const client = {
      ...{
        key: 'client',
        value: 'vip-*',
        limit,
        descriptors: [{ ...PLAIN, key: 'method', limit: unlimited }],
      },
      ...{
        shadow: true,
        quota: true,
        detailedMetric: true,
        valueToMetric: true,
        shareThreshold: true,
      },
    };
    assert.deepEqual(read({ 'shop.yaml': text, other: 'domain: other' }), [
      { domain: 'other', descriptors: [] },
      { domain: 'shop', descriptors: [client] },
    ]);
  });

  test('has an example', () => {
    assert.equal(readDomainFiles('config/examples/envoy', false)[0]?.descriptors.length, 3);
  });

  test('has values as they are written', () => {
    for (const [written, value] of Object.entries({
      ...{
        '1.10': '1.10',
        '010': '010',
        yes: 'yes',
        '2026-01-01': '2026-01-01',
        [VARIABLE]: VARIABLE,
      },
      ...{ '"null"': 'null', null: '', '~': '', '': '' },
    })) {
      const [domain] = read({
        'shop.yaml': `domain: shop\ndescriptors:\n  - key: client\n    value: ${written}\n`,
      });
      assert.equal(domain?.descriptors[0]?.value, value, written);
    }
  });

  test('may use anchors, merge keys, and a key twice', () => {
    const descriptors = Array.from(
      { length: 200 },
      (_, i) => `  - { key: key${i}, rate_limit: *hourly }`,
    );
    const text = `
domain: unused
domain: shop
descriptors:
  - &first { key: first, rate_limit: &hourly { unit: hour, requests_per_unit: 5 } }
  - { <<: *first, key: second }
${descriptors.join('\n')}
`;
    const [domain] = read({ 'shop.yaml': text });
    const units = domain?.descriptors.map(({ limit }) => limit?.units);
    assert.deepEqual(units, Array(202).fill(5));
  });

  test('may have empty documents after the first', () => {
    for (const end of ['---', '---\n# Source: chart\n---\n', '...\n---\n', '--- ~']) {
      const domains = read({ 'shop.yaml': `---\ndomain: shop\n${end}` });
      assert.deepEqual(domains, [{ domain: 'shop', descriptors: [] }], end);
    }
  });

  test('has switches and numbers in each clear spelling', () => {
    const descriptorWith = (keys: string) => read(withKeys(keys))[0]?.descriptors[0];
    for (const on of ['true', '"true"', 'YES', 'on', 'y']) {
      assert.equal(descriptorWith(`shadow_mode: ${on}`)?.shadow, true, on);
    }
    for (const off of ['false', '"false"', 'NO', 'off', 'n', '~', '', '""']) {
      assert.equal(descriptorWith(`shadow_mode: ${off}`)?.shadow, false, off);
    }
    const numbers = { '"10"': 10, '10.0': 10, '1e+06': 1_000_000, '010': 8, '09': 9, '~': 0 };
    for (const [text, units] of Object.entries(numbers)) {
      const descriptor = descriptorWith(`rate_limit: { unit: hour, requests_per_unit: ${text} }`);
      assert.equal(descriptor?.limit?.units, units, text);
    }
  });

  test('may change a part of a merged limit', () => {
    const text = `
domain: shop
descriptors:
  - &first { key: first, rate_limit: { unit: hour, requests_per_unit: 5 } }
  - { <<: *first, key: second, rate_limit: { unit: minute } }
`;
    const limit = read({ 'shop.yaml': text })[0]?.descriptors[1]?.limit;
    assert.deepEqual([limit?.units, limit?.unit], [5, 2]);
  });

  test('takes a key from the first of several merged maps, unless it clears the key', () => {
    const text = `
domain: shop
descriptors:
  - &first { key: first, value: a }
  - &second { key: second, value: b }
  - { <<: [*first, *second], key: merged }
  - { <<: *first, key: cleared, value: ~ }
`;
    const values = read({ 'shop.yaml': text })[0]?.descriptors.map(({ value }) => value);
    assert.deepEqual(values, ['a', 'b', 'a', '']);
  });

  test('may have a file that fills a ConfigMap', () => {
    const descriptors = Array.from(
      { length: 11_500 },
      (_, i) =>
        `  - key: id\n    value: c${i}\n    rate_limit:\n      unit: hour\n      requests_per_unit: 5\n`,
    );
    const text = `domain: shop\ndescriptors:\n${descriptors.join('')}`;

    assert.ok(text.length > 1_000_000);
    assert.equal(read({ 'shop.yaml': text })[0]?.descriptors.length, 11_500);
  });

  test('is a mounted ConfigMap, whose files are links to hidden ones', () => {
    const folder = temporaryFolder('domains');
    mkdirSync(join(folder, '..version'));
    writeFileSync(join(folder, '..version/shop.yaml'), 'domain: shop');
    symlinkSync('..version', join(folder, '..data'));
    symlinkSync('..data/shop.yaml', join(folder, 'shop.yaml'));
    assert.deepEqual(readDomainFiles(folder, false), [{ domain: 'shop', descriptors: [] }]);
  });

  test('may have no files, but must exist', () => {
    assert.deepEqual(read({}), []);
    assert.throws(
      () => readDomainFiles('/nonexistent', false),
      /^SluiceError: \/nonexistent: ENOENT/,
    );
  });

  test('has several files of one domain only if they are merged', () => {
    const files = {
      'a.yaml': 'domain: shop\ndescriptors: [{ key: a }]',
      'b.yaml': 'domain: shop\ndescriptors: [{ key: b }]',
    };
    assert.throws(() => read(files), { message: 'b.yaml: duplicate domain shop' });
    assert.equal(read(files, true).length, 2);
    const message = 'c.yaml: shop.a: this descriptor exists twice';
    assert.throws(() => read({ ...files, 'c.yaml': files['a.yaml'] }, true), { message });
  });
});

describe('an invalid configuration file', () => {
  const hour = (rest: string): string => `rate_limit: { unit: hour, ${rest} }`;
  const UNIT =
    'shop.client: set a valid unit (second, minute, hour, day, week, month, year) or unlimited';
  const NUMBERS =
    'shop.client: requests_per_unit and unit_multiplier must be whole numbers below 2^32';
  const cases: Readonly<Record<string, string>> = {
    'value: [a]': 'value must be a single value at line 2, column 37',
    'shadow_mod: true': 'unknown key shadow_mod at line 2, column 30',
    'shadow_mode: enabled': 'shadow_mode must be true or false at line 2, column 43',
    [hour('requests_per_unit: 1.000')]:
      'requests_per_unit is ambiguous at line 2, column 75 (write 1000 or 1)',
    [hour('requests_per_unit: ""')]: NUMBERS,
    'descriptors: a': 'descriptors must be a list at line 2, column 43',
    'descriptors: [{ key: a, value: b }, { key: a_b }]':
      'shop.client.a_b: this descriptor exists twice',
    'descriptors: [{ value: a }]': 'shop.client._a: key is missing',
    'value: ab, share_threshold: true': 'shop.client_ab: share_threshold requires a value with *',
    'rate_limit: { unit: hours }': UNIT,
    'rate_limit: { requests_per_unit: 5 }': UNIT,
    [hour('unlimited: true')]: UNIT,
    [hour('requests_per_unit: 1.5')]: NUMBERS,
    [hour('requests_per_unit: -1')]: NUMBERS,
    [hour('requests_per_unit: many')]: NUMBERS,
    [hour('unit_multiplier: 0')]: NUMBERS,
    [hour('name: a, replaces: [{ name: a }]')]: 'shop.client: replaces must name other limits',
    [hour('replaces: [{}]')]: 'shop.client: replaces must name other limits',
  };
  for (const [keys, error] of Object.entries(cases)) {
    test(keys, () => assert.throws(() => read(withKeys(keys)), { message: `shop.yaml: ${error}` }));
  }

  test('has a wrong alias, which is not reported as a bug', () => {
    const reasons = {
      'descriptors: &a [{ key: k, descriptors: *a }]':
        /^a\.yaml: keys are nested more than 200 levels deep/,
      'descriptors: *unknown': /^a\.yaml: this alias has no anchor before it at line 2/,
      '<<: text': /^a\.yaml: expected keys with values at line 2/,
      '<<: &a { <<: *a }': /^a\.yaml: keys are nested more than 200 levels deep/,
    };
    for (const [text, message] of Object.entries(reasons)) {
      const files = { 'a.yaml': `domain: shop\n${text}` };
      assert.throws(() => read(files), { code: 'SLUICE_CONFIG_INVALID', message });
    }
  });

  test('has limits in a second document, which would never apply', () => {
    assert.throws(() => read({ 'a.yaml': 'domain: shop\n---\ndomain: blog' }), {
      message:
        'a.yaml: a second document has no effect at line 2, column 1 ' +
        '(give each domain a file of its own)',
    });
  });

  test('is not UTF-8', () => {
    assert.throws(() => read({ 'a.yaml': Buffer.from('domain: müller', 'latin1') }), {
      message: 'a.yaml: it is not UTF-8 (save it as UTF-8)',
    });
  });

  test('is too large, by itself or with its aliases', () => {
    const doubled = Array.from(
      { length: 30 },
      (_, i) => `  - &a${i + 1} { key: k, descriptors: [*a${i}, *a${i}] }`,
    );
    const cases: [string, RegExp][] = [
      ['#'.repeat(8 * 1024 * 1024), /larger than 8MiB/],
      ['['.repeat(300_000), /more than 250000 YAML tokens/],
      [`descriptors:\n  - &a0 { key: k }\n${doubled.join('\n')}`, /more than 100000 keys/],
      [`metadata: ${'['.repeat(20_000)}${']'.repeat(20_000)}`, /^a\.yaml: /],
    ];
    for (const [text, message] of cases) {
      const files = { 'a.yaml': `domain: shop\n${text}` };
      assert.throws(() => read(files), { code: 'SLUICE_CONFIG_INVALID', message });
    }
  });

  test('is not blamed for a bug', (t) => {
    const bug = new TypeError('a bug');
    t.mock.method(LimitTree.prototype, 'add', () => {
      throw bug;
    });
    const text =
      'redis: { url: "redis://redis" }\nrateLimitService: { config: config/examples/envoy }';
    assert.throws(
      () => loadConfig(text, 'sluice.yaml', {}, { extensions: [DOMAINS_EXTENSION] }),
      bug,
    );
  });

  test('is empty, has no domain or is not YAML', () => {
    for (const text of ['', 'descriptors: []'])
      assert.throws(() => read({ 'a.yaml': text }), { message: 'a.yaml: domain is missing' });
    assert.throws(() => read({ 'a.yaml': '- domain: shop' }), {
      message: 'a.yaml: expected keys with values at line 1, column 1',
    });
    const text = 'domain: shop\ndescriptors: [';
    assert.throws(() => read({ 'a.yaml': text }), {
      message: /^a\.yaml: .* at line 2, column 15$/,
    });
  });
});
