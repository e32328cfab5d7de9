/** The median of a list of numbers, which a few outliers do not change. */
import assert from 'node:assert/strict';

/** Returns the middle value, or the lower of the two middle values. `values` must not be empty. */
export function medianOf(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const median = sorted[Math.floor((sorted.length - 1) / 2)];
  assert(median !== undefined, 'a median needs at least one value');
  return median;
}
