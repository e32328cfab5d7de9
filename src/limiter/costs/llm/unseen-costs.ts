/**
 * Recognizes the calls that can cost far more than their text and their maximum suggest: a model
 * may read a document of 500 pages, or call another model, and then answer in 100 tokens.
 *
 * The signs are deep in messages and tools, so the JSON is searched as text. Quotes in a prompt are
 * escaped, and match no sign. The result only sizes a reservation: a client that hides a sign by
 * escapes of its own still pays the real cost in the end.
 */
import type { Buffer } from 'node:buffer';

/** Of a larger body, only the beginning and the end are searched, for at most about 2 ms. */
const SEARCHED_BYTES = 262_144;

/** The beginnings of string values that are signs, by the name of their member. */
const SIGNS: readonly (readonly [name: string, value: string])[] = [
  // Input that the provider has stored, or will fetch.
  ['file_?ur[il]|cached_?content|conversation', ''],
  ['previous_(?:response|interaction|message)_id', ''],
  // Documents, sound and video. An image has few tokens.
  ['type', '(?:input_)?(?:file|document|audio|video)(?:_url)?"'],
  ['mime_?type', 'application/pdf|audio/|video/'],
  ['format', 'pdf"|mp4"'],
  // Tools that the provider runs, with additional calls of a model.
  ['type', 'advisor_|compact|mcp|image_generation|code_(?:execution|interpreter)'],
  ['type', 'web_(?:search|fetch)|file_search'],
];
const MEMBERS = SIGNS.map(([name, value]) => `(?:${name})"\\s*:\\s*"(?:${value})`);
const SIGN = new RegExp(`"(?:${MEMBERS.join('|')})`, 'i');

/** Whether a JSON body brings in input that it does not show as text, or tools of the provider. */
export function hasUnseenCosts(content: Buffer): boolean {
  const tailStart = Math.max(0, content.length - SEARCHED_BYTES);
  if (SIGN.test(content.toString('latin1', tailStart))) return true;
  return tailStart > 0 && SIGN.test(content.toString('latin1', 0, SEARCHED_BYTES));
}
