/**
 * The table of the fields in which LLM APIs take images, sound, video and documents as Base64.
 * Anywhere else, such as in the arguments of a tool, a model reads Base64 as text.
 *
 * `*` stands for any name. The elements of an array are at the path of the array, and `[]` marks a
 * field that must be an array. Names match in snake case and in camel case, as they do at Google.
 */

/** Returns an expression that matches the path of an `EmbeddedFile` in one of these fields. */
function anyOf(...fields: readonly string[]): RegExp {
  const patterns = fields.map((field) => field.split('.').map(patternOfName).join('\\.'));
  return new RegExp(`^(?:${patterns.join('|')})$`, 'i');
}

function patternOfName(name: string): string {
  if (name === '*') return '[^.]*';

  const spellings = name.replaceAll('_', '_?');
  return name.endsWith('[]') ? spellings.replace('[]', '\\[\\]') : `${spellings}(?:\\[\\])?`;
}

/** Returns the paths of each of the fields in each of the parents. */
function within(parents: readonly string[], fields: readonly string[]): string[] {
  return parents.flatMap((parent) => fields.map((field) => `${parent}.${field}`));
}

const URLS = ['image_url', 'audio_url', 'video_url', 'document_url'];

/** Also the additions of vLLM, llama.cpp, Mistral and OpenRouter. */
const CHAT = [
  ...within(['messages.content'], [...URLS, ...within(URLS, ['url'])]),
  ...within(['messages.content'], ['input_audio', 'input_audio.data', 'input_video.data']),
  'messages.content.file.file_data',
  'messages.images.image_url.url',
  'messages.audio.data',
];
export const CHAT_FILES = anyOf(...CHAT);

export const RESPONSES_FILES = anyOf(
  ...within(
    ['input.content', 'input.output', 'prompt.variables.*', 'questions.instructions'],
    [...URLS, 'file_data', 'input_audio.data'],
  ),
  ...within(['tools', 'input.tools'], ['input_image_mask.image_url']),
  ...within(['tools', 'input.tools'], ['environment.skills.source.data']),
  'input.input_audio.data',
  'input.output.audio.audio_url',
  'input.output.frames.image_url',
  'input.result',
);

export const IMAGE_FILES = anyOf('images.image_url', 'mask.image_url');
export const AUDIO_FILES = anyOf('input_audio.data', 'ref_audio');

/** The fields of Cohere, Jina, Voyage and llama.cpp. */
const EMBEDDINGS = [
  'images',
  'input.image',
  'documents.image',
  'inputs.content.image_url.url',
  'inputs.content.image_base64',
  'content.multimodal_data',
];
export const EMBEDDING_FILES = anyOf(...CHAT, ...EMBEDDINGS);

/** A block is in a message, in the result of a tool, or in a page that the server has fetched. */
const ANTHROPIC = within(
  ['messages.content', 'messages.content.content', 'messages.content.content.content'],
  ['source.data', 'source.content.source.data'],
);
export const ANTHROPIC_FILES = anyOf(...ANTHROPIC);
/** Vertex AI passes the body on to the model of another company. */
export const PARTNER_FILES = anyOf(...ANTHROPIC, ...CHAT);

export const GEMINI_FILES = anyOf(
  ...within(
    ['contents', 'system_instruction', 'content', 'requests.content'],
    ['parts.inline_data.data', 'parts.function_response.parts.inline_data.data'],
  ),
  ...within(
    [
      'generation_config.speech_config',
      'generation_config.speech_config.multi_speaker_voice_config.speaker_voice_configs',
    ],
    ['voice_sample_audio', 'consent_audio'].map((name) => `*.replicated_voice_config.${name}`),
  ),
  'instances.*.bytes_base64_encoded',
  'instances.*.*.bytes_base64_encoded',
);

/** The result of a function is a list of blocks, or other JSON that the model reads as text. */
export const INTERACTION_FILES = anyOf(
  ...within(['input', 'input.content'], ['data', 'result[].data', 'summary.data']),
);

export const BEDROCK_FILES = anyOf(
  ...within(
    ['messages.content', 'messages.content.tool_result.content', 'messages.content.guard_content'],
    within(['image', 'audio', 'video', 'document'], ['source.bytes']),
  ),
  ...within(['*'], ['image', 'images', 'mask_image', 'condition_image', '*.source.bytes']),
  'image',
  'input_image',
  ...ANTHROPIC,
  ...CHAT,
  ...EMBEDDINGS,
);

export const OLLAMA_FILES = anyOf('images', 'messages.images');
const LLAMA_CPP = ['prompt.multimodal_data', 'image_data.data'];
export const LLAMA_CPP_FILES = anyOf(...LLAMA_CPP);
/** Mistral's `/agents/completions` takes the messages of a chat. */
export const COMPLETION_FILES = anyOf(...LLAMA_CPP, ...CHAT);

/**
 * In an unknown API, such as Mistral's OCR, a field holds a file if its name says so. A model would
 * read a data URL in `prompt` or `content` as text.
 */
const FILE_NAME = '(?:image|photo|audio|video|document|pdf|file|attachment)s?';
export const OTHER_FILES = new RegExp(
  String.raw`(?:^|[._])${FILE_NAME}(?:(?:\[\])?[._]?(?:url|data|base64)){0,2}(?:\[\])?$`,
  'i',
);
