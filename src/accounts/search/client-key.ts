/** Finds the key under which a limit counts a client. */
import { IPV6_BITS } from '../../base/network/ip-address.ts';
import { HASHED } from '../../base/text/key-format.ts';
import type { ClientPattern, KeySource, LimitConfig } from '../../config/config.ts';
import { formatSource, isCredential } from '../../config/keys/key-sources.ts';
import { clientId } from '../../customers/client-id.ts';
import { KeyReader } from '../../request/keys/key.ts';
import { escapeValue } from '../../request/keys/key-text.ts';

/** The key of a client in one limit. */
export interface ClientKey {
  /** The text of the key, which may be a credential. */
  readonly text: string;
  readonly sharedBy?: 'team' | 'network';
  /** The client's own IP address, if the key has only its network. */
  readonly address?: string;
}

/**
 * Returns the client's key in a limit, or `undefined` if the limit counts by something else. The
 * same value from another source would be the key of another client.
 *
 * @param team the team in the client's record, if it has one
 */
export function keyOfClient(
  client: ClientPattern,
  team: string | undefined,
  limit: LimitConfig,
): ClientKey | undefined {
  const [sources = [], ...otherParts] = limit.key;
  const source = sources.find(
    (each) => isSameSource(each, client.source) || (each.kind === 'customer' && Boolean(team)),
  );
  if (source === undefined || otherParts.length > 0) return undefined;

  const reader = KeyReader.ofLimit(limit);
  const tag = source === sources[0] ? '' : `${formatSource(source)}=`;
  if (source.kind === 'customer' && team) {
    return { text: tag + escapeValue(team), sharedBy: 'team' };
  }
  if (HASHED.test(client.value)) return { text: tag + client.value };

  if (source.kind === 'ip') {
    const address = clientId(client).slice('ip='.length);
    const counted = address.includes('/') ? address : reader.countedAddress(address);
    return { text: tag + counted, ...(counted !== address && { sharedBy: 'network', address }) };
  }

  const value = new KeyReader([[client.source]], IPV6_BITS).normalize(client.value);
  return { text: reader.normalizeKeyOrId(tag + value) };
}

/** As with blocks, an API key is the same client in whichever header it is sent. */
function isSameSource(a: KeySource, b: KeySource): boolean {
  return formatSource(a) === formatSource(b) || (isCredential(a) && isCredential(b));
}
