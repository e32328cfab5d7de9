/**
 * The rules for the name of a team, in a customer's field or in a change of the team. A wrong name
 * either joins strangers in one quota and invoice, or gives a team a second one.
 */
import { invalid } from '../../admin/problems.ts';
import { MISSING_VALUE } from '../../config/mistakes/missing-values.ts';
import { lookAlikeWarning, lookOfTeam } from '../../config/mistakes/team-look.ts';
import type { Records } from '../../customers/records/records.ts';

/** As for the team of a customer. */
export const MAX_TEAM_NAME_LENGTH = 500;

/** Matches invisible characters, but no format character within a word: some scripts need it. */
const INVISIBLE_IN_NAME = /^[\s\p{Cf}]|\p{Cc}|[\s\p{Cf}]$/u;

/** The names of the teams that one request creates, by their look. */
export type NewTeams = Map<string, Set<string>>;

/**
 * Checks the form of a name, which is enough for a removal.
 *
 * @param subject whose team this is, for errors
 * @throws ProblemError 400 if no team can have this name
 */
export function checkFormOfTeam(name: string, subject: string): void {
  if (name === '') {
    throw invalid(`the team of ${subject} is empty`, 'name a team, or leave out the field');
  }
  if (name.length > MAX_TEAM_NAME_LENGTH) {
    throw invalid(`the name of a team has more than ${MAX_TEAM_NAME_LENGTH} characters`);
  }
  if (!INVISIBLE_IN_NAME.test(name)) return;

  throw invalid(
    `the team of ${subject} has white space around it or an invisible character, ` +
      'so it would count as another team',
    'remove that character, which is often the line ending of a file from Windows',
  );
}

/**
 * Checks a name, and returns a warning if it is new and looks like the name of another team.
 *
 * @param created the teams that earlier entries of the same request create. The name is added
 * @throws ProblemError 400 if the name is invalid, or is new and certainly a mistake
 */
export function checkTeamName(
  name: string,
  subject: string,
  { teams }: Records,
  created: NewTeams = new Map(),
): string[] {
  checkFormOfTeam(name, subject);
  if (teams.exists(name)) return [];

  const look = lookOfTeam(name);
  const siblings = created.get(look) ?? new Set();
  if (siblings.has(name)) return [];

  if (MISSING_VALUE.test(name)) {
    throw invalid(
      'the team stands for a missing value, so unrelated customers would share it',
      'leave the team empty, or choose another name',
    );
  }
  refuseOtherAccents(name, (other) => siblings.has(other) || teams.exists(other));

  const other = teams.lookAlikeOf(name) ?? siblings.values().next().value;
  created.set(look, siblings.add(name));
  return other === undefined ? [] : [lookAlikeWarning(name, other)];
}

/** An accent can be a part of its letter, or a separate character, as in files from macOS. */
function refuseOtherAccents(name: string, exists: (name: string) => boolean): void {
  const form = ['NFC', 'NFD'].find((each) => {
    const other = name.normalize(each);
    return other !== name && exists(other);
  });
  if (form === undefined) return;

  throw invalid(
    'another team has the same name, but encodes its accents differently, so the two would not ' +
      'share a quota',
    `copy the name of that team, or convert this name to the Unicode form ${form}`,
  );
}
