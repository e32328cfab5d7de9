/** A new setting of a limit cannot stay out of the agreement test unnoticed. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import { fileSettings } from '../../../src/config/schema/file.ts';
import type { Setting } from '../../../src/config/schema/setting.ts';
import { NOT_DRAWN } from './drawn-limits.ts';
import { drawnSettings } from './scenarios.ts';

/** The sample is fixed, because a rare setting may be absent from a random one. */
const SAMPLE = { numRuns: 300, seed: 1, unbiased: true };

/** Lists the settings below `setting` that none of the written values has, such as `ban.after`. */
function unusedIn(setting: Setting, written: readonly unknown[], prefix = ''): string[] {
  if (setting.kind === 'value') return [];
  if (setting.kind === 'list') return unusedIn(setting.entry, written.flat(), prefix);

  const maps = written.filter((each) => each instanceof Object);
  if (setting.kind === 'map') return unusedIn(setting.entry, maps.flatMap(Object.values), prefix);

  return Object.entries(setting.settings).flatMap(([name, inner]) => {
    const values = maps.filter((map) => name in map).map((map) => Reflect.get(map, name));
    return values.length === 0 ? [prefix + name] : unusedIn(inner, values, `${prefix}${name}.`);
  });
}

it('each setting of a limit is drawn in a valid configuration, or is listed with a reason', () => {
  const drawn = fc.sample(drawnSettings, SAMPLE).map(({ limits }) => limits);

  const unused = unusedIn(fileSettings.settings.limits, drawn);

  assert.deepEqual(unused.sort(), Object.keys(NOT_DRAWN).sort());
});
