/** Determines the address that this instance announces to its peers. */
import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { readFile } from 'node:fs/promises';
import { isIPv6 } from 'node:net';
import { networkInterfaces } from 'node:os';
import ipaddr from 'ipaddr.js';
import { isLoopback } from '../../config/addresses.ts';
import type { Address, PeersConfig } from '../../config/config.ts';
import type { Clock } from '../../core/clock.ts';
import { withDeadline } from '../../core/clock.ts';
import { parseHostPort } from '../transport/peer-address.ts';
import { parseHostList } from './host-list.ts';

/** Maximum time for DNS lookups. */
const WAIT_MS = 2_000;
/** Number of peers to which a route is looked up. */
const ROUTES = 3;
/** Addresses for documentation (RFC 5737, RFC 3849), to which the default route leads. */
const ELSEWHERE = ['192.0.2.1', '2001:db8::1'];

/**
 * The address at which peers reach this instance: `peers.advertise`. If that is not set, the
 * address of this machine that discovery lists, otherwise the local address of the route to a
 * listed peer, otherwise a private address of this machine, preferably that of the default route.
 * Never rejects.
 */
export async function ownAddress(
  { listen, advertise, discovery }: PeersConfig,
  clock: Clock,
): Promise<Address> {
  if (advertise !== undefined) return advertise;
  const { port } = listen;
  const isUsable = (host: string): boolean => listen.host !== '0.0.0.0' || !isIPv6(host);
  const late = (): Error => new Error('the name server is slow');
  const listed = await withDeadline(clock, WAIT_MS, addressesIn(discovery), late).catch(() => []);
  const peers = listed.filter(({ host }) => isUsable(host));
  const interfaces = Object.values(networkInterfaces()).flatMap((addresses = []) => addresses);
  const own = interfaces.filter(({ scopeid }) => !scopeid).map(({ address }) => address);
  const self = peers.find(
    (peer) => peer.port === port && (own.includes(peer.host) || isLoopback(peer.host)),
  );
  if (self !== undefined) return self;

  const isReachable = (host: string | undefined): host is string =>
    host !== undefined && isUsable(host) && !isLoopback(host);
  const routesTo = async (hosts: readonly string[]): Promise<readonly string[]> => {
    const routes = hosts.map((host) =>
      withDeadline(clock, WAIT_MS, localAddress(host), late).catch(() => undefined),
    );
    return (await Promise.all(routes)).filter(isReachable);
  };
  const [toPeer] = await routesTo(peers.slice(0, ROUTES).map(({ host }) => host));
  const others = [...(await routesTo(ELSEWHERE)), ...own.filter(isReachable)];
  return { host: toPeer ?? others.find(isPrivate) ?? others[0] ?? '127.0.0.1', port };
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
  return parseHostList(await readFile(file, 'utf8')).addresses.flatMap(
    (address) => parseHostPort(address) ?? [],
  );
}

/** The address from which this machine sends to a host. Sends nothing. */
function localAddress(host: string): Promise<string> {
  const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4');
  return new Promise<string>((resolve, reject) => {
    socket.on('error', reject).on('connect', () => resolve(socket.address().address));
    socket.connect(9, host);
  }).finally(() => socket.close());
}

function isPrivate(host: string): boolean {
  return ['private', 'uniqueLocal'].includes(ipaddr.parse(host).range());
}
