/** Lists the IP addresses of this machine. */
import { networkInterfaces } from 'node:os';

/** An IP address of this machine, with the name of its network interface. */
export interface MachineAddress {
  readonly host: string;
  readonly device: string;
}

/** Returns the addresses of all network interfaces, or none if a sandbox hides them. */
export function machineAddresses(): readonly MachineAddress[] {
  try {
    return Object.entries(networkInterfaces()).flatMap(([device, addresses = []]) =>
      // An IPv6 address with a scope is link-local, and has no meaning on other networks.
      addresses.filter(({ scopeid }) => !scopeid).map(({ address }) => ({ host: address, device })),
    );
  } catch {
    return [];
  }
}
