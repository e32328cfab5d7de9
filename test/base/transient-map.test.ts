/** The copies that a `TransientMap` makes of itself are invisible to its callers. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { TransientMap } from '../../src/base/transient-map.ts';

function mapOf(...names: readonly string[]): TransientMap<string, string> {
  const map = new TransientMap<string, string>();
  for (const name of names) map.set(name, name);
  return map;
}

/** Adds and deletes enough entries for many copies. */
function churn(map: TransientMap<string, string>): void {
  for (let i = 0; i < 1_000; i++) {
    map.set(`brief-${i}`, 'brief');
    map.delete(`brief-${i}`);
  }
}

describe('TransientMap', () => {
  it('keeps its entries while others come and go', () => {
    const map = mapOf('a', 'b');
    churn(map);
    assert.deepEqual([map.size, map.get('a'), map.get('b')], [2, 'a', 'b']);
  });

  it('lets a loop see additions and deletions, also after a nested loop', () => {
    const map = mapOf('a', 'b', 'c');
    const visited: string[] = [];
    map.each((name) => {
      visited.push(name);
      if (name !== 'a') return;
      map.each(() => {});
      churn(map);
      map.delete('b');
      map.set('d', 'd');
    });
    assert.deepEqual(visited, ['a', 'c', 'd']);
  });
});
