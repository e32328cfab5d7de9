/** The contract of all sources from which an instance learns the addresses of its peers. */

/** Finds the addresses of peers. {@link Swim} joins them and detects which are alive. */
export interface Discovery {
  /** The name of the source: `hosts`, `file`, `dns`, `redis` or `etcd`. */
  readonly source: string;
  /** Why the source cannot be read, or undefined if it can. */
  readonly failure?: string | undefined;
  /** Whether a registry shows that another running instance has the address of this instance. */
  readonly isAddressTaken?: boolean;
  /** Resolves when {@link isAddressTaken} is known, which takes time if the address was listed. */
  untilAddressIsChecked?(): Promise<void>;
  /**
   * Calls `found` with all addresses (`host:port`, with or without this instance), at once and
   * after each change. Does not reject for errors that may be temporary: it logs one line and
   * retries.
   */
  start(found: (addresses: readonly string[]) => void): Promise<void>;
  /** Removes this instance from a registry. */
  stop(): Promise<void>;
}
