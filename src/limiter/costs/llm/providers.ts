/**
 * The table of the requests that the providers of LLM APIs accept. response-forms.ts has their
 * responses. The other files of this folder apply both tables, and name no provider.
 *
 * Fields are written as paths such as `messages.content`. The elements of an array are at the path
 * of the array. The sources are the API references of OpenAI, Anthropic, Gemini and Bedrock,
 * `ollama/docs/api.md` and `llama.cpp/tools/server/README.md`.
 */
import type { Unmetered } from '../../../base/vocabulary/limit-options.ts';

/** What Sluice knows about the POST requests to some paths. */
export interface Endpoint {
  /** The end of the path. Providers and proxies put different prefixes before it. */
  readonly path: RegExp;
  /** Whether requests use no tokens, so that they pass even if the quota is used up. */
  readonly isFree?: true;
  /** Why the response will not report the tokens that a request uses. */
  readonly unmetered?: Unmetered;
  /** The field with which a request asks to be answered after its response has ended. */
  readonly background?: string;
  /** Finds the model in the path. If it finds none, the model is in the field `model`. */
  readonly model?: RegExp;
  /**
   * The fields that limit the output, in the order in which Sluice tries to add them. The list is
   * empty if there is no output. Without a list, Sluice never changes the request.
   */
  readonly maximums?: readonly string[];
  /** Whether streams report their usage only if `stream_options.include_usage` is true. */
  readonly needsIncludeUsage?: true;
  /** The fields that hold images and other files in Base64. */
  readonly files?: readonly string[];
  /** Whether a body that is not JSON is a file. */
  readonly isUpload?: true;
}

const AZURE_MODEL = /\/openai\/deployments\/([^/]+)\//i;
const GOOGLE_MODEL = /\/(?:models|tunedModels)\/([^/:]+):\w+$/i;
/** The model can be an ARN, which has slashes. */
const BEDROCK_MODEL = /\/model\/(.+)\/[^/]+$/is;

const CHAT_FILES = ['image_url', 'image_url.url', 'input_audio.data', 'file.file_data'].map(
  (field) => `messages.content.${field}`,
);
const RESPONSES_FILES = [
  'input.content.image_url',
  'input.content.file_data',
  'input.content.input_audio.data',
  'input.output.image_url',
  'input.output.file_data',
  'input.result',
];
const ANTHROPIC_FILES = [
  'messages.content.source.data',
  'messages.content.content.source.data',
  'messages.content.source.content.source.data',
];
const BEDROCK_FILES = ['image', 'video', 'document', 'toolResult.content.image'].map(
  (block) => `messages.content.${block}.source.bytes`,
);
const GEMINI_FILES = ['contents.parts.inlineData.data', 'contents.parts.inline_data.data'];

/** The first endpoint that matches applies. */
const PROVIDERS: Readonly<Record<string, readonly Endpoint[]>> = {
  // Also Azure, vLLM and the many other servers with this API.
  openAi: [
    {
      path: /\/chat\/completions$/i,
      model: AZURE_MODEL,
      // Newer models reject `max_tokens`, and some other servers know nothing else.
      maximums: ['max_tokens', 'max_completion_tokens'],
      needsIncludeUsage: true,
      files: CHAT_FILES,
    },
    {
      path: /\/completions$/i,
      model: AZURE_MODEL,
      maximums: ['max_tokens'],
      needsIncludeUsage: true,
    },
    {
      path: /\/responses$/i,
      model: AZURE_MODEL,
      maximums: ['max_output_tokens'],
      background: 'background',
      files: RESPONSES_FILES,
    },
    { path: /\/embeddings$/i, model: AZURE_MODEL, maximums: [], files: CHAT_FILES },
    { path: /\/responses\/compact$/i, model: AZURE_MODEL, files: RESPONSES_FILES },
    {
      path: /\/images\/(?:generations|edits|variations)$/i,
      model: AZURE_MODEL,
      files: ['images.image_url', 'mask.image_url'],
      isUpload: true,
    },
    { path: /\/audio\/(?:transcriptions|translations)$/i, model: AZURE_MODEL, isUpload: true },
    { path: /\/audio\/speech$/i, model: AZURE_MODEL },
    { path: /\/(?:files|uploads\/[^/]+\/parts)$/i, isUpload: true },
    // Also the batches of Anthropic.
    { path: /\/batches$/i, unmetered: 'batches' },
    { path: /\/responses\/input_tokens$/, isFree: true },
    {
      path: /\/(?:responses|(?:messages\/|file_)?batches|uploads|jobs|runs)\/[\w-]+\/cancel$/,
      isFree: true,
    },
  ],

  anthropic: [
    { path: /\/messages$/i, maximums: ['max_tokens'], files: ANTHROPIC_FILES },
    { path: /\/messages\/count_tokens$/, isFree: true },
    // On Google's Vertex AI.
    { path: /:(?:stream)?rawPredict$/i, model: GOOGLE_MODEL, files: ANTHROPIC_FILES },
    { path: /\/anthropic\/models\/count-tokens:rawPredict$/, isFree: true },
  ],

  gemini: [
    { path: /:(?:stream)?generateContent$/i, model: GOOGLE_MODEL, files: GEMINI_FILES },
    { path: /:(?:embedContent|batchEmbedContents|predict)$/i, model: GOOGLE_MODEL },
    { path: /\/interactions$/i, background: 'background' },
    {
      path: /(?::batchGenerateContent|:asyncBatchEmbedContent|\/batchPredictionJobs)$/i,
      model: GOOGLE_MODEL,
      unmetered: 'batches',
    },
    { path: /\/models\/[\w.@-]+:(?:countTokens|computeTokens)$/, isFree: true },
    { path: /\/(?:batches|batchPredictionJobs|operations)\/[\w-]+:cancel$/, isFree: true },
  ],

  bedrock: [
    {
      path: /\/(?:converse|invoke)$/i,
      model: BEDROCK_MODEL,
      files: [...BEDROCK_FILES, ...ANTHROPIC_FILES, ...CHAT_FILES, 'inputImage'],
    },
    {
      path: /\/(?:converse|invoke-with-response|invoke-with-bidirectional)-stream$/i,
      model: BEDROCK_MODEL,
      files: [...BEDROCK_FILES, ...ANTHROPIC_FILES],
      unmetered: 'binary-streams',
    },
    { path: /\/model-invocation-job$/i, unmetered: 'batches' },
    { path: /\/async-invoke$/i, unmetered: 'background' },
    { path: /\/model\/[\w.:-]+\/count-tokens$/, isFree: true },
    { path: /\/model-invocation-job\/[\w.:-]+\/stop$/, isFree: true },
  ],

  ollama: [
    { path: /\/api\/(?:chat|generate)$/i, files: ['images', 'messages.images'] },
    { path: /\/api\/blobs\/[^/]+$/i, isUpload: true },
    { path: /\/api\/show$/, isFree: true },
  ],

  llamaCpp: [
    { path: /\/(?:completion|infill)$/i, files: ['prompt.multimodal_data'] },
    { path: /\/(?:tokenize|detokenize|apply-template)$/, isFree: true },
  ],
};

/** Any other POST may use tokens too. Google has further methods with the model in the path. */
export const OTHER_ENDPOINT: Endpoint = { path: /$/, model: GOOGLE_MODEL };

export const ENDPOINTS = Object.values(PROVIDERS).flat();

/** Fields that some server prefers to the maximum of the endpoint, as llama.cpp does. */
export const OVERRIDING_MAXIMUMS = ['max_tokens', 'max_completion_tokens', 'n_predict'];
/** Fields that ask for several answers to each prompt. */
export const ANSWER_COUNTS = ['n', 'best_of', 'n_cmpl'];
