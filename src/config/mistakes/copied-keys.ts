/**
 * Recognizes keys that an operator has copied from the dashboard or a log, but that name no client:
 * keys with several parts, and shortened hashes. A block or an exemption would take such a key for
 * one value, which no client ever sends.
 */
import { HASHED } from '../../base/text/key-format.ts';
import type { ClientPattern, KeySource } from '../keys/key-sources.ts';
import { formatSource, readSource, SEVERAL_PARTS } from '../keys/key-sources.ts';
import type { ListingError } from '../keys/user-agent-patterns.ts';
import { isUserAgentPattern } from '../keys/user-agent-patterns.ts';

/** The sources of each part of a limit's key. */
type Key = readonly (readonly KeySource[])[];

/** Matches the start of a hash, or the short form in which the dashboard shows a hash. */
const ANY_HASH = /(?:^|[,=])(?:sha256=|[\w-]{8}…)/;
/** Matches a part that ends with too few digits of a hash, or with the dashboard's short form. */
const SHORTENED_HASH = /(?:^|=)(?:sha256=[\w-]{0,21}…?|[\w-]{8}…)$/;
/** Matches several parts in the notation of keys, which is printable ASCII without spaces. */
const JOINED_PARTS = /^(?=.*,)[!-~…]+$/;

/** The error for a hash that is shortened, or has other text around it. */
export const INVALID_HASH: ListingError = {
  message: 'a hash is sha256= followed by exactly 22 characters',
  hint:
    'copy the whole hash, leave out labels and other parts of the key, and write the source ' +
    'once, such as header:x-api-key=sha256=…',
};

/** The error for a value with commas that has the form of a limit's key. */
export const COMBINED_VALUE: ListingError = {
  ...SEVERAL_PARTS,
  hint: `${SEVERAL_PARTS.hint}, or write %2C for a comma that belongs to the value`,
};

/**
 * Returns why a block or an exemption of this client would have no effect, or `undefined` if
 * nothing is wrong. A key that is hashed as a whole looks like any other hash, and passes.
 */
export function copiedKeyErrorOf(
  client: ClientPattern,
  limits: Iterable<{ readonly key: Key }>,
): ListingError | undefined {
  const { value } = client;
  if (HASHED.test(value) || isUserAgentPattern(client)) return undefined;

  const hasParts = JOINED_PARTS.test(value);
  if (ANY_HASH.test(value)) return hasParts ? SEVERAL_PARTS : INVALID_HASH;

  const isCombined = hasParts && Array.from(limits).some(({ key }) => fitsKey(client, key));
  return isCombined ? COMBINED_VALUE : undefined;
}

/**
 * Replaces each part of a value that may be a key with several parts, so that it has no secret
 * anymore, but {@link copiedKeyErrorOf} still has the same result. For example, `abc,jwt:sub=42`
 * becomes `x,jwt:sub=x`. Returns `undefined` for any other value.
 */
export function maskedParts(value: string): string | undefined {
  if (!JOINED_PARTS.test(value)) return undefined;

  const masked = value.split(',').map((part) => {
    if (!part.includes('=')) return 'x';

    const name = part.slice(0, part.indexOf('='));
    return typeof readSource(name) === 'object' ? `${name}=x` : 'x=x';
  });
  return masked.join(',');
}

/** Returns whether a part of a key has a hash that is cut short. A part with `*` is a pattern. */
export function hasShortenedHash(key: string): boolean {
  const exactParts = key.split(',').filter((part) => !part.includes('*'));
  return exactParts.some((part) => SHORTENED_HASH.test(part));
}

/** Returns whether a key has the client's source, and could have produced the client's value. */
function fitsKey({ source, value }: ClientPattern, key: Key): boolean {
  const sources = key.flat().map(formatSource);
  const parts = value.split(',');
  if (parts.length !== key.length || !sources.includes(formatSource(source))) return false;

  // In a key, `=` only follows a source. A subject such as `CN=shop,O=Acme` is therefore one value.
  return parts.every(
    (part) => !part.includes('=') || sources.some((each) => part.startsWith(`${each}=`)),
  );
}

/** Returns the error for a key with a shortened hash, which would count as a plain value. */
export function shortenedHashErrorOf(key: string): ListingError | undefined {
  return hasShortenedHash(key) ? { ...INVALID_HASH, hint: 'copy the whole hash' } : undefined;
}
