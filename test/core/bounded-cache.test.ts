import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { BoundedCache } from '../../src/core/bounded-cache.ts';

const MAX_ENTRIES = 10;
const FLOOD = Array.from({ length: 1_000 }, (_, index) => `flood-${index}`);

function usedHeapBytes(): number {
  setFlagsFromString('--expose-gc');
  runInNewContext('gc')();
  return getHeapStatistics().used_heap_size;
}

describe('BoundedCache', () => {
  it('returns the last value of a key, also if it is falsy', () => {
    const cache = new BoundedCache<string, number>(MAX_ENTRIES);
    cache.set('key', 1);
    cache.set('key', 0);

    assert.equal(cache.get('key'), 0);
    assert.equal(cache.get('unknown'), undefined);
  });

  it('keeps no more than its maximum', () => {
    const cache = new BoundedCache<string, string>(MAX_ENTRIES);
    for (const key of FLOOD) cache.set(key, key);

    for (const key of FLOOD.slice(0, -MAX_ENTRIES)) assert.equal(cache.get(key), undefined);
  });

  it('keeps an entry that is in use during a flood of new keys', () => {
    const cache = new BoundedCache<string, string>(MAX_ENTRIES);
    cache.set('regular', 'value');

    for (const key of FLOOD) {
      cache.set(key, key);
      assert.equal(cache.get('regular'), 'value');
    }
  });

  it('does not keep the text from which the key of a lookup was cut', () => {
    const generationSize = 100;
    const headerBytes = 100_000;
    const keys = Array.from({ length: generationSize }, (_, index) => `host-${index}.example.com`);
    const cache = new BoundedCache<string, string>(2 * generationSize);
    for (const key of keys) cache.set(key, key);
    // This starts a new generation, so each lookup below makes an old entry young again.
    cache.set('another', 'value');

    const before = usedHeapBytes();
    for (const key of keys) {
      const header = key.padEnd(headerBytes);
      assert.equal(cache.get(header.slice(0, key.length)), key);
    }
    const keptBytes = usedHeapBytes() - before;

    assert.ok(keptBytes < (generationSize * headerBytes) / 4, `${keptBytes} bytes are kept`);
    // The cache must still be in use here. Otherwise, it could have been collected as a whole.
    assert.equal(cache.get('another'), 'value');
  });
});
