/** The route of the admin API that lists the adjustments behind `adjustedUnits` of a usage list. */
import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import type { Static } from 'typebox';
import { Type } from 'typebox';
import { closed } from '../../accounts/route-options.ts';
import { requireRecords } from '../../accounts/writes/latest-records.ts';
import type { AdminApp } from '../../admin/admin-server.ts';
import { csvLine } from '../../admin/csv.ts';
import { problems } from '../../admin/openapi-problems.ts';
import { orUnavailable } from '../../admin/problems.ts';
import { LimitName } from '../../admin/schemas.ts';
import { decimalDollars } from '../../base/money.ts';
import { printableJson } from '../../base/text/printable.ts';
import type { Adjustment } from './adjustment-ledger.ts';
import { nameOf, totalNamed } from './adjustment-ledger.ts';
import type { ListContents } from './list-contents.ts';
import type { UsageRoutesDeps } from './list-query.ts';
import { settledContentsOf } from './list-query.ts';
import { labelLookup } from './usage-labels.ts';
import { inUtc } from './usage-list.ts';
import { CurrencyChoice, FormatChoice, KeyChoice, PeriodChoice } from './usage-schema.ts';

const Row = Type.Object({
  key: Type.String({ description: 'The key as the usage list shows it.' }),
  label: Type.String(),
  id: Type.String(),
  units: Type.Integer({ description: 'Negative for a credit.' }),
  at: Type.String({ description: 'When the adjustment was made, in UTC.' }),
  reason: Type.String(),
  to: Type.String({ description: 'When the adjusted period ends.' }),
  amount: Type.Optional(Type.String({ description: 'The units of a budget in dollars.' })),
  currency: Type.Optional(Type.Literal('USD')),
});

const AdjustmentList = Type.Object(
  { adjustments: Type.Array(Row) },
  { description: 'The adjustments of the period, in no particular order.' },
);

/** One adjustment in the list. */
export type AdjustmentRow = Static<typeof Row>;
/** The list of adjustments, as a client of the admin API reads it. */
export type AdjustmentList = Static<typeof AdjustmentList>;

type Pages = AsyncIterable<readonly AdjustmentRow[]>;

const COLUMNS = ['key', 'label', 'id', 'units', 'at', 'reason', 'to'] as const;
const COLUMNS_OF_BUDGET = [...COLUMNS, 'amount', 'currency'] as const;

/** Adds `GET /v1/limits/:limit/usage/adjustments`. */
export function adjustmentListRoute(app: AdminApp, deps: UsageRoutesDeps): void {
  app.get(
    '/v1/limits/:limit/usage/adjustments',
    {
      config: { scopes: ['read'] },
      schema: {
        tags: ['limits'],
        operationId: 'listAdjustments',
        summary: 'The adjustments that make up `adjustedUnits` in the usage list',
        description: 'Send `Accept: text/csv` to get CSV.',
        params: Type.Object({ limit: LimitName }),
        querystring: Type.Object(
          { period: PeriodChoice, currency: CurrencyChoice, format: FormatChoice, key: KeyChoice },
          closed,
        ),
        response: { 200: AdjustmentList, ...problems(400, 401, 404, 409, 503) },
      },
    },
    async ({ params, query, headers }, reply) => {
      requireRecords(deps.records);
      const contents = await settledContentsOf(params.limit, query, deps);
      const pages = rowsOf(contents, query.key, deps);
      const isCsv = query.format ? query.format === 'csv' : headers.accept?.includes('text/csv');

      // The whole list is read first, so that a failure is a 503, and never a shorter list.
      const texts = isCsv ? asCsv(pages, contents.isMoney) : asJson(pages);
      const parts = await orUnavailable(buffersOf(texts));
      const bytes = parts.reduce((sum, { length }) => sum + length, 0);
      reply.type(isCsv ? 'text/csv' : 'application/json; charset=utf-8');
      return reply.header('content-length', bytes).send(Readable.from(parts));
    },
  );
}

/**
 * Yields the adjustments in the periods of a usage list, and no empty page. Each page is a call to
 * Redis, so the event loop serves other requests in between.
 *
 * @throws StoreError if Redis is unavailable
 */
async function* rowsOf(
  { limit, periods }: ListContents,
  key: string | undefined,
  deps: UsageRoutesDeps,
): Pages {
  const { usage } = deps;
  assert(usage !== undefined, 'without Redis, no list has contents');
  const labelsOf = labelLookup(limit, usage.labels, deps);
  const periodNames = new Set(periods.map(({ name }) => name));
  const isWanted = (adjustment: Adjustment): boolean =>
    periodNames.has(adjustment.period) && (key === undefined || adjustment.key === key);

  // The ledger can yield an adjustment twice.
  const listed = new Set<string>();
  for await (const page of usage.ledger.pages()) {
    const adjustments = page.filter((each) => isWanted(each) && !listed.has(nameOf(each)));
    if (adjustments.length === 0) continue;

    for (const adjustment of adjustments) listed.add(nameOf(adjustment));
    const labels = await labelsOf(adjustments.map((each) => each.key));
    yield adjustments.map((each) => rowOf(each, labels.get(each.key) ?? ''));
  }
}

function rowOf({ period, key, id, units, at, reason }: Adjustment, label: string): AdjustmentRow {
  const { end, isMoney } = totalNamed(period);
  const row = { key, label, id, units, at: inUtc(at), reason, to: inUtc(end) };
  return isMoney ? { ...row, amount: decimalDollars(units), currency: 'USD' } : row;
}

async function buffersOf(texts: AsyncIterable<string>): Promise<Buffer[]> {
  const buffers: Buffer[] = [];
  for await (const text of texts) buffers.push(Buffer.from(text));
  return buffers;
}

async function* asJson(pages: Pages): AsyncGenerator<string> {
  yield '{"adjustments":[';
  let separator = '';
  for await (const rows of pages) {
    yield separator + rows.map((row) => printableJson(row)).join(',');
    separator = ',';
  }
  yield ']}';
}

async function* asCsv(pages: Pages, isMoney: boolean): AsyncGenerator<string> {
  const columns = isMoney ? COLUMNS_OF_BUDGET : COLUMNS;
  const lineOf = (row: AdjustmentRow): string => csvLine(columns.map((name) => row[name] ?? ''));
  yield `${columns.join(',')}\r\n`;
  for await (const rows of pages) yield rows.map(lineOf).join('');
}
