/**
 * Bounds the work that a failure leaves for the store. If checks timed out behind that work, their
 * fallbacks would cause more of it, and the recovery would never end. Each process therefore sends
 * its work in rounds, and starts the next round only after the reply and a pause.
 */

/**
 * The weight of the rounds of all processes together. It takes Redis about 5 ms: a counter with few
 * units has the weight 1 and takes 20 to 55 µs, and a full log has the weight 4 and takes 135 µs.
 */
const FLEET_ROUND_WEIGHT = 128;
/** After a round that has taken this part of the timeout, the pause is as long as the round. */
const BUSY_FRACTION = 0.05;
const MAX_PAUSE_MS = 1_000;

/** Returns the part of the fleet's round that one of `processes` may send. */
export function roundWeightOf(processes: number): number {
  return FLEET_ROUND_WEIGHT / Math.max(1, processes);
}

/**
 * Returns the pause after a round. A slow reply shows that the node or this process has little CPU
 * time to spare, so the pause grows with the square of the round's duration. With a timeout of
 * 250 ms, it is 2 ms after 5 ms, and 200 ms after 50 ms.
 */
export function pauseMsAfterRound(roundMs: number, timeoutMs: number): number {
  return Math.min(MAX_PAUSE_MS, roundMs ** 2 / (timeoutMs * BUSY_FRACTION));
}
