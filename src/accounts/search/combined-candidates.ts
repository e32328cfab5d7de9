/**
 * Finds the keys with several parts that the text of a search may mean, such as `192.0.2.7,alice`.
 *
 * A search does not say which limit it means. If one limit counts by `[ip, header:x-api-key]` and
 * another by `[ip, jwt:sub]`, the second limit would look up an API key in plain text. This file
 * therefore marks each reading that could reveal a secret.
 */

import { isUnexplainedText } from '../../admin/bare-values.ts';
import { KNOWN_METHODS } from '../../base/network/http.ts';
import type { Config, LimitConfig } from '../../config/config.ts';
import { withAlternatives } from '../../config/config.ts';
import type { KeySource } from '../../config/keys/key-sources.ts';
import { formatSource } from '../../config/keys/key-sources.ts';
import { clientId } from '../../customers/client-id.ts';
import { hashInUseOf } from '../../customers/key-owners.ts';
import { hasRecord, isKnownTeam } from '../../customers/known-clients.ts';
import type { Records } from '../../customers/records/records.ts';
import { keysMeantBy } from '../../limiter/inspection/key-admin.ts';
import { isSecret, KeyReader } from '../../request/keys/key.ts';
import type { Candidate } from '../names/resolve-name.ts';

/** A key of one limit. Unlike other IDs, its ID can contain a credential. */
export interface CombinedCandidate extends Candidate {
  readonly limit: string;
  /** If this is true, the ID must not reach a store, unless it is known to be a key already. */
  readonly mayRevealSecret: boolean;
}

/** One way to read the parts of the text, or the first of them. */
interface Reading {
  readonly parts: readonly string[];
  readonly mayRevealSecret: boolean;
}

/** Returns the keys that the text may be in each of the limits. */
export function combinedCandidates(
  text: string,
  limits: readonly LimitConfig[],
  config: Config,
  records: Records,
): CombinedCandidate[] {
  const texts = text.split(',');
  if (texts.length === 1) return [];

  const fits = ({ key }: LimitConfig): boolean => key.length === texts.length;
  const allFitting = [...config.limits.values()].filter(fits);
  const isHashedAt = texts.map((_, i) => allFitting.some(({ key }) => key[i]?.some(isSecret)));

  function readingsOfPart(sources: readonly KeySource[], position: number): Reading[] {
    const [first] = sources;
    const value = texts[position] ?? '';
    if (first === undefined || !isUnexplainedText(value, sources)) {
      return [{ parts: [value], mayRevealSecret: false }];
    }

    const id = first.kind === 'ip' ? undefined : clientId({ source: first, value });
    const isRecorded = id !== undefined && (hasRecord(id, records) || isKnownTeam(id, records));
    const isHarmless = isRecorded || (hasFormOf(first, value, config) ?? !isHashedAt[position]);
    const withSecretSource = sources.filter(isSecret).map((source) => ({
      parts: [`${formatSource(source)}=${value}`],
      mayRevealSecret: false,
    }));
    return [{ parts: [value], mayRevealSecret: !isHarmless }, ...withSecretSource];
  }

  return limits.filter(fits).flatMap((limit) => {
    const reader = KeyReader.ofLimit(limit, hashInUseOf(records));
    const readings = limit.key.map(readingsOfPart).reduce(combine);
    return readings.flatMap(({ parts, mayRevealSecret }) =>
      keysMeantBy(parts.join(','), reader).map((plainKey) => ({
        id: reader.idOf(plainKey),
        matchedBy: 'value' as const,
        plainKey,
        limit: limit.name,
        mayRevealSecret,
      })),
    );
  });
}

/**
 * Returns whether a text such as `jwt:sub=42,abc`, which also reads as one value of that source,
 * may have a secret after a comma.
 */
export function mayEndWithSecret(text: string, source: KeySource, { limits }: Config): boolean {
  const partCount = text.split(',').length;
  if (isSecret(source) || partCount === 1) return false;

  return [...limits.values()].some(({ key: [first = [], ...later] }) => {
    const startsWithSource = first.some((each) => formatSource(each) === formatSource(source));
    return startsWithSource && later.length === partCount - 1 && later.flat().some(isSecret);
  });
}

/** Appends each reading of the next part to each reading of the earlier parts. */
function combine(earlier: readonly Reading[], next: readonly Reading[]): Reading[] {
  return earlier.flatMap((start) =>
    next.map((end) => ({
      parts: [...start.parts, ...end.parts],
      mayRevealSecret: start.mayRevealSecret || end.mayRevealSecret,
    })),
  );
}

/**
 * Returns whether a text that is not an IP address has the form of the source's values, or
 * `undefined` if those values can have any form.
 */
function hasFormOf({ kind }: KeySource, text: string, { routes }: Config): boolean | undefined {
  switch (kind) {
    case 'ip':
      return false;
    case 'global':
      return text === 'global';
    case 'method':
      return KNOWN_METHODS.has(text);
    case 'path':
      return text.startsWith('/');
    case 'route':
      return withAlternatives(routes).some(({ name }) => name === text);
    case 'country':
      return /^[a-z]{2}$/i.test(text);
    case 'asn':
      return /^(?:AS)?\d{1,10}$/i.test(text);
    default:
      return undefined;
  }
}
