/** What the declarations of all commands share. */
import { Option } from 'commander';
import { usageError } from './program.ts';

/** Ends the process with an exit code. */
export type Exit = (code: number) => never;

/** The description of `--admin`. */
export const ADMIN_HELP =
  'address of the admin listener, as host:port or as an http or https URL ' +
  '(default: 127.0.0.1:9088)';

/**
 * Returns the parser of a flag of a command that changes something. By default, commander ignores
 * all values but the last, and takes the next flag for a value that is missing.
 */
export function single(flag: string): (value: string, previous: string | undefined) => string {
  return (value, previous) => {
    if (previous !== undefined) throw usageError(`${flag} is given twice (give it once)`);
    if (/^--[a-z]/.test(value)) throw usageError(`${flag} has no value (another flag follows it)`);
    return value;
  };
}

/** Creates the flag `--expires` of a block or an override, which is an alternative to `--for`. */
export function expiresOption(subject: string): Option {
  return new Option(
    '--expires <time>',
    `when ${subject} ends, such as 2030-01-31T18:00:00Z; a date alone means the start of that ` +
      'day in UTC; use instead of --for',
  )
    .argParser(single('--expires'))
    .conflicts('for');
}

/** Adds a value of a repeatable flag to its earlier values. */
export function collect(value: string, previous: readonly string[] = []): readonly string[] {
  return [...previous, value];
}

/** Matches the error for an unknown word, unless the word is too plain to be an API key. */
const UNKNOWN_WORD =
  /^(error: unknown (?:option|command)) '(?!(?:-?[a-z]{1,10}|--[a-z-]{1,20})').*'/s;

/** The advice that a command's errors show in place of the arguments. */
interface UsageHints {
  readonly tooManyArguments?: string;
  readonly unknownWord?: string;
}

/** Writes an error of commander without the arguments that it repeats, which may be API keys. */
export function writeWithoutKey(
  message: string,
  write: (text: string) => void,
  hints: UsageHints = {},
): void {
  const withHint = (error: string, hint: string | undefined): string =>
    hint === undefined ? error : `${error} (${hint})`;

  if (message.startsWith('error: too many arguments')) {
    write(withHint('error: too many arguments', hints.tooManyArguments));
  } else {
    write(message.replace(UNKNOWN_WORD, withHint('$1', hints.unknownWord)));
  }
}
