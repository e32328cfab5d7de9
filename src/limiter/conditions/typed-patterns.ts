/**
 * Frameworks convert a parameter to the type that the application declares. FastAPI and Spring read
 * `042` as 42, and `yes` as true. A pattern that is an integer or a boolean must cover these
 * spellings, or they would escape `match`. All texts here are decoded and in lower case.
 */

const TYPED_PATTERN = /^(?:-?\d+|true|false)$/;
/** Captures the sign and the digits. Python and Ruby allow `_` between digits. */
const DECIMAL = /^([+-]?)(\d[\d_]*)(?:\.0*)?$/;
/** Captures the digits of a number with up to 64 bits, which Spring accepts in this form. */
const HEXADECIMAL = /^(?:0x|#)0*([\da-f]{1,16})$/;
const LEADING_ZEROS = /^0+/;

/** The spellings that Pydantic accepts, which include those of Spring, PHP and Go. */
const TRUE_SPELLINGS: ReadonlySet<string> = new Set(['true', '1', 't', 'y', 'yes', 'on']);
const FALSE_SPELLINGS: ReadonlySet<string> = new Set(['false', '0', 'f', 'n', 'no', 'off']);

/** Returns whether a pattern is an integer or a boolean. */
export function isTypedPattern(pattern: string): boolean {
  return TYPED_PATTERN.test(pattern);
}

/** Returns the patterns that mean the same integer or boolean as a value. */
export function typedPatternsOf(value: string): readonly string[] {
  if (TRUE_SPELLINGS.has(value)) return ['true', '1'];
  if (FALSE_SPELLINGS.has(value)) return ['false', '0'];

  const integer = canonicalInteger(value);
  return integer === undefined ? [] : [integer];
}

/** Returns the usual spelling of an integer. It stays a text, because IDs can exceed 2^53. */
function canonicalInteger(value: string): string | undefined {
  const hexDigits = HEXADECIMAL.exec(value)?.[1];
  if (hexDigits !== undefined) return BigInt(`0x${hexDigits}`).toString();

  const [, sign, written] = DECIMAL.exec(value) ?? [];
  if (written === undefined) return undefined;

  const digits = written.replaceAll('_', '').replace(LEADING_ZEROS, '');
  if (digits === '') return '0';
  return sign === '-' ? `-${digits}` : digits;
}
