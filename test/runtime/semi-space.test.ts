import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { semiSpaceOptions } from '../../src/runtime/semi-space.ts';

const GIB = 1024 ** 3;
const LARGE = { options: '', nodeVersion: 24, memoryBytes: 8 * GIB };

describe('semiSpaceOptions', () => {
  it('limits the semi-space where Node.js would choose more than 16 MiB', () => {
    const changes = [{}, { memoryBytes: 1.1 * GIB }, { options: '--max-old-space-size=512' }];
    for (const change of changes) {
      assert.deepEqual(semiSpaceOptions({ ...LARGE, ...change }), ['--max-semi-space-size=16']);
    }
  });

  it('never raises a smaller default', () => {
    assert.deepEqual(semiSpaceOptions({ ...LARGE, memoryBytes: GIB / 2 }), []);
    assert.deepEqual(semiSpaceOptions({ ...LARGE, memoryBytes: GIB }), []);
    assert.deepEqual(semiSpaceOptions({ ...LARGE, nodeVersion: 22 }), []);
  });

  for (const options of [
    '--max-semi-space-size=64',
    '--enable-source-maps --max_semi_space_size=4',
    '--min-semi-space-size=32',
    '--max-heap-size=200',
  ]) {
    it(`respects ${options}`, () => {
      assert.deepEqual(semiSpaceOptions({ ...LARGE, options }), []);
    });
  }
});
