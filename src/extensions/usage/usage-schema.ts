/** The fields of the usage list. */
import type { Static } from 'typebox';
import { Type } from 'typebox';

/** The fields that say when usage may be missing. */
export const GapFields = Type.Object({
  incompleteSince: Type.Optional(
    Type.String({
      description: 'Present only if units may be missing. Shows from when, in UTC.',
    }),
  ),
  incompleteUntil: Type.Optional(
    Type.String({ description: 'Until when units may be missing, in UTC.' }),
  ),
});

/** Names the last row of a key, which has all units that its breakdown lacks. */
export const OTHER = '(other)';

function partName(meaning: string, by: string) {
  const values = `${meaning}, or \`${OTHER}\` in the last row of a key.`;
  const description = `${values} Only with \`by=${by}\`.`;
  return Type.Optional(Type.String({ description }));
}

const Row = Type.Object({
  key: Type.String({ description: 'Credentials are hashed.' }),
  label: Type.String({
    description: 'The label of the customer, or else the name of the team in the key.',
  }),
  model: Type.Optional(
    Type.String({
      description:
        'The model. Present only with `by=model`. A row with an empty model holds the usage ' +
        'that is not listed under any model.',
    }),
  ),
  day: partName('The date in the time zone of the limit', 'day'),
  plan: partName('The plan that applied to the requests, `(default)`, `(override)`', 'plan'),
  customer: partName('The ID of the customer who sent the requests', 'customer'),
  customerLabel: Type.Optional(Type.String({ description: 'The current label of `customer`.' })),
  units: Type.Integer({
    description:
      'The units that are known exactly, for example because the upstream reported them. ' +
      'They include `adjustedUnits`.',
  }),
  estimatedUnits: Type.Integer({
    description:
      'The units that Sluice charged based on an estimate. They are not included in `units`.',
  }),
  estimatedRequests: Type.Integer({
    description: 'How many requests had usage that was estimated or had no price.',
  }),
  amount: Type.Optional(
    Type.String({
      description:
        'The value of `units` in dollars, such as `1.250000`. Present only for budgets in money.',
    }),
  ),
  estimatedAmount: Type.Optional(Type.String({ description: '`estimatedUnits` in dollars.' })),
  currency: Type.Optional(Type.Literal('USD')),
  quota: Type.Optional(
    Type.Integer({
      description:
        'The units that the key may use. Present only for the current period. Omitted in the ' +
        'parts of a key, for an unlimited key, or if the key’s plan is uncertain.',
    }),
  ),
  percentUsed: Type.Optional(
    Type.Number({
      description:
        'The sum of `units` and `estimatedUnits` as a percentage of `quota`. It can exceed 100.',
    }),
  ),
  from: Type.String({
    description: 'When the period began, in UTC, or when counting began if that was later.',
  }),
  to: Type.String({ description: 'When the period ends.' }),
  ...GapFields.properties,
  adjustedUnits: Type.Integer({
    description: 'The sum of the adjustments. If a key has several rows, the last row has it.',
  }),
});

/** The usage list in JSON. */
export const UsageListSchema = Type.Object(
  {
    usage: Type.Array(Row),
    ...GapFields.properties,
    formerLimits: Type.Optional(
      Type.Array(Type.String(), {
        description:
          'Present only if limits that were renamed or removed have usage in the same period. ' +
          'Their usage is not in this list, so export it under these names.',
      }),
    ),
  },
  { description: 'The units of each key in its period.' },
);

/** The usage list, as a client of the admin API reads it. */
export type UsageListBody = Static<typeof UsageListSchema>;
/** One row of the usage list. */
export type UsageRow = Static<typeof Row>;
/** The fields that say when usage may be missing. */
export type GapFields = Static<typeof GapFields>;

/** Selects a period, in the query of a list and in the bodies of changes. */
export const PeriodChoice = Type.Optional(
  Type.String({
    description: '`current` (default), `last`, or a day in the period: `2026-10-31`.',
    pattern: '^(current|last|\\d{4}-\\d{2}-\\d{2})$',
  }),
);

/** Selects the unit of a list. */
export const CurrencyChoice = Type.Optional(
  Type.Enum(['USD', 'none'], {
    description:
      'Selects the usage in dollars, or in other units. Required only if the limit has changed ' +
      'its unit in the period.',
  }),
);

/** Selects the format of a list. */
export const FormatChoice = Type.Optional(
  Type.Enum(['json', 'csv'], { description: 'Takes precedence over `Accept`.' }),
);

/** Selects one key of a list. */
export const KeyChoice = Type.Optional(
  Type.String({
    description: 'Lists only this key, as the list shows it. Never send an API key here.',
  }),
);

/** Names a client in the body of a request. It may be a credential. */
export const ClientName = Type.String({
  description:
    'The name or label of a team, or the label, ID or API key of a customer. A client without a ' +
    'record is written as `source=value`, or as the `key` of its row if that has several parts.',
  minLength: 1,
  maxLength: 8_192,
});
