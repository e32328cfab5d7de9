import type { FastifyReply, FastifyTypeProvider } from 'fastify';
import type { Static, TSchema } from 'typebox';
import { Type } from 'typebox';
import type { AlgorithmName } from '../algorithms/algorithm.ts';
import { ALGORITHM_NAMES } from '../algorithms/registry.ts';
import { reasonOf, StoreError } from '../core/errors.ts';
import { SHARING_NAMES } from '../core/sharings.ts';
import type { SharingName } from '../core/types.ts';
import type { Problem } from '../http/problem-error.ts';
import { PROBLEM_TYPE, ProblemError, problemBody } from '../http/problem-error.ts';

export function sendProblem(reply: FastifyReply, problem: Problem): FastifyReply {
  return reply.code(problem.status).header('content-type', PROBLEM_TYPE).send(problemBody(problem));
}

/**
 * Derives the types of handlers from their TypeBox schemas, except for responses, which tests
 * check.
 */
export interface TypeBoxProvider extends FastifyTypeProvider {
  validator: this['schema'] extends TSchema ? Static<this['schema']> : unknown;
  serializer: unknown;
}

export const ProblemSchema = Type.Object(
  {
    type: Type.String({ format: 'uri-reference' }),
    title: Type.String(),
    status: Type.Integer(),
    detail: Type.String({ description: 'The error, in one line.' }),
    hint: Type.Optional(Type.String({ description: 'How to fix it.' })),
    errors: Type.Optional(Type.Array(Type.String())),
    'violated-policies': Type.Optional(
      Type.Array(Type.String(), { description: 'Names of the limits that denied the request.' }),
    ),
  },
  { $id: 'Problem', description: 'Problem details, RFC 9457.' },
);

/** A response with another media type than JSON. */
export function content(description: string, mediaType: string, schema: TSchema) {
  return { description, content: { [mediaType]: { schema } } };
}

/** Serializer for text. */
export function asIs(body: unknown): string {
  return String(body);
}

/** For routes without authentication. */
export const PUBLIC = { security: [] };

/** For routes that the dashboard uses: browsers send the token by basic authentication. */
export const PAGE = { security: [{ token: [] }, { page: [] }, {}] };

export const LimitName = Type.String({ description: 'Name of a limit.', maxLength: 512 });
export const Sharing = Type.Unsafe<SharingName>(
  Type.Union(SHARING_NAMES.map((name) => Type.Literal(name))),
);
export const Mode = Type.Union([Type.Literal('enforce'), Type.Literal('shadow')]);
export const OnFailure = Type.Union([
  Type.Literal('allow'),
  Type.Literal('deny'),
  Type.Literal('local'),
]);
const Algorithm = Type.Unsafe<AlgorithmName>(
  Type.Union(ALGORITHM_NAMES.map((name) => Type.Literal(name))),
);

export const Quantiles = Type.Object(
  { p50: Type.Number(), p99: Type.Number() },
  { description: 'In seconds, from a histogram. Left out: no observations.' },
);

export const LimitSummarySchema = Type.Object({
  name: LimitName,
  key: Type.Array(Type.String(), { description: 'Parts of the key; a|b: the first one present.' }),
  rates: Type.Array(Type.String(), {
    description: 'count/window. All of them apply. Empty for concurrency.',
  }),
  max: Type.Optional(
    Type.Integer({ description: 'concurrency only: maximum number of requests in flight.' }),
  ),
  algorithm: Algorithm,
  sharing: Sharing,
  mode: Mode,
  onFailure: OnFailure,
  overrides: Type.Integer({ description: 'Number of overrides.' }),
  routes: Type.Array(Type.String(), { description: 'Routes that use it.' }),
});

export type LimitSummary = Static<typeof LimitSummarySchema>;

/** Converts a StoreError to a 503 response. */
export async function orUnavailable<T>(result: Promise<T>): Promise<T> {
  try {
    return await result;
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    throw new ProblemError({
      status: 503,
      detail: `the store is unreachable: ${reasonOf(error)}`,
      hint: 'check the store, and sluice_store_errors_total',
    });
  }
}
