/** A configuration that is too large is refused with a message, and a large honest one loads. */
import assert from 'node:assert/strict';
import { truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { GeoIp } from '../../src/base/network/geoip.ts';
import { formatConfigError } from '../../src/config/config-errors.ts';
import { loadConfig } from '../../src/config/load-config.ts';
import { SMALL } from '../support/inputs/config-fixtures.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';

function errorsOf(text: string): string[] {
  const result = loadConfig(text, 'f', {});
  return 'errors' in result ? result.errors.map(formatConfigError) : [];
}

function listOf(count: number, entry: (index: number) => string): string {
  return Array.from({ length: count }, (_, index) => entry(index)).join(', ');
}

/** Returns a file with the limit `first`, whose anchor is `l0`, and `count` additional limits. */
function withLimits(first: string, count: number, limit: (index: number) => string): string {
  return `
routes: [{ respond: {}, limits: [l0, ${listOf(count, (i) => `l${i + 1}`)}] }]
limits: { l0: &l0 ${first}, ${listOf(count, (i) => `l${i + 1}: &l${i + 1} ${limit(i)}`)} }`;
}

test('a file with too many tokens is refused before it is parsed', () => {
  for (const text of [
    `block: ${'['.repeat(250_000)}`,
    `headers: "${'a'.repeat(7_000_000)}"`,
    `headers: "${'\\q'.repeat(450_000)}"`,
    `headers: |\n${' a\n'.repeat(450_000)}`,
  ]) {
    assert.match(errorsOf(text).join('\n'), /^f:[12]:\d+: .* more than 150000 YAML tokens [^\n]*$/);
  }
});

test('long comments count little', () => {
  assert.deepEqual(errorsOf(`${`# ${'\\ '.repeat(100)}\n`.repeat(10_000)}${SMALL}`), []);
});

test('a chain of merge keys has a maximum length', () => {
  const chainOf = (length: number): string =>
    `server: { <<: [&s0 {}, ${listOf(length, (i) => `&s${i + 1} { <<: *s${i} }`)}] }\n${SMALL}`;
  assert.deepEqual(errorsOf(chainOf(200)), []);

  // Only the end of this chain is read, so that its length is the first thing that is too large.
  const anchors = `x: [&s0 {}, ${listOf(5_000, (i) => `&s${i + 1} { <<: *s${i} }`)}]`;
  const errors = errorsOf(`${anchors}\nserver: *s5000\n${SMALL}`);
  assert.match(errors.join('\n'), /^f:1:\d+: merge keys are nested more than 500 levels deep/m);
});

test('values count each time that a merge key or an alias repeats them', () => {
  const paths = `{ deny: true, match: { path: [${listOf(1_000, (i) => `/p${i}`)}] } }`;
  const longValue = `{ deny: true, match: { path: /${'p'.repeat(100_000)} } }`;
  for (const text of [
    withLimits(paths, 500, () => '{ <<: *l0 }'),
    withLimits(longValue, 500, () => '{ <<: *l0 }'),
  ]) {
    assert.match(errorsOf(text).join('\n'), /aliases expand to too many values/);
  }
});

test('a repeated map counts as several values', () => {
  const text = `routes: [&route { respond: {} }, ${listOf(9_000, () => '*route')}]`;
  assert.match(errorsOf(text).join('\n'), /aliases expand to too many values/);
});

test('one anchor can be merged thousands of times', () => {
  const text = withLimits('{ key: ip, rate: [1/1s, 9/1m] }', 2_000, () => '{ <<: *l0 }');
  assert.deepEqual(errorsOf(text), []);
});

test('a file that is something else gets at most 1,000 errors, and a line that says so', () => {
  const errors = errorsOf(`${SMALL}block: [${listOf(1_500, (i) => `word${i}`)}]`);
  assert.equal(errors.length, 1_001);
  assert.match(errors.at(-1) ?? '', /only the first 1000 /);
});

test('a geoip file above 1 GiB is refused without being read', async () => {
  const file = join(temporaryFolder('geoip'), 'large.mmdb');
  writeFileSync(file, '');
  truncateSync(file, 2 ** 30 + 1);

  assert.match(errorsOf(`geoip: ${file}\n${SMALL}`).join(), /it is larger than 1GiB/);
  await assert.rejects(GeoIp.read([]).withFiles([file]), /it is larger than 1GiB/);
});

test('routes, limits and servers have a common maximum, even if they take few tokens', () => {
  const withServers = (count: number): string => `
routes: [{ upstream: app, limits: [{ limit: all, otherwise: { respond: {} } }] }]
limits: { all: { key: ip, rate: 1/1s } }
upstreams: { app: { servers: [${listOf(count, (i) => `http://app-${i}`)}] } }`;

  assert.deepEqual(errorsOf(withServers(4_997)), []);
  assert.match(
    errorsOf(withServers(4_998)).join('\n'),
    /^f:2:1: there are 5001 routes, limits and servers in all, but the maximum is 5000 [^\n]*$/,
  );
});

test('limits have a lower maximum of their own', () => {
  const withAliases = (count: number): string =>
    withLimits('{ key: ip, rate: 1/1s }', count, () => '{ <<: *l0 }');

  assert.deepEqual(errorsOf(withAliases(2_499)), []);
  assert.match(
    errorsOf(withAliases(2_500)).join('\n'),
    /^f:2:1: there are 2501 limits, but the maximum is 2500 [^\n]*$/,
  );
});
