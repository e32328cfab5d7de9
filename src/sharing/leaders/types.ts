/** Number of partitions, the same on all instances. */
export const PARTITIONS = 64;

export type Json = null | boolean | number | string | readonly Json[];

/**
 * A counter as exact state, or the permits of a key: the key, the arguments of its policy as for
 * Lua, and its state (`luaState`, or name and end of each permit). The same in messages and in the
 * file.
 */
export type SavedCounter = readonly [
  key: string,
  code: string,
  limit: number,
  periodMs: number,
  extra: number,
  ...state: readonly (number | string)[],
];

/**
 * Which instances may lead. For `random-leaders`: this one once a peer has connected to it or none
 * is known, and all peers that have announced themselves. For `leader`: those registered in etcd.
 */
export interface Candidates {
  /**
   * Their addresses, including this instance if it may lead. The same array until something
   * changes.
   */
  readonly addresses: readonly string[];
  /** Whether this instance may decide now. For `leader`: its registration in etcd is valid. */
  readonly mayHold: boolean;
  /**
   * Whether a partition without a holder may only be claimed after all of them have answered: for
   * `leader`.
   */
  readonly mustAnswer: boolean;
}

/** The kinds of messages between leaders. */
export type Kind = 'call' | 'copy' | 'held' | 'reset' | 'claim' | 'copies' | 'offer';
