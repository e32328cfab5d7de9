/**
 * Reads what calls to LLM APIs may cost, and makes servers report the tokens that they have used.
 *
 * Requests are extended, not rewritten: fields are inserted before the last `}`, and of fields with
 * the same name, servers use the last one. Parsing and writing the body again would change large
 * numbers, and defeat the prompt cache of the server.
 *
 * The server decides whether it knows an added field. If it responds with 400 or 422, it gets the
 * request without the field. This is not remembered, because the models behind one server differ.
 *
 * A client must not cause that fallback, which would hide its usage. Some servers reject repeated
 * fields, so the `stream_options` of a client are replaced where they are, and never withdrawn.
 */
import { Buffer } from 'node:buffer';
import { fieldValue } from '../../../base/network/flat-fields.ts';
import { BodyPieces } from '../../../http/body-pieces.ts';
import { ownCopy } from '../../../http/read-buffer.ts';
import { FILE_BYTES } from '../../../request/body/embedded-files.ts';
import type { JsonFields, Span } from '../../../request/body/json-fields.ts';
import type { LimitedRequest, RequestFields } from '../../../request/limited-request.ts';
import { AmbiguousField } from '../../../request/limited-request.ts';
import { ENDPOINTS, endpointOf, modelInPath } from './endpoint.ts';
import { asksForReasoning, REASONING_OPTIONS } from './hidden-reasoning.ts';
import { answerCountOf, outputBoundOf } from './output-bound.ts';
import type { FallbackModel } from './price-options.ts';
import { fallbackModelsOf, PRICE_OPTIONS, requestedSurchargeOf } from './price-options.ts';
import type { Endpoint } from './providers.ts';
import { ANSWER_COUNTS, OVERRIDING_MAXIMUMS } from './providers.ts';
import { RESPONSE_FIELDS, SEARCH_OPTIONS } from './response-filters.ts';
import { UsageEventFilter } from './usage-event-filter.ts';

const STREAM_OPTIONS = 'stream_options';
const INCLUDE_USAGE = 'stream_options.include_usage';
const USAGE_OPTIONS = '"stream_options":{"include_usage":true}';
const ASK_USAGE = `,${USAGE_OPTIONS}`;
/** The context window of the large models. Most of a longer body that was not read is files. */
const MAX_UNREAD_TOKENS = 1_048_576;

/** The fields that are read of a request. */
export const LLM_REQUEST_PATHS = [
  ...new Set([
    ...ENDPOINTS.flatMap(({ maximums = [] }) => maximums),
    ...ENDPOINTS.flatMap(({ readOnlyMaximums = [] }) => readOnlyMaximums),
    ...ENDPOINTS.flatMap(({ costsWith = [] }) => costsWith),
    ...ENDPOINTS.flatMap(({ background }) => background ?? []),
    ...OVERRIDING_MAXIMUMS,
    ...ANSWER_COUNTS,
    ...REASONING_OPTIONS,
    ...PRICE_OPTIONS,
    ...SEARCH_OPTIONS,
    'model',
    'prompt',
    'service_tier',
    'stream',
    RESPONSE_FIELDS,
    STREAM_OPTIONS,
    INCLUDE_USAGE,
  ]),
];

/** Whether a request may use tokens, so that it needs a unit left. Its body may be unread. */
export function usesTokens(request: LimitedRequest): boolean {
  if (opensWebSocket(request)) return true;
  if (request.method !== 'POST') return false;

  const { isFree, costsWith } = endpointOf(request);
  if (!isFree) return true;
  if (costsWith === undefined || request.header('content-length') === '0') return false;

  const json = request.body?.json;
  return json === undefined || costsWith.some((name) => json.field(name).names > 0);
}

/** Whether a request asks for an upgrade to WebSocket. */
export function opensWebSocket(request: LimitedRequest): boolean {
  return /websocket/i.test(request.header('upgrade') ?? '');
}

/** Whether some server could read a field as true. Servers convert other types. */
export function mayBeTrue(body: RequestFields, path: string): boolean {
  const isArray = body.json !== undefined && body.json.field(path).arrays > 0;
  return Boolean(body.field(path)) || isArray;
}

/**
 * One POST request to an LLM API: how many tokens it allows, and the changes that make the server
 * report them.
 */
export class LlmRequest {
  /** The most tokens that the output can have. It is undefined if the output has no bound. */
  readonly output: number | undefined;
  /** How many answers the request asks for. It is 1 if that cannot be read. */
  readonly answers: number;
  /** Why the maximum that the request needs cannot be added to it, if that is so. */
  readonly obstacle: 'signed' | 'not-json' | undefined = undefined;
  /** Whether the request turns reasoning on. */
  readonly asksForReasoning: boolean;
  /**
   * Whether the call can cost far more than {@link input} and {@link output} suggest, because of
   * documents, stored conversations or tools of the provider.
   */
  readonly hasUnseenCosts: boolean;
  /** The factor on the list prices of tokens that the request asks for, or 1. */
  readonly surcharge: number;
  readonly fallbackModels: readonly FallbackModel[];
  readonly #request: LimitedRequest;
  readonly #endpoint: Endpoint;
  /** The bytes of text in the body. It is undefined if the body could not be read. */
  readonly #textBytes: number | undefined;
  /** Where the client has `stream_options` that do not ask for the usage. They are replaced. */
  #clientOptions: Span | undefined = undefined;
  /** Fields to add to the request. If the server rejects the first ones, it gets the next. */
  #additions: string[] = [];
  /** The body with the first additions, once it has been asked for. */
  #extended: BodyPieces | undefined = undefined;
  #filter: UsageEventFilter | undefined = undefined;

  /**
   * Reads the bounds of a request, and prepares the fields to add to it.
   *
   * @param maxOutput is added to requests that have no maximum, unless it is undefined
   * @throws AmbiguousField if a field that matters is repeated
   */
  constructor(request: LimitedRequest, maxOutput: number | undefined) {
    const { body } = request;
    const endpoint = endpointOf(request);
    this.#request = request;
    this.#endpoint = endpoint;
    this.asksForReasoning = asksForReasoning(body?.json);
    this.hasUnseenCosts = body?.json?.hasSign === true;
    this.surcharge = requestedSurchargeOf(body);
    this.fallbackModels = fallbackModelsOf(body);
    this.#textBytes = textBytesOf(body, endpoint);

    const { tokens, additions } = outputBoundOf(body, endpoint, maxOutput);
    this.output = tokens && Math.max(tokens, ...this.fallbackModels.map(({ output }) => output));
    this.answers = answerCountOf(body, endpoint);
    if (endpoint.maximums === undefined || body === undefined) return;

    if (body.json === undefined) {
      // Some servers read JSON whatever the Content-Type says.
      if (maxOutput !== undefined) this.obstacle = 'not-json';
    } else if (isSigned(request)) {
      if (additions[0] !== '') this.obstacle = 'signed';
    } else if (hidesUsage(body, endpoint)) {
      this.#clientOptions = streamOptionsIn(body.json);
      this.#additions =
        this.#clientOptions === undefined
          ? [...additions.map((added) => added + ASK_USAGE), ...additions.slice(0, 1)]
          : [...additions];
    } else {
      this.#additions = [...additions];
    }
  }

  /**
   * The most tokens of the input: one for each byte. Servers may add some, such as earlier
   * messages. For a body that could not be read, the number can grow while the body arrives.
   */
  get input(): number {
    return this.#textBytes ?? Math.min(this.#request.bodyBytes ?? 0, MAX_UNREAD_TOKENS);
  }

  /** Like {@link input}, but without the part of the body that has only been announced. */
  get arrivedInput(): number {
    return this.#textBytes ?? Math.min(this.#request.incompleteBodyBytes ?? Infinity, this.input);
  }

  /** Whether {@link input} measures plain text. A compressed body has more tokens in a byte. */
  get isInputText(): boolean {
    return this.#textBytes !== undefined;
  }

  /**
   * Whether a limit in money must know the price of the call. A free call needs none, and neither
   * does a job that `allowUnmetered` lets pass, such as a batch. Most of them name no model.
   */
  get needsPrice(): boolean {
    const { unmetered } = this.#endpoint;
    if (unmetered !== undefined) return unmetered === 'binary-streams';
    return usesTokens(this.#request);
  }

  /**
   * The model that the path names, or else the body. Read it before the response begins.
   *
   * @throws AmbiguousField if servers could read different models in the body
   */
  get model(): string | undefined {
    const inPath = modelInPath(this.#request, this.#endpoint);
    if (inPath !== undefined) return inPath;

    const { body } = this.#request;
    const model = body?.field('model');
    if (model === undefined) return undefined;

    const isExact = body?.json === undefined || body.json.exactValue('model') === model;
    if (isExact && typeof model === 'string') return model;
    throw new AmbiguousField(
      'The body must have the field model as a string, spelled ' +
        'exactly like this: a rate limit depends on it.',
    );
  }

  /**
   * The service tier that the body asks for. Read it before the response begins.
   *
   * @throws AmbiguousField if the field is repeated
   */
  get serviceTier(): string | undefined {
    const tier = this.#request.body?.field('service_tier');
    return typeof tier === 'string' ? tier : undefined;
  }

  /** Replaces the request body. If it is undefined, the original body is sent. */
  get body(): BodyPieces | undefined {
    const [addition = ''] = this.#additions;
    const isUnchanged = addition === '' && this.#clientOptions === undefined;
    // Only the request holds the original body, so that it is freed if the client leaves.
    const content = this.#request.body?.content;
    if (isUnchanged || content === undefined) return undefined;

    this.#extended ??= new BodyPieces(
      extended(withUsageOptions(content, this.#clientOptions), addition),
    );
    return this.#extended;
  }

  /** Notes that the server has rejected the body, and returns whether there is another to send. */
  rejected(): boolean {
    if (this.#additions.length < 2) return false;

    this.#additions.shift();
    this.#extended = undefined;
    return true;
  }

  /** Notes that the response begins. `fields` is its header, with alternating names and values. */
  begin(fields: readonly string[]): void {
    const hasAsked =
      this.#clientOptions !== undefined || this.#additions[0]?.endsWith(ASK_USAGE) === true;
    const isCompressed = fieldValue(fields, 'content-encoding') !== undefined;
    if (hasAsked && !isCompressed) this.#filter = new UsageEventFilter();

    this.#additions = [];
    this.#clientOptions = undefined;
    this.#extended = undefined;
  }

  /** Returns what the client gets for a chunk: all but the usage that it has not asked for. */
  data(chunk: Buffer): Buffer {
    return this.#filter?.data(chunk) ?? chunk;
  }

  /** Returns the bytes that {@link data} has held back. */
  end(): Buffer | undefined {
    return this.#filter?.end();
  }
}

/** Measures a body. A file counts as a short text, because its size says little about tokens. */
function textBytesOf(body: RequestFields | undefined, endpoint: Endpoint): number | undefined {
  if (endpoint.isUpload && body?.json === undefined) return FILE_BYTES;
  if (body === undefined) return undefined;

  let bytes = body.content.length;
  for (const file of body.files) {
    if (endpoint.files?.test(file.path)) bytes -= file.bytes - FILE_BYTES;
  }
  return bytes;
}

/** Whether a request may get a stream without usage. */
function hidesUsage(body: RequestFields, { needsIncludeUsage }: Endpoint): boolean {
  if (!needsIncludeUsage || !mayBeTrue(body, 'stream')) return false;
  return body.json?.exactValue(INCLUDE_USAGE) !== true;
}

/**
 * Returns where a body has `stream_options`, in any spelling.
 *
 * @throws AmbiguousField if the field is repeated
 */
function streamOptionsIn(json: JsonFields): Span | undefined {
  if (json.field(STREAM_OPTIONS).names < 2) return json.spanOf(STREAM_OPTIONS);
  throw new AmbiguousField(
    'The body must have the field stream_options only once: a rate limit depends on it.',
  );
}

/** Replaces the `stream_options` of a client, if it has any, by options that ask for the usage. */
function withUsageOptions(content: Buffer, options: Span | undefined): Buffer[] {
  if (options === undefined) return [content];

  const before = content.subarray(0, options.start);
  return [before, ownCopy(Buffer.from(USAGE_OPTIONS)), content.subarray(options.end)];
}

/**
 * Whether the upstream gets a signature of AWS, which covers the body. A signature in the query
 * does not count: any client could add one beside its real key, and so hide the usage of a stream.
 */
function isSigned(request: LimitedRequest): boolean {
  return !request.losesAuthorization && /^AWS4-/i.test(request.header('authorization') ?? '');
}

/** Inserts members, each with a leading comma, at the end of a JSON object that is in parts. */
function extended(parts: Buffer[], members: string): Buffer[] {
  const content = parts.at(-1);
  if (members === '' || content === undefined) return parts;

  const end = content.lastIndexOf('}');
  const before = content.subarray(0, end);
  const isEmpty = parts.length === 1 && !before.includes('"');
  const added = ownCopy(Buffer.from(isEmpty ? members.slice(1) : members));
  return [...parts.slice(0, -1), before, added, content.subarray(end)];
}
