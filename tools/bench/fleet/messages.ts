/** The messages between the benchmark and its drivers, the processes that contain the instances. */

/** The part of the fleet that one driver runs. */
export interface DriverSettings {
  /** The addresses of the nodes of Redis. */
  readonly nodes: readonly string[];
  readonly timeoutMs: number;
  /** Whether the light traffic has a monthly limit, whose usage is counted for invoices. */
  readonly countsUsage: boolean;
  readonly instances: number;
  readonly customers: number;
  /** The number of keys of the light traffic that each instance knows, and has to restore. */
  readonly keysPerInstance: number;
  /** The light traffic of each instance. */
  readonly requestsPerSecond: number;
}

/** A driver executes one command at a time, and replies to each with a {@link DriverReport}. */
export type Command =
  | { readonly kind: 'start-instances' }
  | { readonly kind: 'start-traffic' }
  | { readonly kind: 'prepare-customers' }
  | { readonly kind: 'start-customers' }
  | { readonly kind: 'finish-customers' }
  | { readonly kind: 'check-every-instance'; readonly node: string }
  | { readonly kind: 'collect-busiest-keys' }
  | { readonly kind: 'begin-phase' }
  | { readonly kind: 'report' };

/** The checks whose counters are on one node. */
export interface NodeChecks {
  checks: number;
  fallbacks: number;
  /** The time of the last decision by `onFailure` in Unix milliseconds, or 0 without any. */
  lastFallbackAt: number;
}

/**
 * What a customer has done before the restart. Only one instance knows that a quota is `used-up`,
 * which is the worst case. A `half-used` quota was used through all instances of the customer.
 */
export type History = 'used-up' | 'half-used';

/** What a customer has got in all. */
export interface CustomerResult {
  readonly history: History;
  /** The address of the node that holds its counter. */
  readonly node: string | undefined;
  /** The number of instances that it has used during the outage. */
  readonly instances: number;
  readonly allowedUnits: number;
}

/** What a driver has observed since the last command `begin-phase`. */
export interface DriverReport {
  /** The checks by the address of their node. */
  readonly checks: Readonly<Record<string, NodeChecks>>;
  /** The smallest size of the fleet that one of the instances assumes at this moment. */
  readonly liveProcesses: number;
  /** How late the timers of the process were. */
  readonly lagP99Ms: number;
  readonly lagMaxMs: number;
  readonly memoryBytes: number;
  /** The list is empty before the command `finish-customers`. */
  readonly customers: readonly CustomerResult[];
}
