/**
 * Finds the endpoint that a request reaches, by the path that the upstream gets, and answers the
 * questions about a request that its endpoint decides. None of them reads the body.
 *
 * Doubts are decided against the client: a path is free only in its exact spelling, but belongs to
 * any other endpoint in every spelling that some server accepts.
 */
import { posix } from 'node:path';
import { percentDecoded } from '../../../base/text/percent-decoding.ts';
import type { LimitedRequest } from '../../../request/limited-request.ts';
import { rememberedLast } from '../../../request/remembered.ts';
import type { Endpoint } from './providers.ts';
import { OTHER_ENDPOINT, PROVIDER_ENDPOINTS } from './providers.ts';
import { TOKENLESS_ENDPOINTS } from './tokenless-endpoints.ts';

export const ENDPOINTS = [...PROVIDER_ENDPOINTS, ...TOKENLESS_ENDPOINTS];
const DISTINCTIVE = ENDPOINTS.filter(({ hasCommonPath }) => !hasCommonPath);
const FREE = ENDPOINTS.filter(({ isFree }) => isFree);
const NOT_FREE = ENDPOINTS.filter(({ isFree }) => !isFree);
/** A path that all servers divide into the same segments. Its length bounds the work for it. */
const PLAIN_PATH = /^[\w/.:@-]{1,512}$/;
/** The list of models, or one model. Without the version, the path is common in other APIs. */
const MODELS_PATH = /\/(?:v1|v1beta|openai)\/models(?:\/[^/]+)?$/;

/** Whether only LLM APIs have the path of a request, so that its sender is an LLM client. */
export function hasDistinctiveLlmPath(request: LimitedRequest): boolean {
  if (request.method !== 'POST') {
    return MODELS_PATH.test(request.upstreamPath ?? request.forwardedPath ?? request.path);
  }
  const path = lenientPath(request.upstreamPath ?? request.path);
  return DISTINCTIVE.some((endpoint) => endpoint.path.test(path));
}

/** Whether a request goes to one of the few endpoints whose JSON Sluice may add fields to. */
export function isEditableLlmCall(request: LimitedRequest): boolean {
  return request.method === 'POST' && endpointOf(request).maximums !== undefined;
}

/** Whether a request goes to a metered endpoint at which providers take nothing but JSON. */
export function isJsonLlmCall(request: LimitedRequest): boolean {
  if (request.method !== 'POST') return false;

  const endpoint = endpointOf(request);
  return isKnownAndMetered(endpoint) && endpoint.isUpload !== true;
}

/**
 * Whether the cost of a request can depend on its body. This includes unknown paths, but not the
 * storing of a file.
 */
export function costMayDependOnBody(request: LimitedRequest): boolean {
  if (request.method !== 'POST') return false;

  const { isFree, costsWith, isUpload, model } = endpointOf(request);
  const storesFile = isUpload === true && model === undefined;
  return (!isFree || costsWith !== undefined) && !storesFile;
}

/** Whether an endpoint is in the tables, and its responses report the tokens that it uses. */
export function isKnownAndMetered(endpoint: Endpoint): boolean {
  return endpoint !== OTHER_ENDPOINT && !endpoint.isFree && endpoint.unmetered === undefined;
}

/** Returns the endpoint of a POST request. */
export function endpointOf(request: LimitedRequest): Endpoint {
  return endpointAt(request.upstreamPath ?? request.path);
}

/** Each call asks for its endpoint about ten times. */
const endpointAt = rememberedLast(
  (path: string): Endpoint =>
    freeEndpointAt(path) ?? costlyEndpointAt(lenientPath(path)) ?? OTHER_ENDPOINT,
);

/** Returns the model that the path of a request names, if its endpoint has the model there. */
export function modelInPath(request: LimitedRequest, endpoint: Endpoint): string | undefined {
  return endpoint.model?.exec(lenientPath(request.upstreamPath ?? request.path))?.[1];
}

function costlyEndpointAt(path: string): Endpoint | undefined {
  return NOT_FREE.find((endpoint) => endpoint.path.test(path));
}

function freeEndpointAt(sentPath: string): Endpoint | undefined {
  // The clients of AWS escape the colon in the name of a model.
  const path = sentPath.replace(/%3A/gi, ':');
  if (!PLAIN_PATH.test(path)) return undefined;

  const endpoint = FREE.find((free) => free.path.test(path));
  if (endpoint === undefined) return undefined;

  // A server that routes by prefixes would generate for `/chat/completions/tokenize`.
  let prefix = path.replace(endpoint.path, '');
  while (prefix.includes('/')) {
    if (costlyEndpointAt(prefix) !== undefined) return undefined;
    prefix = prefix.slice(0, prefix.lastIndexOf('/'));
  }
  return endpoint;
}

/** Returns a path without escapes, parameters of segments, and needless slashes. */
const lenientPath = rememberedLast((path: string): string => {
  const decoded = percentDecoded(path.replace(/;[^/]*/g, '')).replaceAll('\\', '/');
  return posix.normalize(decoded).replace(/\/$/, '');
});
