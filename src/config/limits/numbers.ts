/** Reads the rates that users enter, and refuses counts whose dot may separate thousands. */
import { hintForAmbiguous, IS_AMBIGUOUS } from '../../base/ambiguous-numbers.ts';
import type { Rate } from '../../base/vocabulary/rates.ts';
import { parseRate, RATE_HINT } from '../../base/vocabulary/rates.ts';
import type { ErrorDescription } from '../config-errors.ts';
import type { ParseResult } from '../parse-result.ts';

/** The code of the error for a number such as `1.000`. */
export const AMBIGUOUS_NUMBER = 'ambiguous-number';

/** Replaces the hint for an ambiguous number whose digits must not be shown. */
export const AMBIGUOUS_HINT =
  'write thousands without a separator, and dollars with two or four decimal places';

/**
 * Returns the error for a number such as `1.000`, or a rate such as `$1.500/1mo`. Returns
 * `undefined` for any other text.
 *
 * @param shown what the message calls the value
 */
export function ambiguityOf(text: string, shown: string): ErrorDescription | undefined {
  const [, amount = '', window = ''] = /^([^/]*)(\/\d*[a-z]{1,2})?$/.exec(text) ?? [];
  const hint = hintForAmbiguous(amount, window);
  if (hint === undefined) return undefined;
  return { code: AMBIGUOUS_NUMBER, message: `${shown} ${IS_AMBIGUOUS}`, hint };
}

/**
 * Reads a new rate, at any entrance. Stored rates are read by `parseRate`, which accepts more.
 *
 * @param shown what errors call the value
 */
export function readRate(text: string, shown: string): ParseResult<Rate> {
  const ambiguity = ambiguityOf(text, shown);
  if (ambiguity !== undefined) return { error: ambiguity };

  const rate = parseRate(text);
  if (rate !== undefined) return { value: rate };
  return { error: { code: 'bad-rate', message: `${shown} is not a rate`, hint: hintFor(text) } };
}

function hintFor(rate: string): string {
  if (/^\$?[0.]+\//.test(rate)) {
    return 'the minimum count is 1; to refuse requests, write deny: true in place of rate';
  }

  const isMeantAsMoney = /[$€£]|usd/i.test(rate);
  return isMeantAsMoney
    ? 'use US dollars with up to six decimal places, such as $50/1mo or $0.50/1d'
    : RATE_HINT;
}
