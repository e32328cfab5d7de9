/** What the routes of all kinds of records answer to a GET or a DELETE. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { RecordId, RecordValue } from '../customers/records/record.ts';
import type { Records } from '../customers/records/records.ts';
import { ProblemError } from '../http/problems/problem-error.ts';
import type { AccountState } from './account-state.ts';
import type { AccountsDeps } from './accounts-deps.ts';
import { refusedOldKeyWarnings } from './customers/customer-warnings.ts';
import type { Change } from './writes/change.ts';
import { outdatedRecords } from './writes/latest-records.ts';
import { entityTagOf } from './writes/preconditions.ts';
import { writeRecord } from './writes/write.ts';

/**
 * Returns the value of a record, and sets its `ETag`.
 * @throws ProblemError 404 if there is no such record
 */
export function showRecord(id: RecordId, reply: FastifyReply, records: Records): RecordValue {
  reply.header('etag', entityTagOf(id, records));
  const value = records.read(id);
  if (value === undefined) throw noSuchRecord(id);
  return value;
}

/**
 * Removes a customer, an exemption or an override, and returns the value that it had. The removal
 * is stored even if the record is unknown, because Redis may have lost the record, and another
 * instance may be about to write it back.
 *
 * @param idOf returns the ID, which can depend on the latest records
 * @throws ProblemError 404 if there was no such record, and 503 if the instance cannot know that
 */
export async function removeRecord(
  request: FastifyRequest,
  idOf: () => RecordId,
  deps: AccountsDeps,
) {
  const written = await writeRecord(request, 'removal', () => removalOf(idOf(), deps), deps);
  const { before, change, outcome } = written;
  const { id } = change;
  if (before !== undefined) return { ...before, ...outcome };

  // This is the repetition for which the 503 of an unconfirmed removal asks.
  if (change.wasRemoved && written.isReplicated) {
    return { warning: `the ${id.kind} was already removed, or has never existed`, ...outcome };
  }
  if (written.mayBeOutdated && !change.wasRemoved) {
    throw outdatedRecords('the removal is stored, but the record may not exist');
  }
  throw noSuchRecord(id);
}

interface Removal extends Change<RecordValue> {
  /** Whether an earlier request has removed the record. */
  readonly wasRemoved: boolean;
}

function removalOf(id: RecordId, { records }: AccountState): Removal {
  return {
    id,
    wasRemoved: records.isDeleted(id),
    compute: () => null,
    isUnconditional: true,
    effects: () =>
      id.kind === 'customer' ? refusedOldKeyWarnings(id.client, 'removal', records) : [],
  };
}

/** Creates the error for a record that does not exist. */
export function noSuchRecord(
  { kind }: RecordId,
  hint = 'entries of the configuration file can only be changed there',
): ProblemError {
  return new ProblemError({ status: 404, detail: `there is no such ${kind}`, hint });
}
