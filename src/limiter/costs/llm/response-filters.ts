/**
 * Finds the options with which a request removes the token counts from its response. Values that
 * keep the counts, such as `alt=sse`, do not count.
 *
 * The sources are the page "System parameters" of Google Cloud, and
 * `llama.cpp/tools/server/README.md`.
 */
import type { LimitedRequest, RequestFields } from '../../../request/limited-request.ts';
import { isKnownAndMetered } from './endpoint.ts';
import type { Endpoint } from './providers.ts';

/** The list of the fields that llama.cpp is to respond with. */
export const RESPONSE_FIELDS = 'response_fields';
const LLAMA_CPP_COUNTS = ['tokens_evaluated', 'tokens_predicted'];
/** A list of all fields that llama.cpp has is much shorter. A longer list is not parsed. */
const MAX_LIST_BYTES = 4_096;

/** The fields with which a call to Gemini can search the web. A cache can contain tools. */
export const SEARCH_OPTIONS = [
  'tools.googleSearch',
  'tools.googleSearchRetrieval',
  'cachedContent',
];
const GROUNDING = [['candidates'], ['groundingMetadata', 'grounding_metadata']];

const FIELD_MASK = 'x-goog-fieldmask';
/** Google's Cloud clients ask for enums as numbers. */
const READABLE_FORMAT = /^(?:|sse|json(?:;enum-encoding=int)?)$/;

/**
 * Returns what a request must change to keep the token counts, or `undefined` if it keeps them.
 *
 * @throws AmbiguousField if the query repeats an option too often
 */
export function adviceOnFilter(request: LimitedRequest, endpoint: Endpoint): string | undefined {
  // In an unknown API, parameters with these names can mean anything.
  if (!isKnownAndMetered(endpoint) || endpoint.isUpload) return undefined;

  if (!request.queryValues(['alt']).every((format) => READABLE_FORMAT.test(format))) {
    return 'Set the parameter alt to json or sse.';
  }
  if (request.queryValues(['callback']).some((name) => name !== '')) {
    return 'Remove the parameter callback.';
  }

  const { usageNames = ['usage'] } = endpoint;
  const masks = [
    ...request.queryValues(['fields']),
    ...request.sentValues({ kind: 'header', name: FIELD_MASK }),
  ];
  if (!masks.every((mask) => keepsField(mask, [usageNames]))) return adviceOnMask(usageNames[0]);

  const hidesSearches =
    endpoint.hasGroundingMetadata && !masks.every((mask) => keepsField(mask, GROUNDING));
  if (hidesSearches && maySearch(request.body)) return adviceOnMask('candidates.groundingMetadata');

  if (endpoint.hasResponseFields && request.body !== undefined && !keepsCounts(request.body)) {
    return `Add ${LLAMA_CPP_COUNTS.join(' and ')} to ${RESPONSE_FIELDS}.`;
  }
  return undefined;
}

function adviceOnMask(field: string | undefined): string {
  return `Add ${field} to the parameter fields or the header X-Goog-FieldMask.`;
}

function maySearch(body: RequestFields | undefined): boolean {
  const json = body?.json;
  return json === undefined || SEARCH_OPTIONS.some((path) => json.field(path).names > 0);
}

/**
 * Whether a field mask, such as `a(b,c),d.e`, keeps all of a field.
 *
 * @param path the spellings of each name that leads to the field
 */
function keepsField(mask: string, path: readonly (readonly string[])[]): boolean {
  if (mask === '') return true;

  /** How many names of the path lead to each open parenthesis. Other names lead to `undefined`. */
  const open: (number | undefined)[] = [0];
  for (const [, selector = '', end] of mask.matchAll(/([^(),]*)([(),]?)/g)) {
    let depth = open.at(-1);
    for (const name of selector.trim().split(/[./]/)) {
      if (depth === undefined) break;
      depth = name === '*' || path[depth]?.includes(name) ? depth + 1 : undefined;
    }

    if (end === '(') open.push(depth);
    else if (depth !== undefined) return true;
    else if (end === ')') open.pop();
  }
  return false;
}

/** Whether llama.cpp reports both of its token counts in response to this body. */
function keepsCounts({ json, content }: RequestFields): boolean {
  const span = json?.spanOf(RESPONSE_FIELDS);
  if (json === undefined || span === undefined) return true;
  if (json.field(RESPONSE_FIELDS).names > 1 || span.end - span.start > MAX_LIST_BYTES) return false;

  const list = valueOfMember(content.toString('utf8', span.start, span.end));
  if (!Array.isArray(list)) return list === null;
  return list.length === 0 || LLAMA_CPP_COUNTS.every((name) => list.includes(name));
}

/** Returns the value of a member such as `"a":[1]`, or `undefined` if it is invalid. */
function valueOfMember(member: string): unknown {
  try {
    return Object.values(JSON.parse(`{${member}}`))[0];
  } catch {
    return undefined;
  }
}
