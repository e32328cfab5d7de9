/** The error responses in the OpenAPI description of the routes on the admin listener. */
import { PROBLEM_TYPE } from '../http/problems/problem-error.ts';

const PROBLEMS = {
  307:
    'The change would undo a block or a removal that is newer than the connection. Send it again ' +
    'on a new connection.',
  400: 'The request is invalid.',
  401: 'The bearer token is missing or wrong.',
  403:
    'The token lacks a required scope, or a browser sent a cross-site request. If no token is ' +
    'configured, Sluice also rejects requests that came through a proxy, and requests whose Host ' +
    'is not an IP address or localhost.',
  404: 'The limit does not exist.',
  409:
    'This instance is not configured for the operation, or the operation needs a ' +
    'confirmation.',
  412: 'The record does not meet If-Match or If-None-Match.',
  413: 'The body is too large.',
  415: 'The media type of the body is not supported.',
  422: 'The new configuration is invalid or requires a restart. The previous one stays active.',
  500: 'Internal error. See the log.',
  503:
    'The store is unreachable, the gateway is not ready, or no replica of Redis has confirmed a ' +
    'block or a removal.',
  507: 'The records have reached the limit of their size.',
} as const;

/**
 * Describes the error responses of a route: the given statuses, and 403 and 500, which every route
 * can return. They refer to the schema `Problem`, which the listener must have.
 */
export function problems(...statuses: readonly (keyof typeof PROBLEMS)[]) {
  const content = () => ({ [PROBLEM_TYPE]: { schema: { $ref: 'Problem#' } } });
  const all = [403, 500, ...statuses] as const;
  return Object.fromEntries(
    all.map((status) => [status, { description: PROBLEMS[status], content: content() }]),
  );
}
