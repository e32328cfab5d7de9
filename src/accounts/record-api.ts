/** What all routes for records share: their schemas and options, and the steps after a change. */
import type { FastifyRequest } from 'fastify';
import type { Static, TObject } from 'typebox';
import { Type } from 'typebox';
import type { AdminDeps } from '../admin/admin-deps.ts';
import { problems } from '../admin/openapi-problems.ts';
import { Expires } from '../admin/schemas.ts';
import { yieldingPages } from '../base/pages.ts';
import { plural } from '../base/text/plural.ts';
import type { AdminScope } from '../base/vocabulary/admin-scopes.ts';
import type { RecordChange } from '../customers/records/record.ts';
import { formatRecordId } from '../customers/records/record-format.ts';
import { ProblemError } from '../http/problems/problem-error.ts';
import { whyWithoutEffect } from './writes/record-warnings.ts';

/** The maximum number of records in a response. */
export const PAGE_SIZE = 1_000;
/** Records of an import that are checked or logged in one iteration of the event loop. */
export const RECORDS_PER_ITERATION = 100;
const IMPORT_BYTES = 2 * 1024 * 1024;

/** A string in a record. It is short, because peers send 1,000 records in at most 4 MiB. */
export const Text = Type.Optional(Type.String({ maxLength: 500 }));
const Day = Type.Optional(Type.Integer({ minimum: 1, maximum: 31 }));

/** The option of a schema that refuses unknown fields. */
export const closed = { additionalProperties: false };

/** The value of a customer's record. */
export const Customer = Type.Object(
  { plan: Text, label: Text, team: Text, firstDay: Day, expires: Expires },
  closed,
);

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

/** This cursor sorts after the IDs of all clients. */
const AFTER_ALL_CLIENTS = '~';

/** @throws ProblemError 503 if any record may still be missing */
export function requireRecords({ records }: AdminDeps): void {
  if (!records.awaitsFirstSync) return;

  throw new ProblemError({
    status: 503,
    detail: 'this instance has not loaded its records yet',
    hint: 'try again, or check its connection to Redis or to its peers',
  });
}

/**
 * Refuses a page of clients that may be incomplete. The page after all clients is always empty.
 * `sluice block` requests it to recognize Sluice, and must work before the records are loaded.
 *
 * @throws ProblemError 503 if a record of the page may still be missing
 */
export function requireClientsAfter(after: string, deps: AdminDeps): void {
  if (after !== AFTER_ALL_CLIENTS) requireRecords(deps);
}

/**
 * Creates the error that replaces a 404 or a 409 if the records may be outdated.
 * @param outcome what has happened, if the request was carried out in part
 */
export function outdatedRecords(outcome = 'nothing was changed'): ProblemError {
  return new ProblemError({
    status: 503,
    detail: `${outcome}, because this instance cannot fetch the latest changes of records`,
    hint: 'try again, or check its connection to Redis or to its peers',
  });
}

/**
 * Fetches the latest changes if the request would be refused, or would find nothing. Behind a load
 * balancer, the previous request may have changed a record on another instance a moment ago.
 *
 * @throws ProblemError 503 if the request would still fail, and changes may still be missing
 */
export async function catchUpIf(wouldFail: () => boolean, { records }: AdminDeps): Promise<void> {
  if (!wouldFail()) return;

  const isUpToDate = await records.catchUp();
  if (!isUpToDate && wouldFail()) throw outdatedRecords();
}

/**
 * Resolves with a function that checks whether the caller has disconnected. Such a caller regards
 * its change as failed, and may already have made another change elsewhere.
 *
 * After a pause of the network or of this process, a request can arrive together with the
 * disconnect of a caller that gave up long ago. Node.js reads that disconnect only in the next
 * iteration of the event loop, so this function waits until that iteration has ended.
 */
export async function watchCaller(
  { socket }: Pick<FastifyRequest, 'socket'>,
  { clock }: AdminDeps,
): Promise<() => boolean> {
  await new Promise<void>((resolve) => clock.endOfIteration(() => clock.endOfIteration(resolve)));
  return () => socket.readableEnded || socket.destroyed;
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

/**
 * Logs each stored change with the name of the token `by` which it was made, and saves the records.
 * A failed save and a record without effect are only warnings, because the changes are stored.
 * @param otherWarnings what the route has to say about the changes
 */
export async function logAndSave(
  deps: AdminDeps,
  by: string | undefined,
  changes: readonly RecordChange[],
  otherWarnings: readonly string[] = [],
): Promise<Static<typeof Outcome>> {
  const { saveRecords, logger, clock } = deps;
  const withoutEffect: string[] = [];
  for await (const page of yieldingPages(clock, changes, RECORDS_PER_ITERATION)) {
    for (const change of page) {
      logger.info({ by, record: formatRecordId(change), value: change.value }, 'record changed');

      const [reason] = whyWithoutEffect(change, deps.config(), clock);
      const name = change.kind === 'override' ? change.key : change.client;
      if (reason !== undefined) withoutEffect.push(`${name}: ${reason}`);
    }
  }

  const warnings = withoutEffect.slice(0, 1);
  const more = withoutEffect.length - 1;
  if (more > 0) warnings.push(`${plural(more, 'more record has', 'more records have')} a warning`);
  warnings.push(...otherWarnings);

  const failure = await saveRecords();
  const unsaved = 'the change applies, but will not survive a restart unless a later save succeeds';
  if (failure !== undefined) warnings.push(`${unsaved}: ${failure}`);
  return warnings.length === 0 ? {} : { warning: warnings.join('; ') };
}
