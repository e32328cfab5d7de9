/** What the parts of `leaders/` share: partitions, candidates, and the contents of messages. */

/** The number of partitions into which keys are divided. All instances must agree on it. */
export const PARTITIONS = 64;

/**
 * A counter in a copy or a data file: its name, the four fields of its policy, and its state. The
 * state consists of the integers of a window, or of the name and the end of each permit. A
 * window that was reset has the word `reset` and two times before its integers.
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
 * Says which instances may lead. With `random-leaders`, these are all peers that have announced
 * themselves, and this instance once a peer has connected to it or if it knows no peer. With
 * `leader`, these are the instances that are registered in etcd.
 */
export interface Candidates {
  /**
   * The addresses of the candidates, including this instance if it may lead. The array is only
   * replaced when something changes.
   */
  readonly addresses: readonly string[];
  /** Whether this instance may decide now. With `leader`, it needs a valid registration in etcd. */
  readonly mayLead: boolean;
  /**
   * Whether a partition without a leader may only be claimed after all candidates have answered.
   * This is true for `leader`.
   */
  readonly mustAnswer: boolean;
  /** Is set while peers cannot reach this instance, which is then no candidate. */
  isWithdrawn: boolean;
  /** Renews the registration of this instance now, and resolves with whether that has worked. */
  renew(): Promise<boolean>;
}

/** The kinds of messages between leaders. */
export type Kind =
  | 'call'
  | 'reset'
  | 'report'
  | 'heartbeat'
  | 'ping'
  | 'claim'
  | 'copies'
  | 'fetch'
  | 'replicate'
  | 'copy-broken'
  | 'offer';
