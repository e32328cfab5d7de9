/** Determines the address that this instance announces to its peers. */
import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { isIPv6 } from 'node:net';
import type { Clock } from '../../../base/clock.ts';
import { withDeadline } from '../../../base/clock.ts';
import { MAX_WATCHED_BYTES } from '../../../base/file-watcher.ts';
import { machineAddresses } from '../../../base/network/interfaces.ts';
import { readBytes } from '../../../base/text/text-file.ts';
import { parseHostList } from '../../../config/addresses/host-list.ts';
import { isLoopback } from '../../../config/addresses/hosts.ts';
import type { Address, PeersConfig } from '../../../config/config.ts';
import { parseHostPort } from '../transport/peer-address.ts';
import { preferredHost } from './machine-addresses.ts';

/** Maximum time for DNS lookups. */
const LOOKUP_TIMEOUT_MS = 2_000;
/** Number of peers to which a route is looked up. */
const MAX_ROUTED_PEERS = 3;
/** Addresses for documentation (RFC 5737, RFC 3849), to which the default route leads. */
const DEFAULT_ROUTE_HOSTS = ['192.0.2.1', '2001:db8::1'];
/** The port of the discard service (RFC 863). Any port would do, because nothing is sent. */
const DISCARD_PORT = 9;

/**
 * The address at which peers reach this instance: `peers.advertise`. If that is not set, the
 * address of this machine that discovery lists, otherwise the local address of the route to a
 * listed peer, otherwise a private address of this machine, preferably that of the default route.
 * The bridges of containers come last, even after public addresses. Never rejects.
 */
export async function ownAddress(
  { listen, advertise, discovery }: PeersConfig,
  clock: Clock,
): Promise<Address> {
  if (advertise !== undefined) return advertise;

  const { port } = listen;
  // A listener at 0.0.0.0 accepts only IPv4.
  const fitsListener = (host: string): boolean => listen.host !== '0.0.0.0' || !isIPv6(host);
  const listed = (await resultInTime(clock, addressesIn(discovery))) ?? [];
  const peers = listed.filter(({ host }) => fitsListener(host));

  const machine = machineAddresses();
  const own = machine.map(({ host }) => host);
  const self = peers.find(
    (peer) => peer.port === port && (own.includes(peer.host) || isLoopback(peer.host)),
  );
  if (self !== undefined) return self;

  const isReachable = (host: string | undefined): host is string =>
    host !== undefined && fitsListener(host) && !isLoopback(host);
  const routesTo = async (hosts: readonly string[]): Promise<readonly string[]> => {
    const routes = hosts.map((host) => resultInTime(clock, localAddress(host)));
    return (await Promise.all(routes)).filter(isReachable);
  };
  const [toPeer] = await routesTo(peers.slice(0, MAX_ROUTED_PEERS).map(({ host }) => host));
  const others = [...(await routesTo(DEFAULT_ROUTE_HOSTS)), ...own.filter(isReachable)];
  return { host: toPeer ?? preferredHost(others, machine) ?? '127.0.0.1', port };
}

/** Returns the result of a lookup, or undefined if the lookup fails or takes too long. */
function resultInTime<T>(clock: Clock, result: Promise<T>): Promise<T | undefined> {
  const timeoutError = (): Error => new Error('the name server is slow');
  return withDeadline(clock, LOOKUP_TIMEOUT_MS, result, timeoutError).catch(() => undefined);
}

/**
 * The addresses that discovery lists now. Those in a registry are unknown before this instance is
 * registered.
 */
async function addressesIn({
  hosts = [],
  file,
  dns,
}: PeersConfig['discovery']): Promise<readonly Address[]> {
  if (dns !== undefined) {
    return (await lookup(dns.name, { all: true })).map(({ address }) => ({
      host: address,
      port: dns.port,
    }));
  }
  if (file === undefined) return hosts;

  const bytes = await readBytes(file, MAX_WATCHED_BYTES);
  return parseHostList(bytes.toString()).addresses.flatMap(
    (address) => parseHostPort(address) ?? [],
  );
}

/** The address from which this machine sends to a host. Sends nothing. */
function localAddress(host: string): Promise<string> {
  const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4');
  return new Promise<string>((resolve, reject) => {
    socket.on('error', reject).on('connect', () => resolve(socket.address().address));
    socket.connect(DISCARD_PORT, host);
  }).finally(() => socket.close());
}
