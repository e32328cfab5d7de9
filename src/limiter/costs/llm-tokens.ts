/**
 * Reads what calls to LLM APIs may cost, and makes servers report the tokens that they have used.
 *
 * Requests are extended, not rewritten: fields are inserted before the last `}`. Parsing and
 * writing the body again would change large numbers, and defeat the prompt cache of the server.
 *
 * The server decides whether it knows an added field. If it responds with 400 or 422, it gets the
 * request without the field. This is not remembered, because the models behind one server differ.
 */
import { Buffer } from 'node:buffer';
import { fieldValue } from '../../core/http.ts';
import type { LimitedRequest, RequestFields } from '../../request/limited-request.ts';
import type { ResponseFields } from './response-fields.ts';

const ENDPOINT = /\/(?:completions|responses|embeddings|messages)$/;
const MAXIMUMS = ['max_tokens', 'max_completion_tokens', 'max_output_tokens'];
const INCLUDE_USAGE = 'stream_options.include_usage';
/** The fields that {@link LlmCall} reads of a request. */
export const LLM_REQUEST_PATHS = [
  ...MAXIMUMS,
  'n_predict',
  'n',
  'best_of',
  'prompt',
  'stream',
  INCLUDE_USAGE,
];

/** In streams, the usage can be in an object that ends or begins the response. */
const PARENTS = ['usage', 'response.usage', 'message.usage'];
/** The fields of a response that {@link tokensOf} reads. */
export const LLM_RESPONSE_PATHS = [
  // OpenAI's Chat Completions API
  'prompt_tokens',
  'completion_tokens',
  'prompt_tokens_details.cached_tokens',
  // OpenAI's Responses API
  'input_tokens',
  'output_tokens',
  'input_tokens_details.cached_tokens',
  // Anthropic
  'cache_read_input_tokens',
  'cache_creation_input_tokens',
  // Both APIs of OpenAI
  'total_tokens',
].flatMap((name) => PARENTS.map((parent) => `${parent}.${name}`));

/**
 * Returns the tokens that a response reports, or `undefined` if it reports none. `cachedInput` is a
 * part of `input`.
 */
export function tokensOf(
  fields: ResponseFields,
): { input: number; cachedInput: number; output: number } | undefined {
  const read = (name: string): number | undefined =>
    PARENTS.map((parent) => fields.get(`${parent}.${name}`)).find((tokens) => tokens !== undefined);
  let input = read('prompt_tokens') ?? read('input_tokens');
  if (input === undefined) return undefined;
  const output = read('completion_tokens') ?? read('output_tokens') ?? 0;
  const total = read('total_tokens');
  let cachedInput =
    read('prompt_tokens_details.cached_tokens') ?? read('input_tokens_details.cached_tokens') ?? 0;
  if (total === undefined) {
    // Anthropic has no total, and does not include these in the input.
    cachedInput = read('cache_read_input_tokens') ?? 0;
    input += cachedInput + (read('cache_creation_input_tokens') ?? 0);
  }
  // Some servers count reasoning only in the total.
  return { input, cachedInput, output: Math.max(output, (total ?? 0) - input) };
}

const ASK_USAGE = ',"stream_options":{"include_usage":true}';
/** An event that exists only because Sluice has asked for the usage. */
const ONLY_USAGE = /^(?=.*"choices"\s*:\s*\[\s*\]).*"usage"\s*:\s*\{/s;
/** A longer event is another one. */
const MAX_EVENT = 16_384;

/** Whether the request generates or embeds something. */
export function usesTokens({ method, path }: LimitedRequest): boolean {
  return method === 'POST' && ENDPOINT.test(path);
}

/**
 * One request to an LLM API: how many tokens it allows, and the changes that make the server report
 * them.
 */
export class LlmCall {
  /** Most tokens of the input. Servers may add some, such as earlier messages. */
  readonly input: number;
  /** The most tokens that the output can have. It is undefined if the output has no bound. */
  readonly output: number | undefined;
  /** Replaces the request body. If it is undefined, the original body is sent. */
  body: Buffer | undefined = undefined;
  #content: Buffer | undefined;
  /** Fields to add to the request. If the server rejects the first ones, it gets the next. */
  #additions: string[] = [];
  /**
   * The incomplete event at the end of a stream whose usage event is being removed. It is undefined
   * if the response passes unchanged.
   */
  #held: string | undefined = undefined;

  /**
   * Reads the bounds of a request, and prepares the fields to add to it.
   *
   * @param maxOutput is added to requests that have no maximum, unless it is undefined
   * @throws AmbiguousField
   */
  constructor(request: LimitedRequest, maxOutput: number | undefined) {
    const { body, bodyBytes = 0, path } = request;
    this.#content = body?.content;
    this.input = body?.textBytes ?? bodyBytes;
    this.output = maxOutput;
    if (body?.json === undefined) return;
    const given = path.endsWith('embeddings') ? 0 : maximumOf(body);
    const most = given ?? maxOutput;
    const prompt = body.json.field('prompt');
    // A prompt can also be an array of token numbers.
    const prompts = typeof prompt.value === 'number' ? prompt.arrays - 1 : prompt.values;
    const answers = Math.max(1, Number(body.field('n')) || 1, Number(body.field('best_of')) || 1);
    this.output = most && most * answers * Math.max(1, prompts);
    const names = path.endsWith('responses') ? ['max_output_tokens'] : ['max_tokens'];
    // Newer models of OpenAI reject `max_tokens`.
    if (path.endsWith('chat/completions')) names.push('max_completion_tokens');
    // llama.cpp prefers `n_predict` to the maximum.
    const last =
      maxOutput === undefined || body.field('n_predict') === undefined
        ? ''
        : `,"n_predict":${most}`;
    const maximums = given === most ? [last] : names.map((name) => `,"${name}":${most}${last}`);
    const isStream = path.endsWith('completions') && body.field('stream') === true;
    // AWS signs the body.
    const isSigned = request.header('authorization')?.startsWith('AWS4-') === true;
    const asks = isStream && !isSigned && body.field(INCLUDE_USAGE) !== true;
    this.#additions = asks
      ? [...maximums.map((maximum) => maximum + ASK_USAGE), maximums[0] ?? '']
      : maximums;
    this.#add();
  }

  #add(): void {
    const [addition = ''] = this.#additions;
    const content = this.#content ?? Buffer.of();
    // The last one of fields with the same name counts. The rest stays as it is: a cache of the
    // server may depend on it.
    const end = content.lastIndexOf('}');
    const parts = [content.subarray(0, end), Buffer.from(addition), content.subarray(end)];
    this.body = addition === '' ? undefined : Buffer.concat(parts);
  }

  /**
   * The server has rejected the body.
   * @returns whether there is another one to send
   */
  rejected(): boolean {
    if (this.#additions.length < 2) return false;
    this.#additions.shift();
    this.#add();
    return true;
  }

  /** @param fields header of the response, flat */
  begin(fields: readonly string[]): void {
    const hasAsked = this.#additions[0]?.endsWith(ASK_USAGE) === true;
    if (hasAsked && fieldValue(fields, 'content-encoding') === undefined) this.#held = '';
    this.body = undefined;
    this.#content = undefined;
  }

  /** Removes the event with the usage from a stream if the client has not requested it. */
  data(chunk: Buffer): Buffer {
    if (this.#held === undefined) return chunk;
    const events = (this.#held + chunk.toString('latin1')).split(/(?<=\n\r?\n)/);
    const last = events.at(-1) ?? '';
    this.#held = last.length > MAX_EVENT || /\n\r?\n$/.test(last) ? '' : (events.pop() ?? '');
    return Buffer.from(events.filter((event) => !ONLY_USAGE.test(event)).join(''), 'latin1');
  }

  /** @returns the rest of the stream */
  end(): Buffer | undefined {
    return this.#held ? Buffer.from(this.#held, 'latin1') : undefined;
  }
}

/**
 * Returns the largest maximum of a request, because servers differ in which maximum counts. Returns
 * `undefined` if the request has no maximum, or has one that servers may ignore.
 */
function maximumOf(body: RequestFields): number | undefined {
  const given = MAXIMUMS.map((name) => body.field(name)).filter((value) => value !== undefined);
  const isValid =
    given.length > 0 && given.every((value) => Number.isInteger(value) && Number(value) > 0);
  return isValid ? Math.max(...given.map(Number)) : undefined;
}
