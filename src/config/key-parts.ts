/**
 * Reads the parts of keys in settings. The name of a query parameter, a field or a claim can have
 * any character, so `body:username, ip` would be one valid name, which no request has. Settings
 * therefore write such a name with `%2C` and `%20`. The IDs of stored records have no such escapes,
 * and are read by `readKeyPart` alone.
 */
import type { ParseResult } from './addresses.ts';
import type { KeySource } from './key-sources.ts';
import { readKeyPart, readSource } from './key-sources.ts';

/** Separates the parts of a key that is written as one string. */
export const PART_SEPARATOR = ',';

/** Matches what people put between two parts. YAML puts a space there if a dash is missing. */
const JOINERS = /[\s+&;]+/;
const ESCAPED_SEPARATOR = /%2[0C]/gi;

/** Reads one part of a key, and refuses a name that continues with another part. */
export function readWrittenKeyPart(text: string): ParseResult<readonly KeySource[]> {
  if (text.includes(PART_SEPARATOR)) {
    const hint = 'use | between alternatives, or one entry of a list for each part of a key';
    return severalParts(text, `${hint}; write %2C for a comma in a name`);
  }

  const part = readKeyPart(text);
  if ('error' in part) return part;
  if (!part.value.some(continuesWithSource)) return { value: part.value.map(withDecodedName) };

  const hint = 'use a comma between the parts of a key, or | between alternatives';
  return severalParts(text, `${hint}; write %20 for a space in a name`);
}

function continuesWithSource(source: KeySource): boolean {
  if (!('name' in source)) return false;
  const [, ...laterWords] = source.name.split(JOINERS);
  return laterWords.some((word) => typeof readSource(word) === 'object');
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
