/** The types of the configuration file and of its parts, after reading. */

import type { fileSettings } from './file.ts';
import type { ValueOf } from './setting.ts';

/**
 * The file after reading: with defaults, durations in milliseconds, and parsed rates and addresses.
 * Names are not checked yet.
 */
export type FileShape = ValueOf<typeof fileSettings>;
/** One entry of `routes`, after reading. */
export type RouteShape = FileShape['routes'][number];
/** One entry of `limits`, after reading. */
export type LimitShape = FileShape['limits'] extends ReadonlyMap<string, infer T> ? T : never;
/** One entry of the `overrides` of a limit, after reading. */
export type OverrideShape = LimitShape['overrides'][number];
/** One entry of the `plans` of a limit, after reading. */
export type PlanShape = LimitShape['plans'] extends ReadonlyMap<string, infer T> ? T : never;
/** The `response` block of a limit, after reading. */
export type ResponseShape = NonNullable<LimitShape['response']>;
/** The `redis` block, after reading. */
export type RedisShape = NonNullable<FileShape['redis']>;
/** The `peers` block, after reading. */
export type PeersShape = NonNullable<FileShape['peers']>;
/** The `rateLimitService` block, after reading. */
export type RateLimitServiceShape = NonNullable<FileShape['rateLimitService']>;
/** The `tls` block of a listener, after reading. */
export type ListenerTlsShape = NonNullable<FileShape['tls']>;
/** The `tls` block of a connection to a server, after reading. */
export type TlsShape = Omit<NonNullable<RedisShape['tls']>, 'verify'>;
