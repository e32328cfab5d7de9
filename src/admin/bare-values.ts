/**
 * Keeps an API key from being taken for a claim or another value that Sluice does not hash.
 *
 * A bare value, one without a source, belongs to the first alternative of its part. Under
 * `jwt:sub|header:x-api-key`, a bare API key would therefore name a user, and would be sent to the
 * store in plain text. Bare values are also the notation of users, whose IDs can look like any API
 * key. A read or a reset is therefore refused only if the hash is known as an API key.
 */

import { HASHED } from '../base/text/key-format.ts';
import { percentDecoded } from '../base/text/percent-decoding.ts';
import { readCidr } from '../config/addresses/cidr.ts';
import type { KeySource } from '../config/keys/key-sources.ts';
import { formatSource, isCredential } from '../config/keys/key-sources.ts';
import { possibleIdsOfClient } from '../customers/key-ids.ts';
import { hasRecord } from '../customers/known-clients.ts';
import { isSecret } from '../request/keys/key.ts';
import type { AdminDeps } from './admin-deps.ts';
import { invalid } from './problems.ts';

/** A bare value of a key, read as a value of a later alternative that is hashed. */
interface SecretReading {
  readonly value: string;
  /** The source to which the value belongs by the notation. */
  readonly first: KeySource;
  readonly secret: KeySource;
  /** The whole key, with `secret` written in front of the value. */
  readonly key: string;
}

/**
 * Returns whether one part of a key would stay in plain text, although nothing shows that it is no
 * secret. A source in front of the value shows that, and so does the form of an address or a hash.
 */
export function isUnexplainedText(text: string, sources: readonly KeySource[]): boolean {
  const [first] = sources;
  if (first === undefined || isSecret(first)) return false;
  return !HASHED.test(text) && !namesSource(text, sources) && 'error' in readCidr(text);
}

function namesSource(text: string, sources: readonly KeySource[]): boolean {
  if (!text.includes('=')) return false;

  const name = percentDecoded(text.slice(0, text.indexOf('=')));
  return sources.some((each) =>
    name === 'credential' ? isCredential(each) : name === formatSource(each),
  );
}

/**
 * Checks a key whose counters a request reads or resets. Only records count as evidence here,
 * because any client could otherwise prevent the reset of a user by sending the user's ID as a key.
 *
 * @throws ProblemError 400 if a bare value has a record only as an API key
 */
export function refuseRecordedKey(limit: string, key: string, deps: AdminDeps): void {
  const isRecorded = (source: KeySource, value: string, wholeKey: string): boolean => {
    const override = deps.recordId(limit, wholeKey);
    if (override !== undefined && deps.records.read(override) !== undefined) return true;
    return possibleIdsOfClient({ source, value }).some((id) => hasRecord(id, deps.records));
  };

  const mistake = secretReadingsOf(limit, key, deps).find(
    (reading) =>
      isRecorded(reading.secret, reading.value, reading.key) &&
      !isRecorded(reading.first, reading.value, key),
  );
  if (mistake !== undefined) throw needsSource(mistake);
}

function secretReadingsOf(limit: string, key: string, { config }: AdminDeps): SecretReading[] {
  const parts = config().limits.get(limit)?.key ?? [];
  const texts = parts.length === 1 ? [key] : key.split(',');
  return parts.flatMap((sources, i) => {
    const [first] = sources;
    const value = texts[i];
    if (first === undefined || !value || !isUnexplainedText(value, sources)) return [];

    return sources.filter(isSecret).map((secret) => {
      const withSource = texts.with(i, `${formatSource(secret)}=${value}`);
      return { value, first, secret, key: withSource.join(',') };
    });
  });
}

/** The error does not repeat the value. */
function needsSource({ first, secret }: SecretReading): Error {
  const plain = formatSource(first);
  const hashed = formatSource(secret);
  return invalid(
    `this value is known from ${hashed}, but without a source it would be a value of ${plain}`,
    `write ${hashed}= or ${plain}= in front of the value`,
  );
}
