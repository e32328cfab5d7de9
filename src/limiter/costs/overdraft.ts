/**
 * Bounds how far a client can exceed a quota on purpose under `reserve: auto`.
 *
 * A client can teach the guess with short responses, and then ask for many long ones at once. Each
 * LLM call therefore reserves at least a fixed part of the output that it allows. This needs no
 * state, so it holds over all instances. It does not bound the last call, which need not fit.
 */
import type { PlannedRate } from '../compiling/plan.ts';
import type { LlmRequest } from './llm/llm-request.ts';

/**
 * How many times its reserved output a call may generate. It leaves room for the last call within
 * ten times the quota. A lower number takes parallel calls from clients that name a large maximum.
 */
const MAX_OVERDRAFT = 9;

/** The tokens of the longest answer of many models. */
const LONG_ANSWER_TOKENS = 16_384;
/** The tokens of the longest answer of any common model. A higher maximum allows no more. */
const LONGEST_ANSWER_TOKENS = 131_072;
/** In windows of at least this length, the reservations of running calls waste almost no quota. */
const LONG_WINDOW_MS = 3_600_000;

/**
 * Returns the fewest output tokens that a call reserves. Do not apply it to a key that clients
 * share: one of them could hold much of the quota by naming a huge maximum.
 *
 * @param maxOutput the setting of the limit, which stands in for a missing maximum of the call
 */
export function leastOutputOf(
  call: LlmRequest,
  rates: readonly PlannedRate[],
  maxOutput: number,
): number {
  const allowed = call.output ?? call.answers * assumedMaximum(rates, maxOutput);
  const possible = call.answers * Math.max(maxOutput, LONGEST_ANSWER_TOKENS);
  return Math.min(allowed, possible) / MAX_OVERDRAFT;
}

/**
 * Most clients name no maximum. In a short window, reservations for long answers would leave
 * much of their quota unused, so only long windows assume such answers.
 */
function assumedMaximum(rates: readonly PlannedRate[], maxOutput: number): number {
  const areWindowsLong = rates.every(
    ({ policy }) => 'windowMs' in policy && policy.windowMs >= LONG_WINDOW_MS,
  );
  return areWindowsLong ? Math.max(maxOutput, LONG_ANSWER_TOKENS) : maxOutput;
}
