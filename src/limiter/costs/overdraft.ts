/**
 * Bounds how far parallel LLM calls can exceed a quota under `reserve: auto`.
 *
 * A client can teach the guess with short responses, and then ask for many long ones at once. Each
 * call therefore reserves output according to the maximum that it allows: all of it in a long
 * window, and a fixed part in a short one. This needs no state, so it holds over all instances. It
 * does not bound the last call, which need not fit.
 */
import type { QuotaSizes } from './gauge.ts';
import type { LlmRequest } from './llm/llm-request.ts';

/**
 * How many times its reserved output a call may generate in a short window. It leaves room for the
 * last call within ten times the quota. A lower number takes parallel calls from clients that name
 * a large maximum.
 */
const MAX_OVERDRAFT = 9;

/** The tokens of the longest answer of any common model. A higher maximum allows no more. */
const LONGEST_ANSWER_TOKENS = 131_072;
/** The answer that a long window assumes for a call without a maximum. */
const LONG_ANSWER_TOKENS = 128_000;
/** The input that stands in for what a body does not show, such as a document: a usual context. */
const LONG_INPUT_TOKENS = 200_000;
/** However small a quota is, it has room for this many such calls at the same time. */
const PARALLEL_LONG_CALLS = 4;

/** Returns what a call costs with this output, and with input that its body does not show. */
type CallPrice = (outputTokens: number, unseenInputTokens?: number) => number;

/**
 * Returns the fewest output tokens that a call reserves in a short window. Do not apply it to a key
 * that clients share: one of them could hold much of the quota by naming a huge maximum.
 *
 * @param maxOutput the setting of the limit, which stands in for a missing maximum of the call
 */
export function leastOutputOf(call: LlmRequest, maxOutput: number): number {
  const allowed = call.output ?? call.answers * maxOutput;
  const possible = call.answers * Math.max(maxOutput, LONGEST_ANSWER_TOKENS);
  return Math.min(allowed, possible) / MAX_OVERDRAFT;
}

/**
 * Returns the units that a call reserves in a long window, for its input and its longest output.
 *
 * @param maxOutput stands in for a missing maximum of the call, if the limit sets it
 */
export function longestCallUnits(
  call: LlmRequest,
  maxOutput: number | undefined,
  { capacity, ceiling = Number.POSITIVE_INFINITY }: QuotaSizes,
  unitsWith: CallPrice,
): number {
  const output = call.output ?? (maxOutput === undefined ? undefined : call.answers * maxOutput);
  const input = unitsWith(0);
  const withinQuota = input + call.answers * (capacity / PARALLEL_LONG_CALLS);
  let units =
    output === undefined
      ? Math.min(unitsWith(call.answers * LONG_ANSWER_TOKENS), withinQuota)
      : unitsWith(output);

  if (call.hasUnseenCosts) {
    const withLongInput = unitsWith(output ?? LONG_ANSWER_TOKENS, LONG_INPUT_TOKENS);
    units = Math.max(units, Math.min(withLongInput, capacity / PARALLEL_LONG_CALLS));
  }

  // The sender's last call need not fit its own limit, so it can spend one answer more than that.
  return Math.min(units, ceiling + unitsWith(LONGEST_ANSWER_TOKENS) - input);
}
