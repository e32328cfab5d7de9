/** The routes of the admin API that adjust usage, and that end the marks of a period. */
import assert from 'node:assert/strict';
import type { Static } from 'typebox';
import { Type } from 'typebox';
import { closed } from '../../accounts/route-options.ts';
import { requireLatestRecords, requireRecords } from '../../accounts/writes/latest-records.ts';
import type { AdminApp } from '../../admin/admin-server.ts';
import { withDecimalCountsQuoted } from '../../admin/ambiguous-counts.ts';
import type { ScopedRequest } from '../../admin/guard.ts';
import { hasScope, requireScope } from '../../admin/guard.ts';
import { problems } from '../../admin/openapi-problems.ts';
import { orUnavailable } from '../../admin/problems.ts';
import { whyKeyNeedsAll } from '../../admin/quota-scope.ts';
import { unknownLimit } from '../../admin/routes/limit-routes.ts';
import { LimitName } from '../../admin/schemas.ts';
import type { LimitConfig } from '../../config/config.ts';
import { countsMoney } from '../../config/config.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { usageUnitOf } from '../../limiter/plans/usage-periods.ts';
import type { BatchResult } from './adjustment-batch.ts';
import { AdjustmentBatch } from './adjustment-batch.ts';
import { AdjustmentsBody, AdjustmentsResult } from './adjustment-schema.ts';
import type { UsageRoutesDeps } from './list-query.ts';
import { settledContentsOf } from './list-query.ts';
import { gapFields } from './usage-list.ts';
import { CurrencyChoice, GapFields, PeriodChoice } from './usage-schema.ts';

/** This is enough for the most adjustments of one request, with long reasons. */
const ADJUSTMENTS_BYTES = 2 * 1024 * 1024;

const AcknowledgmentResult = Type.Object(
  {
    acknowledged: Type.Object(GapFields.properties, {
      description: 'The time that the ended marks have covered. Empty if there were none.',
    }),
    open: Type.Object(GapFields.properties, {
      description:
        'The time that stays marked, because a process may still deliver its usage. If it does ' +
        'not, the mark can be acknowledged an hour after the last process has vanished.',
    }),
  },
  { description: 'The lasting marks have ended.' },
);

/** The response to an acknowledgment. */
export type AcknowledgmentResult = Static<typeof AcknowledgmentResult>;

/** Adds `POST /v1/limits/:limit/usage/adjustments`. */
export function adjustmentRoute(app: AdminApp, deps: UsageRoutesDeps): void {
  app.post(
    '/v1/limits/:limit/usage/adjustments',
    {
      config: { scopes: ['quotas'] },
      bodyLimit: ADJUSTMENTS_BYTES,
      schema: {
        tags: ['limits'],
        operationId: 'adjustUsage',
        summary: 'Add units to the usage of clients, or credit units',
        description:
          'Changes the usage list and, in a running period, the quota. All adjustments are ' +
          'checked before one is stored. After a 503 or a timeout, send the same request again: ' +
          'an ID counts once, and gets a 409 only if its values differ.',
        params: Type.Object({ limit: LimitName }),
        body: AdjustmentsBody,
        response: { 200: AdjustmentsResult, ...problems(400, 401, 404, 409, 413, 415, 503) },
      },
    },
    async (request) => {
      const { params, body, bodyJson = '', by } = request;
      // With an outdated team or billing day, a repeat could reach another row, and count again.
      await requireLatestRecords(deps.records);

      const limit = limitWithUsage(params.limit, deps);
      // A budget refuses 20.00, so the batch must see the units as they are written.
      const { adjustments } = JSON.parse(withDecimalCountsQuoted(bodyJson)) as typeof body;
      const batch = new AdjustmentBatch(limit, deps);
      const checked = await orUnavailable(batch.check(adjustments), 'nothing was adjusted');
      requireScopeForKeys(request, limit, checked, deps);
      if (body.dryRun) return { ...checked, ...notesOn(limit) };

      const count = adjustments.length;
      throwIfRefused(checked, count);
      const unfinished =
        'the adjustments may be unfinished, and must be sent with the same IDs again';
      const stored = await orUnavailable(batch.store(by), unfinished);
      throwIfRefused(stored, count);
      return { ...stored, ...notesOn(limit) };
    },
  );
}

/** @throws ProblemError unless the limit is configured, and counts usage */
function limitWithUsage(name: string, deps: UsageRoutesDeps): LimitConfig {
  const limit = deps.config().limits.get(name);
  if (limit === undefined) throw new ProblemError(unknownLimit(name, deps));
  if (deps.usage !== undefined && usageUnitOf(limit) !== undefined) return limit;

  throw new ProblemError({
    status: 409,
    detail: 'the usage of this limit is not counted',
    hint: 'the limit needs Redis and a rate that follows the calendar, such as 1000/1mo',
  });
}

/** @throws ProblemError 403 if a key needs the scope `all`, and the token lacks it */
function requireScopeForKeys(
  request: ScopedRequest,
  { name }: LimitConfig,
  { adjustments }: BatchResult,
  deps: UsageRoutesDeps,
): void {
  if (hasScope(request, ['all'])) return;

  // The keys are those of the usage list, so they contain no credential.
  for (const { key } of adjustments) {
    const reason = whyKeyNeedsAll(name, key, deps);
    if (reason !== undefined) requireScope(request, ['all'], deps.logger, `${reason} (${key})`);
  }
}

/** @param count the number of adjustments in the request */
function throwIfRefused({ errors }: BatchResult, count: number): void {
  const [first] = errors;
  if (first === undefined) return;

  const { status, detail, hint } = first;
  if (count === 1) throw new ProblemError({ status, detail, hint });

  const lines = errors.map((each) => `adjustments[${each.index}]: ${each.detail}`);
  throw new ProblemError({ status, detail: lines[0] ?? detail, hint, errors: lines });
}

function notesOn(limit: LimitConfig): Pick<AdjustmentsResult, 'currency' | 'warning'> {
  const warning = `quotas do not change, because this limit has sharing: ${limit.sharing}`;
  return {
    ...(countsMoney(limit) && { currency: 'USD' }),
    ...(limit.sharing !== 'redis' && { warning }),
  };
}

/** Adds `POST /v1/limits/:limit/usage/acknowledgments`. */
export function acknowledgmentRoute(app: AdminApp, deps: UsageRoutesDeps): void {
  app.post(
    '/v1/limits/:limit/usage/acknowledgments',
    {
      config: { scopes: ['all'] },
      schema: {
        tags: ['limits'],
        operationId: 'acknowledgeLostUsage',
        summary: 'End the marks of an incomplete period',
        description: 'Applies to one usage list. A later loss marks the period again.',
        params: Type.Object({ limit: LimitName }),
        body: Type.Object({ period: PeriodChoice, currency: CurrencyChoice }, closed),
        response: { 200: AcknowledgmentResult, ...problems(400, 401, 404, 409, 413, 415, 503) },
      },
    },
    async ({ params: { limit }, body, by }) => {
      requireRecords(deps.records);
      const { periods } = await settledContentsOf(limit, body, deps);
      assert(deps.usage !== undefined, 'without Redis, no list has contents');

      // A row also shows the marks of the other periods that are billed with its period.
      const billed = new Set(
        periods.filter((each) => each.isInUse).map((each) => each.billing.end),
      );
      const shown = periods.filter(({ billing }) => billed.has(billing.end));
      const { ended, open } = await orUnavailable(
        deps.usage.corrections.acknowledge(shown),
        'the acknowledgment may not be stored yet',
      );

      const acknowledged = gapFields(ended);
      const fields = { by, limit, period: body.period ?? 'current', ...acknowledged };
      if (ended.length > 0) deps.logger.info(fields, 'incomplete usage acknowledged');
      return { acknowledged, open: gapFields(open) };
    },
  );
}
