/**
 * Policies and states as lists of numbers. The Lua scripts in Redis define this format. Messages to
 * leaders and the `data` file use it too, so a change must still read what older versions wrote, or
 * use a new code.
 */

/** A policy as the Lua scripts receive it. The meaning of `extra` depends on the algorithm. */
export type LuaArguments = readonly [code: string, limit: number, periodMs: number, extra: number];

/** Converts policies of the type `P` to numbers and back. */
export interface PolicyEncoding<P> {
  /**
   * The arguments of the Lua counterpart: its code, the limit, the window (or TTL) in
   * milliseconds, one more number.
   */
  luaArguments(policy: P): LuaArguments;
  /** The inverse of {@link luaArguments}; undefined if they are those of another algorithm. */
  policyOf(args: LuaArguments): P | undefined;
}

/** Converts the state of a counter to numbers and back. */
export interface StateEncoding<State> {
  /** The state as integers, for `restore` of the Lua counterpart. */
  luaState(state: State): readonly number[];
  /** The inverse of {@link luaState}. */
  stateOf(numbers: readonly number[]): State;
}
