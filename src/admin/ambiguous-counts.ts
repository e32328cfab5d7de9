/** The parts of the rule against numbers such as `1.000` that only the admin API needs. */
import { formatRate, parseRate } from '../base/vocabulary/rates.ts';
import { ambiguityOf } from '../config/limits/numbers.ts';
import type { OverrideRecord } from '../customers/records/record.ts';
import { ProblemError } from '../http/problems/problem-error.ts';

/**
 * Captures the name and the number of a field that counts units. It cannot match within a string,
 * where the quote after the name has a backslash before it.
 */
const COUNT_WITH_DOT = /"(burst|max|units)"\s*:\s*(-?\d+\.\d+)(?![\deE])/g;

/** Returns a problem with the status 400 for a count of `1.000`, which is 1 after parsing. */
export function ambiguousCountIn(json: string): ProblemError | undefined {
  for (const [, field, number = ''] of json.matchAll(COUNT_WITH_DOT)) {
    const error = ambiguityOf(number, `the value ${number} of ${field}`);
    if (error === undefined) continue;
    return new ProblemError({ status: 400, detail: error.message, hint: error.hint });
  }
  return undefined;
}

/** Returns the JSON with each count such as `20.00` as a string, because it is 20 after parsing. */
export function withDecimalCountsQuoted(json: string): string {
  return json.replace(COUNT_WITH_DOT, '"$1":"$2"');
}

/**
 * Prepares a new override for its checks. Each rate that the stored override has, too, gets its
 * canonical form, so that a record with `$1.500/1mo` can be read, edited and written back.
 */
export function withStoredRatesCanonical(
  value: OverrideRecord,
  stored: OverrideRecord | undefined,
): OverrideRecord {
  if (value.rate === undefined || stored?.rate === undefined) return value;

  const storedRates = new Set([stored.rate].flat());
  const rate = [value.rate].flat().map((text) => {
    const parsed = storedRates.has(text) ? parseRate(text) : undefined;
    return parsed === undefined ? text : formatRate(parsed);
  });
  return { ...value, rate };
}
