/**
 * The checks of a new entry of `block` or `exempt`, and of the key of a new override. The file, the
 * admin API and the commands share them. Errors do not contain values, which may be credentials.
 */
import { HASHED } from '../../base/text/key-format.ts';
import { percentDecoded } from '../../base/text/percent-decoding.ts';
import type { ClientPattern, KeySource } from '../keys/key-sources.ts';
import { formatPart, formatSource, isCredential, readSource } from '../keys/key-sources.ts';
import type { ListingError } from '../keys/user-agent-patterns.ts';
import { isCrawlerName, wildcardErrorOf } from '../keys/user-agent-patterns.ts';
import type { ParseResult } from '../parse-result.ts';
import { copiedKeyErrorOf } from './copied-keys.ts';
import { strayTextErrorOf } from './stray-text.ts';

/** One part of the key of an override, with the source to which its value belongs. */
export interface OverridePart extends ClientPattern {
  /** Whether the part names its source, as in `jwt:sub=42`. Otherwise it is the first source. */
  readonly isNamed: boolean;
}

/** Returns why a new entry would not apply to the intended client, or `undefined` if it would. */
export function listingErrorOf(
  list: 'block' | 'exemption',
  client: ClientPattern,
  limits: Parameters<typeof copiedKeyErrorOf>[1],
): ListingError | undefined {
  return (
    wildcardErrorOf(list, client) ??
    copiedKeyErrorOf(client, limits) ??
    strayTextErrorOf(client) ??
    cgiNameErrorOf(client) ??
    (list === 'block' ? crawlerNameErrorOf(client) : undefined)
  );
}

/** PHP, Django and nginx show the header `X-API-Key` as `HTTP_X_API_KEY`. */
function cgiNameErrorOf({ source, value }: ClientPattern): ListingError | undefined {
  if (source.kind !== 'header' || !source.name.startsWith('http_')) return undefined;

  const name = source.name.slice('http_'.length).replaceAll('_', '-');
  if (!isCredential({ kind: 'header', name }) || HASHED.test(value)) return undefined;
  return {
    message: 'this is the name of a variable in the application, and not of a header',
    hint: `write header:${name}; if clients really send this header, use the hash of the key`,
  };
}

/** The user agent of a crawler has a version and a URL around its name. */
function crawlerNameErrorOf({ source, value }: ClientPattern): ListingError | undefined {
  if (formatSource(source) !== 'header:user-agent' || !isCrawlerName(value)) return undefined;
  return {
    message: 'a value without * must be the whole user agent, but this is only the name of a bot',
    hint: 'put * around the name, as in *GPTBot*; for exactly this user agent, use its hash',
  };
}

/** Reads one part of the key of an override. It fails if the part names none of `sources`. */
export function readOverridePart(
  text: string,
  sources: readonly KeySource[],
): ParseResult<OverridePart> {
  const equals = text.indexOf('=');
  const name = equals === -1 ? '' : percentDecoded(text.slice(0, equals));
  const isAnyCredential = name === 'credential';
  const isNamed = isAnyCredential || typeof readSource(name) === 'object';
  const fits = (each: KeySource): boolean =>
    isAnyCredential ? isCredential(each) : formatSource(each) === name;

  const source = isNamed ? sources.find(fits) : sources[0];
  const value = isNamed ? text.slice(equals + 1) : text;
  if (source !== undefined) return { value: { source, value, isNamed } };

  const message = `the key names another source, but this limit counts by ${formatPart(sources)}`;
  const hint = 'use a value from that source, or write %3D for a = that belongs to the value';
  return { error: { code: 'idle-override', message, hint } };
}
