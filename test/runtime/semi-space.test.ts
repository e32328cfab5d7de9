import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { semiSpaceOptions } from '../../src/runtime/semi-space.ts';

const MIB = 1024 ** 2;

describe('semiSpaceOptions', () => {
  it('limits the semi-space where Node.js has chosen more than 16 MiB', () => {
    for (const options of ['', '--max-old-space-size=512']) {
      assert.deepEqual(semiSpaceOptions(32 * MIB, options), ['--max-semi-space-size=16']);
    }
  });

  it('never raises a smaller default', () => {
    assert.deepEqual(semiSpaceOptions(MIB, ''), []);
    assert.deepEqual(semiSpaceOptions(16 * MIB, ''), []);
  });

  for (const options of [
    '--max-semi-space-size=64',
    '--enable-source-maps --max_semi_space_size=4',
    '--min-semi-space-size=32',
    '--max-heap-size=200',
  ]) {
    it(`respects ${options}`, () => {
      assert.deepEqual(semiSpaceOptions(64 * MIB, options), []);
    });
  }
});
