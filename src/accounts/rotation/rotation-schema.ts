/** The schema of a rotation in the responses of the admin API. */
import { Type } from 'typebox';

/** What has become of a key that was rotated. */
export const RotationSchema = Type.Object(
  {
    successor: Type.String({ description: 'The ID of the new key.' }),
    endsAt: Type.String({ format: 'date-time', description: 'The end of the grace period.' }),
    hasEnded: Type.Boolean({
      description: 'Whether the old key is refused. It never outlasts the new key.',
    }),
  },
  { description: 'The rotation that has replaced this key.' },
);

/** The field `rotation` of a customer, which only a rotated key has. */
export const RotationState = Type.Optional(RotationSchema);
