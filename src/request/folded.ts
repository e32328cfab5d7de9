/** Gives all spellings that some server or database treats as the same string one form. */

/**
 * Normalization sorts each run of combining marks, in quadratic time, so it gets a text in pieces.
 * No language has more than 30 marks in a row (Unicode Standard Annex 15, section 13).
 */
const NORMALIZED_PIECE = /.{1,32}/gsu;

/**
 * A text as the most lenient servers and databases compare it: without case, accents and invisible
 * characters.
 */
export function folded(text: string): string {
  return foldedPiece(text).trim();
}

/** Like {@link folded}, for a piece of a text. Spaces at its ends stay. */
export function foldedPiece(text: string): string {
  if (/^[!-~]*$/.test(text)) return text.toLowerCase();
  // Finding invisible characters is slow, so it comes before decomposition lengthens the text.
  const visible = text.replace(/\p{C}/gu, '');
  if (!/[^\0-\x7f]/.test(visible)) return visible.toLowerCase();

  const decomposed = visible.replace(NORMALIZED_PIECE, (it) => it.normalize('NFKD'));
  const plain = decomposed.replace(/[\u0300-\u036f]/g, '');
  // `ı` and `i` differ in lower case only.
  return plain.toUpperCase().toLowerCase();
}

/** A name as the most lenient servers read it: up to a zero byte, and without punctuation. */
export function foldedName(name: string): string {
  return /^[a-z]*$/.test(name) ? name : folded(name.replace(/\0.*|[^\p{L}\p{N}\p{M}]/gsu, ''));
}
