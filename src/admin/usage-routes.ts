/** Exports how many units each key of a limit has used in a period, for example for billing. */
import { Readable } from 'node:stream';
import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { LimitConfig } from '../config/config.ts';
import type { Period } from '../core/calendar.ts';
import { periodAt, startOf } from '../core/calendar.ts';
import { pagesInTurns } from '../core/pages.ts';
import type { CalendarUnit } from '../core/types.ts';
import { customerWith } from '../customers/callers.ts';
import type { Records } from '../customers/records/records.ts';
import { USAGE_LIFETIME_MS } from '../customers/usage/redis-usage.ts';
import { problems } from '../http/openapi-problems.ts';
import { ProblemError } from '../http/problem-error.ts';
import { totalName, usageUnitOf } from '../limiter/usage-periods.ts';
import type { AdminDeps } from './admin-deps.ts';
import type { AdminApp } from './admin-server.ts';
import { unknownLimit } from './limit-routes.ts';
import { orUnavailable } from './problems.ts';
import { LimitName } from './schemas.ts';

const IncompleteSince = Type.Optional(
  Type.String({ description: 'Only if units may be missing: when that was noticed, in UTC.' }),
);

const Row = Type.Object({
  key: Type.String({ description: 'Credentials are hashed.' }),
  label: Type.String({ description: 'From the record of the customer.' }),
  units: Type.Integer(),
  from: Type.String({ description: 'When the period began, in UTC.' }),
  to: Type.String({ description: 'When it ends.' }),
  incompleteSince: IncompleteSince,
});

type UsageRow = Static<typeof Row>;
type Pages = AsyncIterable<readonly UsageRow[]>;

/** The units of all keys in one period. */
interface Total {
  readonly period: Period;
  readonly unitsByKey: ReadonlyMap<string, number>;
  /** When a loss of units was first noticed, in UTC. */
  readonly incompleteSince: string | undefined;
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
        description:
          'With `Accept: text/csv`, as CSV. The header `Sluice-Counted-Since` has the time ' +
          'since which Redis holds usage.',
        params: Type.Object({ limit: LimitName }),
        querystring: Type.Object({
          period: Type.Optional(
            Type.String({
              description: '`current` (default), `last`, or a day in the period: `2026-10-31`.',
              pattern: '^(current|last|\\d{4}-\\d{2}-\\d{2})$',
            }),
          ),
        }),
        response: {
          200: Type.Object(
            { usage: Type.Array(Row), incompleteSince: IncompleteSince },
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
      const periods = periodsOf(limit, unit, query.period ?? 'current', clock.now());
      const { totals, countedSince } = await orUnavailable(readTotals(usage, limit, periods));
      if (countedSince !== undefined) reply.header('Sluice-Counted-Since', inUtc(countedSince));

      const pages = pagesInTurns(clock, rowsOf(totals, limit, records), ROWS_PER_TURN);
      if (headers.accept?.includes('text/csv')) {
        return reply.type('text/csv').send(Readable.from(asCsv(pages, totals)));
      }
      const json = Readable.from(asJson(pages, totals));
      return reply.type('application/json; charset=utf-8').send(json);
    },
  );
}

/**
 * Returns the wanted periods, of which there are several because the months of each customer may
 * begin on another day. The period of the limit's own calendar is the first.
 *
 * @param wanted `current`, `last` or a date
 * @throws ProblemError if the date does not exist, or its usage is no longer kept
 */
function periodsOf(limit: LimitConfig, unit: CalendarUnit, wanted: string, now: number): Period[] {
  const { timeZone, firstDay: ownFirstDay } = limit.calendar ?? { timeZone: 'UTC', firstDay: 1 };
  const isDate = wanted !== 'current' && wanted !== 'last';
  const at = isDate ? startOf(parseDate(wanted), timeZone) : now;

  const days = Array.from({ length: LONGEST_MONTH_DAYS }, (_, i) => i + 1);
  const periods = [ownFirstDay, ...days].map((firstDay) => {
    const calendar = { timeZone, firstDay };
    const period = periodAt(at, unit, calendar);
    return wanted === 'last' ? periodAt(period.start - 1, unit, calendar) : period;
  });

  const kept = periods.filter(({ end }) => end + USAGE_LIFETIME_MS > now);
  if (kept.length > 0) return kept;
  throw new ProblemError({
    status: 404,
    detail: `the usage of ${wanted} is no longer kept`,
    hint: 'export usage within 100 days after the end of its period',
  });
}

/** Returns the Unix time at which a date begins in UTC. */
function parseDate(date: string): number {
  const time = Date.parse(date);
  if (time >= 0 && inUtc(time).startsWith(date)) return time;
  throw new ProblemError({
    status: 400,
    detail: `period: ${date} is not a valid date`,
    hint: 'use current, last, or a date such as 2026-10-31',
  });
}

/** Reads each distinct period once, and then finds out which periods are incomplete. */
async function readTotals(
  usage: NonNullable<AdminDeps['usage']>,
  limit: LimitConfig,
  periods: readonly Period[],
): Promise<{ totals: Total[]; countedSince: number | undefined }> {
  const byName = new Map(periods.map((period) => [totalName(limit.name, period), period]));
  const found = [];
  for (const [name, period] of byName) {
    found.push({ name, period, unitsByKey: await usage.read(name) });
  }

  const completeness = await usage.completeness();
  const totals = found.map(({ name, period, unitsByKey }) => {
    const lostAt = completeness.incompleteSince(name, period);
    const incompleteSince = lostAt === undefined ? undefined : inUtc(lostAt);
    return { period, unitsByKey, incompleteSince };
  });
  return { totals, countedSince: completeness.countedSince };
}

function* rowsOf(
  totals: Iterable<Total>,
  limit: LimitConfig,
  records: Records,
): Generator<UsageRow> {
  for (const total of totals) {
    const fields = periodFields(total);
    for (const [key, units] of total.unitsByKey) {
      yield { key, label: customerWith(key, limit, records)?.label ?? '', units, ...fields };
    }
  }
}

/** Returns the fields that all rows of a period share. */
function periodFields({
  period,
  incompleteSince,
}: Total): Omit<UsageRow, 'key' | 'label' | 'units'> {
  const times = { from: inUtc(period.start), to: inUtc(period.end) };
  return incompleteSince === undefined ? times : { ...times, incompleteSince };
}

async function* asJson(pages: Pages, totals: readonly Total[]): AsyncGenerator<string> {
  yield '{"usage":[';
  let separator = '';
  for await (const rows of pages) {
    yield separator + rows.map((row) => JSON.stringify(row)).join(',');
    separator = ',';
  }

  const [earliest] = totals.flatMap((total) => total.incompleteSince ?? []).sort();
  yield earliest === undefined ? ']}' : `],"incompleteSince":"${earliest}"}`;
}

/** Follows RFC 4180. If a loss has left no row that could show it, a row without a key does. */
async function* asCsv(pages: Pages, totals: readonly Total[]): AsyncGenerator<string> {
  yield 'key,label,units,from,to,incompleteSince\r\n';
  for await (const rows of pages) yield rows.map(csvLine).join('');

  const incomplete = totals.filter((total) => total.incompleteSince !== undefined);
  const [first] = incomplete;
  if (first !== undefined && incomplete.every(({ unitsByKey }) => unitsByKey.size === 0)) {
    yield csvLine({ key: '', label: '', units: 0, ...periodFields(first) });
  }
}

function csvLine({ key, label, units, from, to, incompleteSince = '' }: UsageRow): string {
  return `${[key, label, units, from, to, incompleteSince].map(csvCell).join(',')}\r\n`;
}

function csvCell(value: string | number): string {
  return `"${String(value).replaceAll('"', '""')}"`;
}

function inUtc(time: number): string {
  return new Date(time).toISOString();
}
