/**
 * Estimates the tokens of a call whose response has not reported all of them: it was cut off, has
 * no usage, or has a usage in an unknown form. An estimate depends only on the call itself.
 */
import type { ObservedResponse } from '../observed-response.ts';
import type { Reasoner } from './hidden-reasoning.ts';
import { mayReason } from './hidden-reasoning.ts';
import type { LlmResponse } from './llm-response.ts';

/** The output of a call that was lost before any of its text: a short answer. */
const UNSEEN_OUTPUT_TOKENS = 256;
/** The least reasoning of a stream that hides it. A server stops a stream that is cut off. */
const STREAM_REASONING_TOKENS = 1_024;
/** The least output of a reasoning model without streaming. Providers finish such a call. */
const WHOLE_REASONING_TOKENS = 4_096;
/** Hosted models generate about this fast. Only the time shows that hidden output was long. */
const TOKENS_PER_SECOND = 60;
/** Time counts in whole steps, so that short delays of the network do not change a charge. */
const STEP_SECONDS = 10;

/** A usage also has durations and sizes, which must not pass for tokens. */
const TOKEN_NAME = /token/i;
const INPUT_NAME = /input|prompt|(?:^|[._])in(?:$|[._])/i;
const OUTPUT_NAME = /output|completion|generat|(?:^|[._])out(?:$|[._])/i;

/** Estimates the output of a call from its text and duration, without regard to its maximum. */
export function estimatedOutputOf(
  response: ObservedResponse | undefined,
  call: Reasoner,
  elapsedMs: number,
): number {
  const llm = response?.llm;
  const seen = llm?.estimatedOutput ?? 0;
  const hidden = seen === 0 ? unseenOutputOf(response, call) : hiddenBesideText(llm, call);
  if (hidden === 0) return seen;

  const seconds = Math.floor(elapsedMs / 1_000 / STEP_SECONDS) * STEP_SECONDS;
  return Math.max(seen + hidden, seconds * TOKENS_PER_SECOND);
}

/** Returns the least output of a call that has sent no text. */
function unseenOutputOf(response: ObservedResponse | undefined, call: Reasoner): number {
  if (response?.isComplete) return 0;

  const llm = response?.llm;
  if (llm?.hasFailed) return UNSEEN_OUTPUT_TOKENS;
  // A stream that has begun and stays silent is probably reasoning, whatever its model is called.
  if (llm?.isStream) return STREAM_REASONING_TOKENS;
  return mayReason(call) ? WHOLE_REASONING_TOKENS : UNSEEN_OUTPUT_TOKENS;
}

/** Returns the least reasoning that is missing from the text of a response. */
function hiddenBesideText(llm: LlmResponse | undefined, call: Reasoner): number {
  if (llm === undefined || llm.hasFailed || llm.countsOutput) return 0;
  return llm.reasoning.mayBeHiddenBy(call) ? STREAM_REASONING_TOKENS : 0;
}

/**
 * Guesses the tokens in a usage of an unknown form, by the names of its counts. Counts may overlap,
 * so the largest of each kind is taken. What a total does not explain is assumed to be output.
 *
 * @param estimatedInput applies if no name stands for the input
 */
export function guessedTokensOf(
  counts: readonly [path: string, count: number][],
  estimatedInput: number,
): { readonly input: number; readonly output: number } {
  const largest = (...names: RegExp[]): number =>
    counts
      .filter(([path]) => names.every((name) => name.test(path)))
      .reduce((most, [, count]) => Math.max(most, count), 0);

  const input = largest(INPUT_NAME, TOKEN_NAME) || estimatedInput;
  return { input, output: Math.max(largest(OUTPUT_NAME, TOKEN_NAME), largest(TOKEN_NAME) - input) };
}
