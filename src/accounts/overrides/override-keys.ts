/**
 * The rules for the key of an override. A value without a source belongs to the first source of its
 * part. If Sluice does not hash that source, an API key would be stored and logged in plain text.
 */

import { isUnexplainedText } from '../../admin/bare-values.ts';
import { invalid } from '../../admin/problems.ts';
import { countedAddress } from '../../base/network/counted-address.ts';
import { canonicalIp } from '../../base/network/ip-address.ts';
import { untranslated } from '../../base/network/translated-address.ts';
import { HASHED } from '../../base/text/key-format.ts';
import { plural } from '../../base/text/plural.ts';
import type { LimitConfig } from '../../config/config.ts';
import type { KeySource } from '../../config/keys/key-sources.ts';
import { formatPart, formatSource, identifiesClient } from '../../config/keys/key-sources.ts';
import { readOverridePart } from '../../config/mistakes/client-errors.ts';
import { shortenedHashErrorOf } from '../../config/mistakes/copied-keys.ts';
import { strayTextErrorOf } from '../../config/mistakes/stray-text.ts';
import { clientId, isReadFrom } from '../../customers/client-id.ts';
import { possibleIdsOfClient } from '../../customers/key-ids.ts';
import { hasBeenRegistered, isKnownTeam } from '../../customers/known-clients.ts';
import type { OverrideId } from '../../customers/records/record.ts';
import { isSecret } from '../../request/keys/key.ts';
import type { AccountState } from '../account-state.ts';
import { refuseLabel, requireLabels } from '../names/label-checks.ts';
import { refuse } from '../writes/field-rules.ts';

/** Matches the end of a network, such as `/56`. */
const PREFIX_LENGTH = /\/\d+$/;

/**
 * Checks the key of an override. An override that exists can be changed by any of its names.
 *
 * @throws ProblemError 400 if no request can have the key, or if it may be a label or an API key in
 *   plain text. Errors do not contain a credential
 */
export function checkOverrideKey(
  key: string,
  id: OverrideId,
  limit: LimitConfig,
  state: AccountState,
): void {
  const texts = limit.key.length === 1 ? [key] : key.split(',');
  const parts = texts.map((text, i) => ({ text, sources: limit.key[i] ?? [] }));

  // A label with a space would otherwise be reported as several keys.
  if (!state.records.has(id)) for (const part of parts) refuseLabelIn(part, state);

  if (key.includes('*')) {
    throw invalid('patterns are not supported here', 'use overrides in the configuration file');
  }
  refuse(shortenedHashErrorOf(key));
  // A long key with several parts is hashed as a whole.
  if (HASHED.test(key)) return;

  if (parts.length !== limit.key.length) {
    const count = plural(parts.length, 'part');
    throw invalid(
      `the key has ${count}, but this limit counts by ${limit.key.map(formatPart).join(' and ')}`,
      'separate the parts with commas, and write %2C for a comma that belongs to a value',
    );
  }
  for (const part of parts) checkValue(part, limit);
  if (state.records.read(id) === undefined) for (const part of parts) refusePlainKey(part, state);
}

/** One part of a key as the operator has written it, with the sources that the limit has for it. */
interface Part {
  readonly text: string;
  readonly sources: readonly KeySource[];
}

function refuseLabelIn({ text, sources: [source] }: Part, { records, config }: AccountState): void {
  if (source === undefined || !identifiesClient(source) || text.includes('=')) return;

  const client = clientId({ source, value: text });
  const { customers = [] } = config();
  if (!customers.some((each) => isReadFrom(client, each))) return;

  requireLabels(records);
  // A customer may have its own key as its label.
  if (records.has({ kind: 'customer', client })) return;
  refuseLabel({ value: text, source, isSecret: false }, records);
}

function refusePlainKey({ text, sources }: Part, { records, config }: AccountState): void {
  const [first] = sources;
  if (first === undefined || !isUnexplainedText(text, sources)) return;

  const plain = formatSource(first);
  const secret = sources.find(isSecret);
  if (secret !== undefined) {
    const hashed = formatSource(secret);
    throw invalid(
      `this value may be from ${hashed}, but without a source it would be a value of ${plain}`,
      `write ${hashed}= or ${plain}= in front of the value`,
    );
  }

  const { customers = [] } = config();
  const idsAsKey = customers
    .filter(isSecret)
    .flatMap((source) => possibleIdsOfClient({ source, value: text }));
  if (idsAsKey.length > 0) requireLabels(records);
  if (!idsAsKey.some((id) => hasBeenRegistered(id, records))) return;
  if (isKnownTeam(clientId({ source: first, value: text }), records)) return;

  throw invalid(
    `this is the API key of a customer, but this limit counts by ${formatPart(sources)}`,
    `name a value of ${plain} instead; if this is such a value, write ${plain}= in front of it`,
  );
}

function checkValue({ text, sources }: Part, limit: LimitConfig): void {
  const part = readOverridePart(text, sources);
  if ('error' in part) throw invalid(part.error.message, part.error.hint);

  const { source, value, isNamed } = part.value;
  const { kind } = source;
  refuse(strayTextErrorOf(part.value));
  if (HASHED.test(value)) return;

  if (kind === 'global' && value !== 'global') {
    throw invalid('in this limit, all requests have the key global', 'use that as the key');
  }

  const address = canonicalIp(value.replace(PREFIX_LENGTH, ''));
  if (address === undefined) {
    if (kind !== 'ip') return;
    throw invalid(
      'this limit counts by IP address, but the key is not an address',
      'use an address, or a limit that counts by this kind of key',
    );
  }

  const counted = countedAddress(untranslated(address), limit.ipv6Prefix, limit.ipv4Prefix);
  if (kind === 'ip') {
    if (counted === value) return;
    throw invalid(`this limit counts the address as ${counted}`, 'use that as the key');
  }
  if (isNamed) return;

  if (sources.some((source) => source.kind === 'ip')) {
    throw invalid(
      'the address needs the prefix ip=, because ip is not the first alternative',
      `use ip=${counted} as the key`,
    );
  }
  if (PREFIX_LENGTH.test(value)) {
    throw invalid(
      `the key is a network, but this limit counts by ${formatPart(sources)}`,
      'use a limit that counts by ip',
    );
  }
}
