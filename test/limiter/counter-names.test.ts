/** The names of counters are unique, short and printable, whatever a client sends. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { API_KEY, bench, facts, limit } from '../support/instances/limiter.ts';
import { sync } from './decisions.ts';

describe('a counter', () => {
  it('has a unique name of at most 200 printable ASCII characters, without spaces', () => {
    const counters = new Set<string>();
    for (const name of ['a', 'a:b', `${'n'.repeat(300)}1`, `${'n'.repeat(300)}2`]) {
      for (const key of ['k', 'k:k', ' é ', 'x'.repeat(5_000), `${'x'.repeat(5_000)}y`]) {
        const rates = [
          { count: 3, windowMs: 1_000 },
          { count: 3, windowMs: 60_000 },
        ];
        const { set, local } = bench([limit({ name, key: [[API_KEY]], rates })]);
        sync(set.decide(facts({ headers: { 'x-api-key': key } })));
        for (const check of local.groups.flat()) counters.add(check.counter);
      }
    }
    assert.equal(counters.size, 4 * 5 * 2);
    for (const counter of counters) assert.match(counter, /^[!-~]{1,200}$/);
  });
});
