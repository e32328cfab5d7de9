/**
 * Finds patterns of conditions and overrides that cannot match the path, host or method that their
 * author meant. These patterns are globs: only `*` has a meaning, and it can stand anywhere.
 * Messages do not quote a pattern, because a path can contain a secret.
 */
import { FOREIGN_SYNTAX, PATH_LIST } from '../../base/text/patterns.ts';
import type { KeySource } from '../config.ts';
import { formatPart, isCredential } from '../keys/key-sources.ts';
import { strayTextErrorOf } from '../mistakes/stray-text.ts';
import { readMethod } from '../routes/methods.ts';

/** Why no key can match a pattern, and how to fix it. */
export interface PatternMismatch {
  readonly reason: string;
  readonly hint: string | undefined;
}

type PatternSetting = 'match' | 'except' | 'overrides';

/** What the patterns for a source look like, if all of its values have one form. */
const VALUE_FORMS: ReadonlyMap<string, { readonly pattern: RegExp; readonly example: string }> =
  new Map([
    ['path', { pattern: /^[/*][^?]*$/, example: '/login or /static/*' }],
    ['host', { pattern: /^(?:[a-z\d*._~-]+|\[[\da-f*:.]+\])$/, example: 'shop.example.com' }],
    ['method', { pattern: /^[A-Z\d_*-]+$/, example: 'GET, or [GET, HEAD]' }],
    ['asn', { pattern: /^(?:[\d*]+|unknown)$/, example: '15169, or unknown' }],
    ['country', { pattern: /^(?:[A-Z*]{2}|\*|unknown)$/, example: 'DE, or unknown' }],
  ]);

/**
 * Matches `.*` where it is probably a regular expression: in `/admin/.*`, `/admin.*` and
 * `/.*.php`, but not in `/app.*.js` or `/static/*.*`. No regular expression starts with `*`.
 */
const ANY_TEXT_OF_REGEX = /^(?!\*).*?(?:\/\.\*|(?<!\*)\.\*(?![\w.-]))/s;
/** Matches a repeated slash or a dot segment. Sluice removes both before it compares a path. */
const NOT_NORMALIZED = /^(?=\/).*?\/(?:\/|\.\.?(?:\/|$))/s;
/** Matches the source at the start of an ID, as in `host=example.com`. */
const TAGGED = /^[a-z]+=/;
/** Matches an empty label, as in `.example.com`, `.*.example.com` or `example.com.`. */
const EMPTY_LABEL = /^\.|\.\.|\.$/;

/** Matches the characters with a foreign meaning that a path need not encode. */
const PLAIN_IN_PATHS = /[:+$]/;
const ONE_PATH_EACH = 'write each path as an entry of its own';

/** A word such as `dev`, `eu-west*` or `v2`. IDs and secrets, such as `auth0|5f7c`, have others. */
const WORD = String.raw`\*?[a-z][a-z_./*-]*(?:\d{1,2}\*?)?`;

/** The operators of other products, which are ordinary characters in a pattern. */
const OPERATORS: readonly (PatternMismatch & { readonly pattern: RegExp })[] = [
  {
    pattern: new RegExp(String.raw`^\(?${WORD}(?: ?\| ?${WORD})+\)?$`, 'i'),
    reason: '| does not separate alternatives',
    hint: 'use a list, such as [dev, test], or write %7C for a literal |',
  },
  {
    pattern: new RegExp(String.raw`^(?:~\*? ?\^|~\*? |\^(?:\(|${WORD}\$?$))`, 'i'),
    reason: 'it looks like a regular expression, but only * has a special meaning',
    hint: 'write * for any text, as in dev*, or %7E for a literal ~ and %5E for a literal ^',
  },
  {
    pattern: new RegExp(`^!=? ?${WORD}$`, 'i'),
    reason: '! does not negate a pattern',
    hint: 'move the pattern from match to except or the other way, or write %21 for a literal !',
  },
];

/** Compares a pattern of a condition with the form that all values of its source have. */
export function mismatchInForm(
  pattern: string,
  part: readonly KeySource[],
  setting: PatternSetting,
): PatternMismatch | undefined {
  const source = formatPart(part);
  const form = VALUE_FORMS.get(source);
  if (form === undefined || pattern.startsWith('sha256=')) return undefined;

  const hint = `write it like ${form.example}`;
  if (!new RegExp(form.pattern, 'i').test(pattern)) {
    return { reason: `${source} never has this form`, hint };
  }
  if (setting !== 'match' && !form.pattern.test(pattern)) {
    return { reason: `patterns in "${setting}" are case-sensitive`, hint };
  }

  if (source === 'path') return mistakeInPath(pattern, setting);
  if (source === 'method') return mistakeInMethod(pattern);
  return source === 'host' ? mistakeInHost(pattern) : undefined;
}

/** Finds an operator of another product in a pattern of a condition. */
export function mismatchInOperators(
  pattern: string,
  part: readonly KeySource[],
): PatternMismatch | undefined {
  // A credential can have any form, and Auth0 joins the parts of a subject with `|`.
  if (part.some(isCredential) || formatPart(part).endsWith(':sub')) return undefined;
  return OPERATORS.find((operator) => operator.pattern.test(pattern));
}

/** Like {@link mismatchInForm}, for one part of the key of an override. */
export function mismatchInKeyPart(
  text: string,
  part: readonly KeySource[],
): PatternMismatch | undefined {
  // Keys have other spellings for methods, countries and autonomous systems than conditions.
  const isPathOrHost = ['path', 'host'].includes(formatPart(part));
  return isPathOrHost && !TAGGED.test(text) ? mismatchInForm(text, part, 'overrides') : undefined;
}

/** Finds text that was typed or pasted together with a value of the first of these sources. */
export function mismatchInText(
  value: string,
  [source]: readonly KeySource[],
): PatternMismatch | undefined {
  const error = source && strayTextErrorOf({ source, value });
  return error && { reason: error.message, hint: error.hint };
}

function mistakeInPath(pattern: string, setting: PatternSetting): PatternMismatch | undefined {
  if (PATH_LIST.test(pattern)) {
    return {
      reason: 'it has several paths in one string',
      hint: `${ONE_PATH_EACH}; within one path, write %2C for a comma`,
    };
  }

  if (pattern.endsWith(';')) {
    return {
      reason: 'the semicolon at its end would be a part of the path',
      // Only `match` compares the parameters of a path, which start with a semicolon.
      hint: setting === 'match' ? 'remove it, or write %3B for a literal semicolon' : 'remove it',
    };
  }

  const [foreign] = FOREIGN_SYNTAX.exec(pattern) ?? [];
  if (foreign !== undefined) return mistakeInSyntax(foreign.slice(-1), setting);

  if (ANY_TEXT_OF_REGEX.test(pattern)) {
    return {
      reason: '.* is not a regular expression here, and matches only text that starts with a dot',
      hint: 'write * for any text, as in /admin/*, or %2E* for a literal dot before any text',
    };
  }
  if (!NOT_NORMALIZED.test(pattern)) return undefined;
  return {
    reason: 'paths are compared without repeated slashes and dot segments',
    hint: 'remove them, or write %2F for a slash that clients send percent-encoded',
  };
}

function mistakeInSyntax(character: string, setting: PatternSetting): PatternMismatch {
  const meant = character === '|' ? ONE_PATH_EACH : 'write * for any text, as in /users/*/export';
  // A key has the escapes of its path, encoded again, and their case depends on the upstream.
  const literal =
    setting === 'overrides' && !PLAIN_IN_PATHS.test(character)
      ? 'copy the key from sluice explain'
      : `write %${character.charCodeAt(0).toString(16).toUpperCase()}`;
  return {
    reason: `${character} has no special meaning in a path`,
    hint: `${meant}, or ${literal} for a literal ${character}`,
  };
}

function mistakeInMethod(pattern: string): PatternMismatch | undefined {
  if (pattern.includes('*')) return undefined;

  const reading = readMethod(pattern, 'it');
  if ('value' in reading) return undefined;
  const { message, hint } = reading.error;
  return {
    reason: message,
    hint: `if your application has this method, append *; otherwise, ${hint}`,
  };
}

function mistakeInHost(pattern: string): PatternMismatch | undefined {
  if (pattern === '_') {
    return { reason: '_ does not stand for any host', hint: 'remove host to match any host' };
  }
  if (!EMPTY_LABEL.test(pattern)) return undefined;
  return {
    reason: 'a host has no dot at its start or its end, and no two dots in a row',
    hint: 'write example.com, or "*.example.com" for its subdomains',
  };
}
