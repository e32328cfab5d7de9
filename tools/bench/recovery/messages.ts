/** What the measurements and their drivers send to each other. Times are in Unix milliseconds. */
import type { RedisOptions } from '../../../src/library/types/index.d.ts';

/** The argument of `busy-driver.ts`. */
export interface BusySettings {
  readonly checkout: string;
  readonly redis: RedisOptions;
  readonly processes: number;
  /** The checks of the busy keys per second, in all processes together. */
  readonly rate: number;
  /** The keys of the single clients. The outage affects all of them. */
  readonly keys: Readonly<Record<'steady' | 'earlyFlood' | 'lateFlood', string>>;
}

export type BusyCommand =
  | { readonly kind: 'connect' }
  | { readonly kind: 'start-load'; readonly hasSteadyClient: boolean }
  | { readonly kind: 'start-early-flood' }
  /** Uses `units` of the late flood's limit, and starts that flood when Redis decides again. */
  | { readonly kind: 'prepare-late-flood'; readonly units: number }
  | { readonly kind: 'report' };

/** One call of a limiter. */
export interface Call {
  readonly key: string;
  readonly sentAt: number;
  readonly answeredAt: number;
  readonly isAllowed: boolean;
}

/** What a process of `busy-driver.ts` has seen since its start. */
export interface BusyReport {
  /** The number of decisions on the busy keys. */
  readonly checks: number;
  /** A probe is allowed if Redis decides, and denied if a fallback does. */
  readonly probes: readonly Call[];
  readonly steadyCalls: readonly Call[];
  readonly allowed: Record<'earlyFlood' | 'lateFlood', number>;
}

/** The argument of `fleet-driver.ts`. */
export interface FleetSettings {
  readonly checkout: string;
  /** The process runs one instance for each of these addresses of Redis. */
  readonly urls: readonly string[];
}

export type FleetCommand =
  | { readonly kind: 'connect' }
  /** Sends one request for each key, through the instances of the process in rotation. */
  | { readonly kind: 'use'; readonly keys: readonly string[] };

/** The result of one command of `fleet-driver.ts`. */
export interface FleetReport {
  /** The distinct numbers of units that the decisions have reported as remaining. */
  readonly remaining: readonly number[];
}
