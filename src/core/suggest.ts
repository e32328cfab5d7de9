import { distance } from 'fastest-levenshtein';

const plain = (word: string): string => word.toLowerCase().replace(/[-_ .]/g, '');

/**
 * Bounds the time for thousands of unknown names in a configuration with thousands of known ones.
 */
const MAX_CANDIDATES = 500;
const letters = (word: string): string => [...word].sort().join('');

/**
 * The candidate that `word` is probably a misspelling of, if any. They may differ in case, `-` and
 * `_`, and in one edit per three characters (Levenshtein distance; swapped letters count as one
 * edit).
 */
export function suggest(word: string, candidates: Iterable<string>): string | undefined {
  const wanted = plain(word);
  if (wanted.length === 0 || wanted.length > 200) return undefined;
  let best: string | undefined;
  let bestDistance = Math.max(1, Math.floor(wanted.length / 3)) + 1;
  let looked = 0;
  for (const candidate of candidates) {
    if (++looked > MAX_CANDIDATES) break;
    const known = plain(candidate);
    const edits = distance(wanted, known);
    const d = edits === 2 && letters(wanted) === letters(known) ? 1 : edits;
    if (d < bestDistance && d < known.length) {
      best = candidate;
      bestDistance = d;
    }
  }
  return best;
}

/** A hint for messages: `did you mean "x"?`, or a list of the candidates if none is similar. */
export function didYouMean(word: string, candidates: readonly string[]): string {
  const near = suggest(word, candidates);
  if (near !== undefined) return `did you mean "${near}"?`;
  if (candidates.length === 0) return 'none is defined';
  const shown = candidates.slice(0, 16).join(', ');
  return `known: ${shown}${candidates.length > 16 ? ', …' : ''}`;
}
