/** Compares docs/guides/size-a-fleet.md with the sizes above which Sluice warns. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FLEET_SIZES } from '../../src/base/vocabulary/fleet-sizes.ts';
import { SHARING_NAMES } from '../../src/base/vocabulary/sharings.ts';
import { codeOf, readPage } from '../support/docs/markdown.ts';

test('the guide has the recommended size of each strategy', () => {
  const { rows } = readPage('docs/guides/size-a-fleet.md');
  for (const sharing of SHARING_NAMES) {
    const row = rows.find(([name]) => codeOf(name) === sharing);
    const size = FLEET_SIZES[sharing]?.maxInstances.toLocaleString('en-US') ?? 'any number';
    assert.equal(row?.[1], size, sharing);
  }
});
