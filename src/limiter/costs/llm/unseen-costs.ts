/**
 * The table of the signs that a call can cost far more than its text and its maximum suggest: a
 * model may read a document of 500 pages, or call another model, and then answer in 100 tokens.
 *
 * A sign only sizes a reservation. A call whose sign is missing here still pays its real cost.
 */
import type { Sign } from '../../../request/body/json-signs.ts';
import { JsonSigns } from '../../../request/body/json-signs.ts';

/** An object, or a string that is not empty. */
const ANY = /^(?:\{|"[^"])/;
/** An image has few tokens, so it is not a sign. */
const BLOCK_TYPE = /^"(?:(?:input_)?(?:file|document|audio|video)(?:_url)?|item_reference)"/;
const MEDIA_TYPE = /^"(?:application\/pdf|audio\/|video\/)/i;
const TOOL_TYPES = [
  'advisor_|mcp|image_generation|code_(?:execution|interpreter)|url_context|retrieval',
  'web_(?:search|fetch)|(?:file|x|browser)_search|google_(?:search|maps)|openrouter:',
];
const TOOL_TYPE = new RegExp(`^"(?:${TOOL_TYPES.join('|')})`);

/** The blocks of content: in messages, in the results of tools, and in Mistral's OCR. */
const BLOCKS = [
  'messages.content',
  'messages.content.content',
  'messages.content.content.content',
  'input',
  'input.content',
  'input.output',
  'input.result',
  'document',
];
const BEDROCK_BLOCKS = ['messages.content', 'messages.content.tool_result.content'];
const GEMINI_PARTS = ['contents', 'system_instruction', 'content', 'requests.content'].flatMap(
  (parent) => [`${parent}.parts`, `${parent}.parts.function_response.parts`],
);

function signs(value: RegExp, names: readonly string[], parents?: readonly string[]): Sign[] {
  const paths = parents?.flatMap((parent) => names.map((name) => `${parent}.${name}`)) ?? names;
  return paths.map((path) => ({ path, value }));
}

/** Input that the provider has stored, or will fetch. */
const STORED_INPUT = [
  ...signs(ANY, ['previous_response_id', 'previous_interaction_id', 'conversation']),
  ...signs(ANY, ['cached_content', 'prompt.id']),
  ...signs(ANY, ['file_data.file_uri'], GEMINI_PARTS),
];

const DOCUMENTS_SOUND_AND_VIDEO = [
  ...signs(BLOCK_TYPE, ['type'], BLOCKS),
  ...signs(ANY, ['document', 'audio', 'video'], BEDROCK_BLOCKS),
  ...signs(MEDIA_TYPE, ['inline_data.mime_type'], GEMINI_PARTS),
];

/** Tools that the provider runs, with additional calls of a model. */
const TOOLS = [
  ...signs(TOOL_TYPE, ['tools.type', 'input.tools.type']),
  ...signs(/^"compact/, ['context_management.type', 'context_management.edits.type']),
  ...signs(ANY, ['mcp_servers', 'web_search_options', 'tool_config.tools.system_tool']),
  // Gemini names a tool by a member instead of a type.
  ...signs(ANY, ['google_search', 'google_search_retrieval', 'google_maps'], ['tools']),
  ...signs(ANY, ['enterprise_web_search', 'exa_ai_search', 'parallel_ai_search'], ['tools']),
  ...signs(ANY, ['url_context', 'file_search', 'retrieval'], ['tools']),
  ...signs(ANY, ['code_execution', 'mcp_servers'], ['tools']),
];

export const UNSEEN_COSTS = new JsonSigns([
  ...STORED_INPUT,
  ...DOCUMENTS_SOUND_AND_VIDEO,
  ...TOOLS,
]);
