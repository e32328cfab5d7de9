/**
 * Finds text that was typed or pasted together with the value of a client, an override or a
 * condition. Such a value is valid in the notation of keys, but no request has it, so a revoked key
 * would keep working. Errors quote nothing, because the value may be a credential.
 *
 * Only new input is checked. Stored records are read without these checks.
 */
import type { ClientPattern, KeySource } from '../keys/key-sources.ts';
import { formatSource, isCredential, readBlockedClient } from '../keys/key-sources.ts';
import type { ListingError } from '../keys/user-agent-patterns.ts';
import { isUserAgentPattern } from '../keys/user-agent-patterns.ts';
import { isPlaceholder } from '../secrets/secrets.ts';

/** Matches no format character within a word, because some scripts need it there. */
const PADDING = /^[\s\p{Cf}]|[\r\n]|[\s\p{Cf}]$/u;
/** Typographic quotes pair differently in each language: `“a”`, `„a“`, `»a«`. */
const QUOTED = /^(?:(["'`´]).+\1|(?!["'])\p{Quotation_Mark}.+\p{Quotation_Mark})$/u;
/** Matches the start of a regular expression, or of an entry in a map of nginx. */
const START_OF_REGEX = /^(?:\.\*|[~^]|\(\?i\))/;
/** Matches `curl.*`, but neither `Chrome/120.*` nor `com.example.*`. */
const NAME_AND_ANY_TEXT = /^[\w-]*[a-z]\.\*/i;
/** Matches `GPTBot|ClaudeBot`, but not the user agent of an app, such as `Shop|2.1|iOS`. */
const ALTERNATIVE_NAMES = /^\(?[a-z][\w -]*(?:\|[a-z][\w -]*)+\)?$/i;
/** Matches `key1, key2`, but not a scheme with parameters, such as `Digest a=1, b=2`. */
const LIST_OF_KEYS = /^[^\s,]+, /;
/** Matches each word after the first one, and the separator in front of it. */
const LATER_WORDS = /([\s,])([^\s,]+)/g;
/** Matches the name of a header in front of its value, as in `X-API-Key: abc`. */
const HEADER_NAME = /^(?:(?:x-)?api-key|authorization):/i;
/** Matches the usual words in front of a key in any header. */
export const SCHEME = /^(?:bearer|basic|token|api-?key) +/i;
/** Matches any scheme of `Authorization`, with all parameters if it has some: `Digest a=1, b=2`. */
const ANY_SCHEME = /^[\w-]+ +(?:[\w.-]+\*?=[^=\s].*)?/;

const PUNCTUATION_HINT =
  'within a key, write %2C for a comma, %20 for a space and %3D for =, and in a URL write ' +
  'their % as %25; if a key has a semicolon, use its hash';

/** Returns why no request has the value of a client, or `undefined` if nothing is wrong. */
export function strayTextErrorOf(client: ClientPattern): ListingError | undefined {
  return customerTextErrorOf(client) ?? pastedKeyErrorOf(client);
}

/**
 * Like {@link strayTextErrorOf}, but accepts any punctuation in a key. Generated keys can have it,
 * and a customer with a wrong key notices that immediately, whereas a wrong block goes unnoticed.
 */
export function customerTextErrorOf(client: ClientPattern): ListingError | undefined {
  const { source, value } = client;
  const key = isCredential(source) ? value.replace(/^Bearer +/i, '') : undefined;
  if (PADDING.test(value)) {
    return {
      message: 'the value has white space around it, a line break or an invisible character',
      hint: 'remove it, or percent-encode it if it belongs to the value, such as %20 for a space',
    };
  }
  if (hasSecondClient(client) || (key !== undefined && LIST_OF_KEYS.test(key))) {
    return {
      message: 'the value contains several clients',
      hint:
        'give each client an entry of its own, which starts with a dash in YAML; write %20 or ' +
        '%2C for a space or a comma that belongs to the value',
    };
  }
  if (isListOfPatterns(value)) {
    return {
      message: 'the value contains several patterns',
      hint: 'give each pattern an entry of its own, or write %2C for a comma that belongs to it',
    };
  }
  if (isUserAgent(source) && isRegularExpression(value)) {
    return {
      message: 'the value looks like a regular expression, but only * has a special meaning',
      hint:
        'write one pattern such as *GPTBot* for each user agent; in a pattern, percent-encode ' +
        'a literal character, such as %7C for | or %2E for a dot',
    };
  }
  if (isQuoted(key ?? value) && !mayHaveQuotes(client)) {
    return {
      message: 'the quotes around the value would be a part of it',
      hint: 'remove them, or put them around the whole entry; if a key has them, use its hash',
    };
  }
  if (key !== undefined && isPlaceholder(key)) {
    return {
      message: 'the key is a placeholder that has not been replaced',
      hint: `write the key, or \${NAME} in a configuration file; if this is the key, use its hash`,
    };
  }
  return undefined;
}

/** Returns whether a value has quotes of any language, or backticks, around it. */
export function isQuoted(value: string): boolean {
  return QUOTED.test(value);
}

/** Returns whether a key was copied together with the name of its header. */
export function hasHeaderName(key: string): boolean {
  return HEADER_NAME.test(key);
}

/** Finds what is left of the list, the code or the dashboard from which an API key was copied. */
function pastedKeyErrorOf({ source, value }: ClientPattern): ListingError | undefined {
  if (!isCredential(source) || value.includes('*')) return undefined;

  const isAuthorization = formatSource(source) === 'header:authorization';
  const key = value.replace(isAuthorization ? ANY_SCHEME : SCHEME, '');
  if (hasHeaderName(key)) {
    return {
      message: 'the key starts with the name of a header',
      hint: 'write only the key; if the name belongs to the key, use its hash',
    };
  }
  if (/^=|[,;]$/.test(key)) {
    return {
      message: 'the key has punctuation at its start or its end',
      hint: `remove it; ${PUNCTUATION_HINT}`,
    };
  }
  if (/[\s,;]/.test(key)) {
    return {
      message: 'the value contains several keys',
      hint: `give each key an entry of its own; ${PUNCTUATION_HINT}`,
    };
  }
  if (!/…|\.{3}/.test(key)) return undefined;
  return {
    message: 'the key is shortened',
    hint: 'copy the whole key; if the dots belong to the key, use its hash',
  };
}

function isUserAgent(source: KeySource): boolean {
  return formatSource(source) === 'header:user-agent';
}

function isRegularExpression(userAgent: string): boolean {
  if (userAgent.includes('*') && userAgent.includes('|')) return true;
  return [START_OF_REGEX, NAME_AND_ANY_TEXT, ALTERNATIVE_NAMES].some((form) =>
    form.test(userAgent),
  );
}

/** YAML joins an entry without its dash to the previous entry, with a space in between. */
function hasSecondClient({ source, value }: ClientPattern): boolean {
  return Array.from(value.matchAll(LATER_WORDS)).some(({ 1: separator, 2: word = '', index }) => {
    if (word.includes('=')) return 'value' in readBlockedClient(word);

    // A version such as 120.0.0.0 looks like an address, and so does `::`.
    const mayBeVersion = isUserAgent(source) && value[index - 1] !== '*';
    const mayBeAddress = separator !== ',' && /\d/.test(word) && !mayBeVersion;
    return mayBeAddress && 'value' in readBlockedClient(word);
  });
}

/** Recognizes `*a*, *b*` and `a-*|b-*`, but neither `*KHTML, like*` nor `*,*`. */
function isListOfPatterns(value: string): boolean {
  const pieces = value.split(/[,|]/).map((piece) => piece.trim());
  if (pieces.length === 1 || pieces.includes('*')) return false;
  return (
    pieces.every((piece) => piece.startsWith('*')) || pieces.every((piece) => piece.endsWith('*'))
  );
}

/** Quotes belong to an ETag, to a client hint, and to the user agent of some bots. */
function mayHaveQuotes(client: ClientPattern): boolean {
  const { kind } = client.source;
  if (isCredential(client.source) || isUserAgentPattern(client)) return false;
  return kind !== 'jwt' && kind !== 'cookie';
}
