/** Suggests the name that was probably meant, for messages about unknown names. */
import { distance } from 'fastest-levenshtein';

/** Bounds the time for a configuration with thousands of unknown and of known names. */
const MAX_CANDIDATES = 500;
const MAX_WORD_LENGTH = 200;
const CHARACTERS_PER_EDIT = 3;
/** A hint lists at most this many candidates, which is enough for all commands. */
const MAX_LISTED = 20;

/**
 * The candidate that `word` is probably a misspelling of, if any. They may differ in case, `-` and
 * `_`, and in one edit per three characters (Levenshtein distance; swapped letters count as one
 * edit).
 */
export function suggest(word: string, candidates: Iterable<string>): string | undefined {
  const wanted = simplified(word);
  if (wanted.length === 0 || wanted.length > MAX_WORD_LENGTH) return undefined;

  const maxEdits = Math.max(1, Math.floor(wanted.length / CHARACTERS_PER_EDIT));
  let best: string | undefined;
  let fewestEdits = maxEdits + 1;
  let compared = 0;
  for (const candidate of candidates) {
    if (compared === MAX_CANDIDATES) break;
    compared++;

    const known = simplified(candidate);
    const edits = editsBetween(wanted, known);
    if (edits < fewestEdits && edits < known.length) {
      best = candidate;
      fewestEdits = edits;
    }
  }
  return best;
}

/** A hint for messages: `did you mean "x"?`, or a list of the candidates if none is similar. */
export function didYouMean(word: string, candidates: readonly string[]): string {
  const near = suggest(word, candidates);
  if (near !== undefined) return `did you mean "${near}"?`;
  if (candidates.length === 0) return 'none is defined';

  const shown = candidates.slice(0, MAX_LISTED).join(', ');
  return `known: ${shown}${candidates.length > MAX_LISTED ? ', …' : ''}`;
}

/** Removes the differences that do not count as edits: case and separators. */
function simplified(word: string): string {
  return word.toLowerCase().replace(/[-_ .]/g, '');
}

function editsBetween(a: string, b: string): number {
  const edits = distance(a, b);
  const isSwap = edits === 2 && sortedLetters(a) === sortedLetters(b);
  return isSwap ? 1 : edits;
}

function sortedLetters(word: string): string {
  return [...word].sort().join('');
}
