/**
 * What a rate limit algorithm implements: one role for each of its users.
 *
 * A *policy* has the numbers by which a counter is decided, such as 100 units per minute. A *state*
 * is what the counter of one key remembers, such as the tokens that are left in its bucket.
 *
 * ```text
 *   role          user                               purpose
 *   configuring   configuration, limiter             turns the numbers of a limit into policies
 *   counting      every holder of counters           decides, charges and refunds
 *   encoding      Redis, leaders, the `data` file    writes policies and states as numbers
 *   mirroring     strategies that share counters     follows a counter that others charge too
 * ```
 *
 * Each algorithm is an object in a file of its own, registered in `registry.ts`. Its counterpart in
 * Redis is `lua/include/<name>.lua`. All functions are pure: no clock, no randomness, no I/O.
 */
import type { Configuring } from './roles/configuring.ts';
import type { Counting } from './roles/counting.ts';
import type { PolicyEncoding, StateEncoding } from './roles/encoding.ts';
import type { Mirroring } from './roles/mirroring.ts';

/** Any algorithm, with policies of the type `P`. */
export interface Algorithm<P> extends Configuring<P>, PolicyEncoding<P> {}

/**
 * An algorithm with a counter: a small `State` per key. That is every algorithm but `concurrency`,
 * whose requests each hold a permit while they are in flight.
 */
export interface CounterAlgorithm<P, State>
  extends Algorithm<P>,
    Counting<P, State>,
    StateEncoding<State>,
    Mirroring<P, State> {}
