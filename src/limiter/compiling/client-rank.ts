/** Ranks the keys of limits by how well they identify the sender of a request. */
import type { KeySource } from '../../config/config.ts';
import { KEY_SOURCES } from '../../config/keys/key-sources.ts';
import type { KeyReader } from '../../request/keys/key.ts';
import type { KeyGranularity } from '../../sharing/strategy.ts';

/**
 * How well the key of a limit identifies a client. A higher number is better. `partOfClient` is a
 * key that splits the requests of one client, such as an API key together with a model.
 */
const RANKS = { shared: 0, address: 1, partOfClient: 2, client: 3 } as const;

const NARROWEST_FIRST: readonly KeyGranularity[] = ['client', 'address', 'team', 'shared'];

/** Matches the names of fields that say what is requested, and not by whom. */
const ABOUT_REQUEST = /model|^(?:user-agent|accept|content-type|origin|referer)/i;

/**
 * Returns how well a key with these parts identifies a client. The rank is 0 if clients share the
 * key, as they share `global`, a path and a model.
 */
export function clientRankOf(parts: readonly (readonly KeySource[])[]): number {
  const naming = parts.filter((sources) => sources.some(namesClient));
  if (naming.length === parts.length) return RANKS.client;
  if (naming.length > 0) return RANKS.partOfClient;

  const isAddress = parts.flat().every(({ kind }) => kind === 'ip');
  return isAddress ? RANKS.address : RANKS.shared;
}

/** Whether different clients have the same value of this source, as they have of `global`. */
export function isSharedSource(source: KeySource): boolean {
  return source.kind !== 'ip' && !namesClient(source);
}

/**
 * Returns the function that finds who uses a key of these parts, from the text of the key. The
 * source that has supplied a part decides: in `header:x-key|global`, either is possible.
 */
export function compileGranularity(
  parts: readonly (readonly KeySource[])[],
  reader: KeyReader,
): (key: string) => KeyGranularity {
  // Only a tag, such as `ip=`, shows that a part does not come from its first source.
  const untagged = narrowestOf(parts.map(([first]) => first));
  return (key) => (key.includes('=') ? narrowestOf(reader.sourcesIn(key)) : untagged);
}

/** Returns who uses a key whose parts come from these sources. The narrowest part decides. */
function narrowestOf(sources: readonly (KeySource | undefined)[]): KeyGranularity {
  const granularities = sources.map(granularityOf);
  return NARROWEST_FIRST.find((granularity) => granularities.includes(granularity)) ?? 'shared';
}

/** A part without a source is the address that stands in for a missing credential. */
function granularityOf(source: KeySource | undefined): KeyGranularity {
  if (source === undefined || source.kind === 'ip') return 'address';
  if (source.kind === 'customer') return 'team';
  return isSharedSource(source) ? 'shared' : 'client';
}

/** Whether requests on different routes usually have different values of this source. */
export function namesRoute({ kind }: KeySource): boolean {
  return kind === 'path' || kind === 'route';
}

function namesClient(source: KeySource): boolean {
  const { identifies } = KEY_SOURCES[source.kind];
  if (identifies === 'group' || identifies === 'address') return false;
  return !('name' in source && ABOUT_REQUEST.test(source.name));
}
