/** Says which names of teams a person would take for the same name. */

/** Matches the spaces in a name, and a punctuation mark at its end. */
const EASILY_OVERLOOKED = /\s|[.,;:]$/g;

/**
 * Returns a string that is equal for names that look alike, such as `ACME Inc.` and `acme inc`, or
 * `00417` and `417`. Such names are still different teams, each with its own quota and invoice.
 */
export function lookOfTeam(name: string): string {
  const look = name.normalize('NFKC').toLowerCase().replace(EASILY_OVERLOOKED, '');
  return /^0\d+$/.test(look) ? String(BigInt(look)) : look;
}

/** Returns whether two names are one number, which a spreadsheet saves in only one spelling. */
export function isSameNumber(a: string, b: string): boolean {
  return /\d/.test(a) && Number(a) === Number(b);
}

/** Returns the warning about a new team whose name has the look of another team's name. */
export function lookAlikeWarning(name: string, other: string): string {
  return (
    `the team ${name} looks like the team ${other}, but is a separate team with its own quota ` +
    'and invoice (if you meant that team, use its name)'
  );
}
