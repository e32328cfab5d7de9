/** Reads the bodies of requests to the admin API, which are JSON in UTF-8. */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { ProblemError } from '../http/problems/problem-error.ts';
import { ambiguousCountIn } from './ambiguous-counts.ts';

declare module 'fastify' {
  interface FastifyContextConfig {
    /** Accepts a body that is not UTF-8, because a garbled note must not prevent a revocation. */
    acceptsAnyEncoding?: true;
  }
  interface FastifyRequest {
    /** The body before it was parsed. It is missing if the request has no body. */
    bodyJson?: string;
  }
}

/** Accepts only JSON. Pages of other sites can send text/plain without a CORS preflight. */
export function acceptOnlyJson(app: FastifyInstance): void {
  app.removeContentTypeParser('text/plain');
  const parseJson = app.getDefaultJsonParser('error', 'error');
  app.addContentTypeParser<Buffer>(
    'application/json',
    { parseAs: 'buffer' },
    (request, body, done) => {
      const json = decode(body, request);
      if (json === undefined) return done(notUtf8());
      if (json === '') return done(null);

      const ambiguity = ambiguousCountIn(json);
      if (ambiguity !== undefined) return done(ambiguity);

      request.bodyJson = json;
      return parseJson(request, json, done);
    },
  );
}

/**
 * Refuses a body for a route that takes none. If `{"dryRun":true}` were ignored, a real deletion
 * would look like a test. An empty value passes, because some client libraries always send one.
 * So does a `reason`, because a note must not prevent a revocation.
 */
export function refuseUnexpectedBodies(app: FastifyInstance): void {
  app.addHook('preValidation', async ({ body, is404, routeOptions }) => {
    if (asksForNothing(body) || is404 || routeOptions.schema?.body !== undefined) return;

    throw new ProblemError({
      status: 400,
      detail: 'this route takes no body; nothing was changed',
      hint: 'send the request without a body; this route has no dry run',
    });
  });
}

function asksForNothing(body: unknown): boolean {
  if (body === undefined || body === null || body === '') return true;
  return typeof body === 'object' && Object.keys(body).every((name) => name === 'reason');
}

/**
 * Returns undefined if the body is not UTF-8. With replacement characters, the teams Müller and
 * Möller would get one name. A DELETE stores nothing from its body.
 */
function decode(body: Buffer, { method, routeOptions }: FastifyRequest): string | undefined {
  const fatal = method !== 'DELETE' && routeOptions.config.acceptsAnyEncoding !== true;
  try {
    return new TextDecoder('utf-8', { fatal }).decode(body);
  } catch {
    return undefined;
  }
}

function notUtf8(): ProblemError {
  return new ProblemError({
    status: 400,
    detail: 'the body is not UTF-8',
    hint: 'save the file as UTF-8; in PowerShell, add "; charset=utf-8" to the content type',
  });
}
