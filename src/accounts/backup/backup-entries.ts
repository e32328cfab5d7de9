/** The entries of a backup file. Later versions of Sluice must read them. */
import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { RecordVersion } from '../../customers/records/record-format.ts';

/** The latest time that a `Date` can have. */
const LATEST_DATE_MS = 8.64e15;

const Time = Type.Number({ minimum: 0, description: 'Unix milliseconds.' });
const SignedUnits = Type.Integer({
  minimum: Number.MIN_SAFE_INTEGER,
  maximum: Number.MAX_SAFE_INTEGER,
});
const Word = Type.String({ pattern: '^\\S+$' });
/** The name of a limit's period, such as `monthly:1794006000-1796598000`. */
const PeriodName = Type.String({ pattern: '^\\S+:\\d+-\\d+$' });

const RecordEntry = Type.Object({
  kind: Type.Literal('record'),
  record: Type.Unsafe<RecordVersion>(
    Type.Array(Type.Unknown(), { description: 'The ID, the version and the value of a record.' }),
  ),
});

const CountedSinceEntry = Type.Object({ kind: Type.Literal('countedSince'), at: Time });

const MarkEntry = Type.Object({
  kind: Type.Literal('mark'),
  /** A loss or its acknowledgment, as `usage_watch.lua` names it. */
  loss: Type.String({ minLength: 1 }),
  noticedAt: Time,
});

const UsageEntry = Type.Object({
  kind: Type.Literal('usage'),
  period: PeriodName,
  keptUntil: Time,
  table: Type.Enum(['units', 'estimates', 'models']),
  /** In the table `units`, this is the ID of a key. `usage_add.lua` describes the other tables. */
  name: Type.String({ pattern: '^(?!process )' }),
  value: Type.Number(),
});

const BreakdownEntry = Type.Object({
  kind: Type.Literal('breakdown'),
  period: PeriodName,
  keptUntil: Time,
  key: Word,
  /** The scores by member, as `usage_breakdown.lua` describes them. */
  parts: Type.Record(Type.String(), Type.Number({ minimum: 0 })),
});

/** One page of the processes whose units a period has. `period-backup.ts` explains the purpose. */
const BatchesEntry = Type.Object({
  kind: Type.Literal('batches'),
  period: PeriodName,
  keptUntil: Time,
  /** It is the same in all backups of a period between two losses. */
  source: Time,
  /** Whether the period also has units of other processes, such as from a backup of version 1. */
  hasUnknownUnits: Type.Boolean(),
  page: Type.Integer({ minimum: 1 }),
  pages: Type.Integer({ minimum: 1 }),
  /** The number of the last batch, by the name of its process. */
  last: Type.Record(Type.String(), Type.Integer({ minimum: 1 })),
});

const AdjustmentEntry = Type.Object({
  kind: Type.Literal('adjustment'),
  period: PeriodName,
  key: Word,
  id: Type.String({ minLength: 1 }),
  units: SignedUnits,
  reason: Type.String(),
  at: Time,
});

const LabelEntry = Type.Object({
  kind: Type.Literal('label'),
  client: Word,
  label: Type.String(),
  keptUntil: Time,
});

const LastUseEntry = Type.Object({
  kind: Type.Literal('lastUse'),
  client: Type.String({ pattern: '^\\S+=\\S*$', description: 'The ID of a customer.' }),
  at: Type.Integer({ minimum: 0, maximum: LATEST_DATE_MS, description: 'Unix milliseconds.' }),
});

const QuotaEntry = Type.Object({
  kind: Type.Literal('quota'),
  limit: Type.String(),
  /** The name of the counter, which ends with the ID of its key. */
  counter: Word,
  end: Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }),
  used: Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }),
  /** The sum of the adjustments that `used` includes. The default is 0. */
  adjusted: Type.Optional(SignedUnits),
});

/** One line between the header and the trailer. */
export const BackupEntrySchema = Type.Union([
  RecordEntry,
  UsageEntry,
  BreakdownEntry,
  BatchesEntry,
  QuotaEntry,
  AdjustmentEntry,
  CountedSinceEntry,
  MarkEntry,
  LabelEntry,
  LastUseEntry,
]);
export type BackupEntry = Static<typeof BackupEntrySchema>;

/** The entries of one kind. */
export type EntryOf<Kind extends BackupEntry['kind']> = Extract<BackupEntry, { kind: Kind }>;

/** Selects the entries of one kind. */
export function entriesOf<Kind extends BackupEntry['kind']>(
  kind: Kind,
  entries: readonly BackupEntry[],
): EntryOf<Kind>[] {
  return entries.filter((entry): entry is EntryOf<Kind> => entry.kind === kind);
}
