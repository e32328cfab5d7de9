/** What the admin API says about the last request of a customer. */
import type { Static } from 'typebox';
import { Type } from 'typebox';

const Time = (description: string) =>
  Type.Optional(Type.String({ format: 'date-time', description }));

/** Without any of these fields, the last use is unknown: there is no Redis, or it is down. */
export const LastUseSchema = Type.Object({
  lastUsedAt: Time(
    'When the last recorded request of the customer arrived. If this field and `unusedSince` ' +
      'are both missing, the last use is unknown, because Redis is not configured or is down.',
  ),
  watchedSince: Time(
    'Present if a restore or a loss of data came after `lastUsedAt`. The customer may have ' +
      'sent requests between the two times, but has sent none since this time.',
  ),
  unusedSince: Time(
    'Present instead of `lastUsedAt` if no request is recorded. The customer may have sent ' +
      'requests before this time.',
  ),
});
export type LastUse = Static<typeof LastUseSchema>;
