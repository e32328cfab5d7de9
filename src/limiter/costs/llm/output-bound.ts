/**
 * Reads how much output a request allows. A field that lowers the bound counts only in its exact
 * spelling and type, because servers ignore other ones. A field that raises the bound counts in
 * any spelling and type, because some servers accept it.
 */
import type { JsonFields } from '../../../request/body/json-fields.ts';
import type { RequestFields } from '../../../request/limited-request.ts';
import { AmbiguousField } from '../../../request/limited-request.ts';
import type { Endpoint } from './providers.ts';
import { ANSWER_COUNTS, OVERRIDING_MAXIMUMS } from './providers.ts';

/** The bound of the output of a request. */
export interface OutputBound {
  /** The most tokens of all answers together. It is undefined if there is no bound. */
  readonly tokens: number | undefined;
  /**
   * The JSON members without which the bound does not hold, each with a leading comma. There are
   * several alternatives if servers differ, and there is one empty text if nothing is missing.
   */
  readonly additions: readonly string[];
}

/** The bound of a request that stays as it is. */
function unchanged(tokens: number | undefined): OutputBound {
  return { tokens, additions: [''] };
}

/**
 * Finds the bound of a request.
 *
 * @param maxOutput the maximum for a request without one. If it is undefined, nothing is added.
 * @throws AmbiguousField if a field is repeated, or has no clear meaning
 */
export function outputBoundOf(
  body: RequestFields | undefined,
  endpoint: Endpoint,
  maxOutput: number | undefined,
): OutputBound {
  const { maximums, readOnlyMaximums, longAnswer } = endpoint;
  // With `reserve: max`, the operator's `maxOutput` stands in for each unknown maximum.
  if (longAnswer !== undefined && maxOutput === undefined) {
    return unchanged(timesAnswers(longAnswer, body));
  }

  const names = maximums ?? readOnlyMaximums;
  if (names?.length === 0) return unchanged(0);
  if (names === undefined || body?.json === undefined) return unchanged(undefined);

  const least = endpoint.allowsZero ? 0 : 1;
  return namedBoundOf(body, body.json, names, least, maximums && maxOutput);
}

/**
 * @param names the maximums that the endpoint knows
 * @param least the lowest value that the endpoint reads as a maximum
 */
function namedBoundOf(
  body: RequestFields,
  json: JsonFields,
  names: readonly string[],
  least: number,
  maxOutput: number | undefined,
): OutputBound {
  const isMaximum = (value: unknown): value is number =>
    typeof value === 'number' && Number.isInteger(value) && value >= least;
  const present = [...new Set([...names, ...OVERRIDING_MAXIMUMS])].filter(
    (name) => body.field(name) !== undefined,
  );
  // Servers differ in which of several maximums counts.
  const given = names.map((name) => json.exactValue(name)).filter(isMaximum);
  const most = given.length > 0 ? Math.max(...given) : maxOutput;
  if (most === undefined) return unchanged(undefined);

  const tokens = timesAnswers(most, body);
  const exceeding = present.filter((name) => {
    const { value } = json.field(name);
    return !isMaximum(value) || value > most;
  });
  if (maxOutput === undefined) return unchanged(exceeding.length === 0 ? tokens : undefined);

  const alternatives = given.length > 0 ? [exceeding] : names.map((name) => [name, ...exceeding]);
  const additions = alternatives.map((added) =>
    [...new Set(added)].map((name) => `,"${name}":${most}`).join(''),
  );
  return { tokens, additions };
}

/**
 * Returns how many answers a request asks for, over all of its prompts.
 *
 * @throws AmbiguousField if a field is repeated, or has no clear meaning
 */
export function answerCountOf(body: RequestFields | undefined, endpoint: Endpoint): number {
  const names = endpoint.maximums ?? endpoint.readOnlyMaximums ?? [];
  return names.length > 0 || endpoint.longAnswer !== undefined ? timesAnswers(1, body) : 1;
}

/** Multiplies the tokens of one answer by the number of answers that a request asks for. */
function timesAnswers(tokens: number, body: RequestFields | undefined): number {
  if (body === undefined) return tokens;

  const prompts = body.json === undefined ? 1 : promptsOf(body.json);
  // The product must stay finite, because infinity times a price of 0 is not a number.
  return Math.min(tokens * answersOf(body) * prompts, Number.MAX_SAFE_INTEGER);
}

/** Returns the number of answers that are generated for each prompt. */
function answersOf(body: RequestFields): number {
  const counts = ANSWER_COUNTS.map((name) => {
    const count = Number(body.field(name) ?? 1);
    if (Number.isFinite(count)) return Math.ceil(count);
    // Python reads "1_000" as a number.
    throw new AmbiguousField(`The field ${name} must be a number: a rate limit depends on it.`);
  });
  return Math.max(1, ...counts);
}

/** Returns the number of prompts. Each one is a text, or an array of the numbers of tokens. */
function promptsOf(json: JsonFields): number {
  const { names, arrays, values, numbers } = json.field('prompt');
  const innerArrays = Math.max(0, arrays - names);
  return Math.max(1, values - numbers + innerArrays);
}
