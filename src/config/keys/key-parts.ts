/**
 * Reads the parts of keys in settings. The name of a query parameter, a field or a claim can have
 * any character, so `body:username, ip` would be one valid name, which no request has. Settings
 * therefore write such a name with escapes such as `%2C`. The IDs of stored records have no such
 * escapes, and are read by `readKeyPart` alone.
 */

import type { ParseResult } from '../parse-result.ts';
import type { KeySource } from './key-sources.ts';
import { readKeyPart, readSource, SOURCE_PATTERN } from './key-sources.ts';

/** Separates the parts of a key that is written as one string. */
export const PART_SEPARATOR = ',';

/** Matches what people put between two parts. YAML puts a space there if a dash is missing. */
const JOINERS = /[\s+&;]+/;
/** Matches a source after a slash or a colon, as in `username/ip`. */
const APPENDED_SOURCE = new RegExp(`[/:](?:${SOURCE_PATTERN})$`);
const ESCAPED_SEPARATOR = /%(?:2[0CF]|3A)/gi;
const COMMA_HINT = 'use a comma between the parts of a key, or | between alternatives';

/** Reads one part of a key, and refuses a name that continues with another part. */
export function readWrittenKeyPart(text: string): ParseResult<readonly KeySource[]> {
  if (text.includes(PART_SEPARATOR)) {
    const hint = 'use | between alternatives, or one entry of a list for each part of a key';
    return severalParts(text, `${hint}; write %2C for a comma in a name`);
  }

  const part = readKeyPart(text);
  if ('error' in part) return isListOfSources(text) ? severalParts(text, COMMA_HINT) : part;
  if (!part.value.some(continuesWithSource)) return { value: part.value.map(withDecodedName) };

  const escapes = 'in a name, write %20 for a space, %2F for a slash and %3A for a colon';
  return severalParts(text, `${COMMA_HINT}; ${escapes}`);
}

/** Recognizes `ip body:username`, which is not a misspelling of `body:username`. */
function isListOfSources(text: string): boolean {
  const words = text.split(JOINERS).flatMap((word) => word.split('/'));
  return words.length > 1 && words.every(isSource);
}

function isSource(word: string): boolean {
  return typeof readSource(word) === 'object';
}

function continuesWithSource(source: KeySource): boolean {
  if (!('name' in source)) return false;
  const [, ...laterWords] = source.name.split(JOINERS);
  if (laterWords.some(isSource)) return true;

  // Claims have namespaces, as in `custom:country` and `https://example.com/ip`.
  const mayHaveNamespace = source.kind === 'jwt' && !/^sub[/:]/.test(source.name);
  return !mayHaveNamespace && APPENDED_SOURCE.test(source.name);
}

/** The name of a header or a cookie has neither spaces nor commas, but it can contain `%`. */
function withDecodedName(source: KeySource): KeySource {
  if (source.kind !== 'query' && source.kind !== 'body' && source.kind !== 'jwt') return source;
  return { ...source, name: source.name.replace(ESCAPED_SEPARATOR, decodeURIComponent) };
}

function severalParts(text: string, hint: string): ParseResult<never> {
  const message = `"${text}" has several parts in the place of one`;
  return { error: { code: 'bad-key-part', message, hint } };
}
