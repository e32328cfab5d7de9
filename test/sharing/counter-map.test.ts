import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { CounterEntry } from '../../src/sharing/counter-map.ts';
import { CounterMap, CounterMemory } from '../../src/sharing/counter-map.ts';

const entry = (over: Partial<CounterEntry> = {}): CounterEntry => ({
  expiresAt: 1_000,
  used: false,
  pinned: false,
  bytes: 100,
  ...over,
});

function setup(cap: number): { map: CounterMap<CounterEntry>; evicted: CounterEntry[] } {
  const evicted: CounterEntry[] = [];
  return { map: new CounterMap(cap, (gone) => evicted.push(gone)), evicted };
}

describe('a map of counters', () => {
  it('evicts counters that were not used since the clock hand last passed, once it is full', () => {
    const { map, evicted } = setup(3);
    for (const key of ['a', 'b', 'c']) map.add(key, entry());
    map.get('a');
    map.add('d', entry());
    map.add('e', entry());
    assert.equal(map.size, 3);
    assert.equal(evicted.length, 2);
    assert.notEqual(map.get('a'), undefined);
    assert.equal(map.get('b'), undefined);
  });

  it('keeps pinned entries, and exceeds its maximum size if all are pinned', () => {
    const { map, evicted } = setup(2);
    for (const key of ['a', 'b', 'c']) map.add(key, entry({ pinned: true }));
    assert.equal(map.size, 3);
    assert.equal(map.evictOne(), false);
    map.add('d', entry());
    map.add('e', entry());
    assert.equal(evicted.length, 1);
    assert.equal(map.size, 4);
  });

  it('evicts only on later insertions if entries have grown beyond the memory limit', () => {
    const memory = new CounterMemory(1_000);
    const map = new CounterMap<CounterEntry>(100, () => {}, undefined, memory);
    for (const key of ['a', 'b', 'c']) map.add(key, entry());
    map.resize('a', 500);
    map.resize('b', 500);
    assert.deepEqual([map.size, map.bytes], [3, 1_103]);
    map.dropExpired(0, 1);
    assert.ok(map.size < 3 && map.bytes <= 1_000, `${map.bytes} bytes`);
    for (const key of ['a', 'b', 'c']) map.delete(key);
    assert.equal(map.bytes, 0);
  });

  it('removes expired entries even while it evicts others', () => {
    const { map } = setup(100);
    for (let i = 0; i < 200; i++) map.add(`k${i}`, entry({ expiresAt: i % 2 === 0 ? 5 : 50 }));
    for (let i = 0; i < 4; i++) map.dropExpired(10, 60);
    assert.equal(map.size, 50);
    for (let i = 0; i < 4; i++) map.dropExpired(50, 60);
    assert.equal(map.size, 0);
    assert.equal(map.evictOne(), false);
  });

  it('reuses one iterator, because a new one would first skip all evicted entries', (t) => {
    const { map, evicted } = setup(1_000);
    const iterators = t.mock.method(Map.prototype, 'entries');
    for (let i = 0; i < 10_000; i++) map.add(`k${i}`, entry());
    assert.equal(evicted.length, 9_000);
    assert.ok(iterators.mock.callCount() <= 9, `${iterators.mock.callCount()} iterators`);
  });
});

describe('memory that several counter maps share', () => {
  it('is limited: the largest map evicts', () => {
    const memory = new CounterMemory(1_000);
    const evicted = [0, 0];
    const mapOf = (i: 0 | 1): CounterMap<CounterEntry> =>
      new CounterMap(100, () => evicted.splice(i, 1, (evicted[i] ?? 0) + 1), undefined, memory);
    const first = mapOf(0);
    const second = mapOf(1);
    for (let i = 10; i < 30; i++) first.add(`${i}`, entry({ bytes: 98 }));
    assert.deepEqual([first.size, first.bytes, evicted[0]], [10, 1_000, 10]);
    for (let i = 10; i < 15; i++) second.add(`${i}`, entry({ bytes: 98 }));
    assert.deepEqual([first.size, second.size, evicted], [5, 5, [15, 0]]);
    first.delete('29');
    second.add('15', entry({ bytes: 98 }));
    assert.deepEqual([first.size, second.size, evicted], [4, 6, [15, 0]]);
  });

  it('can be exceeded only by pinned entries', () => {
    const memory = new CounterMemory(250);
    const map = new CounterMap<CounterEntry>(100, () => undefined, undefined, memory);
    for (const key of ['a', 'b', 'c']) map.add(key, entry({ pinned: true }));
    map.add('d', entry());
    assert.equal(map.size, 4);
    map.add('e', entry());
    assert.equal(map.size, 4);
  });
});
