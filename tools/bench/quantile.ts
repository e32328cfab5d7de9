/** Quantiles of measurements. Each result is a measured value; nothing is interpolated. */
import assert from 'node:assert/strict';

/**
 * Returns the value below which the fraction `q` of the values lies.
 *
 * @param sorted The values in ascending order.
 * @throws AssertionError if nothing was measured.
 */
export function quantile(sorted: ArrayLike<number>, q: number): number {
  const value = sorted[Math.min(sorted.length - 1, Math.floor(q * sorted.length))];
  assert(value !== undefined, 'nothing was measured');
  return value;
}

/** Returns the middle value, or the higher of the two in the middle. The order does not matter. */
export function upperMedian(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  return quantile(sorted, 0.5);
}
