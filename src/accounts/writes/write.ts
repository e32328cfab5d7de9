/**
 * The one path by which the admin API changes records. A route parses its input, `names/` gives it
 * an ID, and the rules of its kind, such as `customers/customer-rules.ts`, return a `Change`. Each
 * write then takes these steps, as far as its row in `modes.ts` asks for them:
 *
 * | step | what it checks or does | refusal |
 * | --- | --- | --- |
 * | 1. load | the instance has loaded its records | 503 |
 * | 2. catch up | the records are recent enough (`latest-records.ts`) | 503 |
 * | 3. rules | the name and the fields are valid, and the token may make this change | 400, 403 |
 * | 4. precondition | `If-Match` and `If-None-Match` hold, for a single record | 412, 400 |
 * | 5. state | the mode accepts the current state of the record | 404, 409, 400 |
 * | 6. room | the records stay within their bound (`record-room.ts`) | 507 |
 * | 7. scope | the token covers the effect (`blocked-teams.ts`, `override-scope.ts`) | 403 |
 * | 8. lateness | the request undoes no newer revocation (`late-requests.ts`) | 307 |
 * | 9. store | the caller still waits, unless the change is a revocation | 503 |
 * | 10. log | each change is logged, and the data file is saved | a warning |
 * | 11. replica | a replica of Redis has each revocation | 503 |
 *
 * If the store has a newer version than the one that a change has read, steps 4 to 9 are repeated.
 * An import takes step 6 once, for all its entries. A restore takes none of these steps, because it
 * merges records with their old versions (`backup/records-backup.ts`).
 */
import assert from 'node:assert/strict';
import type { FastifyRequest } from 'fastify';
import { orUnavailable } from '../../admin/problems.ts';
import { reasonOf, StoreError } from '../../base/errors.ts';
import { yieldingPages } from '../../base/pages.ts';
import { writtenId } from '../../customers/client-id.ts';
import type { RecordValue } from '../../customers/records/record.ts';
import { formatRecordId } from '../../customers/records/record-format.ts';
import type { UpdatedRecord } from '../../customers/records/record-updates.ts';
import type { Records } from '../../customers/records/records.ts';
import { isRevocation } from '../../customers/records/revocation-rules.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { Operator } from '../account-state.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import { operatorOf } from '../accounts-deps.ts';
import { isRestrictedOverride, requireScopeForOverride } from '../overrides/override-scope.ts';
import { needOfBlockedTeams, requireScopeToLeaveTeam } from './blocked-teams.ts';
import type { Change, WritePlan, Written } from './change.ts';
import { CHANGES_PER_ITERATION } from './change.ts';
import type { Need } from './latest-records.ts';
import { onLatestRecords, requireRecords } from './latest-records.ts';
import type { Mode } from './modes.ts';
import { MODES } from './modes.ts';
import { outcomeOf } from './outcome.ts';
import { checkPreconditions, hasPreconditions } from './preconditions.ts';

const UNSAVED = 'the change applies, but will not survive a restart unless a later save succeeds';

/**
 * Checks and stores the changes of a request.
 *
 * @param prepare applies the rules. It changes nothing, because it can run twice
 * @throws ProblemError as the table above says
 */
export async function write<Plan extends WritePlan>(
  request: FastifyRequest,
  mode: Mode,
  prepare: () => Plan | Promise<Plan>,
  deps: AccountsDeps,
): Promise<Written<Plan>> {
  const { records, recordRoom } = deps;
  const rules = MODES[mode];
  const operator = operatorOf(request, deps);
  const isConditional = hasPreconditions(request.headers, rules);
  if (rules.waitsForLoad) requireRecords(records);

  // An `ETag` may come from an instance that knows more than this one.
  const need = isConditional ? 'always' : rules.latest;
  const needOfPlan = ({ steps }: Plan): Need => needOf(steps.flat(), operator, records);
  const { result: plan, mayBeOutdated } = await onLatestRecords(records, need, prepare, needOfPlan);

  const guarded = (change: Change<RecordValue>): Change<RecordValue> => ({
    ...change,
    isUnconditional:
      change.isUnconditional === true &&
      !isConditional &&
      !isRestrictedOverride(change.id, operator),
    compute(current) {
      if (isConditional) checkPreconditions(request.headers, change.id, records);
      const after = change.compute(current);
      if (rules.room === 'single') recordRoom.checkChange(change.id, after);
      requireScopeToLeaveTeam(change.id, after, operator, deps);
      requireScopeForOverride(change.id, current, after, operator, deps);
      return after;
    },
  });
  const steps = plan.steps.map((step) => step.map(guarded));
  const store = () => storeSteps(request, { ...plan, steps }, deps);
  const updated = await (rules.room === 'import'
    ? recordRoom.runImport(recordRoom.growthOfAll(plan.steps.flat()), store)
    : store());

  const [saveWarnings, isReplicated] = await Promise.all([
    logAndSave(request, updated, plan, deps),
    waitForReplica(updated, deps),
  ]);
  return { plan, updated, mayBeOutdated, isReplicated, saveWarnings };
}

/** Like {@link write}, for one record. `outcome` has the field `warning` for the response. */
export async function writeRecord<Prepared extends Change<RecordValue>>(
  request: FastifyRequest,
  mode: Mode,
  prepare: () => Prepared | Promise<Prepared>,
  deps: AccountsDeps,
) {
  const planOf = (change: Prepared) => ({ change, steps: [[change]] });
  const written = await write(request, mode, async () => planOf(await prepare()), deps);

  type Value = NonNullable<ReturnType<Prepared['compute']>>;
  const [record] = written.updated as readonly UpdatedRecord<Value>[];
  assert(record !== undefined, 'each change has a result');

  const { before, after } = record;
  const outcome = await outcomeOf(written, deps);
  return { ...written, change: written.plan.change, before, after, outcome };
}

/**
 * Returns how much changes depend on records that this instance may lack. A change that would do
 * nothing may be meant for such a record, as is the removal of a customer that was just added.
 */
function needOf(
  changes: readonly Change<RecordValue>[],
  operator: Operator,
  records: Records,
): Need {
  let need: Need = 'ifRefused';
  for (const change of changes) {
    if (isRestrictedOverride(change.id, operator)) return 'always';

    const before = records.read(change.id);
    const after = change.compute(before);
    const needOfTeam = needOfBlockedTeams(change, after, operator, records);
    if (needOfTeam === 'always') return 'always';
    if (needOfTeam === 'ifPossible' || after === (before ?? null)) need = 'ifPossible';
  }
  return changes.length === 0 ? 'ifPossible' : need;
}

/** Stores one step after the other. If a step fails, the earlier ones are logged and saved. */
async function storeSteps(
  request: FastifyRequest,
  plan: WritePlan,
  deps: AccountsDeps,
): Promise<UpdatedRecord<RecordValue>[]> {
  const updated: UpdatedRecord<RecordValue>[] = [];
  try {
    for (const step of plan.steps.filter(({ length }) => length > 0)) {
      const caller = await request.server.lateRequests.callerOf(request);
      updated.push(...(await orUnavailable(deps.records.update(step, caller))));
    }
    return updated;
  } catch (error) {
    if (updated.length === 0) throw error;

    await logAndSave(request, updated, plan, deps);
    throw error instanceof ProblemError ? (plan.interruptedBy?.(error) ?? error) : error;
  }
}

/** Logs each change with the name of its token. A failed save is a warning, and not an error. */
async function logAndSave(
  { by }: FastifyRequest,
  updated: readonly UpdatedRecord<RecordValue>[],
  { skipsSave }: WritePlan,
  { logger, clock, saveRecords }: AccountsDeps,
): Promise<string[]> {
  for await (const page of yieldingPages(clock, updated, CHANGES_PER_ITERATION)) {
    for (const { id, after } of page) {
      logger.info({ by, record: formatRecordId(id), value: after }, 'record changed');
    }
  }

  const failure = skipsSave ? undefined : await saveRecords();
  return failure === undefined ? [] : [`${UNSAVED}: ${failure}`];
}

/**
 * Resolves with whether a replica of Redis has confirmed the revocations, if there are any.
 * @throws ProblemError 503 if Redis has replicas, and none of them confirms
 */
async function waitForReplica(
  updated: readonly UpdatedRecord<RecordValue>[],
  { records, clock }: AccountsDeps,
): Promise<boolean> {
  // Replicas receive writes in order, so they have all revocations if they have the last one.
  const id = updated.findLast((each) => isRevocation(each.id, each.after, clock))?.id;
  if (id === undefined) return false;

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
