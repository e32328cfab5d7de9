/**
 * The table of the requests that the providers of LLM APIs accept. response-forms.ts has their
 * responses, file-fields.ts the fields with files, and tokenless-endpoints.ts the APIs that report
 * no tokens.
 *
 * Fields are written as paths such as `messages.content`. The elements of an array are at the path
 * of the array. The sources are the API references of OpenAI, Anthropic, Gemini and Bedrock,
 * `ollama/docs/api.md` and `llama.cpp/tools/server/README.md`.
 */
import type { Unmetered } from '../../../base/vocabulary/limit-options.ts';
import {
  ANTHROPIC_FILES,
  AUDIO_FILES,
  BEDROCK_FILES,
  CHAT_FILES,
  COMPLETION_FILES,
  EMBEDDING_FILES,
  GEMINI_FILES,
  IMAGE_FILES,
  INTERACTION_FILES,
  LLAMA_CPP_FILES,
  OLLAMA_FILES,
  OTHER_FILES,
  PARTNER_FILES,
  RESPONSES_FILES,
} from './file-fields.ts';

/** What Sluice knows about the POST requests to some paths. */
export interface Endpoint {
  /** The end of the path. Providers and proxies put different prefixes before it. */
  readonly path: RegExp;
  /** Whether requests use no tokens, so that they pass even if the quota is used up. */
  readonly isFree?: true;
  /** Whether a free request is charged if its response reports tokens after all. */
  readonly chargesReportedTokens?: true;
  /** The fields with which a request to a free endpoint uses tokens after all. */
  readonly costsWith?: readonly string[];
  /** Whether other APIs have such paths too, so that it does not identify an LLM client. */
  readonly hasCommonPath?: true;
  /** Why the response will not report the tokens that a request uses. */
  readonly unmetered?: Unmetered;
  /** The field with which a request asks to be answered after its response has ended. */
  readonly background?: string;
  /** Whether most servers lack the field {@link background}, so that an unread body may pass. */
  readonly isBackgroundRare?: true;
  /** Finds the model in the path. If it finds none, the model is in the field `model`. */
  readonly model?: RegExp;
  /**
   * The fields that limit the output, in the order in which Sluice tries to add them. The list is
   * empty if there is no output. Without a list, Sluice never changes the request.
   */
  readonly maximums?: readonly string[];
  /** Like {@link maximums}, for an endpoint whose requests Sluice reads, but never changes. */
  readonly readOnlyMaximums?: readonly string[];
  /** Whether a maximum of 0 means no output. Other servers read it as no maximum. */
  readonly allowsZero?: true;
  /** The tokens of a long answer, for an endpoint that has no maximum and only short answers. */
  readonly longAnswer?: number;
  /** The spellings of the response's field with the token counts. The default is `usage`. */
  readonly usageNames?: readonly string[];
  /** Whether the response lists billed web searches in `candidates`, apart from its usage. */
  readonly hasGroundingMetadata?: true;
  /** Whether the field `response_fields` can remove the token counts from the response. */
  readonly hasResponseFields?: true;
  /** Whether streams report their usage only if `stream_options.include_usage` is true. */
  readonly needsIncludeUsage?: true;
  /** Matches the fields that hold images and other files in Base64. */
  readonly files?: RegExp;
  /** Whether a body that is not JSON is a file. */
  readonly isUpload?: true;
}

const AZURE_MODEL = /\/openai\/deployments\/([^/]+)\//i;
const GOOGLE_MODEL = /\/(?:models|tunedModels)\/([^/:]+):\w+$/i;
/** The model can be an ARN, which has slashes. */
const BEDROCK_MODEL = /\/model\/(.+)\/[^/]+$/is;

/** Google accepts each name in camel case and in snake case. */
const GEMINI_MAXIMUMS = ['generationConfig', 'generation_config'].flatMap((parent) => [
  `${parent}.maxOutputTokens`,
  `${parent}.max_output_tokens`,
]);
const GEMINI_USAGE = ['usageMetadata', 'usage_metadata'];
/** The body of InvokeModel is that of the model's maker. Bedrock rejects fields of other makers. */
const INVOKE_MAXIMUMS = [
  'inferenceConfig.maxTokens',
  'inferenceConfig.max_new_tokens',
  'textGenerationConfig.maxTokenCount',
  'max_tokens',
  'max_completion_tokens',
  'max_gen_len',
];
const CONVERSE_MAXIMUMS = ['inferenceConfig.maxTokens', 'additionalModelRequestFields.max_tokens'];
/** The tokens of a large image in high quality, or of several minutes of speech. */
const MEDIA_TOKENS = 8_192;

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
      // xAI then responds with an ID, by which a GET fetches the answer.
      background: 'deferred',
      isBackgroundRare: true,
      files: CHAT_FILES,
    },
    {
      path: /\/completions$/i,
      model: AZURE_MODEL,
      maximums: ['max_tokens'],
      needsIncludeUsage: true,
      // Without `/v1`, this is also a path of llama.cpp's own API.
      hasResponseFields: true,
      files: COMPLETION_FILES,
    },
    {
      path: /\/responses$/i,
      model: AZURE_MODEL,
      maximums: ['max_output_tokens'],
      background: 'background',
      files: RESPONSES_FILES,
    },
    { path: /\/embeddings$/i, model: AZURE_MODEL, maximums: [], files: EMBEDDING_FILES },
    {
      path: /\/(?:embed|embedding|rerank|reranking)$/i,
      hasCommonPath: true,
      readOnlyMaximums: [],
      files: EMBEDDING_FILES,
    },
    { path: /\/v1\/decisions$/i, hasCommonPath: true, files: RESPONSES_FILES },
    { path: /\/responses\/compact$/i, model: AZURE_MODEL, files: RESPONSES_FILES },
    {
      path: /\/images\/(?:generations|edits|variations)$/i,
      model: AZURE_MODEL,
      longAnswer: MEDIA_TOKENS,
      files: IMAGE_FILES,
      isUpload: true,
    },
    {
      path: /\/audio\/(?:transcriptions|translations)$/i,
      model: AZURE_MODEL,
      longAnswer: MEDIA_TOKENS,
      files: AUDIO_FILES,
      isUpload: true,
    },
    { path: /\/audio\/speech$/i, model: AZURE_MODEL, longAnswer: MEDIA_TOKENS, files: AUDIO_FILES },
    // Uploads at the root of an API, such as `/v1/files`, are free: see tokenless-endpoints.ts.
    // This entry is for other prefixes, where an application may pass the file to a model.
    { path: /\/(?:files|uploads\/[^/]+\/parts)$/i, readOnlyMaximums: [], isUpload: true },
    // Also the batches of Anthropic.
    { path: /\/batches$/i, unmetered: 'batches' },
    { path: /\/responses\/input_tokens$/, isFree: true },
    {
      path: /\/(?:responses|(?:messages\/|file_)?batches|uploads|jobs|runs)\/[\w-]+\/cancel$/,
      isFree: true,
    },
  ],

  anthropic: [
    { path: /\/messages$/i, maximums: ['max_tokens'], allowsZero: true, files: ANTHROPIC_FILES },
    { path: /\/messages\/count_tokens$/, isFree: true },
    // On Google's Vertex AI.
    {
      path: /\/anthropic\/models\/[^/]+:(?:stream)?rawPredict$/i,
      model: GOOGLE_MODEL,
      readOnlyMaximums: ['max_tokens'],
      allowsZero: true,
      files: ANTHROPIC_FILES,
    },
    {
      path: /:(?:stream)?rawPredict$/i,
      model: GOOGLE_MODEL,
      readOnlyMaximums: ['max_tokens'],
      files: PARTNER_FILES,
    },
    { path: /\/anthropic\/models\/count-tokens:rawPredict$/, isFree: true },
  ],

  gemini: [
    {
      path: /:(?:stream)?generateContent$/i,
      model: GOOGLE_MODEL,
      readOnlyMaximums: GEMINI_MAXIMUMS,
      usageNames: GEMINI_USAGE,
      hasGroundingMetadata: true,
      files: GEMINI_FILES,
    },
    {
      path: /(?::embedContent|:batchEmbedContents|\/cachedContents)$/i,
      model: GOOGLE_MODEL,
      readOnlyMaximums: [],
      usageNames: GEMINI_USAGE,
      files: GEMINI_FILES,
    },
    {
      path: /\/models\/[\w-]{0,40}embedding[\w@-]{0,40}:predict$/i,
      model: GOOGLE_MODEL,
      readOnlyMaximums: [],
      files: GEMINI_FILES,
    },
    { path: /:predict$/i, model: GOOGLE_MODEL, files: GEMINI_FILES },
    {
      path: /\/interactions$/i,
      background: 'background',
      readOnlyMaximums: ['generation_config.max_output_tokens'],
      files: INTERACTION_FILES,
    },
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
      path: /\/model\/[\w.-]{1,40}[.-](?:embed|rerank)[\w.:-]{0,40}\/invoke$/i,
      model: BEDROCK_MODEL,
      readOnlyMaximums: [],
      files: BEDROCK_FILES,
    },
    {
      path: /\/converse$/i,
      model: BEDROCK_MODEL,
      readOnlyMaximums: CONVERSE_MAXIMUMS,
      files: BEDROCK_FILES,
    },
    {
      path: /\/converse-stream$/i,
      model: BEDROCK_MODEL,
      readOnlyMaximums: CONVERSE_MAXIMUMS,
      files: BEDROCK_FILES,
      unmetered: 'binary-streams',
    },
    {
      path: /\/invoke$/i,
      model: BEDROCK_MODEL,
      readOnlyMaximums: INVOKE_MAXIMUMS,
      files: BEDROCK_FILES,
    },
    {
      path: /\/invoke-with-(?:response|bidirectional)-stream$/i,
      model: BEDROCK_MODEL,
      readOnlyMaximums: INVOKE_MAXIMUMS,
      files: BEDROCK_FILES,
      unmetered: 'binary-streams',
    },
    { path: /\/model-invocation-job$/i, unmetered: 'batches' },
    { path: /\/async-invoke$/i, unmetered: 'background' },
    { path: /\/model\/[\w.:-]+\/count-tokens$/, isFree: true },
    { path: /\/model-invocation-job\/[\w.:-]+\/stop$/, isFree: true },
  ],

  ollama: [
    {
      path: /\/api\/(?:chat|generate)$/i,
      readOnlyMaximums: ['options.num_predict'],
      files: OLLAMA_FILES,
    },
    { path: /\/api\/blobs\/[^/]+$/i, readOnlyMaximums: [], isUpload: true },
    { path: /\/api\/show$/, isFree: true },
  ],

  llamaCpp: [
    {
      path: /\/(?:completion|infill)$/i,
      readOnlyMaximums: ['n_predict'],
      hasResponseFields: true,
      files: LLAMA_CPP_FILES,
    },
    { path: /\/(?:tokenize|detokenize|apply-template)$/, isFree: true },
  ],
};

/** Any other POST may use tokens too. Google has further methods with the model in the path. */
export const OTHER_ENDPOINT: Endpoint = { path: /$/, model: GOOGLE_MODEL, files: OTHER_FILES };

export const PROVIDER_ENDPOINTS = Object.values(PROVIDERS).flat();

/** Fields that some server prefers to the maximum of the endpoint, as llama.cpp does. */
export const OVERRIDING_MAXIMUMS = ['max_tokens', 'max_completion_tokens', 'n_predict'];
/** Fields that ask for several answers to each prompt. */
export const ANSWER_COUNTS = ['n', 'best_of', 'n_cmpl', 'generationConfig.candidateCount'];
