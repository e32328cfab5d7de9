import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { DomainConfig } from '../../../../src/extensions/envoy/config/limit-tree.ts';
import { LimitTree } from '../../../../src/extensions/envoy/config/limit-tree.ts';
import { readDomainFiles } from '../../../../src/extensions/envoy/config/rate-limit-domains.ts';
import { temporaryFolder } from '../../../support/machine/temporary-folder.ts';

type MatchedLimit = NonNullable<ReturnType<LimitTree['find']>>;

function parse(...files: readonly string[]): readonly DomainConfig[] {
  const folder = temporaryFolder('tree');
  for (const [i, text] of files.entries()) writeFileSync(join(folder, `${i}.yaml`), text);
  return readDomainFiles(folder, true);
}

class Tree extends LimitTree {
  constructor(...files: readonly string[]) {
    super(parse(...files), true);
  }

  /** @param text `key=value key=value` */
  match(text: string, limit?: MatchedLimit['limit'], domain = 'd'): MatchedLimit | undefined {
    const entries = text.split(' ').map((entry) => {
      const [key = '', value = ''] = entry.split('=');
      return { key, value };
    });
    return this.find(domain, entries, limit);
  }

  /** The units and the counter of a limit. */
  describe(text: string): string {
    const found = this.match(text);
    return found === undefined ? 'none' : `${found.limit.units} ${found.counter}`;
  }
}

/** With a limit of `units` per hour. */
const hourly = (units: number): string => `rate_limit: { unit: hour, requests_per_unit: ${units} }`;

describe('the limit of a descriptor', () => {
  test('is that of its value, then of the first pattern, then of its key', () => {
    const tree = new Tree(`domain: d
descriptors:
  - { key: plain, ${hourly(1)} }
  - { key: plain, value: zero, ${hourly(2)} }
  - { key: pre, value: 'x*', ${hourly(3)} }
  - { key: pre, value: 'xy*', ${hourly(4)} }
  - { key: pre, value: xy2, ${hourly(5)} }
  - { key: mid, value: '/api/*/action', ${hourly(6)} }
`);
    for (const [sent, expected] of Object.entries({
      'plain=a': '1 d_plain_a_',
      'plain=': '1 d_plain__',
      'plain=zero': '2 d_plain_zero_',
      'pre=xy1': '3 d_pre_xy1_',
      'pre=x': '3 d_pre_x_',
      'pre=xy2': '5 d_pre_xy2_',
      'pre=z': 'none',
      'mid=/api/1/action': '6 d_mid_/api/1/action_',
      'mid=/api/1/other': 'none',
      // Key and value are compared as one text.
      'plain_zero=x': '2 d_plain_zero_x_',
      'unknown=a': 'none',
    })) {
      assert.equal(tree.describe(sent), expected, sent);
    }
  });

  test('has as many levels as the descriptor has entries, without going back', () => {
    const tree = new Tree(`domain: d
descriptors:
  - key: tenant
    value: acme
    ${hourly(1)}
    descriptors: [{ key: method, ${hourly(2)} }]
  - key: tenant
    descriptors: [{ key: path, ${hourly(3)} }]
`);
    assert.equal(tree.describe('tenant=acme'), '1 d_tenant_acme_');
    assert.equal(tree.describe('tenant=acme method=GET'), '2 d_tenant_acme_method_GET_');
    assert.equal(tree.describe('tenant=acme method=GET path=/'), 'none');
    assert.equal(tree.describe('tenant=acme path=/'), 'none');
    assert.equal(tree.describe('tenant=other path=/'), '3 d_tenant_other_path_/_');
    assert.equal(tree.describe('tenant=other'), 'none');
  });

  test('has one counter for all values if they share a threshold', () => {
    const tree = new Tree(`domain: d
descriptors:
  - key: file
    value: 'img/*'
    share_threshold: true
    descriptors: [{ key: method, ${hourly(1)} }]
`);
    assert.equal(tree.describe('file=img/a method=GET'), '1 d_file_img/*_method_GET_');
  });

  test('has one counter for a shared threshold with * inside the value', () => {
    const tree = new Tree(`domain: d
descriptors: [{ key: path, value: '/a/*/b', share_threshold: true, ${hourly(1)} }]`);
    assert.equal(tree.describe('path=/a/1/b'), '1 d_path_/a/*/b_');
    assert.equal(tree.describe('path=/a/2/b'), '1 d_path_/a/*/b_');
    assert.equal(tree.describe('path=/a/2/c'), 'none');
  });

  test('is in several files of the same domain', () => {
    const tree = new Tree(
      `domain: d\ndescriptors: [{ key: a, ${hourly(1)} }]`,
      `domain: d\ndescriptors: [{ key: b, ${hourly(2)} }]`,
    );
    assert.deepEqual([tree.describe('a=1'), tree.describe('b=1')], ['1 d_a_1_', '2 d_b_1_']);
  });

  test('has the window of its unit', () => {
    const units = ['second', 'minute', 'hour', 'day', 'week', 'month', 'year'];
    const descriptors = units.map(
      (unit) => `{ key: ${unit}, rate_limit: { unit: ${unit}, requests_per_unit: 1 } }`,
    );
    const several =
      '{ key: several, rate_limit: { unit: minute, unit_multiplier: 10, requests_per_unit: 1 } }';
    const tree = new Tree(`domain: d\ndescriptors: [${[...descriptors, several].join()}]`);
    const seconds = [...units, 'several'].map(
      (unit) => (tree.match(`${unit}=a`)?.windowMs ?? 0) / 1_000,
    );
    assert.deepEqual(seconds, [1, 60, 3_600, 86_400, 7 * 86_400, 30 * 86_400, 365 * 86_400, 600]);
  });

  test('can be in the request, if the domain exists', () => {
    const tree = new Tree(`domain: d\ndescriptors: [{ key: a, shadow_mode: true, ${hourly(1)} }]`);
    const limit = { units: 7, unit: 4, multiplier: 1, isUnlimited: false, name: '', replaces: [] };
    assert.deepEqual(tree.match('a=1 b=2', limit), {
      ...{ limit, windowMs: 86_400_000, shadow: false, quota: false },
      ...{ counter: 'd_a_1_b_2_', paths: ['a_1.b_2', 'a.b'] },
    });
    assert.equal(tree.match('a=1', limit, 'other'), undefined);
  });
});

describe('the metrics of a limit', () => {
  const cases: Readonly<Record<string, readonly [keys: string, ...paths: readonly string[]]>> = {
    'have the key of the configuration': ['', 'a.b', 'a.b'],
    'have values with value_to_metric': ['value_to_metric: true', 'a_1.b', 'a.b'],
    'have the pattern of a shared threshold': [
      "value: '*', share_threshold: true, value_to_metric: true",
      'a_*.b',
      'a_*.b',
    ],
  };
  for (const [name, [keys, ...paths]] of Object.entries(cases)) {
    test(name, () => {
      const tree = new Tree(
        `domain: d\ndescriptors: [{ key: a, descriptors: [{ key: b, ${hourly(1)} }], ${keys} }]`,
      );
      assert.deepEqual(tree.match('a=1 b=2')?.paths, paths);
    });
  }

  test('have all values with detailed_metric', () => {
    const tree = new Tree(`domain: d
descriptors: [{ key: a, descriptors: [{ key: b, detailed_metric: true, ${hourly(1)} }] }]`);
    assert.deepEqual(tree.match('a=1 b=2')?.paths, ['a_1.b_2', 'a.b']);
  });
});

test('the limits as text have a line each', () => {
  const tree = new Tree(`domain: d
descriptors:
  - key: outer
    value: v
    rate_limit: { unlimited: true }
    descriptors: [{ key: inner, value: 'w*', shadow_mode: true, ${hourly(3)} }]`);
  assert.equal(
    tree.list(),
    `d.outer_v: unit=UNKNOWN requests_per_unit=0, shadow_mode: false, quota_mode: false
d.outer_v.inner_w*: unit=HOUR requests_per_unit=3, shadow_mode: true, quota_mode: false
`,
  );
});
