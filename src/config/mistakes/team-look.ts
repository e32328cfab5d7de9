/** Says which names of teams a person would take for the same name. */

/** Matches the spaces in a name, and a punctuation mark at its end. */
const EASILY_OVERLOOKED = /\s|[.,;:]$/g;

/**
 * Returns a string that is equal for names that look alike, such as `ACME Inc.` and `acme inc`.
 * Such names are still different teams, each with a quota and an invoice of its own.
 */
export function lookOfTeam(name: string): string {
  return name.normalize('NFKC').toLowerCase().replace(EASILY_OVERLOOKED, '');
}
