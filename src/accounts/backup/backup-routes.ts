/** The routes of the admin API that write a backup, and that restore a backup in batches. */
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { Type } from 'typebox';
import type { AdminApp } from '../../admin/admin-server.ts';
import { problems } from '../../admin/openapi-problems.ts';
import { orUnavailable } from '../../admin/problems.ts';
import { content } from '../../admin/schemas.ts';
import { reasonOf } from '../../base/errors.ts';
import type { Problem } from '../../http/problems/problem-error.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import { closed } from '../route-options.ts';
import { requireLatestRecords } from '../writes/latest-records.ts';
import type { BackupEntry } from './backup-entries.ts';
import { BackupEntrySchema } from './backup-entries.ts';
import type { BackupHeader, BackupTrailer } from './backup-format.ts';
import { BACKUP_VERSION, CHECKSUM, READABLE_VERSIONS } from './backup-format.ts';
import type { BackupPart, Restore } from './backup-part.ts';
import { sumDropped, sumSkipped } from './backup-part.ts';
import type { RestoreReport } from './restore-report.ts';
import { RestoreReportSchema } from './restore-report.ts';

/** What the routes need from an instance. */
export interface BackupRoutesDeps extends AccountsDeps {
  /** The kinds of data that this instance can hold, in the order in which they are restored. */
  readonly backupParts: readonly BackupPart[];
}

const MEDIA_TYPE = 'application/x-ndjson';
const MAX_BATCH_BYTES = 2 * 1024 * 1024;
const MAX_BATCH_ENTRIES = 1_000;
/** All parts that an instance can lack are in Redis. */
const NO_PART = 'an instance without Redis stores no usage';
const LOST_DURING_RESTORE: Problem = {
  status: 503,
  detail: 'Redis has restarted, failed over or lost data during the restore',
  hint: 'restore the backup again from its start',
};

const RestoreBody = Type.Object(
  {
    version: Type.Enum(READABLE_VERSIONS, { description: 'From the first line of the backup.' }),
    createdAt: Type.String({
      format: 'date-time',
      description: 'From the first line of the backup.',
    }),
    entries: Type.Array(BackupEntrySchema, {
      maxItems: MAX_BATCH_ENTRIES,
      description:
        'The next lines of the backup, in their order, except that all lines of the kind ' +
        '`batches` must directly follow the line of the kind `countedSince`.',
    }),
    startedAt: Type.Optional(
      Type.Number({
        description:
          'From an earlier response of this restore. The call fails if Redis may have lost ' +
          'earlier batches.',
      }),
    ),
    isLast: Type.Optional(Type.Boolean({ description: 'Set it in the last call of a restore.' })),
    trafficStopped: Type.Optional(
      Type.Boolean({
        description:
          'States that no request was served since the backup, so that the usage has no gap.',
      }),
    ),
  },
  closed,
);

/** Adds `GET /v1/backup` and `POST /v1/restore`. */
export function backupRoutes(app: AdminApp, deps: BackupRoutesDeps): void {
  app.get(
    '/v1/backup',
    {
      exposeHeadRoute: false,
      schema: {
        tags: ['records'],
        operationId: 'backup',
        summary: 'Save records, usage and calendar quotas',
        description:
          'The backup has one JSON object per line. It is complete only if its last line has ' +
          'the kind `end`. `sluice backup` checks that.',
        querystring: Type.Object({}, closed),
        response: {
          200: content('The backup.', MEDIA_TYPE, Type.String()),
          ...problems(400, 401, 503),
        },
      },
    },
    async ({ by }, reply) => {
      const createdAt = deps.clock.now();
      await requireLatestRecords(deps.records, 'no backup was written');
      deps.logger.info({ by }, 'backup started');
      // If the stream fails, Fastify aborts the response.
      const body = Readable.from(linesOfBackup(createdAt, deps)).on('error', (error) => {
        const fields = { reason: reasonOf(error), hint: 'repeat the backup' };
        deps.logger.warn(fields, 'backup aborted');
      });
      return reply.type(MEDIA_TYPE).send(body);
    },
  );

  app.post(
    '/v1/restore',
    {
      bodyLimit: MAX_BATCH_BYTES,
      schema: {
        tags: ['records'],
        operationId: 'restore',
        summary: 'Merge a batch of entries from a backup',
        description:
          'Each call can be repeated. `sluice restore` checks the whole file first, and then ' +
          'sends its batches.',
        body: RestoreBody,
        response: {
          200: { ...RestoreReportSchema, description: 'Done.' },
          ...problems(400, 401, 413, 415, 503),
        },
      },
    },
    async ({ body, by }) => {
      const { createdAt, startedAt, entries, isLast = false, trafficStopped = false } = body;
      const restore = { version: body.version, createdAt: Date.parse(createdAt), trafficStopped };
      if (Number.isNaN(restore.createdAt)) {
        const hint = 'copy it from the first line of the backup';
        throw new ProblemError({ status: 400, detail: 'createdAt is not a valid time', hint });
      }

      const report = await orUnavailable(restoreBatch(entries, isLast, restore, deps.backupParts));
      const since = report.startedAt ?? startedAt;
      if (since !== undefined && (await orUnavailable(hasLostData(since, deps.backupParts)))) {
        throw new ProblemError(LOST_DURING_RESTORE);
      }

      const fields = {
        by,
        createdAt,
        entries: entries.length,
        gap: report.gap,
        dropped: report.dropped,
      };
      deps.logger.info(fields, isLast ? 'restore finished' : 'restore: batch merged');
      return report;
    },
  );
}

/** Yields the text of a backup, a page at a time. */
async function* linesOfBackup(createdAt: number, deps: BackupRoutesDeps): AsyncGenerator<string> {
  const checksum = createHash(CHECKSUM);
  const summed = (lines: readonly object[]): string => {
    const text = lines.map((line) => `${JSON.stringify(line)}\n`).join('');
    checksum.update(text);
    return text;
  };

  const header: BackupHeader = {
    kind: 'sluice-backup',
    version: BACKUP_VERSION,
    createdAt: new Date(createdAt).toISOString(),
    writtenBy: deps.version,
  };
  yield summed([header]);

  const entries: Record<string, number> = {};
  for (const part of deps.backupParts) {
    for await (const page of part.save(createdAt)) {
      for (const { kind } of page) entries[kind] = (entries[kind] ?? 0) + 1;
      if (page.length > 0) yield summed(page);
    }
  }

  if (await hasLostData(createdAt, deps.backupParts)) {
    throw new Error('Redis has restarted, failed over or lost data during the backup');
  }

  const trailer: BackupTrailer = { kind: 'end', entries, sha256: checksum.digest('hex') };
  yield `${JSON.stringify(trailer)}\n`;
}

/** Resolves with whether the store of any part may have lost data since a Unix time. */
async function hasLostData(since: number, parts: readonly BackupPart[]): Promise<boolean> {
  const results = await Promise.all(parts.map((part) => part.hasLostDataSince?.(since)));
  return results.includes(true);
}

/** Gives each part its entries, and combines the reports of the parts. */
async function restoreBatch(
  entries: readonly BackupEntry[],
  isLast: boolean,
  restore: Restore,
  parts: readonly BackupPart[],
): Promise<RestoreReport> {
  const byPart = Map.groupBy(entries, ({ kind }) => parts.find((p) => p.kinds.includes(kind)));
  const withoutPart = byPart.get(undefined) ?? [];
  const reports: Partial<RestoreReport>[] = [
    { skipped: withoutPart.map(({ kind }) => ({ kind, reason: NO_PART, count: 1 })) },
  ];

  for (const part of parts) reports.push(await part.restore(byPart.get(part) ?? [], restore));
  for (const part of isLast ? parts : []) reports.push((await part.finish?.(restore)) ?? {});

  const startedAt = reports.find((report) => report.startedAt !== undefined)?.startedAt;
  const gap = reports.findLast((report) => report.gap !== undefined)?.gap;
  const dropped = sumDropped(reports.flatMap((report) => report.dropped ?? []));
  return {
    skipped: sumSkipped(reports.flatMap(({ skipped = [] }) => skipped)),
    warnings: reports.flatMap(({ warnings = [] }) => warnings),
    ...(dropped.length > 0 && { dropped }),
    ...(startedAt !== undefined && { startedAt }),
    ...(gap !== undefined && { gap }),
  };
}
