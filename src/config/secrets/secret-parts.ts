/**
 * Recognizes secrets in settings that are not meant to hold any, and whose errors quote their
 * value. A secret gets there if it is pasted into the wrong line, or if YAML joins a misindented
 * line to the value above it. A password that looks like a word, without a name before it, cannot
 * be recognized.
 */

/** A piece of a value that must not be shown, and the text that errors show instead. */
export interface SecretPart {
  readonly text: string;
  readonly replacement: string;
}

const HIDDEN = '***';
const CREDENTIAL_NAME = '(?:(?:api)?key|token|secret|passw(?:or)?d|authorization)';

/** Each pattern captures the text that introduces a secret. The rest of its match is the secret. */
const INTRODUCED_SECRETS: readonly RegExp[] = [
  // The user and the password of a URL
  /(:\/\/).{1,1000}(?=@)/s,
  // A client, as in `header:x-api-key=…`
  /((?:header|query|cookie):[\w.-]{1,100}=).+/s,
  // A setting or a header, as in `password:…`. Errors show the default of a variable as `:-…`.
  new RegExp(`((?<![a-z])${CREDENTIAL_NAME}[:=])(?!-…).+`, 'is'),
  // A setting without its colon
  new RegExp(String.raw`((?<!\S)${CREDENTIAL_NAME} ).+`, 'is'),
  /(\b(?:Bearer|Basic) ).+/s,
  // An entry of a list that has been joined to the line above it
  /( - ).+/s,
];

/** Matches a word of the length and the characters of a generated secret. */
const LONG_WORD = /[\w+/=.-]{16,}/g;
/** Matches each place where letters and digits alternate, or where the case goes up. */
const CHANGE_OF_KIND = /\d(?=[A-Za-z])|[A-Za-z](?=\d)|[a-z](?=[A-Z])/g;
/** 32 random hexadecimal digits have 15 changes on average, and `eu-west1-tier2` has 2. */
const MIN_CHANGES_IF_RANDOM = 5;
/** With more random words, the whole value is hidden, so that the work stays linear. */
const MAX_RANDOM_WORDS = 10;

/** Returns the parts of a value that look like secrets. Most values have none. */
export function secretPartsOf(value: string): SecretPart[] {
  const parts: SecretPart[] = [];
  for (const pattern of INTRODUCED_SECRETS) {
    const [text, introduction] = pattern.exec(value) ?? [];
    if (text !== undefined) parts.push({ text, replacement: introduction + HIDDEN });
  }
  const randomWords = value.match(LONG_WORD)?.filter(looksRandom) ?? [];
  if (randomWords.length > MAX_RANDOM_WORDS) return [{ text: value, replacement: HIDDEN }];
  for (const word of randomWords) parts.push({ text: word, replacement: HIDDEN });

  // Parts can overlap. Replacing a short part first would keep the long one from matching.
  return parts.sort((a, b) => b.text.length - a.text.length);
}

/** Replaces each of these parts in a text, which may be the value itself or a message about it. */
export function withoutParts(text: string, parts: readonly SecretPart[]): string {
  return parts.reduce((rest, part) => rest.replaceAll(part.text, () => part.replacement), text);
}

function looksRandom(word: string): boolean {
  // The paths of temporary files and of volumes contain random names.
  if (/^\.{0,2}\//.test(word)) return false;
  return (word.match(CHANGE_OF_KIND)?.length ?? 0) >= MIN_CHANGES_IF_RANDOM;
}
