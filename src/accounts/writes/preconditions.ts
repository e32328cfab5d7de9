/** `ETag`, `If-Match` and `If-None-Match` for single records (RFC 9110, section 13.1). */

import { invalid } from '../../admin/problems.ts';
import type { RecordId } from '../../customers/records/record.ts';
import { formatRecordId } from '../../customers/records/record-format.ts';
import { fingerprintOf } from '../../customers/records/record-order.ts';
import type { Records } from '../../customers/records/records.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { ModeRules } from './modes.ts';

/** The conditional headers of a request. */
interface Preconditions {
  readonly 'if-match'?: string | undefined;
  readonly 'if-none-match'?: string | undefined;
}

/** Returns the `ETag` of a record. An unknown record has one too, and a removal changes it. */
export function entityTagOf(id: RecordId, records: Records): string {
  const record = records.replica.get(formatRecordId(id));
  return `"${record === undefined ? 0 : fingerprintOf(record).toString(16)}"`;
}

/**
 * Returns whether a request has a precondition.
 * @throws ProblemError 400 if it has one, although it changes several records
 */
export function hasPreconditions(headers: Preconditions, { isBatch }: ModeRules): boolean {
  const isConditional = (headers['if-match'] ?? headers['if-none-match']) !== undefined;
  if (!isConditional || !isBatch) return isConditional;

  throw invalid(
    'an import or a rotation has no ETag',
    'remove If-Match and If-None-Match, which apply only to the change of a single record',
  );
}

/** @throws ProblemError 412 if the record does not meet a precondition */
export function checkPreconditions(headers: Preconditions, id: RecordId, records: Records): void {
  const { 'if-match': required, 'if-none-match': excluded } = headers;
  const matches = (tags: string): boolean =>
    tags.trim() === '*'
      ? records.read(id) !== undefined
      : tags.split(',').some((tag) => tag.trim() === entityTagOf(id, records));

  if (required !== undefined && !matches(required)) {
    throw failed('If-Match is not the ETag of the record');
  }
  if (excluded !== undefined && matches(excluded)) {
    throw failed('the record exists, or has an ETag that If-None-Match names');
  }
}

function failed(cause: string): ProblemError {
  return new ProblemError({
    status: 412,
    detail: `nothing was changed, because ${cause}`,
    hint: 'GET the record again, and check whether the change is still right',
  });
}
