/**
 * The table of where the providers of LLM APIs report tokens, text and models in their responses.
 * Paths and sources are the same as in providers.ts.
 *
 * The table has the counts that every limit needs, also while a stream runs and without the price
 * catalog. The catalog extracts the details that only list prices depend on, such as sound.
 *
 * Responses repeat fields of their request, such as `metadata`, `tools`, `instructions` and `text`.
 * The client chooses their content, so a path in such a field needs a guard like {@link isEchoed}.
 */
import type { JsonFields } from '../../../request/body/json-fields.ts';
import type { Extractor } from './tokens.ts';

/** Where a response reports its tokens. */
export interface UsageForm {
  /** The objects that have the fields. Without them, the fields are at the top of the body. */
  readonly parents?: readonly string[];
  /** Whether the names are those of the response header. */
  readonly isInHeader?: true;
  /** The form applies if one of these fields is a number. The default is `input` and `output`. */
  readonly signs?: readonly string[];
  /** The fields whose sum is the input. */
  readonly input: readonly string[];
  /** The fields whose sum is the output. */
  readonly output: readonly string[];
  readonly total?: string;
  /** Alternative names of the tokens that were read from the cache. */
  readonly cacheRead?: readonly string[];
  /** Alternative names of the tokens that were written to the cache. */
  readonly cacheWrite?: readonly string[];
  /** The part of `cacheWrite` that is kept for an hour. */
  readonly cacheWriteLong?: string;
  /** The extractors of the price catalog that understand the details of this form. */
  readonly extractors?: readonly Extractor[];
  /** Whether `input` includes the tokens of the cache. */
  readonly inputHasCache?: true;
  /** The `type` of the events that can lower the input, because a part of it was in the cache. */
  readonly inputCorrection?: string;
  /** The field that numbers the results of a request, if each result has its own usage. */
  readonly resultNumber?: string;
}

interface Provider {
  readonly usage: readonly UsageForm[];
  /** The fields of responses with generated text. Events that repeat text have other fields. */
  readonly text: readonly string[];
  /** The fields of responses that name the model. */
  readonly model: readonly string[];
  /** The fields of responses that name the service tier, such as `priority`. */
  readonly serviceTier?: readonly string[];
  /** Fields of an event, with the values that show that the usage will not grow any more. */
  readonly lastEvents?: Readonly<Record<string, readonly (string | boolean)[]>>;
}

const CHAT_TEXT = [
  'content',
  'refusal',
  'reasoning',
  'reasoning_content',
  'tool_calls.function.arguments',
  'function_call.arguments',
];

/** The usage in the first event of Anthropic's streams. It does not have the output yet. */
export const OPENING_USAGE = 'message.usage';

/** The running usage in the events of Gemini's Interactions API. */
const STEP_USAGE = 'metadata.total_usage';

/** Finds the text and the images in the usage of OpenAI's image models. */
export const IMAGES_EXTRACTOR: Extractor = ['openai', 'images'];

/** The form of Anthropic's usage, and of each of its `iterations`. */
export const MESSAGES_FORM: UsageForm = {
  parents: ['usage', 'response.usage', OPENING_USAGE],
  input: ['input_tokens'],
  output: ['output_tokens'],
  total: 'total_tokens',
  cacheRead: ['cache_read_input_tokens', 'cacheReadInputTokenCount'],
  cacheWrite: ['cache_creation_input_tokens', 'cacheWriteInputTokens', 'cacheWriteInputTokenCount'],
  cacheWriteLong: 'cache_creation.ephemeral_1h_input_tokens',
  inputCorrection: 'message_delta',
  // Images and transcriptions of OpenAI have this form, too.
  extractors: [IMAGES_EXTRACTOR, ['openai', 'realtime'], ['aws', 'default']],
};

/** Servers that rerank report only a total. APIs that are not in this table can have one, too. */
export const TOTAL_FORM: UsageForm = {
  parents: ['usage', 'response.usage'],
  signs: ['total_tokens'],
  input: [],
  output: [],
  total: 'total_tokens',
};

/** The first form of usage that matches applies. */
const PROVIDERS: Readonly<Record<string, Provider>> = {
  // Also Azure, vLLM and the many other servers with this API.
  openAi: {
    usage: [
      {
        parents: ['usage', 'x_groq.usage'],
        input: ['prompt_tokens'],
        output: ['completion_tokens'],
        total: 'total_tokens',
        cacheRead: ['prompt_tokens_details.cached_tokens', 'cache_read_input_tokens'],
        cacheWrite: ['prompt_tokens_details.cache_write_tokens', 'cache_creation_input_tokens'],
        extractors: [['openai', 'chat']],
        inputHasCache: true,
      },
      {
        parents: ['usage', 'response.usage'],
        // Without this field, the form of Anthropic gives the same result.
        signs: ['input_tokens_details.cached_tokens'],
        input: ['input_tokens'],
        output: ['output_tokens'],
        total: 'total_tokens',
        cacheRead: ['input_tokens_details.cached_tokens'],
        cacheWrite: ['input_tokens_details.cache_write_tokens'],
        extractors: [IMAGES_EXTRACTOR],
        inputHasCache: true,
      },
    ],
    text: [
      ...CHAT_TEXT.flatMap((field) => [`choices.delta.${field}`, `choices.message.${field}`]),
      'choices.text',
      'delta',
      'output.content.text',
      'output.arguments',
    ],
    model: ['model', 'response.model'],
    serviceTier: ['service_tier', 'response.service_tier'],
    lastEvents: { type: ['response.completed', 'response.incomplete', 'response.failed'] },
  },

  anthropic: {
    // Names in responses match in any spelling, so this is also `inputTokens` of Bedrock.
    usage: [MESSAGES_FORM],
    text: ['delta.text', 'delta.thinking', 'delta.partial_json', 'content.text'],
    // A stream names a fallback model in the block at which that model takes over.
    model: ['message.model', 'content_block.to.model'],
    serviceTier: ['usage.service_tier', 'message.usage.service_tier'],
    lastEvents: { type: ['message_delta'] },
  },

  gemini: {
    usage: [
      {
        parents: ['usageMetadata'],
        signs: ['promptTokenCount', 'candidatesTokenCount', 'totalTokenCount'],
        input: ['promptTokenCount', 'toolUsePromptTokenCount'],
        output: ['candidatesTokenCount', 'thoughtsTokenCount'],
        total: 'totalTokenCount',
        cacheRead: ['cachedContentTokenCount'],
        extractors: [['google', 'default']],
        inputHasCache: true,
      },
      // The Interactions API.
      {
        parents: ['usage', 'interaction.usage', STEP_USAGE],
        input: ['total_input_tokens', 'total_tool_use_tokens'],
        output: ['total_output_tokens', 'total_thought_tokens'],
        total: 'total_tokens',
        cacheRead: ['total_cached_tokens'],
        inputHasCache: true,
      },
    ],
    text: [
      'candidates.content.parts.text',
      'steps.content.text',
      'delta.arguments',
      'delta.content.text',
    ],
    model: ['modelVersion', 'interaction.model'],
    serviceTier: [
      'usageMetadata.serviceTier',
      'usageMetadata.trafficType',
      'interaction.service_tier',
    ],
    lastEvents: { event_type: ['interaction.completed'] },
  },

  bedrock: {
    usage: [
      // The body of InvokeModel depends on the model, but its header does not.
      {
        isInHeader: true,
        input: ['x-amzn-bedrock-input-token-count'],
        output: ['x-amzn-bedrock-output-token-count'],
        cacheRead: ['x-amzn-bedrock-cache-read-input-token-count'],
        cacheWrite: ['x-amzn-bedrock-cache-write-input-token-count'],
      },
      // Llama and Titan, if a proxy has removed the header.
      { input: ['prompt_token_count'], output: ['generation_token_count'] },
      { input: ['inputTextTokenCount'], output: ['results.tokenCount'] },
    ],
    text: ['output.message.content.text'],
    model: [],
    serviceTier: ['serviceTier.type'],
  },

  ollama: {
    usage: [{ input: ['prompt_eval_count'], output: ['eval_count'] }],
    text: ['response', 'thinking', 'message.content', 'message.thinking'],
    model: [],
    lastEvents: { done: [true] },
  },

  llamaCpp: {
    usage: [
      {
        input: ['tokens_evaluated'],
        output: ['tokens_predicted'],
        cacheRead: ['timings.cache_n'],
        inputHasCache: true,
        resultNumber: 'index',
      },
      // Streams of the OpenAI API have this even if they were not asked for their usage.
      {
        parents: ['timings'],
        input: ['prompt_n'],
        output: ['predicted_n'],
        cacheRead: ['cache_n'],
      },
    ],
    text: ['content'],
    model: [],
  },
};

const ALL = Object.values(PROVIDERS);

export const USAGE_FORMS = [...ALL.flatMap(({ usage }) => usage), TOTAL_FORM];
export const TEXT_FIELDS = ALL.flatMap(({ text }) => text);
export const MODEL_FIELDS = ALL.flatMap(({ model }) => model);
export const SERVICE_TIER_FIELDS = ALL.flatMap(({ serviceTier = [] }) => serviceTier);
export const LAST_EVENTS = ALL.flatMap(({ lastEvents = {} }) => Object.entries(lastEvents));

/** The types of events whose `delta` is sound in Base64, not text. */
export const AUDIO_EVENTS = ['response.audio.delta', 'response.output_audio.delta'];

/**
 * Whether the client may have written the usage at a path of the current object. Only Gemini's
 * events, which have an `event_type`, have `metadata` of the provider. Other APIs repeat the
 * `metadata` of the request.
 */
export function isEchoed(json: JsonFields, usagePath: string): boolean {
  return usagePath === STEP_USAGE && json.field('event_type').names === 0;
}
