/** Makes text that clients control safe to show in a terminal or on a page. */

/** Matches characters that move the cursor, are invisible, or change the writing direction. */
const CONTROLS = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Cs}]/gu;

/** Replaces each control character by the replacement character of Unicode. */
export function printable(text: string): string {
  return text.replace(CONTROLS, '\ufffd');
}
