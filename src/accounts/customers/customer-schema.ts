/** The schemas of customers in the admin API. */

import { Type } from 'typebox';
import { Expires } from '../../admin/schemas.ts';
import { clearable, closed, Text } from '../route-options.ts';

/** The length of the longest key, ID or hash in a body. */
export const MAX_KEY_LENGTH = 8_192;

const Day = Type.Optional(Type.Integer({ minimum: 1, maximum: 31 }));

/** The value of a customer's record. */
export const CustomerSchema = Type.Object(
  { plan: Text, label: Text, team: Text, firstDay: Day, expires: Expires },
  closed,
);

/** Changes of some fields of a customer. */
export const CustomerPatch = Type.Object(
  {
    plan: clearable(CustomerSchema.properties.plan),
    label: clearable(CustomerSchema.properties.label),
    team: clearable(CustomerSchema.properties.team),
    firstDay: clearable(CustomerSchema.properties.firstDay),
    expires: clearable(CustomerSchema.properties.expires),
  },
  { ...closed, description: 'The fields to change. The value `null` removes a field.' },
);

/** The ID of a customer in a response. */
export const ClientId = Type.String({
  description: 'The ID of the customer. Credentials are hashed.',
});

/** The fields with which a request gives a new key. */
export const NewKey = Type.Object({
  key: Type.String({
    description: 'The literal API key, without escapes. White space around it is ignored.',
    maxLength: MAX_KEY_LENGTH,
  }),
  source: Type.Optional(
    Type.String({ description: 'A source in the setting `customers`. Default: the first one.' }),
  ),
});
