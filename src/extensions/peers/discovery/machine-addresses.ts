/** Judges how well the IP addresses of this machine suit peers. */
import { isIPv6 } from 'node:net';
import ipaddr from 'ipaddr.js';
import type { Logger } from '../../../base/logger.ts';
import type { MachineAddress } from '../../../base/network/interfaces.ts';
import { isLoopback } from '../../../config/addresses/hosts.ts';
import type { PeersConfig } from '../../../config/config.ts';

/**
 * The bridges that Docker, Podman, CNI, LXC and libvirt create. They usually have the same address
 * on every machine. Other bridges, such as `br0` and `br-ex`, often lead to the real network.
 */
const CONTAINER_BRIDGE =
  /^((docker|podman|cni-podman|cni|nerdctl|(lxc|lxd|incus|vir)br)\d+|docker_gwbridge|br-\w{12})$/;
const PRIVATE_RANGES = ['private', 'uniqueLocal'];
/** VPNs such as Tailscale, and some networks of pods, use the range of carrier-grade NAT. */
const NON_PUBLIC_RANGES = [...PRIVATE_RANGES, 'carrierGradeNat', 'linkLocal', 'loopback'];

/** Returns the first private candidate, or else the first. Bridges of containers come last. */
export function preferredHost(
  candidates: readonly string[],
  machine: readonly MachineAddress[],
): string | undefined {
  const external = candidates.filter((host) => !isInternal(host, machine));
  const isPrivate = (host: string): boolean => PRIVATE_RANGES.includes(ipaddr.parse(host).range());
  return external.find(isPrivate) ?? external[0] ?? candidates[0];
}

/** Warns if the address that this instance has found by itself is probably not the intended one. */
export function warnOfOwnAddress(
  host: string,
  { advertise, discovery }: PeersConfig,
  machine: readonly MachineAddress[],
  logger: Logger,
): void {
  if (advertise !== undefined || !ipaddr.isValid(host)) return;

  if (!NON_PUBLIC_RANGES.includes(ipaddr.parse(host).range())) {
    const hint =
      'set peers.advertise to an address in a private network or a VPN, ' +
      'or to this address if you trust its network';
    logger.warn(
      { address: host, hint },
      'peers: the address of this instance is public, and messages to it are not encrypted',
    );
  }

  // Machines without IPv4 all register the same internal address, so no instance misses a peer.
  const hasIpv6 = machine.some((own) => isIPv6(own.host) && !isInternal(own.host, machine));
  if (discovery.registry !== undefined && hasIpv6 && isInternal(host, machine)) {
    logger.warn(
      { address: host, hint: "set peers.listen to an IPv6 address, such as '[::]:7946'" },
      'peers: other machines can reach this instance only over IPv6, but it listens on IPv4',
    );
  }
}

/** Whether an address has a meaning only inside this machine. */
function isInternal(host: string, machine: readonly MachineAddress[]): boolean {
  if (isLoopback(host)) return true;
  return machine.some((own) => own.host === host && CONTAINER_BRIDGE.test(own.device));
}
