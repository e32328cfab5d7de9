/** Trusted proxies for tests that have no complete configuration. */
import { AddressFiles } from '../../../src/base/network/address-files.ts';

/** Returns the addresses of a configuration that trusts these proxies, and names no files. */
export function trusting(trustedProxies: readonly string[]): AddressFiles {
  const addressFiles = { trustedProxies: [], block: [], exempt: [], match: [], except: [] };
  return AddressFiles.read({ trustedProxies, addressFiles });
}
