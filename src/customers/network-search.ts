/** Finds the blocked or the exempt networks around the IP address of a client. */
import { NetworkFilter } from '../base/network/network-filter.ts';
import { remembered } from '../request/remembered.ts';
import { kindOfClient, NETWORK_KIND, networksAround } from './client-id.ts';

const NO_IDS: readonly string[] = [];

/**
 * Returns the IDs of the networks of a list that contain an address or a network. It can return an
 * ID that is not in the list, so the caller must look up each ID.
 */
export type NetworkSearch = (addressOrBlock: string) => readonly string[];

/**
 * Creates the search for one list. It follows later changes of the records.
 *
 * @param configured the IDs of all clients that the configuration has in the list
 * @param recorded the networks that records have in the list
 */
export function networkSearchOf(
  configured: readonly string[],
  recorded: NetworkFilter,
): NetworkSearch {
  const inConfig = new NetworkFilter();
  for (const id of configured) {
    if (kindOfClient(id) === NETWORK_KIND) inConfig.add(networkOfId(id));
  }

  const search: NetworkSearch = (addressOrBlock) => {
    const slash = addressOrBlock.indexOf('/');
    const address = slash === -1 ? addressOrBlock : addressOrBlock.slice(0, slash);
    const lengths = [...inConfig.lengthsAround(address), ...recorded.lengthsAround(address)];
    return lengths.length === 0 ? NO_IDS : networksAround(addressOrBlock, lengths);
  };

  // Most clients return, and formatting an IPv6 network takes longer than a decision in memory.
  let cachedSearch = remembered(search);
  let knownChanges = recorded.changes;
  return (addressOrBlock) => {
    if (recorded.changes !== knownChanges) {
      cachedSearch = remembered(search);
      knownChanges = recorded.changes;
    }
    return cachedSearch(addressOrBlock);
  };
}

/** Returns `203.0.113.0/24` for the ID `ip=203.0.113.0/24`. */
export function networkOfId(id: string): string {
  return id.slice('ip='.length);
}
