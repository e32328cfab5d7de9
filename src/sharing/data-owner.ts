/** Identifies an instance across its restarts, so that it recognizes its own data files. */
import { relative } from 'node:path';
import { machineAddresses } from '../base/network/interfaces.ts';
import { formatAddress } from '../config/addresses/address.ts';
import { canonicalHost, isLoopback, isWildcard } from '../config/addresses/hosts.ts';
import { readAddress } from '../config/addresses/read-address.ts';
import type { Address, Config } from '../config/config.ts';

/** The instance that has written a data file, as the header of the file describes it. */
export interface DataOwner {
  /** The configuration file, relative to the directory, so that both can be moved together. */
  readonly config: string;
  /** The address whose port is in the names of the files. */
  readonly address: string;
  /** The address for clients or for Envoy, unless other instances can have the same one. */
  readonly listen?: string | undefined;
  /** Whether flags or variables set an address, so that one file can serve several instances. */
  readonly isVariable: boolean;
  /** The name under which the file was written. An operator renames a file to reassign it. */
  readonly fileName?: string;
}

/**
 * Returns the port that distinguishes the files of instances on one machine. It is the admin port,
 * which a switch to HTTPS does not change. An admin listener without a fixed port distinguishes
 * nothing, so the port of `listen` then takes its place.
 */
export function dataPortOf(config: Config): number {
  return dataAddressOf(config).port;
}

function dataAddressOf({ admin, listen }: Config): Address {
  return admin.listen.port === 0 ? listen : admin.listen;
}

/** Describes the instance with this configuration, for its files in `directory`. */
export function dataOwnerOf(config: Config, directory: string): DataOwner {
  const { routes, rateLimitService, dataDefaults } = config;
  const listen = routes.length > 0 ? config.listen : rateLimitService?.listen;
  const configFile = dataDefaults?.configFile;
  return {
    config: configFile === undefined ? '' : relative(directory, configFile),
    address: formatAddress(dataAddressOf(config)),
    listen: listen !== undefined && listen.port !== 0 ? formatAddress(listen) : undefined,
    isVariable: configFile === undefined || dataDefaults?.hasVariableAddress === true,
  };
}

/** Returns whether JSON from a file has the shape of an owner. */
export function isDataOwner(json: unknown): json is DataOwner {
  if (typeof json !== 'object' || json === null) return false;
  return 'address' in json && 'config' in json && typeof json.config === 'string';
}

/**
 * Returns whether two owners are one instance at different times. A configuration file with fixed
 * addresses describes one instance, however it is edited. If its addresses are variable, new values
 * for both addresses are how a second instance is started, so one address must have stayed.
 */
export function isSameInstance(a: DataOwner, b: DataOwner): boolean {
  if (a.config !== b.config) return false;
  if (!a.isVariable && !b.isVariable) return true;
  return a.address === b.address || (a.listen !== undefined && a.listen === b.listen);
}

/**
 * Returns whether `other` could run beside `own` with the same port, because it has another IP
 * address of this machine. The former address of a replaced container is not one of them.
 */
export function isOnNeighborAddress(other: DataOwner, own: DataOwner): boolean {
  const [host, ownHost] = [hostOf(other), hostOf(own)];
  if (host === ownHost || isWildcard(ownHost)) return false;

  // A change between loopback and a network is more likely one instance that has gone public.
  if (isLoopback(host) || isLoopback(ownHost)) return isLoopback(host) && isLoopback(ownHost);
  return machineAddresses().some((each) => each.host === host);
}

function hostOf({ address }: DataOwner): string {
  const parsed = readAddress(address);
  return 'value' in parsed ? canonicalHost(parsed.value.host) : '';
}
