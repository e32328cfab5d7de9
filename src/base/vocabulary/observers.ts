/**
 * The interfaces through which the gateway reports keys and clients, in addition to the events of
 * `telemetry.ts`. Extensions implement them. No decision depends on an observer. Observers run on
 * the request path, so they must be fast and must not throw.
 */

/** Whether a limit denies requests, or only counts the requests that it would deny. */
export type LimitMode = 'enforce' | 'shadow';

/** Observes the keys of all limits. Keys are given by their ID, which has no credentials. */
export interface KeyObserver {
  /** Returns the observer of the limit with this name. */
  of(limit: string): LimitObserver;
  /** Counts the units that a request has used, if {@link rankByUnits} was called for the limit. */
  countUnits(limit: string, keyId: string, units: number): void;
  /** Starts to count units for a limit whose requests do not cost one unit each. */
  rankByUnits(limit: string): void;
  /** Receives the mode of each limit, by its name, when a configuration becomes active. */
  setLimits(modes: ReadonlyMap<string, LimitMode>): void;
}

/** Observes the keys of one limit. */
export interface LimitObserver {
  /** Counts a request that the limit has not denied. */
  countAllowed(keyId: string): void;
  /** Counts a request that the limit has denied, even in shadow mode, and its route if any. */
  countDenied(keyId: string, route?: string): void;
  /** Marks a key whose denial has just been counted as banned. */
  markBanned(keyId: string): void;
  /** Counts milliseconds that an upstream has spent on a key, until the monotonic time `now`. */
  countUpstreamTime(keyId: string, ms: number, now: number): void;
  /** Remembers the readable name of a key, to show it next to the ID. */
  learnName(keyId: string, key: string, namer: { nameOf(key: string): string | undefined }): void;
}

/** Observes which limits deny registered customers. */
export interface DenialObserver {
  /**
   * Counts a request that an enforced limit has denied, whatever that limit counts by.
   * @param customer the ID of the customer's record, which has no credentials
   * @param address the IP address from which the request came
   */
  countDenial(customer: string, limit: string, address: string): void;
}

/** Observes the requests of registered customers, even those that are refused. */
export interface UseObserver {
  /** @param customer the ID of the customer's record, which has no credentials */
  noteUse(customer: string): void;
}

/** Observes the address and the header fields of each request. */
export interface ClientObserver {
  /** Counts a request. `fields` has the names and values of its header fields, alternating. */
  observe(address: string, fields: readonly string[]): void;
}

/** Who has sent a request to which upstream. */
export interface WorkOrigin {
  readonly upstream: string;
  /** The limit whose key identifies the client. Without a limit, `key` is an address. */
  readonly limit?: string | undefined;
  readonly key: string;
}

/** Observes the time that upstreams spend on each client. */
export interface WorkObserver {
  /**
   * Counts milliseconds of an upstream, until the monotonic time `now`. The time of a long request
   * arrives in several parts.
   * @param requests 1 for the first part of a request, and 0 for each later part
   */
  add(origin: WorkOrigin, ms: number, requests: number, now: number): void;
}
