/** How the routes of the admin API store a change of records, and when they confirm it. */
import assert from 'node:assert/strict';
import type { FastifyRequest } from 'fastify';
import type { Static } from 'typebox';
import type { AdminDeps } from '../../admin/admin-deps.ts';
import type { ScopedRequest } from '../../admin/guard.ts';
import { orUnavailable, RedirectError } from '../../admin/problems.ts';
import { reasonOf, StoreError } from '../../base/errors.ts';
import { writtenId } from '../../customers/client-id.ts';
import type { RecordChange, RecordId, RecordValue } from '../../customers/records/record.ts';
import type { RecordVersion } from '../../customers/records/record-format.ts';
import { formatRecordId } from '../../customers/records/record-format.ts';
import { fingerprintOf } from '../../customers/records/record-order.ts';
import type { RecordUpdate, UpdatedRecord } from '../../customers/records/record-updates.ts';
import { isRevocation } from '../../customers/records/revocation-rules.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { Outcome } from '../record-api.ts';
import { logAndSave, outdatedRecords, watchCaller } from '../record-api.ts';
import { guardBlockedTeams } from './blocked-teams.ts';

/** What a change needs to know about its request. */
export type ChangeRequest = ScopedRequest &
  Pick<FastifyRequest, 'headers' | 'server' | 'socket' | 'url'>;

/** The result of {@link confirmChanges}. */
interface Confirmation {
  /** The fields for the response. */
  readonly outcome: Static<typeof Outcome>;
  /** Whether a replica of Redis has confirmed a revocation. */
  readonly isReplicated: boolean;
}

/** Returns the `ETag` of a record. An unknown record has one too, and a removal changes it. */
export function entityTagOf(id: RecordId, { records }: AdminDeps): string {
  return tagOf(records.replica.get(formatRecordId(id)));
}

function tagOf(record: RecordVersion | undefined): string {
  return `"${record === undefined ? 0 : fingerprintOf(record).toString(16)}"`;
}

/**
 * Stores the change of one record. {@link confirmChanges} must follow.
 * @throws ProblemError 412 if `If-Match` does not match, or as {@link storeChanges} does
 */
export async function storeChange<Value extends RecordValue>(
  request: ChangeRequest,
  update: RecordUpdate<Value>,
  deps: AdminDeps,
): Promise<UpdatedRecord<Value>> {
  const condition = request.headers['if-match'];
  // The tag may come from an instance that knows more than this one.
  if (condition !== undefined && !(await deps.records.catchUp())) throw outdatedRecords();

  const compute = (current: Value | undefined): Value | null => {
    const tags = condition?.split(',').map((tag) => tag.trim());
    const matches = (tag: string): boolean =>
      tag === '*' ? current !== undefined : tag === entityTagOf(update.id, deps);
    if (tags === undefined || tags.some(matches)) return update.compute(current);

    throw new ProblemError({
      status: 412,
      detail: 'nothing was changed, because If-Match is not the ETag of the record',
      hint: 'GET the record again, and check whether the change is still right',
    });
  };
  const isUnconditional = update.isUnconditional === true && condition === undefined;
  const [updated] = await storeChanges(request, [{ ...update, compute, isUnconditional }], deps);
  assert.ok(updated !== undefined, 'each update has a result');
  return updated;
}

/**
 * Stores changes of different records. {@link confirmChanges} must follow.
 * @throws ProblemError 307 if the request may be late, 403 if a key would leave a blocked team
 *   without the scope `block`, and 503 if the store is unreachable
 */
export async function storeChanges<Value extends RecordValue>(
  request: ChangeRequest,
  updates: readonly RecordUpdate<Value>[],
  deps: AdminDeps,
): Promise<UpdatedRecord<Value>[]> {
  const { socket, server } = request;
  const guarded = await guardBlockedTeams(request, updates, deps);
  const updated = deps.records.update(guarded, {
    isAbandoned: await watchCaller(request, deps),
    requestedAt: server.lateRequests.acceptedAt(socket),
    async beforeEndOf(revocation) {
      if (await server.lateRequests.isRevokedSince(socket, revocation)) throw sendAgain(request);
    },
  });
  return orUnavailable(updated);
}

/**
 * Creates the response to a request that may be late. It is a redirect to the same URL, because a
 * pool may have opened the connection in advance. Its HTTP client then repeats the request without
 * an error, whereas a caller that has given up repeats nothing.
 */
function sendAgain({ url }: ChangeRequest): ProblemError {
  // A reference without a path also works behind a proxy that adds a prefix.
  const [, query = ''] = url.split(/\?(.*)/s);
  return new RedirectError(`?${query}`, {
    status: 307,
    detail:
      'the request was stopped, because it would undo a block or a removal that is newer than ' +
      'its connection',
    hint: 'if the change is still right, send it again on a new connection',
  });
}

/**
 * Logs and saves stored changes, and waits until their revocations would survive a failover.
 *
 * @param warnings what the route has to say about the changes
 * @throws ProblemError 503 if Redis has replicas, and none of them confirms a revocation
 */
export async function confirmChanges(
  { by }: ChangeRequest,
  updated: readonly UpdatedRecord<RecordValue>[],
  deps: AdminDeps,
  warnings: readonly string[] = [],
): Promise<Confirmation> {
  const changes = updated.map(({ id, after }) => ({ ...id, value: after }) as RecordChange);
  // Replicas receive writes in order, so they have all revocations if they have the last one.
  const revoked = updated.findLast(({ id, after }) => isRevocation(id, after, deps.clock));

  const [outcome, isReplicated] = await Promise.all([
    logAndSave(deps, by, changes, warnings),
    revoked !== undefined && waitForCopy(revoked.id, deps),
  ]);
  return { outcome, isReplicated };
}

async function waitForCopy(id: RecordId, { records }: AdminDeps): Promise<boolean> {
  try {
    return await records.waitForCopy(id);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;

    // The label of a removed customer no longer names it.
    const name = id.kind === 'customer' ? `, for the ID ${writtenId(id.client)}` : '';
    throw new ProblemError({
      status: 503,
      detail: `the change applies, but a failover of Redis can undo it: ${reasonOf(error)}`,
      hint: `repeat the change until it succeeds${name}, and check the replicas of Redis`,
    });
  }
}
