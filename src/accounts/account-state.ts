/** All that the rules of accounts know: the state of the instance, and who asks for a change. */
import type { Clock } from '../base/clock.ts';
import type { AddressFiles } from '../base/network/address-files.ts';
import type { AdminScope } from '../base/vocabulary/admin-scopes.ts';
import type { Config } from '../config/config.ts';
import type { OverrideId } from '../customers/records/record.ts';
import type { Records } from '../customers/records/records.ts';
import type { KeyAdmin } from '../limiter/inspection/key-admin.ts';

/** What the rules read. They change nothing, and know no HTTP server. */
export interface AccountState {
  readonly records: Records;
  readonly clock: Clock;
  /** The active configuration. */
  config(): Config;
  /** The files of IP addresses that the active configuration names. */
  addressFiles(): AddressFiles;
  /** Returns the object that looks up keys. A reload replaces that object. */
  keys(): KeyAdmin;
  /** Returns the ID of the record that overrides a key, or undefined if the limit is unknown. */
  recordId(limit: string, key: string): OverrideId | undefined;
  /** The usage that is stored for invoices. An instance without Redis has none. */
  readonly storedUsage?: StoredUsage | undefined;
}

/** Who asks for a change. */
export interface Operator {
  /** Returns whether the token has `all`, or one of the scopes. */
  may(scopes: readonly AdminScope[]): boolean;
  /**
   * @param because why this request needs more than other requests to its route
   * @throws ProblemError 403 if the token lacks the scope
   */
  requireScope(scope: AdminScope, because: string): void;
}

/** A token needs one of these scopes to learn anything about customers and teams. */
export const CUSTOMER_READERS: readonly AdminScope[] = ['read', 'customers'];

/**
 * Finds the keys that have usage in a stored period, even if credits have canceled it. Methods take
 * the name of the period, and throw a `StoreError` if Redis is unavailable.
 */
export interface StoredUsage {
  /** Returns which of these keys have usage. */
  keysAmong(period: string, keys: readonly string[]): Promise<ReadonlySet<string>>;
  /** Yields pages with all keys that have usage. */
  allKeys(period: string): AsyncIterable<readonly string[]>;
}
