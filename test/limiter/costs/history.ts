/** Draws random histories of calls to LLM APIs. A seed determines a history completely. */
import assert from 'node:assert/strict';
import type { Random } from '../../../src/base/random.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { Endpoint, LlmFormat } from '../../support/inputs/llm-formats.ts';
import { LLM_FORMATS, MODEL } from '../../support/inputs/llm-formats.ts';

/**
 * How a call ends. After a disconnect, the usage comes at once or never, so that the speed of the
 * machine does not decide whether Sluice reads it.
 */
export const ENDINGS = [
  'complete',
  /** The response is complete, but is still in progress when an instance shuts down. */
  'slow',
  /** The upstream responds with an error and generates nothing. */
  'error',
  'disconnect-before-usage',
  'disconnect-without-usage',
  'header-timeout',
  'body-timeout',
  /** The upstream closes the connection before the usage. */
  'cut',
] as const;

export type Ending = (typeof ENDINGS)[number];

export interface Call {
  readonly id: string;
  readonly key: string;
  /** The index of the instance that gets the request. */
  readonly instance: number;
  readonly endpoint: Endpoint;
  readonly isStream: boolean;
  readonly body: string;
  /** Tokens of the prompt, and how many of them are cached. */
  readonly promptTokens: number;
  readonly cachedTokens: number;
  /** Tokens of each answer, unless the request has a maximum that the upstream knows. */
  readonly wantedTokens: number;
  /** The most tokens that the client sees. The others are hidden reasoning. */
  readonly visibleTokens: number;
  readonly ending: Ending;
}

/** Calls that are in progress at the same time. */
export interface Round {
  readonly calls: readonly Call[];
  /** The index of the instance that is replaced during the calls, if any is. */
  readonly restart: number | undefined;
}

export type CallHistory = readonly Round[];

export const INSTANCES = 2;
export const HONEST_KEYS = ['ada', 'bob'] as const;

/**
 * The huge answers and cached prompts of hostile keys would mislead an estimate that keys share.
 * One such key makes many calls, and many make one call each.
 */
const HOSTILE_KEY = 'mallory';
const ROUNDS = 8;
const ROUNDS_PER_RESTART = 3;
const CALLS_PER_ROUND = 24;

export function drawCallHistory(seed: number, endpoints: readonly Endpoint[]): CallHistory {
  const random = seededRandom(seed);
  return Array.from({ length: ROUNDS }, (_, round) => drawRound(random, round, endpoints));
}

function drawRound(random: Random, round: number, endpoints: readonly Endpoint[]): Round {
  const draw = (name: number | string): Call =>
    drawCall(random, `${round}.${name}`, pick(random, endpoints));
  const calls = Array.from({ length: CALLS_PER_ROUND }, (_, index) => draw(index));
  if ((round + 1) % ROUNDS_PER_RESTART !== 0) return { calls, restart: undefined };

  // Chance alone does not always let an instance shut down while it reads on.
  const restart = random.below(INSTANCES);
  for (const ending of ['disconnect-before-usage', 'disconnect-without-usage'] as const)
    calls.push({ ...draw(ending), instance: restart, ending });
  return { calls, restart };
}

/** Returns the same history without the calls of all other keys. */
export function onlyKey(history: CallHistory, key: string): CallHistory {
  return history.map((round) => ({
    ...round,
    calls: round.calls.filter((call) => call.key === key),
  }));
}

function drawCall(random: Random, id: string, endpoint: Endpoint): Call {
  const format = LLM_FORMATS[endpoint];
  const newKey = `${HOSTILE_KEY}-${id}`;
  const key = pick(random, [...HONEST_KEYS, HOSTILE_KEY, newKey, newKey]);
  const isHostile = key.startsWith(HOSTILE_KEY);
  const isStream = format.stream !== undefined && random.next() < 0.7;

  // The worst tokenizer needs a token for each byte.
  const prompt = pick(random, ['Hello ', 'größer ', '漢字', 'QUJD']).repeat(1 + random.below(30));
  const promptTokens = Math.ceil(Buffer.byteLength(prompt) / pick(random, [1, 4]));
  const cachedTokens = isHostile ? promptTokens - 1 : random.below(promptTokens);

  const fields = [
    JSON.stringify({ model: MODEL, ...format.prompt(prompt) }).slice(1, -1),
    drawStreamFields(random, format, isStream),
    drawMaximum(random, format),
    format.hasChoices ? pick(random, ['', '', '"n":3', '"n":"2"']) : '',
  ];
  return {
    id,
    key,
    instance: random.below(INSTANCES),
    endpoint,
    isStream,
    body: `{${fields.filter((field) => field !== '').join(',')}}`,
    promptTokens,
    cachedTokens: format.hasCache ? cachedTokens : 0,
    wantedTokens: isHostile ? 100_000 : 1 + random.below(1_000),
    visibleTokens: 1 + random.below(30),
    ending: random.next() < 0.25 ? 'complete' : pick(random, ENDINGS),
  };
}

/** Returns JSON fields that ask for a stream, and that seem to ask for its usage or not. */
function drawStreamFields(random: Random, format: LlmFormat, isStream: boolean): string {
  if (!isStream) return '"stream":false';
  if (format.stream?.needsOption !== true) return '"stream":true';

  const stream = pick(random, ['"stream":true', '"stream":true', '"stream":1', '"stream":"true"']);
  const option = pick(random, [
    '',
    ',"stream_options":{"include_usage":true}',
    ',"stream_options":{"include_usage":false}',
    ',"stream_options":{"include_usage":"true"}',
    ',"stream_options":{"includeUsage":true}',
    ',"streamOptions":{"include_usage":true}',
    ',"stream_options":null',
  ]);
  return stream + option;
}

/** Returns JSON fields with a maximum of the output, or with something that looks like one. */
function drawMaximum(random: Random, { maximums }: LlmFormat): string {
  if (maximums.length === 0) return '';

  const name = pick(random, maximums);
  const foreignName = name === 'max_output_tokens' ? 'max_tokens' : 'max_output_tokens';
  const exact = `"${name}":${1 + random.below(400)}`;
  if (random.next() < 0.3) return exact;

  return pick(random, [
    '',
    '"maxTokens":1',
    `"${name.toUpperCase()}":1`,
    `"${foreignName}":1`,
    `"max_completion_tokens":1`,
    `"${name}":"1"`,
    `"${name}":[1]`,
    `"${name}":1.5`,
    `"${name}":null`,
    `"${name}":0`,
    `"${name}":-1`,
    `"${name}":1,${exact}`,
    `"metadata":{"${name}":1}`,
  ]);
}

function pick<T>(random: Random, choices: readonly T[]): T {
  const choice = choices[random.below(choices.length)];
  assert.ok(choice !== undefined);
  return choice;
}
