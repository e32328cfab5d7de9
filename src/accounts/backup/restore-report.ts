/** What one call of a restore has done. */
import type { Static } from 'typebox';
import { Type } from 'typebox';

const DroppedSchema = Type.Object({
  limit: Type.String(),
  from: Type.String({ format: 'date-time', description: 'The start of the period.' }),
  to: Type.String({ format: 'date-time', description: 'The end of the period.' }),
  units: Type.Number({ description: 'With `currency`, these are millionths of a dollar.' }),
  currency: Type.Optional(Type.Literal('USD')),
});
/** The most units that a period may lack, because a restore has taken the higher of two counts. */
export type Dropped = Static<typeof DroppedSchema>;

/** The response to one call of a restore. */
export const RestoreReportSchema = Type.Object({
  skipped: Type.Array(
    Type.Object({ kind: Type.String(), reason: Type.String(), count: Type.Integer() }),
    { description: 'The entries that this instance cannot hold, or has with other values.' },
  ),
  warnings: Type.Array(Type.String()),
  dropped: Type.Optional(
    Type.Array(DroppedSchema, {
      description:
        'The most units that each period may lack, because the backup and the target may share ' +
        'units, so that the higher count has won. Add them up over all calls.',
    }),
  ),
  startedAt: Type.Optional(
    Type.Number({ description: 'Send it with all later batches of this restore.' }),
  ),
  gap: Type.Optional(
    Type.Object(
      { from: Type.String({ format: 'date-time' }), to: Type.String({ format: 'date-time' }) },
      { description: 'The time for which the usage was marked as incomplete.' },
    ),
  ),
});
export type RestoreReport = Static<typeof RestoreReportSchema>;

/** The reason for skipping a record or an adjustment that has lost to the target's own. */
export const TARGET_DIFFERS = 'the target has newer, different values';

/** Entries of one kind that were not restored, for one reason. */
export type Skipped = RestoreReport['skipped'][number];
