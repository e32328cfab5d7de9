/** The request and the response of the route that adjusts usage. */
import type { Static } from 'typebox';
import { Type } from 'typebox';
import { MAX_ADJUSTMENTS_PER_CALL } from './adjustment-ledger.ts';
import { MAX_ID_LENGTH, MAX_REASON_LENGTH, MAX_UNITS } from './adjustment-units.ts';
import { ClientName, PeriodChoice } from './usage-schema.ts';

const closed = { additionalProperties: false };

const Requested = Type.Object(
  {
    client: ClientName,
    units: Type.Union(
      [Type.Integer({ minimum: -MAX_UNITS, maximum: MAX_UNITS }), Type.String({ maxLength: 32 })],
      {
        description:
          'The units to add, or a negative number for a credit. A budget in money takes dollars, ' +
          'such as `"-$1.50"`, or millionths of a dollar.',
      },
    ),
    id: Type.String({
      description: 'Your name for the adjustment. For one limit and client, it counts once.',
      minLength: 1,
      maxLength: MAX_ID_LENGTH,
    }),
    reason: Type.String({ minLength: 1, maxLength: MAX_REASON_LENGTH }),
    period: PeriodChoice,
  },
  closed,
);

/** The body of the request. */
export const AdjustmentsBody = Type.Object(
  {
    adjustments: Type.Array(Requested, { minItems: 1, maxItems: MAX_ADJUSTMENTS_PER_CALL }),
    dryRun: Type.Optional(
      Type.Boolean({ description: 'Stores nothing, and lists all refusals in `errors`.' }),
    ),
  },
  closed,
);

const Outcome = Type.Object({
  key: Type.String({ description: 'The key as the usage list shows it.' }),
  id: Type.String(),
  units: Type.Integer(),
  from: Type.String({ description: 'When the period began, in UTC.' }),
  to: Type.String({ description: 'When the period ends.' }),
  isNew: Type.Boolean({ description: 'Is false if the ID was already stored, with these values.' }),
  total: Type.Optional(
    Type.Integer({ description: 'The units of the key afterward. Present if the ID is new.' }),
  ),
});

const Refusal = Type.Object({
  index: Type.Integer({ description: 'The position in `adjustments`, from 0.' }),
  key: Type.Optional(
    Type.String({ description: 'The key as the usage list shows it, if the client has a record.' }),
  ),
  status: Type.Integer(),
  detail: Type.String(),
  hint: Type.Optional(Type.String()),
});

/** The body of the response. */
export const AdjustmentsResult = Type.Object(
  {
    adjustments: Type.Array(Outcome, { description: 'In the order of the request.' }),
    errors: Type.Array(Refusal, {
      description: 'Empty, except in a dry run. These adjustments are not in `adjustments`.',
    }),
    currency: Type.Optional(
      Type.Literal('USD', { description: 'Present if the units are millionths of a dollar.' }),
    ),
    warning: Type.Optional(
      Type.String({ description: 'Present if the quotas of the limit cannot be adjusted.' }),
    ),
  },
  { description: 'All adjustments are stored, unless this is a dry run.' },
);

/** One adjustment as an operator sends it. */
export type RequestedAdjustment = Static<typeof Requested>;
/** What has become of one adjustment. */
export type AdjustmentOutcome = Static<typeof Outcome>;
/** Why one adjustment is refused. */
export type AdjustmentRefusal = Static<typeof Refusal>;
/** The response to a request with adjustments. */
export type AdjustmentsResult = Static<typeof AdjustmentsResult>;
