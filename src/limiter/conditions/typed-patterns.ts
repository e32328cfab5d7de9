/**
 * Frameworks convert a parameter to the type that the application declares. FastAPI and Spring read
 * `042` as 42, and `yes` as true. A pattern that is an integer or a boolean must cover these
 * spellings, or they would escape `match`.
 */

const INTEGER = /^-?\d+$/;
/** Captures the sign and the digits. Python and Ruby allow `_` between digits. */
const INTEGER_SPELLING = /^([+-]?)(\d[\d_]*)(?:\.0*)?$/;
const LEADING_ZEROS = /^0+/;

/** The spellings that Pydantic accepts, which include those of Spring, PHP and Go. */
const BOOLEAN_SPELLINGS: ReadonlyMap<string, readonly string[]> = new Map([
  ['true', ['1', 't', 'y', 'yes', 'on']],
  ['false', ['0', 'f', 'n', 'no', 'off']],
]);

/**
 * Returns a test for the other spellings of a pattern, or `undefined` if the pattern is neither an
 * integer nor a boolean. The pattern and the tested values are decoded and in lower case.
 */
export function compileTypedPattern(pattern: string): ((value: string) => boolean) | undefined {
  if (INTEGER.test(pattern)) return (value) => canonicalInteger(value) === pattern;

  const spellings = BOOLEAN_SPELLINGS.get(pattern);
  return spellings && ((value) => spellings.includes(value));
}

/** Returns the usual spelling of an integer. It stays a text, because IDs can exceed 2^53. */
function canonicalInteger(value: string): string | undefined {
  const [, sign, written] = INTEGER_SPELLING.exec(value) ?? [];
  if (written === undefined) return undefined;

  const digits = written.replaceAll('_', '').replace(LEADING_ZEROS, '');
  if (digits === '') return '0';
  return sign === '-' ? `-${digits}` : digits;
}
