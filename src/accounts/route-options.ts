/** The schemas and options that all routes for records share. */

import type { TObject, TProperties, TSchema } from 'typebox';
import { Type } from 'typebox';
import { problems } from '../admin/openapi-problems.ts';
import type { AdminScope } from '../base/vocabulary/admin-scopes.ts';

/** The maximum number of records in a response. */
export const PAGE_SIZE = 1_000;

const IMPORT_BYTES = 2 * 1024 * 1024;

/** A string in a record. It is short, because peers send 1,000 records in at most 4 MiB. */
export const Text = Type.Optional(Type.String({ maxLength: 500 }));

/** The option of a schema that refuses unknown fields. */
export const closed = { additionalProperties: false };

/** What the response to a change has in addition to its result. */
export const Outcome = Type.Object({
  warning: Type.Optional(
    Type.String({
      description:
        'Present if the change was stored, but has no effect, has a surprising effect, or will ' +
        'not survive a restart. Explains why.',
    }),
  ),
});

/** The ID of the last record of a page. */
const Cursor = Type.Optional(Type.String());

/** The query of a list. `after` is the field `next` of the previous page. */
export const PageQuery = Type.Object({ after: Cursor }, closed);

/** What a page of a list has in addition to its records. */
export const PageEnd = Type.Object({ next: Cursor });

/** The parameter in the path of a record that belongs to a client. */
export const ClientParams = Type.Object({ client: Type.String() });

/** Returns the schema of a field in a PATCH, which `null` removes. */
export function clearable<Field extends TSchema>(field: Field) {
  return Type.Optional(Type.Union([field, Type.Null()]));
}

/**
 * Returns the options that all routes of records share.
 * @param operation two words, which in camel case are the ID of the operation
 * @param scopes a token needs one of them
 * @param input the schemas of the body or the query
 */
export function routeOptions<T extends object>(
  operation: string,
  summary: string,
  scopes: readonly AdminScope[],
  result: TObject,
  input: T,
) {
  return {
    config: { access: 'page' as const, scopes },
    bodyLimit: IMPORT_BYTES,
    schema: {
      tags: ['records'],
      operationId: operation.replace(/ ./, (space) => space.slice(1).toUpperCase()),
      summary,
      response: responsesOf(result),
      ...input,
    },
  };
}

/** Returns the schemas of the successful response and of the usual errors. */
function responsesOf(result: TObject) {
  return { 200: { ...result, description: 'Done.' }, ...problems(400, 401, 404, 413, 415, 503) };
}

/** Returns the options of a route that changes records, like {@link routeOptions}. */
export function changeOptions<T extends object>(
  operation: string,
  summary: string,
  scopes: readonly AdminScope[],
  result: TObject,
  input: T,
) {
  const response = changeResponsesOf(result);
  return routeOptions(operation, summary, scopes, result, { response, ...input });
}

/** Returns the schemas of all responses to a change for which the records may have no room. */
export function boundedResponsesOf(result: TObject) {
  return { ...changeResponsesOf(result), ...problems(507) };
}

/** Returns the schemas of all responses to a change. */
export function changeResponsesOf(result: TObject) {
  return { ...responsesOf(result), ...problems(307, 412) };
}

/** Returns the schema of a response with these fields and an optional warning. */
export function withOutcome<Fields extends TProperties>(fields: Fields) {
  return Type.Object({ ...fields, ...Outcome.properties }, closed);
}
