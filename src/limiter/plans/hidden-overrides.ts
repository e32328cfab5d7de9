/**
 * Finds the overrides that can never apply, because an earlier override matches all of their keys.
 *
 * One key has many spellings, such as `s:a` and `s%3Aa`, or an API key and its hash. The check
 * therefore uses the limiter's own normalization and search, which config/ cannot import. It
 * reports only what is certain, and does not notice if several overrides together hide another.
 */
import ipaddr from 'ipaddr.js';
import { globCovers } from '../../base/text/patterns.ts';
import { readCidr } from '../../config/addresses/cidr.ts';
import type { ValidationContext } from '../../config/checks/validation-context.ts';
import { reporter } from '../../config/checks/validation-context.ts';
import type { ConfigExtension } from '../../config/extension.ts';
import { forAllIssuers } from '../../config/keys/issuers.ts';
import type { LimitShape } from '../../config/schema/shapes.ts';
import { networksAround } from '../../customers/client-id.ts';
import { KeyReader } from '../../request/keys/key.ts';
import { LITERAL_STAR } from '../../request/keys/key-text.ts';
import { knownOverrides, namesBearer } from './overrides.ts';

/** Stands for any text in a key. No pattern contains it, so only a `*` can match it. */
const ANY_TEXT = '\x01';
/** Splits an address after each dot or colon. */
const AFTER_SEPARATOR = /(?<=[.:])/;

/** An override, in the notation of the limiter. */
interface Override {
  /** The position in the list of overrides. */
  readonly index: number;
  readonly pattern: string;
  readonly address: AddressPart | undefined;
}

/** The part of a pattern that is an IP address or a network, and the text around it. */
interface AddressPart {
  /** The network in canonical form, such as `192.0.2.7/32`. */
  readonly network: string;
  readonly before: string;
  readonly after: string;
}

/** Returns an earlier override that matches all keys of the given one, if it finds any. */
type HidingSearch = (override: Override) => Override | undefined;

/** Reports each hidden override of a configuration as an error. */
export const HIDDEN_OVERRIDES_CHECK: ConfigExtension = {
  name: 'hidden overrides',
  load(context) {
    // The limiter can compile only valid patterns.
    if (!context.errors.empty) return;
    for (const limit of context.file.limits.values()) checkLimit(limit, context);
  },
};

function checkLimit(limit: LimitShape, context: ValidationContext): void {
  if (limit.overrides.length < 2) return;

  const { file, errors, places } = context;
  const parts = limit.key.map((part) => forAllIssuers(part, file.jwt));
  const reader = new KeyReader(parts, limit.ownIpv6Prefix ?? file.ipv6Prefix, false, limit);
  const overrides = limit.overrides.map(({ key }, index): Override => {
    const pattern = reader.normalizePatternOrId(key);
    return { index, pattern, address: addressPartOf(pattern, reader) };
  });

  const findByText = textSearch(overrides, reader);
  const findByNetwork = networkSearch(overrides);
  const pathOf = ({ index }: Override): string => `limits/${limit.name}/overrides/${index}/key`;
  for (const override of overrides) {
    const hiding = findByText(override) ?? findByNetwork(override);
    if (hiding === undefined) continue;

    const { line } = errors.position(places.valueAt(pathOf(hiding)));
    const message = `the override in line ${line} matches these keys first`;
    const hint = 'the first matching pattern applies; put the more specific one first';
    reporter(context, 'hidden-override').atValue(pathOf(override), message, hint);
  }
}

function addressPartOf(pattern: string, { addressTags }: KeyReader): AddressPart | undefined {
  const texts = pattern.split(',');
  for (const [i, tag] of addressTags.entries()) {
    const text = texts[i];
    if (tag === undefined || text === undefined || !text.startsWith(tag)) continue;

    const network = readCidr(text.slice(tag.length));
    if ('error' in network || !network.value.includes('/')) continue;

    const before = [...texts.slice(0, i), tag].join(',');
    const after = ['', ...texts.slice(i + 1)].join(',');
    return { network: network.value, before, after };
  }
  return undefined;
}

/** Asks the limiter which override without an address applies to the most general key. */
function textSearch(overrides: readonly Override[], reader: KeyReader): HidingSearch {
  const rules = overrides
    .filter(({ address }) => address === undefined)
    .map((override) => ({ pattern: override.pattern, value: override }));
  const lookUp = knownOverrides(rules, reader);

  return ({ index, pattern, address }) => {
    const glob = address
      ? address.before + globOf(address.network, reader) + address.after
      : pattern;
    const first = lookUp(mostGeneralKeyOf(glob, reader)).certain;
    if (first === undefined || first.index >= index) return undefined;

    // A `*` can stand for another scheme, or for another source of the key.
    const mayLackBearer = glob.includes('*') && !namesBearer(glob);
    return mayLackBearer && namesBearer(first.pattern) ? undefined : first;
  };
}

/** Returns a key that a pattern matches only if it matches all keys of the glob. */
function mostGeneralKeyOf(glob: string, reader: KeyReader): string {
  // The keys of `Authorization` lack the scheme, but the keys of other headers keep it.
  const bare = glob.replace('Bearer%20', '');
  const key = namesBearer(glob) && reader.withBearer(bare) !== bare ? bare : glob;
  return key.replaceAll('*', ANY_TEXT).replaceAll(LITERAL_STAR, '*');
}

/** Returns a glob that matches the keys of all addresses in a network, such as `10.1.*`. */
function globOf(network: string, reader: KeyReader): string {
  const family = network.includes(':') ? ipaddr.IPv6 : ipaddr.IPv4;
  const first = reader.countedAddress(family.networkAddressFromCIDR(network).toString());
  const last = reader.countedAddress(family.broadcastAddressFromCIDR(network).toString());
  if (first === last) return first;

  const groups = first.split(AFTER_SEPARATOR);
  const groupsOfLast = last.split(AFTER_SEPARATOR);
  const commonCount = groups.findIndex((group, i) => group !== groupsOfLast[i]);
  return `${groups.slice(0, commonCount).join('')}*`;
}

/** Looks up the networks around an address, because a limit can have thousands of them. */
function networkSearch(overrides: readonly Override[]): HidingSearch {
  const groups = Map.groupBy(overrides, ({ address }) => {
    return address && groupOf(`ip=${address.network}`, address.before + address.after);
  });
  const networks = overrides.flatMap(({ address }) => address?.network ?? []);
  const lengths = [...new Set(networks.map((network) => Number(network.split('/')[1])))];

  return ({ index, address: inner }) => {
    if (inner === undefined) return undefined;

    const covers = ({ address: outer }: Override): boolean =>
      outer !== undefined &&
      globCovers(outer.before, inner.before) &&
      globCovers(outer.after, inner.after);
    return [`ip=${inner.network}`, ...networksAround(inner.network, lengths)]
      .flatMap((id) => [groupOf(id, inner.before + inner.after), groupOf(id, '*')])
      .flatMap((group) => groups.get(group) ?? [])
      .find((other) => other.index < index && covers(other));
  };
}

/** Overrides of one network are compared only if their other parts are equal, or have a `*`. */
function groupOf(networkId: string, otherParts: string): string {
  return `${networkId} ${otherParts.includes('*') ? '*' : otherParts}`;
}
