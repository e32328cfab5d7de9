/**
 * The CPU time that Redis needs for a call of a script, including its network and its protocol.
 *
 * The model follows these measurements of Redis 7.0 on a Xeon, each from thousands of calls:
 *
 * | call                                              | measured       | model  |
 * | ------------------------------------------------- | -------------- | ------ |
 * | one check of a sliding window                     | 24 to 28 µs    | 24 µs  |
 * | eight such checks                                 | 50 to 62 µs    | 52 µs  |
 * | one check of a token bucket, or with a cost       | 32 to 47 µs    | 42 µs  |
 * | one refund                                        | 39 to 53 µs    | 46 µs  |
 * | eight refunds                                     | 113 to 126 µs  | 141 µs |
 * | the delivery of one unit to a nearly empty log    | 54 to 57 µs    | 55 µs  |
 * | the delivery of one unit to a log of 30 entries   | 70 to 85 µs    | 137 µs |
 * | the restore of a lost log of 30 entries           | 121 to 135 µs  | 134 µs |
 * | reading a page of 500 records                     | 1.1 ms         | 1.1 ms |
 * | writing 100 records that Redis already has        | 0.7 ms         | 0.6 ms |
 * | writing 100 new records                           | 1.8 ms         | 1.7 ms |
 */

/** The microseconds for a call, and for each of its keys and other arguments. */
interface Costs {
  readonly call: number;
  readonly key: number;
  readonly argument: number;
}

const SLIDING_CHECK: Costs = { call: 20, key: 4, argument: 0 };
const OTHER_SCRIPT: Costs = { call: 25, key: 8, argument: 1.4 };
/** The microseconds for a record that `records.lua` stores, and for a record in its reply. */
const RECORD = { stored: 11, returned: 2.1 };

/** Returns the service time in milliseconds of a call with this many keys and other arguments. */
export function serviceMsOf(script: string, keys: number, args: number): number {
  const { call, key, argument } = script === 'check_sliding' ? SLIDING_CHECK : OTHER_SCRIPT;
  return (call + keys * key + args * argument) / 1_000;
}

/** Returns the additional milliseconds that depend on what a call has found in Redis. */
export function serviceMsOfReply(script: string, reply: unknown): number {
  if (script !== 'records' || !Array.isArray(reply)) return 0;

  const [, , , changes, , , ...membersAndScores] = reply;
  return (changes * RECORD.stored + (membersAndScores.length / 2) * RECORD.returned) / 1_000;
}
