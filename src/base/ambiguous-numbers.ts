/**
 * Recognizes numbers such as `1.000` and `$1.500`. In much of the world, their dot separates
 * thousands, so reading them as decimals would make a limit a thousand times too small.
 *
 * Only counts and amounts of money that a user enters are checked. Three decimal places are usual
 * in prices per token, weights and fractions. Stored values keep their meaning as decimals.
 */

/** Captures the sign, the currency, and the digits before and after the dot. */
const AMBIGUOUS = /^(?:\+|(-))?(\$?)([1-9]\d{0,2})\.(\d{3})$/;

/** Follows the number, or its name, in an error. */
export const IS_AMBIGUOUS = 'is ambiguous, because a dot can also separate thousands';

/** Returns whether the dot in a number or in an amount of dollars could separate thousands. */
export function isAmbiguousNumber(text: string): boolean {
  return AMBIGUOUS.test(text);
}

/**
 * Returns how to write each meaning of an ambiguous number, such as `write $1500 or $1.50`. Returns
 * `undefined` if the number is not ambiguous.
 *
 * @param suffix follows each number in the hint, such as the window of a rate
 */
export function hintForAmbiguous(text: string, suffix = ''): string | undefined {
  const [, sign = '', currency = '', whole, fraction = ''] = AMBIGUOUS.exec(text) ?? [];
  if (whole === undefined) return undefined;

  const start = sign + currency + whole;
  const thousands = `write ${start}${fraction}${suffix}`;
  if (fraction === '000') return `${thousands} or ${start}${suffix}`;
  // Only money can have a fraction.
  if (currency === '') return thousands;

  const decimals = fraction.endsWith('0') ? fraction.slice(0, -1) : `${fraction}0`;
  return `${thousands} or ${start}.${decimals}${suffix}`;
}
