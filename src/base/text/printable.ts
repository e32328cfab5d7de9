/** Makes text that clients control safe to show in a terminal or on a page. */

/** Matches characters that move the cursor, are invisible, or change the writing direction. */
const CONTROLS = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Cs}]/gu;

/** Finds out quickly that most JSON needs no additional escapes. */
const BEYOND_PRINTABLE_ASCII = /[^\n -~]/;

/** Replaces each control character by the replacement character of Unicode. */
export function printable(text: string): string {
  return text.replace(CONTROLS, '\ufffd');
}

/**
 * Replaces the characters that a terminal executes, including line breaks. Unlike
 * {@link printable}, it keeps the invisible characters that names in some scripts need.
 */
export function withoutTerminalControls(text: string): string {
  return text.replace(/\p{Cc}/gu, '\ufffd');
}

/** Replaces each control character by its escape in JSON, such as `\u001b`. */
export function escapeControls(text: string): string {
  return text.replace(CONTROLS, (character) => character.split('').map(escapeCodeUnit).join(''));
}

/**
 * Returns a value as JSON without control characters. `JSON.stringify` alone keeps those beyond
 * ASCII, such as U+009B, which starts a command of a terminal.
 *
 * @param indent the spaces for each level; without it, the result has one line
 */
export function printableJson(value: object | string, indent?: number): string {
  const json = JSON.stringify(value, undefined, indent);
  if (!BEYOND_PRINTABLE_ASCII.test(json)) return json;
  return json.split('\n').map(escapeControls).join('\n');
}

function escapeCodeUnit(unit: string): string {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
