/** Quotes output that operators paste into a command. */

/** Matches a string in which no character has a special meaning to a shell. */
const PLAIN = /^[\w%+,./:=@-]+$/;

/** Returns a string as one argument for a POSIX shell, with quotes only if it needs them. */
export function shellWord(text: string): string {
  return PLAIN.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
