/** The values that an adjustment may have, for the admin API and for `sluice usage adjust`. */
import { formatMoney, parseMoney } from '../../base/money.ts';
import { plural } from '../../base/text/plural.ts';
import { ambiguityOf } from '../../config/limits/numbers.ts';
import type { ParseResult } from '../../config/parse-result.ts';

/** Thousands of such adjustments still add up to an exact number. */
export const MAX_UNITS = 1_000_000_000_000;
export const MAX_ID_LENGTH = 100;
export const MAX_REASON_LENGTH = 500;

/** How to write units. */
export const UNITS_HINT =
  'write a whole number up to a trillion without separators, such as 1500 or -200, or for a ' +
  "budget in money an amount such as '-$1.50'";

/** The units of an adjustment, and whether they were written in dollars. */
export interface WrittenUnits {
  readonly units: number;
  readonly isMoney: boolean;
}

/** Reads a text such as `1500`, `-200` or `-$1.50`. Errors call it `shown`. */
export function readUnits(text: string, shown: string): ParseResult<WrittenUnits> {
  const ambiguity = ambiguityOf(text, shown);
  if (ambiguity !== undefined) return { error: ambiguity };

  const magnitude = text.replace(/^[+-]/, '');
  // Programs that write a CSV file often print a whole number as `10.0`.
  const isMoney = !/^\d+(?:\.0+)?$/.test(magnitude);
  const units = isMoney ? parseMoney(magnitude) : Number(magnitude);
  if (units === undefined || units > MAX_UNITS) {
    return { error: { code: 'bad-units', message: `${shown} is invalid`, hint: UNITS_HINT } };
  }
  return { value: { units: text.startsWith('-') && units > 0 ? -units : units, isMoney } };
}

/** Formats units for people: `1 unit`, `-200 units` or `$1.50`. */
export function formatUnits(units: number, isMoney: boolean): string {
  if (isMoney) return formatMoney(units);
  return plural(units, 'unit');
}
