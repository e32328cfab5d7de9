/** Exports how many units each key of a limit has used in a period, for example for billing. */
import { Readable } from 'node:stream';
import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { LimitConfig } from '../config/config.ts';
import type { Period } from '../core/calendar.ts';
import { periodAt } from '../core/calendar.ts';
import { pagesInTurns } from '../core/pages.ts';
import { customerWith } from '../customers/callers.ts';
import type { Records } from '../customers/records/records.ts';
import { problems } from '../http/openapi-problems.ts';
import { ProblemError } from '../http/problem-error.ts';
import { totalName, usageUnitOf } from '../limiter/usage-periods.ts';
import type { AdminDeps } from './admin-deps.ts';
import type { AdminApp } from './admin-server.ts';
import { unknownLimit } from './limit-routes.ts';
import { orUnavailable } from './problems.ts';
import { LimitName } from './schemas.ts';

const Row = Type.Object({
  key: Type.String({ description: 'Credentials are hashed.' }),
  label: Type.String({ description: 'From the record of the customer.' }),
  units: Type.Integer(),
  from: Type.String({ description: 'When the period began, in UTC.' }),
  to: Type.String({ description: 'When it ends.' }),
});

type UsageRow = Static<typeof Row>;
type Pages = AsyncIterable<readonly UsageRow[]>;

/** The units of all keys in one period. */
interface Total {
  readonly period: Period;
  readonly unitsByKey: ReadonlyMap<string, number>;
}

/** Rows that are written in one turn of the event loop, which takes a few milliseconds. */
const ROWS_PER_TURN = 250;
const LONGEST_MONTH_DAYS = 31;

/** Adds `GET /v1/limits/:limit/usage`. */
export function usageRoutes(app: AdminApp, deps: AdminDeps): void {
  app.get(
    '/v1/limits/:limit/usage',
    {
      schema: {
        tags: ['limits'],
        operationId: 'usage',
        summary: 'What customers have used, for invoices',
        description: 'With `Accept: text/csv`, as CSV.',
        params: Type.Object({ limit: LimitName }),
        querystring: Type.Object({
          period: Type.Optional(
            Type.String({ description: 'Default current.', pattern: '^(current|last)$' }),
          ),
        }),
        response: {
          200: Type.Object(
            { usage: Type.Array(Row) },
            { description: 'The units of each key in its period.' },
          ),
          ...problems(400, 401, 404, 409, 503),
        },
      },
    },
    async ({ params, query, headers }, reply) => {
      const { clock, records, usage } = deps;
      const limit = deps.config().limits.get(params.limit);
      if (limit === undefined) throw new ProblemError(unknownLimit(params.limit, deps));
      const unit = usageUnitOf(limit);
      if (unit === undefined || usage === undefined) {
        const hint = 'it needs redis and a rate that follows the calendar, such as 1000/1mo';
        throw new ProblemError({
          status: 409,
          detail: 'the usage of this limit is not counted',
          hint,
        });
      }

      // All totals are read before the response begins, so a failure of Redis cannot cut the list.
      const totals = new Map<string, Total>();
      // The months of each customer may begin on another day.
      for (let firstDay = 1; firstDay <= LONGEST_MONTH_DAYS; firstDay++) {
        const calendar = { timeZone: 'UTC', ...limit.calendar, firstDay };
        const current = periodAt(clock.now(), unit, calendar);
        const period =
          query.period === 'last' ? periodAt(current.start - 1, unit, calendar) : current;
        const name = totalName(limit.name, period);
        if (totals.has(name)) continue;
        totals.set(name, { period, unitsByKey: await orUnavailable(usage.read(name)) });
      }

      const pages = pagesInTurns(clock, rowsOf(totals.values(), limit, records), ROWS_PER_TURN);
      if (headers.accept?.includes('text/csv')) {
        return reply.type('text/csv').send(Readable.from(asCsv(pages)));
      }
      return reply.type('application/json; charset=utf-8').send(Readable.from(asJson(pages)));
    },
  );
}

function* rowsOf(
  totals: Iterable<Total>,
  limit: LimitConfig,
  records: Records,
): Generator<UsageRow> {
  for (const { period, unitsByKey } of totals) {
    const from = new Date(period.start).toISOString();
    const to = new Date(period.end).toISOString();
    for (const [key, units] of unitsByKey) {
      yield { key, label: customerWith(key, limit, records)?.label ?? '', units, from, to };
    }
  }
}

async function* asJson(pages: Pages): AsyncGenerator<string> {
  yield '{"usage":[';
  let separator = '';
  for await (const rows of pages) {
    yield separator + rows.map((row) => JSON.stringify(row)).join(',');
    separator = ',';
  }
  yield ']}';
}

/** Follows RFC 4180. */
async function* asCsv(pages: Pages): AsyncGenerator<string> {
  yield 'key,label,units,from,to\r\n';
  for await (const rows of pages) {
    yield rows.map((row) => `${Object.values(row).map(csvCell).join(',')}\r\n`).join('');
  }
}

function csvCell(value: string | number): string {
  return `"${String(value).replaceAll('"', '""')}"`;
}
