/**
 * Decides which blocks a token with the scope `block` may set and remove. The scope is meant for
 * scripts and people on call, so no single request with it may lock out all clients.
 * Also decides which blocks an operator with any scope has to confirm.
 */
import type { AddressFiles } from '../../base/network/address-files.ts';
import { AddressList } from '../../base/network/address-list.ts';
import type { Config } from '../../config/config.ts';
import { formatSource } from '../../config/keys/key-sources.ts';
import { isPatternId, kindOfClient } from '../../customers/client-id.ts';
import { clientRankOf } from '../../limiter/compiling/client-rank.ts';

/** The prefix lengths of the widest networks that the scope `block` covers. */
const WIDEST_IPV4_PREFIX = 16;
const WIDEST_IPV6_PREFIX = 32;

/** A network with such a prefix length, or a shorter one, contains a large part of all clients. */
const HUGE_IPV4_PREFIX = 8;
const HUGE_IPV6_PREFIX = 16;

/** The kinds of IDs that name one client or one team in every configuration. */
const ALWAYS_ONE_CLIENT = /^(?:credential|certificate|customer:team|jwt(?:@[^:]+)?:sub)$/;

/**
 * Returns why a block needs the scope `all`, or undefined if the scope `block` is enough.
 *
 * @param client the canonical ID, such as `ip=203.0.113.0/24`, and not the text of a request
 */
export function whyBlockIsWide(
  client: string,
  config: Config,
  files: AddressFiles,
): string | undefined {
  if (client.startsWith('ip=')) {
    return whyNetworkIsWide(client.slice('ip='.length), files);
  }
  if (isPatternId(client)) return 'a pattern can match many clients';

  // All requests can have the same value in a field, as in `header:x-forwarded-proto=https`.
  const source = kindOfClient(client);
  if (ALWAYS_ONE_CLIENT.test(source) || sourcesOfClients(config).includes(source)) return undefined;
  if (source === 'header:user-agent') return 'many clients can have the same user agent';
  return `neither the customers setting nor a limit identifies clients by ${source}`;
}

/**
 * Returns why a block may lock out all clients, or undefined if it needs no confirmation.
 *
 * @param client the canonical ID, as for {@link whyBlockIsWide}
 */
export function whyBlockNeedsConfirmation(client: string, files: AddressFiles): string | undefined {
  if (!client.startsWith('ip=')) return undefined;

  const network = client.slice('ip='.length);
  const [address = '', prefix] = network.split('/');
  if (prefix === undefined) return undefined;

  const huge = address.includes(':') ? HUGE_IPV6_PREFIX : HUGE_IPV4_PREFIX;
  if (Number(prefix) <= huge) return `the network is a /${huge} or wider`;
  return whyProxyIsBlocked(network, files);
}

function whyNetworkIsWide(network: string, files: AddressFiles): string | undefined {
  const [address = '', prefix] = network.split('/');
  // No scope can block an address that is a trusted proxy (`block-rules.ts`).
  if (prefix === undefined) return undefined;

  const widest = address.includes(':') ? WIDEST_IPV6_PREFIX : WIDEST_IPV4_PREFIX;
  if (Number(prefix) < widest) return `the network is wider than /${widest}`;
  return whyProxyIsBlocked(network, files);
}

function whyProxyIsBlocked(network: string, files: AddressFiles): string | undefined {
  // A load balancer whose health checks are blocked sends no more requests to any instance.
  const hasProxy = files.proxies.overlaps(AddressList.of([network]));
  return hasProxy ? 'the network contains a trusted proxy' : undefined;
}

/** Returns the sources that identify a customer, or that alone are a limit's key for a client. */
function sourcesOfClients({ customers = [], limits }: Config): readonly string[] {
  const wholeKeys = [...limits.values()].flatMap(({ key }) => (key.length === 1 ? key.flat() : []));
  const ofClients = wholeKeys.filter((source) => clientRankOf([[source]]) > 0);
  return [...customers, ...ofClients].map(formatSource);
}
