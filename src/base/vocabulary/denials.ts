/** The history of denials, which shows an operator why a customer was throttled. */

/** An entry of the history ends this long after its last denial. */
export const DENIAL_RETENTION_HOURS = 24;

/** The denials of one customer by one limit, on all instances. */
export interface RecentDenials {
  readonly limit: string;
  /** The number of denied requests from `firstAt` to `lastAt`. It can be too low. */
  readonly count: number;
  /** The times of the first and the last denial in ISO 8601, by the clock of Redis. */
  readonly firstAt: string;
  readonly lastAt: string;
  /** The IP address of the request that was denied last. */
  readonly lastAddress: string;
}
