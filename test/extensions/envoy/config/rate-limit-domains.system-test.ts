import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import type { Random } from '../../../../src/base/random.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { LimitTree } from '../../../../src/extensions/envoy/config/limit-tree.ts';
import { readDomainFiles } from '../../../../src/extensions/envoy/config/rate-limit-domains.ts';
import { request } from '../../../support/clients/http.ts';
import { temporaryFolder } from '../../../support/machine/temporary-folder.ts';
import { startRateLimitService } from '../../../support/servers/rate-limit-service.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { requireServer } from '../../../support/servers/servers.ts';
import { eventually } from '../../../support/time/eventually.ts';

const VALID = [
  ...[
    'value: a',
    'value: a*',
    'value: 010',
    'value: yes',
    'value: ~',
    'value: "null"',
    'value: "a: b # c"',
  ],
  ...[
    'value: a*, share_threshold: true',
    'shadow_mode: yes',
    'quota_mode: true',
    'detailed_metric: off',
  ],
  ...[
    'rate_limit: { unit: hour, requests_per_unit: 5 }',
    'rate_limit: { unit: Day, requests_per_unit: 1_000 }',
  ],
  ...[
    'rate_limit: { unit: week }',
    'rate_limit: { unlimited: true }',
    'rate_limit: ~',
    'descriptors: []',
    'unit: hour',
  ],
  ...[
    'rate_limit: { <<: *hourly, name: a }',
    'rate_limit: *hourly',
    'value: a, value: b',
    'domain: x',
  ],
  ...[
    'rate_limit: { unit: year, replaces: [{ name: a }] }',
    'value: ""',
    'value: 2026-01-01',
    'descriptors: ~',
  ],
  'rate_limit: { unit: hour, requests_per_unit: 010 }',
  'rate_limit: { unit: hour, requests_per_unit: 0x10 }',
  'rate_limit: { requests_per_unit: 7, <<: *hourly }',
  '<<: { rate_limit: *hourly }, rate_limit: { unit: day }',
  '<<: [{ value: a }, { value: b }]',
  'rate_limit: *hourly, rate_limit: ~, rate_limit: { unit: day }',
  'rate_limit: *hourly, shadow_mode: N',
];
const INVALID = [
  'shadow_mode: enabled',
  'quota_mode: 1',
  'rate_limit: ""',
  'rate_limit: { unit: hour, requests_per_unit: 1.000 }',
  'rate_limit: { unit: hour, requests_per_unit: "" }',
  ...[
    'unknown: a',
    'rate_limit: {}',
    'rate_limit: { unit: hours }',
    'rate_limit: { unit: hour, unlimited: true }',
  ],
  ...[
    'share_threshold: true',
    'value: [a]',
    'value: a, share_threshold: true',
    'descriptors: a',
    'descriptors: {}',
  ],
  ...[
    'rate_limit: { unit: hour, requests_per_unit: -1 }',
    'rate_limit: { unit: hour, requests_per_unit: many }',
  ],
  ...[
    'rate_limit: { unit: hour, requests_per_unit: 4294967296 }',
    'rate_limit: { unit: hour, requests_per_unit: 1.5 }',
  ],
  ...[
    'rate_limit: { unit: hour, replaces: [{ name: "" }] }',
    'rate_limit: *unknown',
    'value: a b: c',
    'descriptors: [a]',
  ],
  ...['rate_limit: { unit: hour, name: a, replaces: [{ name: a }] }', 'key: ""', '}'],
];

/** Descriptors in flow style. About a fifth of all files have one invalid key. */
function draw(random: Random, levels: number): string {
  const pick = (texts: readonly string[]): string => texts[random.below(texts.length)] ?? '';
  const descriptors = Array.from({ length: 1 + random.below(3) }, () => {
    const keys = [
      `key: ${pick(['a', 'b', 'a_a', 'c', 'd', 'e'])}`,
      pick(random.below(25) === 0 ? INVALID : VALID),
    ];
    if (levels > 0 && random.below(2) === 0) keys.push(`descriptors: ${draw(random, levels - 1)}`);
    return `{ ${keys.join(', ')} }`;
  });
  return `[${descriptors.join(', ')}]`;
}

it('accepts the same 200 files as the reference, and reads the same limits', async () => {
  const program = requireServer('ratelimit');
  const folder = temporaryFolder('domains');
  const mount = '/data/ratelimit/config';
  await using redis = await startRedis();
  await using service = await startRateLimitService(program, {
    mounts: { [mount]: { 'a.yaml': 'domain: start' } },
    redisPort: redis.port,
  });
  const random = seededRandom(1);
  let rejected = 0;
  const differences: unknown[] = [];
  for (let i = 0; i < 200; i++) {
    const text = `domain: d
descriptors:
  - { key: file${i}, rate_limit: &hourly { unit: hour, requests_per_unit: ${i} } }
  - { key: nested, descriptors: ${draw(random, 2)} }
${i % 2 === 0 ? '---' : ''}`;
    writeFileSync(join(folder, 'a.yaml'), text);
    let actual: readonly string[] | string;
    try {
      actual = new LimitTree(readDomainFiles(folder, false), false).list().split('\n').sort();
    } catch (error) {
      actual = String(error);
    }
    service.replace(mount, { [`${i}.yaml`]: text });
    const expected = await eventually(`file ${i} is loaded`, async () => {
      const limits = (await request({ port: service.debugPort, path: '/rlconfig' })).text();
      if (limits.includes(`file${i}:`)) return limits.split('\n').sort();
      return service
        .output()
        .split('\n')
        .find((line) => line.includes(`: ${i}.yaml: `));
    });
    if (typeof expected === 'string') rejected += 1;
    const isEqual =
      typeof expected === 'string'
        ? typeof actual === 'string'
        : isDeepStrictEqual(actual, expected);
    if (!isEqual) differences.push({ text, expected, actual });
  }
  assert.deepEqual(differences, []);
  assert.ok(rejected > 20 && rejected < 150, `${rejected} files were rejected`);
});
