/** The types of words, names, paths of files and free text. */

import { suggest } from '../../base/text/suggest.ts';
import { readTimeZone } from '../limits/time-zones.ts';
import type { ParseResult } from '../parse-result.ts';
import { invalid } from '../parse-result.ts';
import type { TypeDefinition } from './type-definition.ts';
import { matching, REFERENCE_SCHEMA, text } from './type-definition.ts';

/** Booleans in YAML 1.1, but not in YAML 1.2. */
const YES_NO: Readonly<Record<string, string>> = {
  yes: 'write true',
  on: 'write true',
  no: 'write false',
  off: 'write false',
};
/** Names appear in headers, metrics, keys and URLs, so only a few characters are valid. */
const NAME = '[A-Za-z0-9][A-Za-z0-9._-]{0,63}';
const KEY_PREFIX = '[A-Za-z0-9:._-]{1,64}';
/** Visible ASCII, which is valid in headers and in keys of the store. */
const VISIBLE = /^[\x21-\x7e]+$/;

export const TEXT_TYPES = {
  boolean: {
    noun: 'true or false',
    schema: () => ({ anyOf: [{ type: 'boolean' }, REFERENCE_SCHEMA] }),
    read: ({ value, shown, fromEnv }) => {
      if (typeof value === 'boolean') return { value };
      if (fromEnv && (value === 'true' || value === 'false')) return { value: value === 'true' };
      return invalid('wrong-type', `expected true or false, found ${shown}`, YES_NO[String(value)]);
    },
  } satisfies TypeDefinition<boolean>,
  word: {
    noun: 'one of the allowed values',
    schema: ({ words }) => ({ anyOf: [{ enum: words }, REFERENCE_SCHEMA] }),
    read: ({ value, shown }, { words = [] }) => {
      const found = words.find((word) => String(word) === String(value));
      if (found !== undefined) return { value: found };
      const near = suggest(String(value), words.map(String));
      const hint =
        near === undefined ? `use one of ${words.join(', ')}` : `did you mean "${near}"?`;
      return invalid('wrong-word', `${shown} is not a valid value here`, hint);
    },
  } satisfies TypeDefinition<string | number>,
  /** The name of an upstream or limit. check-config.ts checks that it exists. */
  reference: text('a name', { read: (value) => ({ value }) }),
  name: text('a name', { pattern: NAME, read: readName }),
  sentinelName: matching(
    'the name of a primary',
    VISIBLE,
    (shown) => `${shown} is not a valid name for a Redis primary`,
  ),
  username: matching('the name of a user', VISIBLE, (shown) => `${shown} is not a valid user name`),
  keyPrefix: text('a string', {
    pattern: KEY_PREFIX,
    read: (value, shown) =>
      isKeyPrefix(value)
        ? { value }
        : invalid(
            'bad-text',
            `${shown} is not a valid key prefix`,
            'use up to 64 letters, digits, : . _ -',
          ),
  }),
  file: text('the path of a file', { read: readFilePath }),
  timeZone: text('a time zone', { read: readTimeZone }),
  body: {
    ...text('a string', { hint: 'put it in quotes', read: (value) => ({ value }) }),
    keepsLineBreaks: true,
  },
  sentence: matching(
    'a string',
    /^(?=.*\S).{1,200}$/s,
    (shown) => `${shown} is empty or too long`,
    'use one line of at most 200 characters',
  ),
};

/** Reads the name of a limit, route, upstream or plan. Errors call the value `shown`. */
export function readName(value: string, shown: string): ParseResult<string> {
  return new RegExp(`^${NAME}$`).test(value)
    ? { value }
    : invalid(
        'bad-name',
        `${shown} is not a valid name`,
        'use up to 64 letters, digits, . _ -, starting with a letter or digit',
      );
}

/** Returns whether a configuration can have this string as a `keyPrefix`. */
export function isKeyPrefix(value: string): boolean {
  return new RegExp(`^${KEY_PREFIX}$`).test(value);
}

/** The start of a PEM file as a Kubernetes Secret holds it. */
const PEM_IN_BASE64 = 'LS0tLS1CRUdJTi';

function readFilePath(value: string, shown: string): ParseResult<string> {
  // The error for a missing file would quote a private key that was pasted in place of its path.
  if (value.includes('-----BEGIN') || value.startsWith(PEM_IN_BASE64)) {
    const hint = 'save it in a file, and write the path of that file';
    return invalid('bad-text', 'this is the content of a PEM file, not a path', hint);
  }
  if (/^[^\0]+$/.test(value)) return { value };
  return invalid('bad-text', `${shown} is not a valid file path`);
}
