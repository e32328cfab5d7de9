/** An override is an error if an earlier override matches all of its keys, in any spelling. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { readOptions } from '../../../src/library/options.ts';
import type { LimitOptions } from '../../../src/library/types/index.d.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { loadFromFile } from '../../../src/runtime/config-source.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

type Pair = readonly [key: string, first: string, second: string];

function limitWith([key, ...patterns]: Pair): LimitOptions {
  const overrides = patterns.map((pattern) => ({ key: pattern, deny: true as const }));
  return { key, rate: '100/1m', overrides };
}

function fileWith(pair: Pair): string {
  const path = join(temporaryFolder('overrides'), 'sluice.yaml');
  const routes = [{ respond: {}, limits: ['api'] }];
  writeFileSync(path, JSON.stringify({ routes, limits: { api: limitWith(pair) } }));
  return path;
}

function errorsOf(pair: Pair): string[] {
  const result = loadFromFile(fileWith(pair), {});
  return 'errors' in result ? result.errors.map(({ code, path }) => `${code} ${path}`) : [];
}

const HIDDEN: readonly Pair[] = [
  ['header:k', 'a*b', 'a**b'],
  ['header:k', 'a b', 'a%20b'],
  ['cookie:s', 's:*', 's%3Aa'],
  ['cookie:s', 's%3A*', 's:a*'],
  ['body:user', 'ada', 'ADA'],
  ['header:user-agent', '*a%7C1*', 'a|1'],
  ['header:x-api-key', 'abc', hashText('abc')],
  ['header:x-api-key', hashText('abc'), 'header:x-api-key=abc'],
  ['header:authorization', 'sk-*', 'Bearer sk-a'],
  ['header:authorization', 'sk-*', 'Bearer sk-a*'],
  ['header:authorization', 'Bearer *', 'Bearer sk-*'],
  ['header:k', 'Bearer *', 'Bearer sk-*'],
  ['ip', '10.0.0.1', 'ip=10.0.0.1'],
  ['ip', '10.0.0.1/32', '10.0.0.1'],
  ['ip', '10.0.0.0/8', '10.1.2.3'],
  ['ip', '10.0.0.0/8', '10.1.0.0/16'],
  ['ip', '10.*', '10.1.0.0/16'],
  ['ip', '*.1', '10.0.0.1'],
  ['ip', '2001:db8::/32', '2001:0DB8:1::/48'],
  ['header:k|ip', 'ip=10.0.0.0/8', 'ip=10.0.0.1'],
  ['ip, header:k', '10.0.0.0/8,a*', '10.0.0.1,ab'],
  ['header:k, ip', 'a,10.0.0.0/8', 'a,10.0.0.1'],
];

const REACHABLE: readonly Pair[] = [
  ['header:k', 'a', 'a*'],
  ['header:k', 'a', 'A'],
  ['header:k', 's:*', 's%3Aa'],
  ['cookie:s', 'a%2A', 'a*'],
  ['header:x-api-key', 's*', hashText('abc')],
  ['header:authorization', 'Bearer *', 'Bas*'],
  ['header:authorization', 'Bearer *', 'Basic *'],
  ['header:authorization', 'B*', 'Bearer sk-*'],
  ['header:k', 'sk-*', 'Bearer sk-*'],
  ['ip', '10.0.0.0/24', '10.0.0.0/8'],
  ['ip', '10.0.*', '10.0.0.0/8'],
  ['ip', '10.0.0.0', '10.0.0.0/8'],
  ['ip', '2001:db8::1', '2001:db8::2'],
  ['ip', '::/1', '10.0.0.1'],
  ['header:k|ip', '10.*', 'ip=10.0.0.1'],
  ['ip, header:k', '10.0.0.0/8,a', '10.0.0.1,b'],
  ['ip, header:k', '10.0.0.0/8,a*', '10.0.0.1,b'],
];

it('an override is refused if it can never apply', () => {
  for (const pair of HIDDEN) {
    assert.deepEqual(
      errorsOf(pair),
      ['hidden-override limits/api/overrides/1/key'],
      pair.join(' '),
    );
    for (const options of [limitWith(pair), fileWith(pair)]) {
      assert.throws(() => readOptions(options, {}), /matches these keys first/);
    }
  }
});

it('an override passes if some key reaches it', () => {
  for (const pair of REACHABLE) assert.deepEqual(errorsOf(pair), [], pair.join(' '));
});
