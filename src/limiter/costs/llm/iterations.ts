/**
 * Divides a call to Anthropic's API among its models, by `usage.iterations`.
 *
 * The counts at the top of the usage cover only the iterations that have produced the answer. They
 * lack advisors, compactions, and attempts that a model has declined before a fallback answered.
 * Each iteration is priced alone, because the length of its own input selects its price.
 */
import { tokensIn } from './reported-usage.ts';
import { MESSAGES_FORM } from './response-forms.ts';
import type { Tokens, Work } from './tokens.ts';
import { arrayAt, stringAt } from './usage-object.ts';

const ANSWER_TYPES = ['message', 'fallback_message'];
const KNOWN_TYPES = [...ANSWER_TYPES, 'advisor_message', 'compaction'];

/**
 * Whether Anthropic bills an attempt that was declined before any output, by the category of the
 * refusal. The source is the page "Refusals and fallback pricing" of its documentation.
 */
const IS_REFUSAL_BILLED = new Map<unknown, boolean>([
  ['bio', true],
  ['frontier_llm', true],
  ['reasoning_extraction', true],
  ['cyber', false],
  ['cryptanalysis', false],
  ['general_harms', false],
  [null, false],
]);

/**
 * Returns all work on tokens that a usage lists, with no token twice.
 *
 * @param answer the tokens at the top of the usage
 * @param refusals the category of each declined attempt, in their order
 */
export function workOfIterations(
  usage: unknown,
  answer: Tokens,
  refusals: readonly unknown[],
): Work[] {
  const iterations = arrayAt(usage, 'iterations').map((iteration) => ({
    type: stringAt(iteration, 'type') ?? '',
    model: stringAt(iteration, 'model'),
    tokens: tokensIn(iteration, MESSAGES_FORM),
  }));
  const hasFallback = iterations.some(({ type }) => type === 'fallback_message');
  const listsAnswer = iterations.some(({ type }) => ANSWER_TYPES.includes(type));

  const work: Work[] = listsAnswer ? [] : [{ tokens: answer }];
  let declined = 0;
  for (const [index, { type, model, tokens }] of iterations.entries()) {
    if (type !== 'message') {
      work.push({ model, tokens, isAssumed: !KNOWN_TYPES.includes(type) });
    } else if (!hasFallback) {
      work.push({ tokens });
    } else {
      // A model can have several iterations, and declines in the last one.
      const next = iterations.slice(index + 1).find((each) => ANSWER_TYPES.includes(each.type));
      const refusal = next?.model === model ? undefined : refusals[declined++];
      const isBilled = tokens.output > 0 || IS_REFUSAL_BILLED.get(refusal);
      if (isBilled !== false) work.push({ model, tokens, isAssumed: isBilled === undefined });
    }
  }
  return work;
}
